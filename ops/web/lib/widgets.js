// The building blocks that pages share.

import { h, replaceContent } from "./dom.js";
import { MISSING, dateTime, format } from "./format.js";

/** @import { Content } from "./dom.js" */
/** @import { Unit } from "./format.js" */

/** @typedef {"good" | "warn" | "bad" | "info" | "muted"} Tone */

/**
 * A titled box.
 * @param {{ title: string, note?: Content, aside?: Content }} heading `aside` is shown at the right of the title.
 * @param {Content[]} content
 * @returns {HTMLElement}
 */
export function card({ title, note, aside }, ...content) {
  return h(
    "section",
    { class: "card", "aria-label": title },
    h("header", null, h("h2", null, title), aside && h("div", { class: "aside" }, aside)),
    note && h("p", { class: "note" }, note),
    ...content,
  );
}

/**
 * Lays cards out in two columns, or in one on a narrow screen.
 * @param {Content[]} cards
 * @returns {HTMLElement}
 */
export function grid(...cards) {
  return h("div", { class: "grid" }, ...cards);
}

/**
 * A number with its unit. The element also carries the unrounded value.
 * @param {number | null | undefined} value
 * @param {Unit} unit
 * @returns {HTMLElement}
 */
export function quantity(value, unit) {
  return h("data", { value, title: value ?? "Not measured" }, format(value, unit));
}

/**
 * A date and time.
 * @param {number} at Unix time in seconds.
 * @returns {HTMLElement}
 */
export function time(at) {
  return h("time", { datetime: new Date(at * 1000).toISOString() }, dateTime(at));
}

/**
 * A row of headline figures.
 * @param {({ label: string, value: Content, detail?: Content, tone?: Tone } | false)[]} figures
 * @returns {HTMLElement}
 */
export function stats(...figures) {
  const tile = (/** @type {(typeof figures)[number]} */ figure) =>
    figure &&
    h(
      "div",
      { class: "stat", "data-stat": figure.label },
      h("dt", null, figure.label),
      h("dd", { class: `value ${figure.tone ?? ""}` }, figure.value),
      figure.detail && h("dd", { class: "note" }, figure.detail),
    );
  return h("dl", { class: "stats" }, figures.map(tile));
}

/**
 * A list of labelled properties.
 * @param {Record<string, Content>} entries An entry that is `false` is left out.
 * @returns {HTMLElement}
 */
export function properties(entries) {
  const shown = Object.entries(entries).filter(([, value]) => value !== false);
  const row = (/** @type {[string, Content]} */ [label, value]) => [
    h("dt", null, label),
    h("dd", null, value === "" ? MISSING : (value ?? MISSING)),
  ];
  return h("dl", { class: "properties" }, shown.map(row));
}

/**
 * @param {string} text
 * @param {Tone} tone
 * @returns {HTMLElement}
 */
export function badge(text, tone) {
  return h("span", { class: `badge ${tone}` }, text);
}

/**
 * @param {Tone} tone
 * @param {Content[]} content
 * @returns {HTMLElement}
 */
export function notice(tone, ...content) {
  return h("p", { class: `notice ${tone}` }, ...content);
}

/**
 * Says why there is nothing to show.
 * @param {Content[]} content
 * @returns {HTMLElement}
 */
export function empty(...content) {
  return h("p", { class: "empty" }, ...content);
}

/**
 * A bar that is filled to `share`, between 0 and 1.
 * @param {number} share
 * @param {string} label
 * @returns {HTMLElement}
 */
export function meter(share, label) {
  const percent = Math.round(100 * Math.min(1, Math.max(0, share)));
  return h(
    "span",
    { class: "meter", role: "meter", "aria-label": label, "aria-valuenow": percent },
    h("span", { style: `width: ${percent}%` }),
  );
}

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => Content} cell
 * @property {(row: T) => string | number | null | undefined} [sortBy] Makes the column sortable.
 * @property {boolean} [isNumber] Aligns the column to the right, and sorts it in descending order first.
 * @property {boolean} [isOptional] Hides the column on a narrow screen.
 * @property {boolean} [wraps] Lets long text break.
 */

/**
 * A sortable column of numbers.
 * @template T
 * @param {string} title
 * @param {Unit} unit
 * @param {(row: T) => number | null | undefined} value
 * @param {{ isOptional?: boolean }} [options]
 * @returns {Column<T>}
 */
export function numberColumn(title, unit, value, options = {}) {
  return { title, cell: (row) => quantity(value(row), unit), sortBy: value, isNumber: true, ...options };
}

/**
 * The order that the viewer chose for each table, by its label. It outlives the table, which every refresh builds anew.
 * @type {Map<string, { title: string, isDescending: boolean }>}
 */
const orders = new Map();
const COLLATOR = new Intl.Collator("en", { numeric: true });

/**
 * @template T
 * @param {T[]} rows
 * @param {NonNullable<Column<T>["sortBy"]>} sortBy
 * @param {boolean} isDescending
 * @returns {T[]}
 */
function sorted(rows, sortBy, isDescending) {
  return rows.toSorted((first, second) => {
    const left = sortBy(first) ?? null;
    const right = sortBy(second) ?? null;
    if (left === null || right === null) return Number(left === null) - Number(right === null);
    const order = typeof left === "number" ? left - Number(right) : COLLATOR.compare(left, String(right));
    return isDescending ? -order : order;
  });
}

/**
 * @template T
 * @param {{ label: string, columns: (Column<T> | false)[], rows: T[], whenEmpty: Content }} options
 * @returns {HTMLElement}
 */
export function table({ label, columns, rows, whenEmpty }) {
  if (rows.length === 0) return empty(whenEmpty);
  const shown = columns.filter((column) => column !== false);
  const box = h("div", { class: "scroll" });
  const classes = (/** @type {Column<T>} */ column) =>
    [column.isNumber && "number", column.isOptional && "optional", column.wraps && "wraps"].filter(Boolean).join(" ");

  const heading = (/** @type {Column<T>} */ column) => {
    const order = orders.get(label)?.title === column.title ? orders.get(label) : undefined;
    const sort = () => {
      orders.set(label, { title: column.title, isDescending: order ? !order.isDescending : Boolean(column.isNumber) });
      replaceContent(box, build());
    };
    return h(
      "th",
      { scope: "col", class: classes(column), "aria-sort": order && (order.isDescending ? "descending" : "ascending") },
      column.sortBy ? h("button", { type: "button", onclick: sort }, column.title) : column.title,
    );
  };
  const build = () => {
    const order = orders.get(label);
    const sortBy = shown.find((column) => column.title === order?.title)?.sortBy;
    const line = (/** @type {T} */ row) =>
      h("tr", null, shown.map((column) => h("td", { class: classes(column) }, column.cell(row))));
    return h(
      "table",
      { "aria-label": label },
      h("thead", null, h("tr", null, shown.map(heading))),
      h("tbody", null, (order && sortBy ? sorted(rows, sortBy, order.isDescending) : rows).map(line)),
    );
  };
  box.append(build());
  return box;
}
