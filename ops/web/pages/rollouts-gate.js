// The health gate of a rollout: its latest verdict, its measurements over time, and the result of each step.

import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, exact, format, timeOfDay } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { badge, card, empty, grid, notice, quantity, table } from "../lib/widgets.js";

/** @import { Page } from "../lib/page.js" */
/** @import { Marker } from "../lib/plot.js" */
/** @import { Tone } from "../lib/widgets.js" */
/** @import { Rollout } from "./rollouts.js" */

/**
 * @typedef {object} Check
 * @property {"errors" | "outages" | "latency" | "misses" | "traffic" | "probes" | "unknown"} name
 * @property {number} old_ratio
 * @property {number} old_count
 * @property {number} new_ratio
 * @property {number} new_count
 * @property {number} limit
 * @property {boolean} is_exceeded
 * @property {number | null} threshold_us
 * @property {number | null} node_id
 */

/**
 * @typedef {object} Evaluation
 * @property {number} at
 * @property {boolean} is_step
 * @property {number} share
 * @property {"baseline" | "moving" | "observing" | "doubtful" | "paused" | "passed" | "failed" | "unknown"} verdict
 * @property {string} reason
 * @property {number} strikes
 * @property {Check[]} checks
 */

/** @type {Record<Evaluation["verdict"], { label: string, tone: Tone }>} */
const VERDICTS = {
  baseline: { label: "Measuring the baseline", tone: "info" },
  moving: { label: "Waiting for partitions", tone: "info" },
  observing: { label: "Observing", tone: "info" },
  doubtful: { label: "Waiting after an exceeded limit", tone: "warn" },
  paused: { label: "Watching while paused", tone: "info" },
  passed: { label: "Passed", tone: "good" },
  failed: { label: "Failed", tone: "bad" },
  unknown: { label: "Unknown verdict", tone: "muted" },
};

const MEASURES = {
  errors: { title: "Failed calls", note: "Without errors that are the client's own, such as WRONGTYPE." },
  outages: { title: "Unserved calls", note: "Failures that no application causes, such as rejected connections." },
  latency: { title: "Slow commands", note: "Slower than both 8 ms and four times the partitions' p99 before the move." },
  misses: { title: "Missed reads", note: "The moved partitions, against what they would have missed on the old group." },
  traffic: { title: "Missing traffic", note: "Calls that did not follow their partitions, on the worst new node." },
  probes: { title: "Slow probes", note: "The leader's requests to the worst new node, and to the old group." },
};

/** A window lasts at most this long. */
const WINDOW_S = 2;
/** The console thins out the windows of a long rollout, but keeps more than this many. */
const MIN_KEPT_WINDOWS = 100;

/**
 * @param {Check} check
 * @param {Rollout} rollout
 */
function checkName({ name, threshold_us: threshold, node_id: nodeId }, { nodes }) {
  const node = nodes.find(({ id }) => id === nodeId)?.name ?? `node ${nodeId}`;
  const detail = [threshold !== null && `over ${format(threshold, "microseconds")}`, nodeId !== null && `on ${node}`];
  const title = name === "unknown" ? "Another check" : MEASURES[name].title;
  return [title, " ", h("span", { class: "note" }, detail.filter(Boolean).join(" "))];
}

/**
 * @param {number} ratio
 * @param {number} count
 */
function shareOf(ratio, count) {
  return [quantity(ratio, "ratio"), h("span", { class: "note optional" }, ` of ${exact(count)}`)];
}

/**
 * Shows the gate's latest verdict with the figures behind it.
 * @param {Rollout} rollout
 */
export function gateCard(rollout) {
  const { evaluations, from, to, strike_rule: rule, gate_error: error, ended } = rollout;
  const latest = evaluations.at(-1);
  if (!latest) {
    const whyNone =
      ended === null
        ? "The gate has not evaluated anything yet."
        : "The Raft leader that had the figures was replaced before the console could fetch them.";
    return card({ title: "Health gate" }, empty(error === null ? whyNone : `The figures are unavailable: ${error}.`));
  }
  const { label, tone } = VERDICTS[latest.verdict];
  const period = latest.is_step ? "whole step" : "window";
  return card(
    {
      title: "Health gate",
      aside: h("span", { class: "note" }, `${period} at ${latest.share}%, ended ${timeOfDay(latest.at)}`),
    },
    error !== null && notice("warn", `Newer figures are unavailable: ${error}.`),
    h("p", null, badge(label, tone), " ", latest.reason),
    table({
      label: "Checks",
      rows: latest.checks,
      whenEmpty: `${to} had nothing to compare in this ${period}.`,
      columns: [
        { title: "Check", cell: (check) => checkName(check, rollout), wraps: true },
        { title: from, cell: (check) => shareOf(check.old_ratio, check.old_count), isNumber: true },
        {
          title: to,
          cell: (check) => h("span", { class: check.is_exceeded && "bad" }, shareOf(check.new_ratio, check.new_count)),
          isNumber: true,
        },
        { title: "Limit", cell: (check) => quantity(check.limit, "ratio"), isNumber: true },
        {
          title: "Result",
          cell: (check) => (check.is_exceeded ? badge("Exceeded", "bad") : badge("OK", "good")),
          isNumber: true,
          isOptional: true,
        },
      ],
    }),
    h(
      "p",
      { class: "note" },
      `A limit is the moved partitions' own figure on ${from}, plus the tolerance, plus three standard errors. `,
      rule && `${latest.strikes} of the last ${rule.windows} windows exceeded a limit; ${rule.strikes} reverse the rollout.`,
    ),
  );
}

/**
 * Lists the verdict on each step. A step that a window made fail is shown with that window's figures.
 * @param {Rollout} rollout
 */
export function stepsCard({ evaluations, to }) {
  const rows = evaluations.filter(({ is_step: isStep, verdict }) => isStep || verdict === "failed").toReversed();
  const measured = (/** @type {"errors" | "misses"} */ name) => ({
    title: MEASURES[name].title,
    isNumber: true,
    isOptional: true,
    cell: (/** @type {Evaluation} */ { checks }) => {
      const check = checks.find((one) => one.name === name);
      if (!check) return MISSING;
      const limit = h("span", { class: "note" }, ` limit ${format(check.limit, "ratio")}`);
      return [h("span", { class: check.is_exceeded && "bad" }, quantity(check.new_ratio, "ratio")), limit];
    },
  });
  return (
    rows.length > 0 &&
    card(
      { title: "Steps", note: `The figures are those of ${to}.` },
      table({
        label: "Steps",
        rows,
        whenEmpty: null,
        columns: [
          { title: "Step", cell: ({ share }) => (share === 0 ? "Baseline" : `${share}%`) },
          { title: "Ended", cell: ({ at }) => h("time", { class: "muted" }, timeOfDay(at)), isOptional: true },
          { title: "Verdict", cell: ({ verdict }) => badge(VERDICTS[verdict].label, VERDICTS[verdict].tone) },
          { title: "Why", cell: ({ reason }) => reason, wraps: true },
          measured("errors"),
          measured("misses"),
        ],
      }),
    )
  );
}

/**
 * Draws one check of every window.
 * @param {Plot} plot
 * @param {string} name
 * @param {Rollout} rollout
 */
function draw(plot, name, { evaluations, history, began, ended, now, from, to, reason }) {
  const measured = evaluations
    .filter((evaluation) => !evaluation.is_step)
    .flatMap(({ at, checks }) => checks.filter((check) => check.name === name).map((check) => ({ at, check })));
  const points = (/** @type {"old_ratio" | "new_ratio" | "limit"} */ field) => measured.map(({ at, check }) => [at, check[field]]);
  /** @type {Marker[]} */
  const markers = history.slice(1).map(({ at, text }) => ({
    at,
    text: `The rollout ${text}`,
    ...(reason !== null && text.endsWith(reason) ? { kind: "Failure", tone: "bad" } : { kind: "Step", tone: "muted" }),
  }));
  const end = Math.max(ended ?? now, evaluations.at(-1)?.at ?? 0, began + 1);
  plot.update({
    from: began,
    to: end,
    step_s: Math.max(WINDOW_S, (end - began) / MIN_KEPT_WINDOWS),
    markers,
    lines: [
      { label: `${to} (new)`, points: points("new_ratio"), color: paletteColor(2) },
      { label: `${from} (old)`, points: points("old_ratio"), color: paletteColor(0) },
      { label: "limit", points: points("limit"), color: "var(--bad)", isDashed: true },
    ],
  });
}

/**
 * Returns a chart for each check. They are hidden while there are no figures.
 * @param {Page} page
 * @param {() => Promise<Rollout | null>} load
 */
export function gateCharts(page, load) {
  const charts = Object.entries(MEASURES).map(([name, { title, note }]) => {
    const plot = new Plot({ title, unit: "ratio", height: 160, whenEmpty: "There was not enough traffic for this check." });
    return { name, plot, element: card({ title, note }, plot.element) };
  });
  const container = grid(charts.map(({ element }) => element));
  container.hidden = true;
  const update = async () => {
    const rollout = await load();
    container.hidden = !rollout?.evaluations.length;
    if (rollout) charts.forEach(({ name, plot }) => draw(plot, name, rollout));
  };
  page.onRefresh(update, (message) => charts.forEach(({ plot }) => plot.showMessage(message)));
  return container;
}
