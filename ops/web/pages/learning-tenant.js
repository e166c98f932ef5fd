// What one tenant has learned: its hit ratio beside the shadow policies, drift, events, and the lineage of its models.

import { axisStart } from "../lib/chart.js";
import { colorOf, paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, day, exact, format, timeOfDay } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { card, empty, grid, notice, numberColumn, quantity, stats, table, time } from "../lib/widgets.js";
import { driftChart, driftTests } from "./learning-drift.js";
import {
  CHARTED_POLICIES,
  bounds,
  estimateText,
  exposure,
  fallbackText,
  gainOverLru,
  isUnderTest,
  modelActions,
  modelLink,
  obstacle,
  outcome,
  policyLabel,
  statusBadge,
  tenantUrl,
} from "./learning-shared.js";

/** @import { History } from "../lib/chart.js" */
/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Marker } from "../lib/plot.js" */
/** @import { Model, Overview, SearchRow, TenantDetail } from "./learning-shared.js" */

/** The name under which the real cache is recorded beside the shadow policies. */
const ACTUAL = "actual";

/**
 * @param {Page} page
 * @param {{ names: string[], current: string }} tenants
 */
function tenantPicker(page, { names, current }) {
  const options = names.toSorted().map((name) => h("option", { value: name, selected: name === current }, name));
  const select = h("select", { id: "tenant" }, options);
  select.addEventListener("change", () => page.navigate(tenantUrl(page, select.value)));
  return names.length > 1 && h("label", { class: "row" }, "Tenant", select);
}

/** @param {TenantDetail} tenant */
function notices(tenant) {
  const cause = obstacle(tenant);
  const estimate = estimateText(tenant);
  const fallback = fallbackText(tenant);
  return [
    estimate && notice("info", estimate),
    cause && notice("info", cause),
    fallback &&
      notice(
        "warn",
        `A fallback policy evicts instead of learned: ${fallback}. A node returns to learned by itself, as soon as that is ahead ` +
          "again and the node has its lease.",
      ),
    tenant.optimizes_origin_time &&
      notice(
        "info",
        "Some misses cost much more than others, so models are compared by origin time, and a lower hit ratio can be a gain. ",
        h("a", { href: "/savings" }, "Savings"),
        " shows where the time goes.",
      ),
    tenant.trainer === "absent" &&
      tenant.readiness === "learning" &&
      notice(
        "info",
        "No trainer is running. Each node still learns from its own traffic, but no model is trained or tested. To start one, run ",
        h("code", null, "predis trainer"),
        ".",
      ),
    tenant.trainer === "unknown" &&
      notice("muted", "The figures of experiments and shadow policies are unavailable while the nodes run an older release."),
  ];
}

/**
 * @param {Page} page
 * @param {TenantDetail} tenant
 */
function headline(page, tenant) {
  const { production, experiment, last_drift_at: driftAt } = tenant;
  const gain = gainOverLru(tenant);
  const fallback = fallbackText(tenant);
  const isLearned = tenant.policy === "learned";
  const promotion = (/** @type {Model} */ model) =>
    model.tenant === tenant.name ? ["since ", time(model.changed_at_ms / 1000)] : `shared by tenant ${model.tenant}`;
  const latest = experiment?.evidence?.latest;
  const noDrift = tenant.drifts > 0 ? { value: "Earlier", detail: "before the console started" } : { value: "None" };
  return stats(
    { label: "Hit ratio", value: quantity(tenant.hit_ratio, "ratio"), detail: "in this time range" },
    {
      label: "Gain over LRU",
      value: quantity(gain, "points"),
      detail: "estimated by a shadow cache",
      tone: gain !== null && gain > 0 ? "good" : undefined,
    },
    { label: "Policy", value: tenant.policy, detail: fallback ? `but ${fallback}` : `of tenant ${tenant.name}` },
    {
      label: "Model in force",
      value: production ? modelLink(page, production.id) : "None",
      detail: production ? promotion(production) : isLearned && "each node uses its own statistics",
    },
    {
      label: "Experiment",
      value: experiment ? modelLink(page, experiment.id) : "None",
      detail: experiment && [exposure(experiment), latest && latest.lift !== null && ["; ", outcome(latest)]],
    },
    { label: "Last drift", ...(driftAt === null ? noDrift : { value: timeOfDay(driftAt), detail: day(driftAt) }) },
  );
}

/**
 * @param {Page} page
 * @param {() => Promise<TenantDetail>} loadTenant
 */
function hitRatioChart(page, loadTenant) {
  const title = "Hit ratio beside the shadow policies";
  const plot = new Plot({
    title,
    unit: "ratio",
    fitsData: true,
    height: 260,
    whenEmpty: "No shadow cache has counted any reads in this time range.",
    onZoom: page.zoom,
  });
  const remark = h("span", { class: "note" });
  const load = async () => {
    const tenant = await loadTenant();
    const policies = [ACTUAL, ...CHARTED_POLICIES];
    const idOf = (/** @type {string} */ policy) => `tenant_shadow_hit_ratio/${tenant.name}/${policy}`;
    /** @type {History} */
    const history = await page.get("/api/history", { ...page.range, series: policies.map(idOf) });
    const line = (/** @type {string} */ policy) => ({
      label: policy === ACTUAL ? "Actual" : policyLabel(policy),
      color: policy === ACTUAL ? paletteColor(0) : colorOf(policy),
      isDashed: policy !== ACTUAL,
      points: history.series.find((series) => series.id === idOf(policy))?.points ?? [],
    });
    plot.update({ ...history, from: axisStart(history, page.range), lines: policies.map(line), markers: tenant.events });
    remark.textContent = history.is_averaged ? `averages over ${format(history.step_s, "seconds")}` : "";
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  const note = "A shadow cache replays a sample of the requests under another policy. Markers show drift, experiments and fallbacks.";
  return card({ title, note, aside: remark }, plot.element);
}

/** @param {TenantDetail} tenant */
function policies(tenant) {
  const rows = tenant.shadows.filter((shadow) => shadow.hit_ratio !== null);
  const note =
    "The hit ratio that each policy would have had in this time range. A shadow cache is a separate simulation, so even " +
    `that of ${tenant.policy} differs from the real cache.`;
  return card(
    { title: "Shadow policies", note },
    table({
      label: "Shadow policies",
      rows,
      whenEmpty: "No shadow cache has counted any reads in this time range.",
      columns: [
        { title: "Policy", cell: (row) => policyLabel(row.policy), sortBy: (row) => row.policy },
        numberColumn("Hit ratio", "ratio", (/** @type {(typeof rows)[number]} */ row) => row.hit_ratio),
        numberColumn("Actual is ahead by", "points", (/** @type {(typeof rows)[number]} */ row) => row.gain),
      ],
    }),
  );
}

/**
 * @param {Page} page
 * @param {TenantDetail} tenant
 */
function events(page, tenant) {
  const item = (/** @type {Marker} */ { at, text, tone, link }) =>
    h(
      "li",
      { class: tone },
      time(at),
      link?.startsWith("/learning/") ? h("a", { href: page.href(link) }, text) : h("span", null, text),
    );
  return card(
    { title: "Events" },
    tenant.events.length === 0
      ? empty("No drift, experiment or fallback in this time range.")
      : h(
          "div",
          { class: "scroll learning-events", tabindex: 0, role: "group", "aria-label": "List of events" },
          h("ol", { class: "learning-timeline" }, tenant.events.toReversed().map(item)),
        ),
  );
}

/**
 * Says why a tenant has no model.
 * @param {TenantDetail} tenant
 */
function whyNoModel(tenant) {
  if (tenant.readiness === "other_policy") return "Only the policy learned uses models.";
  if (tenant.trainer === "absent") return "No model yet. Models come from a trainer, and none is running.";
  if (tenant.readiness !== "learning") return "No model yet. The trainer needs a full cache with traffic.";
  if (tenant.search) return "No model yet, because the trainer has found none that is better than what the nodes do.";
  return "No model yet. The trainer looks for one when the workload drifts, and otherwise on its schedule, by default once a day.";
}

/**
 * @param {Page} page
 * @param {TenantDetail} tenant
 */
function lineage(page, tenant) {
  const trainingData = (/** @type {Model} */ { origin }) =>
    origin ? [`${exact(origin.intervals)} reuse intervals`, h("div", { class: "note" }, origin.source)] : MISSING;
  const validation = (/** @type {Model} */ { evidence }) =>
    evidence?.latest.reads
      ? [outcome(evidence.latest), h("div", { class: "note" }, "lift ", bounds(evidence.latest.lift_interval))]
      : MISSING;
  const reason = (/** @type {Model} */ model) =>
    isUnderTest(model) && model.evidence?.waiting_for ? `Waiting for ${model.evidence.waiting_for}` : model.reason;
  const status = (/** @type {Model} */ model) => [
    h("div", { class: "row" }, statusBadge(model), modelActions(page, model)),
    h("div", { class: "note" }, reason(model)),
  ];
  return card(
    { title: "Model lineage", note: "Newest first. Select a model to see the evidence of its experiment." },
    table({
      label: "Model lineage",
      rows: tenant.models,
      whenEmpty: whyNoModel(tenant),
      columns: [
        { title: "Model", cell: (model) => [modelLink(page, model.id), h("div", { class: "note" }, time(model.added_at_ms / 1000))] },
        { title: "Parent", cell: ({ origin }) => (origin?.parent ? modelLink(page, origin.parent) : MISSING), isOptional: true },
        { title: "Trained on", cell: trainingData, isOptional: true, wraps: true },
        { title: "Experiment", cell: validation, isOptional: true },
        { title: "Status", cell: status, wraps: true },
      ],
    }),
  );
}

/**
 * Shows what the trainer compared when it last looked for a model.
 * @param {Page} page
 * @param {TenantDetail} tenant
 */
function latestSearch(page, { search }) {
  if (!search) return null;
  const result = search.model ? ["Submitted model ", modelLink(page, search.model)] : "No better model found";
  const hasCosts = search.rows.some((row) => row.origin_ms !== null);
  return card(
    { title: "Latest search for a model", aside: time(search.at_ms / 1000) },
    h("p", null, h("strong", null, result), `: ${search.summary}.`),
    search.rows.length > 0 &&
      table({
        label: "Latest search for a model",
        rows: search.rows,
        whenEmpty: MISSING,
        columns: [
          { title: "Compared", cell: (row) => (row.is_winner ? h("strong", null, row.name) : row.name), wraps: true },
          hasCosts && numberColumn("Origin time of a read", "milliseconds", (/** @type {SearchRow} */ row) => row.origin_ms),
          numberColumn("Hit ratio", "ratio", (/** @type {SearchRow} */ row) => row.hit_ratio),
        ],
      }),
  );
}

/**
 * Renders the tenant that the URL names, or else the one with the most reads.
 * @param {Page} page
 * @returns {Content}
 */
export function renderTenant(page) {
  const loadOverview = () => /** @type {Promise<Overview>} */ (page.get("/api/learning", page.range));
  // The choice is made once, so that the page does not switch when another tenant becomes busier.
  let name = page.query.get("tenant");
  const loadName = async () => (name ??= (await loadOverview()).tenants[0]?.name ?? null) ?? "default";
  const loadTenant = async () =>
    /** @type {Promise<TenantDetail>} */ (page.get(`/api/learning/tenants/${encodeURIComponent(await loadName())}`, page.range));
  const loadChoices = async () => ({ names: (await loadOverview()).tenants.map((it) => it.name), current: await loadName() });
  const live = (/** @type {(tenant: TenantDetail) => Content} */ render) => page.live(loadTenant, render);

  // Without shadow caches there is nothing to chart, and the notice above says why.
  const comparison = h(
    "div",
    { class: "learning-section" },
    hitRatioChart(page, loadTenant),
    grid(live((tenant) => events(page, tenant)), live(policies)),
    driftChart(page, loadTenant),
    live(driftTests),
  );
  const models = h("div", { class: "learning-section" }, live((tenant) => [lineage(page, tenant), latestSearch(page, tenant)]));
  const show = (/** @type {TenantDetail | null} */ tenant) => {
    comparison.hidden = !tenant || (!tenant.has_shadows && tenant.events.length === 0);
    models.hidden = !tenant;
  };
  page.onRefresh(() => loadTenant().then(show), () => show(null));
  return [
    page.live(loadChoices, (choices) => tenantPicker(page, choices)),
    live((tenant) => [notices(tenant), headline(page, tenant)]),
    comparison,
    models,
  ];
}
