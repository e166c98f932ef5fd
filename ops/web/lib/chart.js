// A card that charts stored series over the page's time range.

import { distinctColors, paletteColor } from "./colors.js";
import { h } from "./dom.js";
import { format } from "./format.js";
import { Plot } from "./plot.js";
import { card } from "./widgets.js";

/** @import { Unit } from "./format.js" */
/** @import { Page } from "./page.js" */
/** @import { Line, Marker } from "./plot.js" */
/** @import { Range } from "./range.js" */

/**
 * @typedef {object} SeriesChoice
 * @property {string} id Such as "calls" or "tenant_reads/shop". "tenant_reads/*" selects the tenants with the largest values.
 * @property {string} [label] By default, the series' subject, or the title if it is the only one.
 * @property {string} [color]
 * @property {boolean} [isDashed]
 */

/**
 * The reply of /api/history.
 * @typedef {object} History
 * @property {number} from
 * @property {number} to
 * @property {number | null} first_at
 * @property {number} step_s
 * @property {boolean} is_averaged
 * @property {boolean} is_partial
 * @property {number} omitted The number of series that a "*" matched beyond those returned.
 * @property {{ id: string, selector: string, subject: string, points: number[][] }[]} series
 */

/**
 * @typedef {object} ChartOptions
 * @property {string} title
 * @property {Unit} unit
 * @property {SeriesChoice[]} series
 * @property {string} [note]
 * @property {Range} [range] By default, the page's.
 * @property {("incident" | "learning" | "rollout")[]} [events] The sources of markers; by default, incidents and rollouts.
 * @property {boolean} [fitsData]
 * @property {boolean} [isWide] Whether the card spans both columns of a grid.
 * @property {number} [height]
 * @property {string} [whenEmpty]
 */

/**
 * @param {History} history
 * @param {ChartOptions} options
 * @returns {Line[]}
 */
function linesOf(history, options) {
  const usedColors = new Set();
  const colors = distinctColors(history.series.filter(({ selector }) => selector.endsWith("*")).map(({ subject }) => subject));
  return history.series.map(({ selector, subject, points }) => {
    const position = options.series.findIndex((choice) => choice.id === selector);
    const choice = options.series[position];
    const isWildcard = selector.endsWith("*");
    const label = choice.label ?? (isWildcard || (options.series.length > 1 && subject) ? subject : options.title);
    const color = choice.color ?? (isWildcard ? colors.get(subject) : paletteColor(position));
    // A chart can have more lines than the palette has colours.
    const isDashed = choice.isDashed ?? usedColors.has(color);
    usedColors.add(color);
    return { label, points, color, isDashed };
  });
}

/** The shortest time that a chart spans when the history is shorter than its range. */
const MIN_SPAN_S = 30;

/**
 * Returns where the time axis begins. A range that ends now leaves out the time before the first poll, so that a new
 * cluster's charts are not mostly empty.
 * @param {History} history
 * @param {Range} range
 * @returns {number}
 */
export function axisStart({ from, to, first_at: firstAt }, range) {
  return "last_s" in range && firstAt ? Math.max(from, Math.min(firstAt, to - MIN_SPAN_S)) : from;
}

/**
 * @param {Page} page
 * @param {ChartOptions} options
 * @returns {HTMLElement}
 */
export function chart(page, options) {
  const { title, note, range = page.range, events = ["incident", "rollout"] } = options;
  const plot = new Plot({ ...options, onZoom: page.zoom });
  const remark = h("span", { class: "note" });
  const load = async () => {
    /** @type {[History, { events: (Marker & { source: (typeof events)[number] })[] }]} */
    const [history, happened] = await Promise.all([
      page.get("/api/history", { ...range, series: options.series.map((choice) => choice.id) }),
      page.get("/api/events", range),
    ]);
    const markers = happened.events.filter((event) => events.includes(event.source));
    plot.update({ ...history, from: axisStart(history, range), lines: linesOf(history, options), markers });
    const remarks = [
      history.is_partial && "older data cannot be read",
      history.omitted > 0 && `${history.omitted} smaller not shown`,
      history.is_averaged && `averages over ${format(history.step_s, "seconds")}`,
    ];
    remark.textContent = remarks.filter(Boolean).join(", ");
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  const element = card({ title, note, aside: remark }, plot.element);
  element.classList.toggle("wide", Boolean(options.isWide));
  return element;
}
