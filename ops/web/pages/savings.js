// The Savings page: what Predis and a baseline cost, the difference, when it pays back, and what it means for the business.

import { withQuery } from "../lib/api.js";
import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, dateTime, exact, format, plural } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { card, empty, grid, meter, notice, properties, quantity, stats, table } from "../lib/widgets.js";
import { originDifference, originSection } from "./savings-origin.js";
import { fieldLink, pricesCard } from "./savings-prices.js";

/** @import { Query } from "../lib/api.js" */
/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Line } from "../lib/plot.js" */
/** @import { OriginTime } from "./savings-origin.js" */

/**
 * A price, which has a `field`, or a measurement.
 * @typedef {{ label: string, field: string | null }} Input
 */

/**
 * @typedef {object} Row
 * @property {string} name
 * @property {string} label
 * @property {"ratio" | "per_second" | "milliseconds" | "money"} unit
 * @property {number | null} predis
 * @property {number | null} baseline
 * @property {number | null} difference
 * @property {string} formula
 * @property {Input[]} missing
 */

/**
 * @typedef {object} MeasuredLruMemory
 * @property {"measured"} state
 * @property {"about" | "more_than" | "less_than"} bound
 * @property {number} bytes
 * @property {number} predis_bytes
 * @property {number} multiple
 * @property {{ bytes: number, hit_ratio: number }[]} curve
 */

/**
 * @typedef {object} Outcome
 * @property {string} label
 * @property {"percent" | "times" | "money" | "percentage_points"} unit
 * @property {number | null} value
 * @property {number | null} upper_end
 * @property {string} formula
 * @property {Input[]} missing
 * @property {string | null} undefined
 */

/**
 * The reply of /api/savings.
 * @typedef {object} Report
 * @property {"none" | "lru" | "lfu"} baseline
 * @property {string} baseline_label
 * @property {string} period
 * @property {string | null} currency
 * @property {boolean} is_example
 * @property {number | null} measured_s
 * @property {number | null} baseline_measured_s
 * @property {{ from: number, to: number } | null} measured_period
 * @property {Record<"measured" | "simulated" | "entered", string[]>} sources
 * @property {OriginTime | null} origin_time
 * @property {Row[]} rows
 * @property {{ value: number | null, upper_end: number | null, missing: Input[] }} net_savings
 * @property {{ state: "after", days: number } | { state: "never" } | { state: "unknown", missing: Input[] }} payback
 * @property {MeasuredLruMemory | { state: "not_full" } | { state: "unknown", missing: Input }} lru_memory
 * @property {Outcome[]} outcomes
 * @property {{ net_savings: string, payback: string, lru_memory: string }} formulas
 * @property {{ name: string, label: string, hint: string, is_assumption: boolean, value: number | null }[]} prices
 */

/**
 * The reply of /api/savings/timeline.
 * @typedef {{ step_s: number } & Record<"origin_savings" | "net_savings" | "balance" | "projection" | "origin_ms"
 *   | "baseline_origin_ms", number[][]>} Timeline
 */

/** @typedef {Exclude<Parameters<typeof stats>[number], false>} Stat */

const DAY_S = 86400;

/** The choices for each parameter of the page's URL, as values and labels. */
const CHOICES = {
  baseline: { none: "No cache", lru: "Redis with LRU", lfu: "Redis with LFU" },
  period: { day: "Day", month: "Month", year: "Year" },
  window: { "15m": "Last 15 minutes", "1h": "Last hour", "24h": "Last 24 hours", "7d": "Last 7 days", "8w": "Last 8 weeks" },
};

/** @type {Record<string, number>} */
const WINDOW_S = { "15m": 900, "1h": 3600, "24h": DAY_S, "7d": 7 * DAY_S, "8w": 56 * DAY_S };
const DEFAULT_WINDOW = "7d";

/** The baseline's measurements are worth a remark if they cover less than this share of the measured time. */
const FULL_COVERAGE = 0.8;

/** The positions in LRU's curve of 0.5, 1, 1.25, 1.5, 2, 3, 4, 6 and 8 times the memory. */
const SHOWN_SIZES = [1, 4, 6, 7, 9, 11, 12, 14, 15];

/**
 * @param {number} value
 * @param {string | null} currency
 * @returns {string}
 */
function money(value, currency) {
  const size = Math.abs(value);
  const precision = size > 0 && size < 0.1 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: size >= 100 || size === 0 ? 0 : 2 };
  const style = currency ? { style: /** @type {const} */ ("currency"), currency } : {};
  return new Intl.NumberFormat("en-US", { ...style, ...precision }).format(value);
}

/**
 * @param {number} multiple
 * @returns {string}
 */
function times(multiple) {
  return `${Number(multiple.toFixed(2))}×`;
}

/**
 * @param {number} days
 * @returns {string}
 */
function paybackTime(days) {
  if (days === 0) return "At once";
  if (days < 10) return format(days * DAY_S, "seconds");
  return days < 730 ? plural(days, "day") : `${Number((days / 365).toPrecision(2))} years`;
}

/**
 * Names what a figure lacks. A price links to its field.
 * @param {Input[]} missing
 * @returns {Content}
 */
function missingNote(missing) {
  const names = missing.flatMap(({ label, field }, index) => [index > 0 && "; ", field ? fieldLink(field, label) : label]);
  return missing.length > 0 && h("span", { class: "missing warn" }, "Missing: ", names);
}

/**
 * @param {Report} report
 * @returns {Stat}
 */
function netSavingsStat({ net_savings: { value, upper_end: upper, missing }, currency, period, baseline_label: baseline }) {
  const label = `Net ${value !== null && value < 0 ? "loss" : "savings"} per ${period}`;
  if (value === null) return { label, value: MISSING, detail: missingNote(missing) };
  const hasRange = upper !== null && money(upper, currency) !== money(value, currency);
  const best = hasRange ? `. At best, ${upper < 0 ? "a loss" : "savings"} of ${money(Math.abs(upper), currency)}` : "";
  const detail = `Baseline: ${baseline}${value < 0 && (upper ?? value) < 0 ? ", which costs less" : ""}${best}`;
  return { label, value: h("data", { value }, money(Math.abs(value), currency)), detail, tone: value < 0 ? "bad" : "good" };
}

/**
 * @param {Report} report
 * @returns {Stat}
 */
function paybackStat({ payback }) {
  const label = "Payback";
  if (payback.state === "unknown") return { label, value: MISSING, detail: missingNote(payback.missing) };
  if (payback.state === "never") return { label, value: "Never", detail: "There are no net savings", tone: "bad" };
  const { days } = payback;
  return { label, value: h("data", { value: days }, paybackTime(days)), detail: "Until the migration is paid for" };
}

/**
 * @param {Report} report
 * @returns {Stat}
 */
function lruMemoryStat({ lru_memory: memory }) {
  const label = "Memory that LRU would need";
  if (memory.state === "unknown") return { label, value: MISSING, detail: missingNote([memory.missing]) };
  if (memory.state === "not_full") return { label, value: "The same", detail: "No difference: the cache is not full" };
  const bound = { about: "", more_than: "More than ", less_than: "Less than " }[memory.bound];
  return {
    label,
    value: h("data", { value: memory.multiple }, bound, times(memory.multiple)),
    detail: `${bound}${format(memory.bytes, "bytes")} instead of ${format(memory.predis_bytes, "bytes")}`,
  };
}

/**
 * Names the time whose rates are extrapolated.
 * @param {Report} report
 * @returns {string}
 */
function extrapolation({ measured_s: measuredS, baseline_measured_s: baselineS, measured_period: span, period }) {
  if (!measuredS) return "";
  const coverage = baselineS && baselineS < FULL_COVERAGE * measuredS ? ` (${format(baselineS, "seconds")} for Redis)` : "";
  const when = span ? ` between ${dateTime(span.from)} and ${dateTime(span.to)}` : "";
  return `A ${period} is extrapolated from the ${format(measuredS, "seconds")}${coverage} measured${when}, idle time included.`;
}

/**
 * @param {Stat} stat
 * @param {string} formula
 * @returns {Stat}
 */
function withFormula(stat, formula) {
  return { ...stat, detail: h("span", null, stat.detail, h("span", { class: "formula" }, `= ${formula}`)) };
}

/**
 * @param {Outcome} outcome
 * @param {string | null} currency
 * @returns {Stat}
 */
function outcomeStat({ label, unit, value, upper_end: upper, missing, undefined: whyUndefined }, currency) {
  if (value === null) return { label, value: MISSING, detail: whyUndefined ?? missingNote(missing) };
  /** @type {(number: number) => string} */
  const text = {
    percent: (/** @type {number} */ percent) => (Math.abs(percent) < 100 ? format(percent / 100, "ratio") : `${exact(percent)}%`),
    times,
    money: (/** @type {number} */ amount) => money(amount, currency),
    percentage_points: (/** @type {number} */ points) => format(points / 100, "points"),
  }[unit];
  const neutral = unit === "times" ? 1 : 0;
  const best = upper ?? value;
  const remarks = [best < neutral && "Worse than the baseline.", text(best) !== text(value) && `At best ${text(best)}.`];
  const tone = value < neutral ? "bad" : "good";
  return { label, value: h("data", { value }, text(value)), detail: remarks.filter(Boolean).join(" "), tone: value === neutral ? undefined : tone };
}

/**
 * @param {Report} report
 * @returns {HTMLElement}
 */
function outcomes(report) {
  const element = stats(...report.outcomes.map((outcome) => withFormula(outcomeStat(outcome, report.currency), outcome.formula)));
  element.classList.add("outcomes");
  return element;
}

/**
 * @param {Report} report
 * @returns {HTMLElement}
 */
function headline(report) {
  return stats(
    withFormula(netSavingsStat(report), report.formulas.net_savings),
    withFormula(paybackStat(report), report.formulas.payback),
    withFormula(lruMemoryStat(report), report.formulas.lru_memory),
  );
}

/**
 * Says what the figures rest on, where that is not what a reader would assume.
 * @param {Report} report
 * @returns {Content}
 */
function notices({ is_example: isExample, measured_s: measuredS, baseline_measured_s: baselineS, lru_memory: memory }) {
  return [
    memory.state === "measured" &&
      memory.multiple < 1 &&
      notice(
        "info",
        `The simulated Redis gets all ${format(memory.predis_bytes, "bytes")} of the Predis processes, which is more than their ` +
          "memory limit for keys. With a small limit, it therefore holds more keys than Predis.",
      ),
    isExample && notice("warn", h("strong", null, "Example prices: "), fieldLink("origin_million", "enter your own"), ". The rates are measured."),
    measuredS === null && notice("info", "Nothing has been measured in this time yet. The first figures appear after two polls."),
    measuredS !== null &&
      baselineS === null &&
      notice(
        "info",
        "The nodes have not simulated this baseline in this time. A simulation needs a tenant with a memory limit and a policy " +
          "that may evict any key, and warms up for a while after a change. Nodes of an older release do not simulate it.",
      ),
  ];
}

/**
 * @param {Report} report
 * @returns {HTMLElement}
 */
function comparisonCard(report) {
  const amount = (/** @type {Row} */ row, /** @type {number | null} */ value) =>
    row.unit === "money" ? h("data", { value }, value === null ? MISSING : money(value, report.currency)) : quantity(value, row.unit);
  const difference = (/** @type {Row} */ row) => {
    const value = row.difference;
    if (value === null || value === 0) return amount(row, value);
    const isBetter = row.unit === "ratio" ? value > 0 : value < 0;
    const content = row.unit === "ratio" ? quantity(value, "points") : [value > 0 && "+", amount(row, value)];
    return h("strong", { class: isBetter ? "good" : "bad" }, content);
  };
  const name = (/** @type {Row} */ row) => [row.label, h("span", { class: "formula" }, `= ${row.formula}`), missingNote(row.missing)];
  const { measured, simulated, entered } = report.sources;
  const sources = Object.entries({ Measured: measured, Simulated: simulated, [report.is_example ? "Examples" : "Entered"]: entered })
    .filter(([, inputs]) => inputs.length > 0)
    .map(([source, inputs]) => `${source}: ${inputs.join(", ")}.`);
  const element = card(
    { title: "Comparison", note: `${sources.join(" ")} Every miss counts as one read from the origin. The baseline is at the end of its range that saves least.` },
    table({
      label: "Comparison",
      rows: report.rows,
      whenEmpty: "",
      columns: [
        { title: "Figure", cell: name, wraps: true },
        { title: "Predis", cell: (row) => amount(row, row.predis), isNumber: true },
        { title: report.baseline_label, cell: (row) => amount(row, row.baseline), isNumber: true },
        { title: "Difference", cell: difference, isNumber: true },
      ],
    }),
  );
  element.classList.add("comparison");
  return element;
}

/**
 * @param {Report} report
 * @returns {HTMLElement}
 */
function curveCard({ lru_memory: memory, rows }) {
  const title = "LRU with other amounts of memory";
  if (memory.state !== "measured") {
    const why = memory.state === "not_full" ? "The cache is not full, so every policy keeps the same keys." : "LRU has not been simulated yet.";
    return card({ title }, empty(why));
  }
  const sizes = SHOWN_SIZES.map((size) => ({ policy: "LRU", ...memory.curve[size] }));
  const predis = { policy: "Predis", bytes: memory.predis_bytes, hit_ratio: rows.find((row) => row.name === "hit_ratio")?.predis ?? 0 };
  const element = card(
    { title, note: "Simulated on a sample of your keys." },
    table({
      label: title,
      rows: [...sizes, predis].sort((first, second) => first.hit_ratio - second.hit_ratio),
      whenEmpty: "",
      columns: [
        { title: "Cache", cell: (row) => (row === predis ? h("strong", null, row.policy) : row.policy) },
        { title: "Memory", cell: (row) => quantity(row.bytes, "bytes"), isNumber: true },
        { title: "Multiple", cell: (row) => times(row.bytes / memory.predis_bytes), isNumber: true },
        { title: "Hit ratio", cell: (row) => [meter(row.hit_ratio, "Hit ratio"), quantity(row.hit_ratio, "ratio")], isNumber: true },
      ],
    }),
  );
  element.classList.add("curve");
  return element;
}

/**
 * Returns the charts of the savings over time and of the way to payback.
 * @param {Page} page
 * @param {() => Query} query
 * @returns {HTMLElement}
 */
function charts(page, query) {
  /** @type {string | null} */
  let currency = null;
  const options = { unit: /** @type {const} */ ("score"), formatValue: (/** @type {number} */ value) => money(value, currency) };
  const savings = new Plot({ title: "Savings over time", ...options });
  const payback = new Plot({ title: "Way to payback", ...options });
  const savingsNote = h("span");
  const paybackNote = h("span");

  const show = (/** @type {Plot} */ plot, /** @type {Line[]} */ lines, /** @type {object} */ more) => {
    const moments = lines.flatMap((line) => line.points.map(([at]) => at));
    if (moments.length < 2) return plot.showMessage("This chart needs prices and measurements that are still missing.");
    plot.update({ from: Math.min(...moments), to: Math.max(...moments), lines, ...more });
  };
  const load = async () => {
    /** @type {[Report, Timeline]} */
    const [report, timeline] = await Promise.all([page.get("/api/savings", query()), page.get("/api/savings/timeline", query())]);
    currency = report.currency;
    savingsNote.textContent = `What a ${report.period} would save at the rates of each moment.`;
    const savingsLines = [
      { label: "Net savings", points: timeline.net_savings, color: paletteColor(0) },
      { label: "Saved at the origin", points: timeline.origin_savings, color: paletteColor(2), isDashed: true },
    ];
    show(savings, savingsLines, { step_s: timeline.step_s });

    const paidAt = crossing([...timeline.balance, ...timeline.projection]);
    const verdict = { never: " It never pays back.", after: paidAt === null ? " It takes more than a year." : "", unknown: "" };
    paybackNote.textContent = `The net savings since measuring began, minus the migration cost.${verdict[report.payback.state]}`;
    const paybackLines = [
      { label: "Measured", points: timeline.balance, color: paletteColor(0) },
      { label: "Projected", points: timeline.projection, color: paletteColor(3), isDashed: true },
    ];
    show(payback, paybackLines, { markers: paidAt === null ? [] : [{ at: paidAt, kind: "Paid back", text: "Paid back", tone: "good" }] });
  };
  page.onRefresh(load, (message) => [savings, payback].forEach((plot) => plot.showMessage(message)));
  return grid(
    card({ title: "Savings over time", note: savingsNote }, savings.element),
    card({ title: "Way to payback", note: paybackNote }, payback.element),
  );
}

/**
 * Returns the time from which a balance stays at or above zero, or `null` if it ends below.
 * @param {number[][]} points
 * @returns {number | null}
 */
function crossing(points) {
  const below = points.findLastIndex(([, value]) => value < 0);
  if (below === points.length - 1) return null;
  if (below < 0) return points[0][0];
  const [[from, debt], [to, surplus]] = points.slice(below);
  return from + ((to - from) * -debt) / (surplus - debt);
}

/**
 * @param {Page} page
 * @returns {Content}
 */
export function render(page) {
  const chosen = (/** @type {keyof typeof CHOICES} */ name) => {
    const value = page.query.get(name) ?? "";
    return Object.hasOwn(CHOICES[name], value) ? value : null;
  };
  const query = () => ({ baseline: chosen("baseline"), period: chosen("period"), last_s: WINDOW_S[chosen("window") ?? DEFAULT_WINDOW] });
  /** @type {() => Promise<Report>} */
  const load = () => page.get("/api/savings", query());

  const select = (/** @type {keyof typeof CHOICES} */ name) => {
    const onchange = (/** @type {{ target: HTMLSelectElement }} */ event) => {
      page.setQuery({ [name]: event.target.value });
      page.refresh();
    };
    return h("select", { name, onchange }, Object.entries(CHOICES[name]).map(([value, label]) => h("option", { value }, label)));
  };
  const selects = { baseline: select("baseline"), period: select("period"), window: select("window") };
  const download = h("a", { class: "button", download: true }, "Download CSV");
  const updateControls = async () => {
    const report = await load();
    selects.baseline.value = chosen("baseline") ?? report.baseline;
    selects.period.value = chosen("period") ?? report.period;
    selects.window.value = chosen("window") ?? DEFAULT_WINDOW;
    download.href = withQuery("/api/savings.csv", query());
  };
  // The figures below show the error.
  page.onRefresh(updateControls, () => {});

  return h(
    "div",
    { class: "savings" },
    h(
      "div",
      { class: "controls" },
      h("label", { class: "field" }, "Compare with", selects.baseline),
      h("label", { class: "field" }, "Costs per", selects.period),
      h("label", { class: "field" }, "Traffic of", selects.window),
      h("div", { class: "buttons" }, download, h("button", { type: "button", onclick: () => print() }, "Print")),
    ),
    page.live(load, (report) => [
      h("div", { class: "notices" }, notices(report)),
      headline(report),
      outcomes(report),
      report.measured_s !== null && h("p", { class: "note" }, extrapolation(report)),
    ]),
    originSection(page, query),
    page.live(load, comparisonCard),
    charts(page, query),
    grid(pricesCard(page, load), page.live(load, curveCard)),
  );
}

/**
 * Returns the Overview's card, which uses the saved baseline and the last seven days.
 * @param {Page} page
 * @returns {HTMLElement}
 */
export function savingsCard(page) {
  const figures = (/** @type {Report} */ report) => {
    const lacksPrices = report.net_savings.missing.some((input) => input.field !== null);
    const hits = report.rows.find((row) => row.name === "hit_ratio");
    const shown = lacksPrices ? [lruMemoryStat(report)] : [netSavingsStat(report), paybackStat(report), lruMemoryStat(report)];
    const entries = shown.map(({ label, value, detail, tone }) => [label, value === MISSING ? detail : h("strong", { class: tone }, value)]);
    const link = fieldLink(report.net_savings.missing[0]?.field ?? "", "Enter your prices");
    return [
      properties({
        Baseline: report.baseline_label,
        "Origin time": originDifference(report.origin_time) ?? false,
        "Hit ratio gained": quantity(hits?.difference, "points"),
        ...Object.fromEntries(entries),
      }),
      lacksPrices && h("p", { class: "note" }, link, " to see the savings in money."),
      report.is_example && h("p", { class: "note warn" }, "These are example prices."),
      report.measured_s !== null && h("p", { class: "note" }, extrapolation(report)),
    ];
  };
  return card(
    { title: "Savings", aside: h("a", { href: "/savings" }, "Details") },
    page.live(() => page.get("/api/savings"), figures),
  );
}
