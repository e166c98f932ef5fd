// Where the origin's time goes: the measured totals, their course, and the key patterns whose misses cost most.

import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, format } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { card, grid, meter, notice, numberColumn, quantity, stats, table } from "../lib/widgets.js";

/** @import { Query } from "../lib/api.js" */
/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Marker } from "../lib/plot.js" */
/** @import { Report, Timeline } from "./savings.js" */

/** @typedef {{ tenant: string, pattern: string | null, spent_s: number, misses: number | null }} Pattern */

/**
 * Totals over the measured time.
 * @typedef {object} OriginTime
 * @property {number} spent_s
 * @property {number} saved_s
 * @property {number[]} saved_range_s
 * @property {number | null} baseline_spent_s
 * @property {number[] | null} baseline_spent_range_s
 * @property {number | null} miss_ms
 * @property {number | null} measured_share
 * @property {number} uncertain_share
 * @property {Pattern[]} patterns
 * @property {number} other_spent_s
 */

/**
 * Joins the ends of a range, unless they read the same.
 * @param {string[]} ends
 * @returns {string}
 */
function span([low, high]) {
  return low === high ? low : `${low} to ${high}`;
}

/**
 * @param {number[]} range
 * @returns {string}
 */
function secondsRange(range) {
  return span(range.map((seconds) => format(seconds, "seconds")));
}

/**
 * Says by how much Predis has spent less or more origin time than the baseline, or returns `null` if that is not known.
 * @param {OriginTime | null} origin
 * @returns {Content}
 */
export function originDifference(origin) {
  if (!origin?.baseline_spent_s || !origin.baseline_spent_range_s) return null;
  const [worst, best] = origin.baseline_spent_range_s.map((seconds) => origin.spent_s / seconds - 1);
  if (worst === 0 && best === 0) return "The same";
  const size = (/** @type {number} */ change) => format(Math.abs(change), "ratio");
  const data = (/** @type {string} */ text, /** @type {string | null} */ tone) =>
    h("data", { value: origin.spent_s / Number(origin.baseline_spent_s) - 1, class: tone }, text);
  if (!Number.isFinite(worst)) return data("Too uncertain", null);
  if (worst <= 0) return data(`${span([size(worst), size(best)])} less`, "good");
  return best >= 0 ? data(`${span([size(best), size(worst)])} more`, "bad") : data(`${size(worst)} more to ${size(best)} less`, null);
}

/**
 * @param {Report} report
 * @returns {Content}
 */
function totals({ origin_time: origin, baseline_label: baseline, measured_s: measuredS }) {
  if (!origin) {
    const how = "It is the time between a read that misses and the write of that key, which needs no change to the application.";
    return measuredS !== null && notice("info", `No origin time has been measured in this time. ${how}`);
  }
  return stats(
    { label: "Origin time spent", value: quantity(origin.spent_s, "seconds"), detail: "Measured from each miss to its write" },
    {
      label: "Origin time beside the baseline",
      value: originDifference(origin) ?? MISSING,
      detail: `${baseline}: ${origin.baseline_spent_range_s ? secondsRange(origin.baseline_spent_range_s) : "not simulated"}`,
    },
    { label: "Origin time saved", value: h("data", { value: origin.saved_s }, secondsRange(origin.saved_range_s)), detail: "The miss costs of all hits" },
    { label: "Mean miss", value: quantity(origin.miss_ms, "milliseconds"), detail: "Of those that were measured" },
    {
      label: "Misses of unknown cost",
      value: quantity(origin.measured_share === null ? null : 1 - origin.measured_share, "ratio"),
      detail: `Besides, ${format(origin.uncertain_share, "ratio")} of the measured time is uncertain`,
    },
  );
}

/**
 * @param {OriginTime} origin
 * @returns {HTMLElement}
 */
function patternsCard({ patterns, spent_s: spentS, other_spent_s: otherS }) {
  const title = "Misses that cost most";
  const hasTenants = new Set(patterns.map((row) => row.tenant)).size > 1;
  const share = (/** @type {Pattern} */ row) => Math.min(1, row.spent_s / spentS);
  return card(
    { title, note: "By key pattern. A pattern is listed once at least eight of its keys have missed." },
    table({
      label: title,
      rows: patterns.length > 0 ? [...patterns, { tenant: "", pattern: null, spent_s: otherS, misses: null }] : [],
      whenEmpty: "No key pattern has enough measured misses.",
      columns: [
        { title: "Pattern", cell: (row) => (row.pattern === null ? "Other keys" : h("code", null, row.pattern)), wraps: true },
        hasTenants && { title: "Tenant", cell: (row) => row.tenant },
        numberColumn("Misses", "count", (/** @type {Pattern} */ row) => row.misses, { isOptional: true }),
        numberColumn("Each", "seconds", (/** @type {Pattern} */ row) => (row.misses ? row.spent_s / row.misses : null)),
        { title: "Origin time", cell: (row) => [meter(share(row), "Share of the origin time"), quantity(row.spent_s, "seconds")], isNumber: true },
      ],
    }),
  );
}

/**
 * @param {Page} page
 * @param {() => Query} query
 * @returns {Content}
 */
export function originSection(page, query) {
  /** @type {() => Promise<Report>} */
  const loadReport = () => page.get("/api/savings", query());
  const title = "Origin time of a read";
  const plot = new Plot({ title, unit: "milliseconds" });
  const details = grid(
    card({ title, note: "The time of all misses, divided by all reads." }, plot.element),
    page.live(loadReport, ({ origin_time: origin }) => origin && patternsCard(origin)),
  );
  details.classList.add("origin");
  details.hidden = true;
  const load = async () => {
    /** @type {[Report, Timeline, { events: (Marker & { source: string })[] }]} */
    const [report, timeline, { events }] = await Promise.all([
      loadReport(),
      page.get("/api/savings/timeline", query()),
      page.get("/api/events", { last_s: query().last_s }),
    ]);
    details.hidden = !report.origin_time;
    const moments = timeline.origin_ms.map(([at]) => at);
    if (moments.length < 2) return plot.showMessage("This chart needs more measurements.");
    const [from, to] = [Math.min(...moments), Math.max(...moments)];
    const lines = [
      { label: "Predis", points: timeline.origin_ms, color: paletteColor(0) },
      { label: report.baseline_label, points: timeline.baseline_origin_ms, color: paletteColor(1), isDashed: true },
    ];
    const markers = events.filter(({ source, at }) => source === "learning" && from <= at && at <= to);
    plot.update({ from, to, step_s: timeline.step_s, lines, markers });
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  return [page.live(loadReport, totals), details];
}
