// Shows the value of the key that the URL names, one page at a time.

import { messageOf } from "../lib/api.js";
import { h, replaceContent } from "../lib/dom.js";
import { MISSING, dateTime, exact, format, plural } from "../lib/format.js";
import { badge, empty, notice, quantity, table } from "../lib/widgets.js";
import { getKeys, keysUrl } from "./keys-api.js";
import {
  bytesOf,
  elementText,
  formattedJson,
  hexDump,
  isBinary,
  isText,
  jsonSource,
  keyName,
  kindBadge,
  plainText,
} from "./keys-text.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Column } from "../lib/widgets.js" */
/** @import { Kind, Text } from "./keys-api.js" */

/** @typedef {{ field?: Text, value: Text, score?: string, ttl_ms?: number }} Item */
/** @typedef {{ id: string, fields: Item[], is_truncated: boolean }} Entry */
/** @typedef {{ name: Text, consumers: number, pending: number, last_delivered_id: string, lag: number | null }} Group */

/**
 * The reply of /api/keys/value for a key that exists.
 * @typedef {object} Value
 * @property {Text} key
 * @property {Kind} type
 * @property {number | null} ttl_ms
 * @property {number} memory_bytes
 * @property {string | null} encoding
 * @property {number} length
 * @property {number} slot
 * @property {string | null} node
 * @property {number | null} offset
 * @property {string | null} previous
 * @property {string | null} next
 * @property {string} [text]
 * @property {number | null} [cardinality]
 * @property {Item[]} [elements]
 * @property {Entry[]} [entries]
 * @property {Group[]} [groups]
 */

/** @type {Record<Kind, string>} */
const UNITS = {
  string: "Bytes",
  hash: "Fields",
  list: "Elements",
  set: "Members",
  zset: "Members",
  stream: "Entries",
  "ReJSON-RL": "Bytes",
};

/** The width below which the list and the value are shown one above the other, as in keys.css. */
const STACKED = matchMedia("(width <= 1000px)");
const PHONE = matchMedia("(width <= 720px)");

/** The latest Unix time in milliseconds that a stream id is taken to be: the year 2200. */
const MAX_ID_MS = 7.26e12;
/** The earliest: the year 2001. Smaller ids were chosen by a client. */
const MIN_ID_MS = 1e12;

/**
 * @param {Item[]} elements
 * @param {Value} value
 * @param {string} whenEmpty
 */
function elementsTable(elements, { type, offset }, whenEmpty) {
  const rows = elements.map((element, index) => ({ ...element, index: (offset ?? 0) + index }));
  /** @type {(Column<(typeof rows)[number]> | false)[]} */
  const columns = [
    offset !== null && { title: type === "list" ? "Index" : "Rank", cell: (row) => exact(row.index) },
    type === "hash" && { title: "Field", cell: (row) => row.field && elementText(row.field), wraps: true },
    { title: UNITS[type] === "Members" ? "Member" : "Value", cell: (row) => elementText(row.value), wraps: true },
    type === "zset" && { title: "Score", cell: (row) => row.score, isNumber: true },
    elements.some((element) => element.ttl_ms !== undefined) && {
      title: "TTL",
      cell: (row) => (row.ttl_ms === undefined ? MISSING : quantity(row.ttl_ms, "milliseconds")),
      isNumber: true,
    },
  ];
  return table({ label: UNITS[type], columns, rows, whenEmpty });
}

/** @param {Entry[]} entries */
function entriesTable(entries) {
  const idCell = (/** @type {Entry} */ { id }) => {
    const ms = parseInt(id, 10);
    return [h("code", null, id), ms >= MIN_ID_MS && ms < MAX_ID_MS && h("p", { class: "note" }, dateTime(ms / 1000))];
  };
  const pair = (/** @type {Item} */ { field, value }) => [
    h("dt", null, field && elementText(field)),
    h("dd", null, elementText(value)),
  ];
  const fieldsCell = (/** @type {Entry} */ entry) => [
    h("dl", { class: "properties" }, entry.fields.map(pair)),
    entry.is_truncated && h("p", { class: "note" }, "This entry has more fields than the console shows."),
  ];
  return table({
    label: "Entries",
    columns: [
      { title: "ID", cell: idCell, wraps: true },
      { title: "Fields", cell: fieldsCell, wraps: true },
    ],
    rows: entries,
    whenEmpty: "There are no entries here.",
  });
}

/** @param {Group[]} groups */
function groupsTable(groups) {
  return table({
    label: "Consumer groups",
    columns: [
      { title: "Consumer group", cell: (group) => keyName(group.name.text), wraps: true },
      { title: "Consumers", cell: (group) => exact(group.consumers), isNumber: true, isOptional: true },
      { title: "Pending", cell: (group) => exact(group.pending), isNumber: true },
      { title: "Lag", cell: (group) => exact(group.lag), isNumber: true },
      { title: "Last delivered", cell: (group) => h("code", null, group.last_delivered_id), isOptional: true },
    ],
    rows: groups,
    whenEmpty: "This stream has no consumer groups.",
  });
}

/**
 * A row of buttons of which one is pressed.
 * @param {string} label
 * @param {{ title: string, isPressed: boolean, onPress: () => unknown, whyNot?: string | false }[]} choices
 */
function switcher(label, choices) {
  const button = (/** @type {(typeof choices)[number]} */ { title, isPressed, onPress, whyNot }) =>
    h(
      "button",
      { type: "button", "aria-pressed": String(isPressed), disabled: Boolean(whyNot), title: whyNot, onclick: onPress },
      title,
    );
  return h("div", { class: "switcher", role: "group", "aria-label": label }, choices.map(button));
}

/**
 * A form with one text field.
 * @param {{ label: string, value: string | null, onSubmit: (value: string) => unknown }} options
 */
function inlineForm({ label, value, onSubmit }) {
  const input = h("input", { type: "search", value, placeholder: label, "aria-label": label, spellcheck: "false" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    onSubmit(input.value);
  };
  return h("form", { onsubmit: submit }, input);
}

export class ValuePanel {
  element = h("section", { class: "card key-value", "aria-label": "Value", tabindex: -1 });
  /** Counts the requests, so that a late reply does not replace a newer one. */
  #requests = 0;
  /**
   * The positions of the pages before this one, for types that cannot be read backwards.
   * @type {(string | null)[]}
   */
  #trail = [];

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
  }

  /**
   * Shows the first page of another key.
   * @param {string | null} key
   */
  async open(key) {
    // `setQuery` would drop the empty string, which is a valid key.
    if (key === null) this.page.query.delete("key");
    else this.page.query.set("key", key);
    await this.#restart({ match: null, reverse: null, view: null });
    if (key !== null && STACKED.matches) this.element.focus();
  }

  /** Reads the page that the URL names. */
  async load() {
    const { query } = this.page;
    const key = query.get("key");
    const request = (this.#requests += 1);
    this.element.classList.toggle("unused", key === null);
    if (key === null) return replaceContent(this.element, empty("Select a key to see its value."));

    /** @type {Content} */
    let content;
    this.element.setAttribute("aria-busy", "true");
    try {
      const parameters = Object.fromEntries(["db", "at", "match", "reverse"].map((name) => [name, query.get(name)]));
      /** @type {Value | null} */
      const value = await getKeys("/api/keys/value", { key, ...parameters });
      const why = `Database ${query.get("db") ?? 0} has no such key. It may have expired, or been evicted or deleted.`;
      content = value ? this.#content(value) : [this.#header(key), empty(why)];
    } catch (error) {
      const first = query.has("at") && h("button", { type: "button", onclick: () => this.#restart({}) }, "First page");
      content = [this.#header(key), notice("bad", messageOf(error)), h("div", null, first)];
    }
    if (request !== this.#requests) return;
    this.element.removeAttribute("aria-busy");
    replaceContent(this.element, content);
    this.element.querySelector(".value-page .scroll")?.scrollTo(0, 0);
  }

  /** @param {Record<string, string | null>} changes */
  #restart(changes) {
    this.#trail = [];
    return this.#change({ at: null, ...changes });
  }

  /** @param {Record<string, string | null>} changes */
  #change(changes) {
    this.page.setQuery(changes);
    return this.load();
  }

  /**
   * @param {string} key
   * @param {Content} [badges]
   */
  #header(key, badges) {
    const line = `TTL "${key.replaceAll('"', '\\"')}"`;
    const href = keysUrl({ tab: "command", db: this.page.query.get("db"), line });
    return h(
      "header",
      null,
      h("h2", null, keyName(key), " ", badges),
      h(
        "div",
        { class: "aside" },
        h("a", { href }, "Use in a command"),
        h("button", { type: "button", onclick: () => this.load() }, "Refresh"),
      ),
    );
  }

  /**
   * @param {Value} value
   * @returns {Content}
   */
  #content(value) {
    const isHyperLogLog = typeof value.cardinality === "number";
    const fact = (/** @type {string} */ label, /** @type {Content} */ content) =>
      h("div", { "data-fact": label }, h("dt", null, label), h("dd", null, content));
    const { controls, body, count } = isText(value.type) ? this.#string(value) : this.#collection(value);
    return [
      this.#header(value.key.text, [kindBadge(value.type), " ", isHyperLogLog && badge("HyperLogLog", "info")]),
      h(
        "dl",
        { class: "facts" },
        fact(UNITS[value.type], exact(value.length)),
        isHyperLogLog && fact("Distinct elements", `about ${exact(value.cardinality)}`),
        fact("Memory", quantity(value.memory_bytes, "bytes")),
        fact("TTL", value.ttl_ms === null ? "none" : quantity(value.ttl_ms, "milliseconds")),
        fact("Encoding", value.encoding ?? MISSING),
        fact("Slot", value.slot),
        fact("Primary", value.node === null ? MISSING : this.page.link("/nodes", value.node)),
      ),
      value.groups && value.groups.length > 0 && groupsTable(value.groups),
      h("div", { class: "row" }, controls),
      h("div", { class: "value-page" }, body),
      this.#pager(value, count),
    ];
  }

  /** @param {Value} value */
  #string(value) {
    const text = value.text ?? "";
    const bytes = bytesOf(text);
    const isWhole = bytes.length === value.length;
    const json = isWhole ? jsonSource(bytes) : null;
    const views = {
      text: () => plainText(text),
      json: () => formattedJson(json ?? ""),
      hex: () => hexDump(bytes, value.offset ?? 0, PHONE.matches ? 8 : 16),
    };
    const requested = this.page.query.get("view");
    /** @type {keyof typeof views} */
    let view = json === null ? (isBinary(text) ? "hex" : "text") : "json";
    if (requested === "text" || requested === "hex") view = requested;

    const choice = (/** @type {string} */ title) => ({
      title,
      isPressed: view === title.toLowerCase(),
      onPress: () => {
        this.page.setQuery({ view: title.toLowerCase() });
        replaceContent(this.element, this.#content(value));
      },
    });
    const whyNot = isWhole ? "This value is not a JSON object or array." : "This value is too long to be formatted.";
    return {
      controls: [
        switcher("View", [choice("Text"), { ...choice("JSON"), whyNot: json === null && whyNot }, choice("Hex")]),
        !isWhole && this.#jumpForm("Go to byte"),
      ],
      body:
        bytes.length === 0
          ? empty(value.length === 0 ? "This string is empty." : "The string ends before this position.")
          : h("pre", { class: `scroll view-${view}`, tabindex: 0 }, views[view]()),
      count: bytes.length,
    };
  }

  /** @param {Value} value */
  #collection(value) {
    const { type, elements = [], entries } = value;
    const pattern = this.page.query.get("match");
    const isReversed = this.page.query.get("reverse") === "true";
    const isPaged = value.next !== null || this.page.query.has("at");
    const order = (/** @type {string} */ title, /** @type {boolean} */ reverses) => ({
      title,
      isPressed: reverses === isReversed,
      onPress: () => this.#restart({ reverse: reverses ? "true" : null }),
    });
    const filter = () =>
      inlineForm({
        label: `Filter ${UNITS[type].toLowerCase()}, as in a*`,
        value: pattern,
        onSubmit: (match) => this.#restart({ match }),
      });
    const noMatch = value.next === null ? "Nothing matches." : "Nothing has matched so far. Next continues the search.";
    return {
      controls: [
        type === "zset" && !pattern && switcher("Order", [order("Lowest first", false), order("Highest first", true)]),
        type === "stream" && switcher("Order", [order("Oldest first", false), order("Newest first", true)]),
        type !== "list" && type !== "stream" && filter(),
        isPaged && value.offset !== null && this.#jumpForm(type === "list" ? "Go to index" : "Go to rank"),
        isPaged && type === "stream" && this.#jumpForm("Go to ID"),
      ],
      body: entries ? entriesTable(entries) : elementsTable(elements, value, pattern ? noMatch : "There is nothing here."),
      count: (entries ?? elements).length,
    };
  }

  /** @param {string} label */
  #jumpForm(label) {
    return inlineForm({ label, value: null, onSubmit: (at) => this.#restart({ at: at.replace(/[\s,]/g, "") }) });
  }

  /**
   * @param {Value} value
   * @param {number} count The number of bytes or elements on the page.
   */
  #pager({ type, offset, length, previous, next }, count) {
    const at = this.page.query.get("at");
    if (next === null && previous === null && at === null) return null;
    const total = isText(type) ? `${plural(length, "byte")} (${format(length, "bytes")})` : exact(length);
    const shown = offset === null || count === 0 ? exact(count) : `${exact(offset)} to ${exact(offset + count - 1)}`;
    const button = (/** @type {string} */ title, /** @type {boolean} */ isEnabled, /** @type {() => unknown} */ press) =>
      h("button", { type: "button", disabled: !isEnabled, onclick: press }, title);
    return h(
      "div",
      { class: "row pager" },
      h("span", { class: "note" }, `Showing ${shown} of ${total}`),
      button("First", at !== null && offset !== 0, () => this.#restart({})),
      button("Previous", offset === null ? this.#trail.length > 0 : previous !== null, () => {
        const visited = this.#trail.pop() ?? null;
        return this.#change({ at: previous ?? visited });
      }),
      button("Next", next !== null, () => {
        if (this.page.query.get("at") === at) this.#trail.push(at);
        return this.#change({ at: next });
      }),
    );
  }
}
