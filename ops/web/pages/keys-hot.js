// The most used keys and the largest values in the nodes' samples.

import { h } from "../lib/dom.js";
import { MISSING, format } from "../lib/format.js";
import { card, grid, meter, numberColumn, table } from "../lib/widgets.js";
import { keysUrl } from "./keys-api.js";
import { keyName, prefixPattern } from "./keys-text.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Column } from "../lib/widgets.js" */

/**
 * @typedef {object} SampledKey
 * @property {string} key
 * @property {boolean} is_truncated
 * @property {string} tenant
 * @property {string | null} node
 * @property {number} calls_per_second
 * @property {number | null} calls_per_second_low
 * @property {number | null} calls_per_second_high
 * @property {number} value_bytes
 */

/** @typedef {{ tenant: string, hot: SampledKey[], big: SampledKey[] }} Samples */

/** @param {SampledKey} key */
function rateRange({ calls_per_second_low: low, calls_per_second_high: high }) {
  return h("span", { class: "muted" }, high === null ? MISSING : `${format(low, "count")}–${format(high, "per_second")}`);
}

/**
 * @param {Page} page
 * @param {Samples} samples
 * @returns {Content}
 */
function tables(page, { tenant, hot, big }) {
  const name = (/** @type {SampledKey} */ row) => {
    const text = [keyName(row.key), row.is_truncated && "…"];
    if (!page.session.can.view_values) return h("span", { title: row.key }, text);
    const target = row.is_truncated ? { pattern: prefixPattern(row.key) } : { key: row.key };
    const href = keysUrl({ tenant: row.tenant === tenant ? null : row.tenant, ...target });
    return h("a", { href, title: row.key }, text);
  };
  const hasOtherTenants = [...hot, ...big].some((row) => row.tenant !== tenant);
  /**
   * @param {SampledKey[]} rows The first has the largest value.
   * @param {string} title
   * @param {"per_second" | "bytes"} unit
   * @param {(row: SampledKey) => number} value
   * @returns {(Column<SampledKey> | false)[]}
   */
  const columns = (rows, title, unit, value) => [
    { title: "Key", cell: name },
    hasOtherTenants && { title: "Tenant", cell: (row) => page.link("/tenants", row.tenant) },
    { title: "Node", cell: (row) => (row.node === null ? MISSING : page.link("/nodes", row.node)), isOptional: true },
    numberColumn(title, unit, value),
    unit === "per_second" && { title: "99.9% range", cell: rateRange, isNumber: true, isOptional: true },
    { title: "", cell: (row) => meter(value(row) / value(rows[0]), `${title}, relative to the first`), isOptional: true },
  ];
  return h(
    "div",
    { class: "stack sampled-keys" },
    grid(
      card(
        { title: "Hot keys", note: "Estimated from a sample of the commands of the last 20 seconds." },
        table({
          label: "Hot keys",
          columns: columns(hot, "Calls", "per_second", (row) => row.calls_per_second),
          rows: hot,
          whenEmpty: "No key is hot. A key appears here from about 64 calls per second.",
        }),
      ),
      card(
        { title: "Big keys", note: "The largest values that sampled commands read or wrote. Idle keys do not appear." },
        table({
          label: "Big keys",
          columns: columns(big, "Value size", "bytes", (row) => row.value_bytes),
          rows: big,
          whenEmpty: "No sampled command has read or written a value recently.",
        }),
      ),
    ),
  );
}

/**
 * @param {Page} page
 * @returns {HTMLElement}
 */
export function hotKeys(page) {
  return page.live(
    () => /** @type {Promise<Samples>} */ (page.get("/api/keys/hot")),
    (samples) => tables(page, samples),
  );
}
