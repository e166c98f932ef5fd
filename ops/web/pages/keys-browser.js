// Lists the keys that match a pattern, beside the value of the selected key.

import { messageOf } from "../lib/api.js";
import { h, replaceContent } from "../lib/dom.js";
import { MISSING, exact, format, plural } from "../lib/format.js";
import { card, meter, notice, numberColumn, quantity, table } from "../lib/widgets.js";
import { getKeys, keysUrl, selectField } from "./keys-api.js";
import { KIND_NAMES, keyName, kindBadge, prefixPattern } from "./keys-text.js";
import { ValuePanel } from "./keys-value.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Keyspace, Kind, Text } from "./keys-api.js" */

/** @typedef {{ key: Text, type?: Kind, ttl_ms?: number | null, memory_bytes?: number }} Key */

const DATABASES = 16;
/** A search continues by itself until it has found this many more keys. */
const WANTED_KEYS = 50;
/** The list does not grow beyond this. The search then continues with an empty list. */
const MAX_LISTED_KEYS = 2000;
const COLLATOR = new Intl.Collator("en", { numeric: true });

class KeyList {
  element = h("div", { class: "stack key-list" });
  #rows = h("div", { class: "live" });
  #status = h("span", { class: "note", role: "status" });
  #button = h("button", { type: "button", onclick: () => this.#toggle() });
  /** @type {Map<string, Key>} */
  #keys = new Map();
  /** @type {string | null} */
  #cursor = null;
  #progress = 0;
  /** The number of keys that were found before those in the list. */
  #earlier = 0;
  /**
   * Identifies the scan that is running, so that the replies to one that was stopped are ignored.
   * @type {symbol | null}
   */
  #scan = null;

  /**
   * @param {Page} page
   * @param {(key: string) => void} onSelect
   */
  constructor(page, onSelect) {
    this.page = page;
    this.onSelect = onSelect;
    this.element.append(this.#rows, h("div", { class: "row pager" }, this.#status, this.#button));
    this.element.addEventListener("keydown", (event) => this.#moveFocus(event));
  }

  /** Starts the search that the URL describes, and resolves when its first page is shown. */
  search() {
    this.#keys.clear();
    this.#cursor = "0";
    this.#progress = 0;
    this.#earlier = 0;
    return this.#resume();
  }

  #toggle() {
    if (this.#scan !== null) {
      this.#scan = null;
      this.#draw();
      return;
    }
    if (this.#keys.size >= MAX_LISTED_KEYS) {
      this.#earlier += this.#keys.size;
      this.#keys.clear();
    }
    void this.#resume();
  }

  #resume() {
    this.#scan = Symbol();
    this.#draw();
    return this.#loadPage(this.#scan, this.#keys.size + WANTED_KEYS);
  }

  /**
   * @param {symbol} scan
   * @param {number} wanted The size of the list at which the scan pauses.
   * @returns {Promise<void>}
   */
  async #loadPage(scan, wanted) {
    const { query } = this.page;
    const search = { db: query.get("db"), pattern: query.get("pattern"), type: query.get("type") };
    const isFirstPage = this.#cursor === "0";
    try {
      /** @type {{ keys: Key[], cursor: string | null, progress: number }} */
      const reply = await getKeys("/api/keys", { ...search, cursor: this.#cursor });
      if (scan !== this.#scan) return;
      // Each page is sorted by itself, so that rows which are already shown do not move.
      for (const key of reply.keys.toSorted((left, right) => COLLATOR.compare(left.key.text, right.key.text))) {
        this.#keys.set(key.key.text, key);
      }
      this.#cursor = reply.cursor;
      this.#progress = reply.progress;
      // The first page may arrive before the list is shown. Later, a list that is not shown has been left.
      const isShown = isFirstPage || this.element.isConnected;
      if (reply.cursor !== null && this.#keys.size < wanted && isShown) void this.#loadPage(scan, wanted);
      else this.#scan = null;
      this.#draw();
    } catch (error) {
      if (scan !== this.#scan) return;
      this.#scan = null;
      this.#draw(messageOf(error));
    }
  }

  /** Marks the row of the key that the URL names. */
  markSelected() {
    for (const link of this.#links()) {
      link.setAttribute("aria-current", String(link.dataset.key === this.page.query.get("key")));
    }
  }

  #links() {
    return [...this.#rows.querySelectorAll("a")].filter((link) => link.dataset.key !== undefined);
  }

  /** @param {KeyboardEvent} event */
  #moveFocus(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const links = this.#links();
    const index = links.findIndex((link) => link === event.target);
    if (step === undefined || index < 0) return;
    event.preventDefault();
    links[index + step]?.focus();
  }

  /** @param {Key} row */
  #nameCell({ key }) {
    if (key.is_truncated) {
      const size = h("span", { class: "note" }, `… (a name of ${format(key.size_bytes, "bytes")} is too long to open)`);
      return [keyName(key.text.slice(0, 80)), size];
    }
    const open = (/** @type {MouseEvent} */ event) => {
      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      this.onSelect(key.text);
    };
    const href = keysUrl({ db: this.page.query.get("db"), key: key.text });
    return h("a", { href, "data-key": key.text, title: key.text, onclick: open }, keyName(key.text));
  }

  /** @returns {Content} */
  #whyEmpty() {
    const { query } = this.page;
    const pattern = query.get("pattern") ?? "";
    if (this.#scan !== null) return "Scanning…";
    if (this.#cursor !== null) return "No key has matched so far.";
    if (this.#earlier > 0) return "There are no more keys.";
    if (pattern && !/[*?[]/.test(pattern)) {
      const wider = `*${prefixPattern(pattern)}`;
      const href = keysUrl({ db: query.get("db"), type: query.get("type"), pattern: wider });
      return ["No such key exists. ", h("a", { href }, "Search for keys that contain this text.")];
    }
    return pattern || query.has("type") ? "No key matches." : "This database has no keys.";
  }

  /** @param {string} [problem] */
  #draw(problem) {
    const rows = [...this.#keys.values()];
    const list = table({
      label: "Keys",
      columns: [
        { title: "Key", cell: (row) => this.#nameCell(row), sortBy: (row) => row.key.text },
        { title: "Type", cell: (row) => (row.type ? kindBadge(row.type) : MISSING), sortBy: (row) => row.type },
        {
          ...numberColumn("TTL", "milliseconds", (/** @type {Key} */ row) => row.ttl_ms, { isOptional: true }),
          cell: (row) => (row.ttl_ms === null ? h("span", { class: "muted" }, "none") : quantity(row.ttl_ms, "milliseconds")),
        },
        numberColumn("Memory", "bytes", (row) => row.memory_bytes),
      ],
      rows,
      whenEmpty: this.#whyEmpty(),
    });
    replaceContent(this.#rows, [(rows.length > 0 || !problem) && list, problem && notice("bad", problem)]);
    this.markSelected();

    const found = `${plural(this.#earlier + rows.length, "key")} found`;
    const scanned = `${format(Math.floor(1000 * this.#progress) / 1000, "ratio")} scanned`;
    replaceContent(
      this.#status,
      this.#cursor === null ? `${found}, search complete` : [meter(this.#progress, "Scanned"), ` ${found}, ${scanned}`],
    );
    const more = rows.length >= MAX_LISTED_KEYS ? "Next keys" : "Load more";
    this.#button.textContent = this.#scan === null ? more : "Stop";
    this.#button.hidden = this.#cursor === null;
  }
}

/**
 * Returns the choices for a database, with their numbers of keys.
 * @param {Keyspace} keyspace
 * @returns {[string, string][]}
 */
function databaseChoices({ databases, is_complete: isComplete }) {
  return Array.from({ length: DATABASES }, (_, db) => {
    const keys = databases.find((database) => database.db === db)?.keys;
    return [String(db), keys ? `${db} (${isComplete ? "" : "at least "}${plural(keys, "key")})` : exact(db)];
  });
}

/**
 * @param {Page} page
 * @param {Keyspace} keyspace
 * @returns {Promise<Content>}
 */
export async function browser(page, keyspace) {
  const panel = new ValuePanel(page);
  const list = new KeyList(page, (key) => {
    void panel.open(key);
    list.markSelected();
  });
  const pattern = h("input", {
    type: "search",
    class: "mono",
    value: page.query.get("pattern"),
    placeholder: "user:*",
    spellcheck: "false",
    autocapitalize: "off",
  });
  const search = (/** @type {Record<string, string | null>} */ changes) => {
    page.setQuery({ pattern: pattern.value, ...changes });
    void list.search();
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    search({});
  };
  const form = h(
    "form",
    { class: "filters", role: "search", onsubmit: submit },
    h("label", { class: "field grows" }, "Key or pattern", pattern),
    selectField({
      label: "Type",
      choices: [["", "All types"], ...Object.entries(KIND_NAMES)],
      value: page.query.get("type") ?? "",
      onChange: (type) => search({ type }),
    }),
    selectField({
      label: "Database",
      choices: databaseChoices(keyspace),
      value: page.query.get("db") ?? "0",
      onChange: (db) => {
        search({ db: db === "0" ? null : db });
        void panel.open(null);
      },
    }),
    h("button", { class: "primary" }, "Search"),
  );
  await panel.load();
  await list.search();
  return [
    form,
    h("div", { class: "keys-split" }, card({ title: `Keys of tenant ${keyspace.tenant}` }, list.element), panel.element),
  ];
}
