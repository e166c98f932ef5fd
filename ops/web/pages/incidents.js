// The list of incidents, with its filters, and the configured rules.

import { h, replaceContent } from "../lib/dom.js";
import { MISSING, exact, format, plural } from "../lib/format.js";
import { card, numberColumn, stats, table, time } from "../lib/widgets.js";
import { renderDetail } from "./incidents-detail.js";
import { STATES, durationOf, rulesTable, stateBadge } from "./incidents-shared.js";

/** @import { Page } from "../lib/page.js" */
/** @import { Incident, Rule } from "./incidents-shared.js" */

/**
 * The reply of /api/incidents.
 * @typedef {{ now: number, incidents: Incident[], rules: Rule[], default_escalate_after_s: number }} List
 */

const DAY_S = 86400;

/** The filters of the list, by their names in the URL. */
const FILTERS = ["state", "cause", "q"];

/** @param {List} list */
function figures({ now, incidents, rules }) {
  const unresolved = incidents.filter((incident) => incident.ended === null);
  const acknowledged = unresolved.filter((incident) => incident.state === "acknowledged");
  const resolved = incidents.filter((incident) => incident.ended !== null);
  const durations = resolved.map((incident) => durationOf(incident, now)).sort((left, right) => left - right);
  const median = (durations[(durations.length - 1) >> 1] + durations[durations.length >> 1]) / 2;
  const acting = rules.filter((rule) => rule.action !== null);
  const dryRuns = acting.filter((rule) => rule.dry_run);
  return stats(
    {
      label: "Unresolved",
      value: exact(unresolved.length),
      tone: unresolved.length > 0 ? "bad" : "good",
      detail: unresolved.length > 0 && `${acknowledged.length} acknowledged`,
    },
    { label: "Opened in 24 hours", value: exact(incidents.filter(({ began }) => now - began < DAY_S).length) },
    {
      label: "Median duration",
      value: resolved.length > 0 ? format(median, "seconds") : MISSING,
      detail: `of ${plural(resolved.length, "resolved incident")}`,
    },
    { label: "Live rules", value: exact(acting.length - dryRuns.length), detail: `and ${plural(dryRuns.length, "dry run")}` },
  );
}

/**
 * @param {Incident} incident
 * @param {URLSearchParams} query
 */
function matches(incident, query) {
  const state = query.get("state");
  const cause = query.get("cause");
  const text = `${incident.title} ${incident.summary} ${incident.cause}`.toLowerCase();
  return (
    (!state || incident.state === state || (state === "unresolved" && incident.ended === null)) &&
    (!cause || incident.cause === cause) &&
    text.includes((query.get("q") ?? "").trim().toLowerCase())
  );
}

/**
 * @param {Page} page
 * @param {List} list
 */
function incidentsTable(page, { now, incidents }) {
  const description = (/** @type {Incident} */ incident) => [
    h("a", { class: "incident-title", href: page.href("/incidents", String(incident.id)) }, incident.title),
    h("div", { class: "note" }, incident.summary),
    h("div", { class: "note incident-when" }, time(incident.began), `, for ${format(durationOf(incident, now), "seconds")}`),
  ];
  const unresolvedFirst = incidents.toSorted((left, right) => Number(left.ended !== null) - Number(right.ended !== null));
  const isFiltered = FILTERS.some((name) => page.query.get(name));
  return table({
    label: "Incidents",
    rows: unresolvedFirst.filter((incident) => matches(incident, page.query)),
    whenEmpty: isFiltered
      ? "No incident matches these filters."
      : "There has been no incident. One opens when a node fails, data is lost, or a metric such as the hit ratio gets much worse.",
    columns: [
      { title: "#", cell: (incident) => h("span", { class: "muted" }, incident.id), sortBy: ({ id }) => id, isOptional: true },
      { title: "Incident", cell: description, sortBy: ({ title }) => title, wraps: true },
      { title: "State", cell: stateBadge, sortBy: ({ state }) => state },
      { title: "Began", cell: (incident) => time(incident.began), sortBy: ({ began }) => began, isOptional: true },
      numberColumn("Duration", "seconds", (incident) => durationOf(incident, now), { isOptional: true }),
    ],
  });
}

/**
 * Returns the card with the filters and the list. The filters are built once, so that a refresh does not disturb typing.
 * @param {Page} page
 * @param {() => Promise<List>} load
 */
function incidentsCard(page, load) {
  /** @type {List | null} */
  let list = null;
  const rows = h("div");
  const draw = () => list && replaceContent(rows, incidentsTable(page, list));
  const apply = () => {
    page.setQuery({ state: state.value, cause: cause.value, q: search.value });
    draw();
  };
  const state = h(
    "select",
    { "aria-label": "State", onchange: apply },
    h("option", { value: "" }, "All states"),
    h("option", { value: "unresolved" }, "Unresolved"),
    Object.entries(STATES).map(([value, { label }]) => h("option", { value }, label)),
  );
  state.value = page.query.get("state") ?? "";
  const cause = h("select", { "aria-label": "Cause", onchange: apply }, h("option", { value: "" }, "All causes"));
  const offerCause = (/** @type {string} */ name) => {
    const options = [...cause.options];
    if (options.some((option) => option.value === name)) return;
    cause.add(h("option", { value: name }, name), options.find((option) => option.value > name));
  };
  offerCause(page.query.get("cause") ?? "");
  cause.value = page.query.get("cause") ?? "";
  const search = h("input", { type: "search", "aria-label": "Search", placeholder: "Node, tenant or text", oninput: apply });
  search.value = page.query.get("q") ?? "";

  const update = async () => {
    list = await load();
    for (const incident of list.incidents) offerCause(incident.cause);
    // An update would clear the text that the viewer is about to copy.
    if (getSelection()?.isCollapsed !== false) draw();
  };
  page.onRefresh(update, (message) => rows.replaceChildren(h("p", { class: "empty" }, message)));
  return card({ title: "Incidents", aside: [state, cause, search] }, rows);
}

/** @param {Pick<List, "rules" | "default_escalate_after_s">} list */
function rulesCard(list) {
  const note = [
    "Rules are set in the configuration file of ",
    h("code", null, "predis ops"),
    ". A dry run only logs what it would do. An incident for which no rule sets a time is escalated after ",
    `${format(list.default_escalate_after_s, "seconds")}.`,
  ];
  return card({ title: "Rules", note }, rulesTable(list.rules, "No rules are configured, so nothing is done automatically."));
}

/** @param {Page} page */
export function render(page) {
  if (page.name) return renderDetail(page);
  const load = () => /** @type {Promise<List>} */ (page.get("/api/incidents"));
  return [page.live(load, figures), incidentsCard(page, load), page.live(load, rulesCard)];
}
