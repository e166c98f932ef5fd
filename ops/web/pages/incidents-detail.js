// The page of one incident: its cause, what to do, its timeline, and charts of the affected series.

import { actionButton } from "../lib/action.js";
import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { day, format, plural, timeOfDay } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { card, grid, properties, time } from "../lib/widgets.js";
import { STATES, delayOf, durationOf, modeBadge, stateBadge } from "./incidents-shared.js";

/** @import { History } from "../lib/chart.js" */
/** @import { Unit } from "../lib/format.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Line, Marker } from "../lib/plot.js" */
/** @import { Tone } from "../lib/widgets.js" */
/** @import { Incident, Rule } from "./incidents-shared.js" */

/** @typedef {{ series: string, title: string, unit: Unit, baseline: number | null }} Chart */
/** @typedef {{ at: number, kind: string, text: string }} Entry */

/**
 * @typedef {object} DetailFields
 * @property {number} now
 * @property {string} meaning
 * @property {string} advice
 * @property {string | null} acknowledged_by
 * @property {number | null} next_escalation
 * @property {{ kind: "node" | "tenant", name: string }[]} affected
 * @property {Entry[]} timeline
 * @property {number} omitted_events
 * @property {Rule[]} rules
 * @property {{ from: number, to: number }} chart_range
 * @property {Chart[]} charts
 */

/**
 * The reply of /api/incidents/{id}.
 * @typedef {Incident & DetailFields} Detail
 */

/** @type {Record<string, Tone>} */
const EVENT_TONES = {
  observed: "bad",
  anomaly: "bad",
  escalated: "bad",
  remediation_failed: "warn",
  cannot_remediate: "warn",
  acknowledged: "warn",
  remediated: "info",
  resolved: "good",
};

/** The pages that the advice can mention, as in "the Keys page". */
const PAGES = new Map([
  ["Audit", "/audit"],
  ["Commands", "/commands"],
  ["Keys", "/keys"],
  ["Learning", "/learning"],
  ["Rollouts", "/rollouts"],
  ["Slow log", "/slowlog"],
]);
const MARKUP = new RegExp(`(\`[^\`]+\`|(?:${[...PAGES.keys()].join("|")}) page)`);

/**
 * Returns a paragraph of a cause's description, with its commands as code and its pages as links.
 * @param {string} text
 */
function prose(text) {
  const part = (/** @type {string} */ piece, /** @type {number} */ index) => {
    if (index % 2 === 0) return piece;
    if (piece.startsWith("`")) return h("code", null, piece.slice(1, -1));
    return h("a", { href: PAGES.get(piece.replace(/ page$/, "")) }, piece);
  };
  return h("p", null, text.split(MARKUP).map(part));
}

/**
 * @param {Page} page
 * @param {Detail} incident
 */
function heading(page, incident) {
  const acknowledge = actionButton(page, {
    label: "Acknowledge",
    question: `Acknowledge incident ${incident.id}?`,
    consequence: "It will not be escalated again. It stays open until the problem is gone, and rules still act on it.",
    path: `/api/incidents/${incident.id}/acknowledge`,
    needs: "operate",
    input: "Note (optional)",
  });
  return h(
    "section",
    { class: `card incident-heading incident-${STATES[incident.state].tone}`, "aria-label": "Summary" },
    h("div", { class: "stack" }, h("div", { class: "row" }, h("h2", null, incident.title), stateBadge(incident)), h("p", null, incident.summary)),
    (incident.state === "open" || incident.state === "escalated") && acknowledge,
  );
}

/**
 * @param {Page} page
 * @param {Detail} incident
 */
function explanation(page, incident) {
  const { from, to } = incident.chart_range;
  // The link shows the time of a past incident, and the present for one that goes on.
  const range = incident.ended === null ? "" : `?from=${Math.floor(from)}&to=${Math.ceil(to)}`;
  const links = (/** @type {"node" | "tenant"} */ kind) => {
    const names = incident.affected.filter((one) => one.kind === kind).map(({ name }) => name);
    const link = (/** @type {string} */ name) => h("a", { href: `/${kind}s/${encodeURIComponent(name)}${range}` }, name);
    return names.length > 0 && h("span", { class: "row" }, names.map(link));
  };
  const rule = (/** @type {Rule} */ one) => h("div", null, h("code", null, one.action), ` ${delayOf(one)} `, modeBadge(one));
  const acting = incident.rules.filter((one) => one.action !== null);
  const isGuess = incident.timeline[0]?.kind === "anomaly";
  return card(
    { title: isGuess ? "Probable cause" : "Cause", aside: h("code", { class: "muted" }, incident.cause) },
    prose(incident.meaning),
    h("h3", { class: "incident-subheading" }, "What to do"),
    prose(incident.advice),
    h("h3", { class: "incident-subheading" }, "Details"),
    properties({
      Node: links("node"),
      Tenant: links("tenant"),
      Began: time(incident.began),
      Ended: incident.ended !== null && time(incident.ended),
      Duration: format(durationOf(incident, incident.now), "seconds") + (incident.ended === null ? " so far" : ""),
      "Acknowledged by": incident.acknowledged_by ?? false,
      "Next escalation": incident.next_escalation !== null && time(incident.next_escalation),
      Rules: acting.length > 0 ? acting.map(rule) : "No rule acts on this incident.",
    }),
  );
}

/** @param {Detail} incident */
function timeline({ timeline: entries, omitted_events: omitted }) {
  const item = (/** @type {Entry} */ entry, /** @type {number} */ index) => {
    const isSameDay = index > 0 && day(entries[index - 1].at) === day(entry.at);
    return h(
      "li",
      { class: EVENT_TONES[entry.kind] ?? "muted", "data-kind": entry.kind },
      h("span", { class: "note" }, isSameDay ? timeOfDay(entry.at) : time(entry.at)),
      h("p", null, entry.text),
    );
  };
  const note = omitted > 0 && `${plural(omitted, "event")} in the middle ${omitted === 1 ? "is" : "are"} not kept.`;
  return card({ title: "Timeline", note }, h("ol", { class: "incident-timeline" }, entries.map(item)));
}

/**
 * Returns the incident's span, and a marker for each action that changed the cluster.
 * @param {Detail} incident
 * @returns {Marker[]}
 */
function markersOf(incident) {
  const actions = incident.timeline.filter(({ kind }) => kind === "remediated");
  return [
    { at: incident.began, until: incident.ended ?? incident.now, kind: "Incident", text: incident.title, tone: "bad" },
    ...actions.map(({ at, text }) => /** @type {Marker} */ ({ at, kind: "Remediation", text, tone: "info" })),
  ];
}

/**
 * @param {Chart} chart
 * @param {History} history
 * @returns {Line[]}
 */
function linesOf({ series, title, baseline }, history) {
  const points = history.series.find(({ id }) => id === series)?.points ?? [];
  const line = { label: title, points, color: paletteColor(0) };
  if (baseline === null || points.length === 0) return [line];
  return [line, { label: "Baseline", points: points.map(([at]) => [at, baseline]), color: "var(--muted)", isDashed: true }];
}

/**
 * Returns the charts. One is added whenever another series joins the incident.
 * @param {Page} page
 * @param {() => Promise<Detail>} load
 */
function charts(page, load) {
  const container = grid();
  /** @type {Map<string, Plot>} */
  const plots = new Map();
  const plotOf = (/** @type {Chart} */ { series, title, unit }) => {
    let plot = plots.get(series);
    if (!plot) {
      plot = new Plot({ title, unit, onZoom: page.zoom, whenEmpty: "No values are stored for this time." });
      plots.set(series, plot);
      container.append(card({ title }, plot.element));
    }
    return plot;
  };
  const zoom = "from" in page.range ? page.range : null;
  const update = async () => {
    const incident = await load();
    if (incident.charts.length === 0) return;
    const query = { ...(zoom ?? incident.chart_range), series: incident.charts.map(({ series }) => series) };
    const history = /** @type {History} */ (await page.get("/api/history", query));
    // On a young cluster, the time before the first poll would take up most of each chart.
    const firstTimes = history.series.flatMap(({ points }) => points.slice(0, 1)).map(([at]) => at);
    const from = zoom || firstTimes.length === 0 ? history.from : Math.min(incident.began, ...firstTimes);
    for (const chart of incident.charts) {
      plotOf(chart).update({ ...history, from, lines: linesOf(chart, history), markers: markersOf(incident) });
    }
  };
  page.onRefresh(update, (message) => plots.forEach((plot) => plot.showMessage(message)));
  const reset = h("a", { href: location.pathname }, "Show the time around the incident");
  return [zoom && h("p", { class: "note" }, "The charts show a range that was selected. ", reset), container];
}

/** @param {Page} page */
export function renderDetail(page) {
  const load = () => /** @type {Promise<Detail>} */ (page.get(`/api/incidents/${encodeURIComponent(page.name)}`));
  const overview = (/** @type {Detail} */ incident) => [
    heading(page, incident),
    grid(explanation(page, incident), timeline(incident)),
  ];
  return [page.live(load, overview), ...charts(page, load)];
}
