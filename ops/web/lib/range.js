// The time range of a page. It is part of the URL, so that a shared link shows the same charts.

import { h } from "./dom.js";
import { dateTime } from "./format.js";

/** The ranges that end now, by their names in the URL. */
const PRESETS = new Map([
  ["5m", { seconds: 300, label: "Last 5 minutes" }],
  ["15m", { seconds: 900, label: "Last 15 minutes" }],
  ["1h", { seconds: 3600, label: "Last hour" }],
  ["6h", { seconds: 21600, label: "Last 6 hours" }],
  ["24h", { seconds: 86400, label: "Last 24 hours" }],
  ["7d", { seconds: 604800, label: "Last 7 days" }],
  ["8w", { seconds: 4838400, label: "Last 8 weeks" }],
]);
const DEFAULT_PRESET = "15m";

/** The query parameters that describe a range. Links between pages keep them. */
export const RANGE_PARAMETERS = ["range", "from", "to", "weeks"];

/**
 * Either `last_s` seconds up to now, by the console's clock, or `from` and `to` as Unix times. The API takes the same fields.
 * @typedef {{ last_s: number } | { from: number, to: number }} Range
 */

/**
 * @param {URLSearchParams} query
 * @returns {string}
 */
function presetOf(query) {
  const name = query.has("weeks") ? "8w" : (query.get("range") ?? "");
  return PRESETS.has(name) ? name : DEFAULT_PRESET;
}

/**
 * @param {URLSearchParams} query
 * @returns {Range}
 */
export function rangeOf(query) {
  const from = Number(query.get("from"));
  const to = Number(query.get("to"));
  if (from > 0 && to > from && Number.isFinite(to)) return { from, to };
  return { last_s: PRESETS.get(presetOf(query))?.seconds ?? 0 };
}

/**
 * Returns the current URL with another range.
 * @param {{ range: string } | { from: number, to: number }} range
 * @returns {string}
 */
export function urlWithRange(range) {
  const url = new URL(location.href);
  for (const name of RANGE_PARAMETERS) url.searchParams.delete(name);
  for (const [name, value] of Object.entries(range)) url.searchParams.set(name, String(value));
  return url.pathname + url.search;
}

/**
 * Returns a form in which to type the two ends of a range.
 * @param {Range} range
 * @param {(url: string) => void} navigate
 * @returns {HTMLDialogElement}
 */
function customRangeDialog(range, navigate) {
  const now = Date.now() / 1000;
  const ends = "from" in range ? range : { from: now - range.last_s, to: now };
  const field = (/** @type {number} */ at) => {
    const local = new Date((at - 60 * new Date(at * 1000).getTimezoneOffset()) * 1000);
    return h("input", { type: "datetime-local", step: 1, required: true, value: local.toISOString().slice(0, 19) });
  };
  const fromField = field(ends.from);
  const toField = field(ends.to);
  const problem = h("p", { class: "bad", role: "alert" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const from = new Date(fromField.value).getTime() / 1000;
    const to = new Date(toField.value).getTime() / 1000;
    if (from < to) {
      dialog.close();
      navigate(urlWithRange({ from, to }));
    } else {
      problem.textContent = "The range must begin before it ends.";
    }
  };
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { "aria-label": "Time range", onclose: () => dialog.remove() },
    h(
      "form",
      { class: "stack", onsubmit: submit },
      h("h2", null, "Time range"),
      h("label", { class: "field" }, "From", fromField),
      h("label", { class: "field" }, "To", toField),
      problem,
      h(
        "div",
        { class: "buttons" },
        h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
        h("button", { class: "primary" }, "Apply"),
      ),
    ),
  );
  return dialog;
}

/**
 * Returns the control that selects the range.
 * @param {URLSearchParams} query
 * @param {(url: string) => void} navigate
 * @returns {HTMLElement}
 */
export function rangePicker(query, navigate) {
  const range = rangeOf(query);
  const current = "from" in range ? "fixed" : presetOf(query);
  const change = () => {
    if (select.value !== "custom") return navigate(urlWithRange({ range: select.value }));
    select.value = current;
    document.body.appendChild(customRangeDialog(range, navigate)).showModal();
  };
  /** @type {HTMLSelectElement} */
  const select = h(
    "select",
    { id: "range", "aria-label": "Time range", onchange: change },
    "from" in range && h("option", { value: "fixed" }, `${dateTime(range.from)} to ${dateTime(range.to)}`),
    [...PRESETS].map(([name, { label }]) => h("option", { value: name }, label)),
    h("option", { value: "custom" }, "Custom range…"),
  );
  select.value = current;
  return select;
}
