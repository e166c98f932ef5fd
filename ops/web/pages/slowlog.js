// The Slow log page, and the card with which other pages show a part of the log.

import { withQuery } from "../lib/api.js";
import { h, replaceContent } from "../lib/dom.js";
import { dateTime, exact, format, plural } from "../lib/format.js";
import { card, grid, notice, numberColumn, quantity, table } from "../lib/widgets.js";
import { chosenTenant, getKeys, keysUrl, needsPassword, passwordForm, selectField, tenantPicker } from "./keys-api.js";
import { keyName } from "./keys-text.js";

/** @import { Query } from "../lib/api.js" */
/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */

/**
 * @typedef {object} Entry
 * @property {string} node
 * @property {number} at
 * @property {number} duration_us
 * @property {string} command
 * @property {string[] | null} args
 * @property {number | null} key_index
 * @property {string} client
 * @property {string} client_name
 */

/** @typedef {{ name: string, error: string | null, threshold_us: number | null, max_len: number | null, omitted: number }} NodeLog */

/**
 * The reply of /api/slowlog.
 * @typedef {object} SlowLog
 * @property {string} tenant
 * @property {NodeLog[]} nodes
 * @property {{ command: string, count: number, total_us: number, max_us: number }[]} commands
 * @property {number} matching
 * @property {Entry[]} entries
 */

const FORBIDDEN = 403;
const CARD_ENTRIES = 10;
const PAGE_ENTRIES = 50;
const MAX_ENTRIES = 1000;

/** What a node appends to an argument that it has truncated. */
const TRUNCATED = /\.\.\. \(\d+ more (bytes|arguments)\)$/;

/**
 * Returns a container that shows the log, or asks for the server's password.
 * @param {Page} page
 * @param {() => Query} query
 * @param {(log: SlowLog) => Content} show
 * @returns {HTMLElement}
 */
function liveLog(page, query, show) {
  /** @returns {Promise<SlowLog | string>} */
  const load = () =>
    getKeys("/api/slowlog", query()).catch((error) => {
      if (needsPassword(error)) return error.message;
      if (chosenTenant() && error.status === FORBIDDEN) return "The slow log needs the token of an operator of this tenant.";
      throw error;
    });
  return page.live(load, (log) => {
    if (typeof log !== "string") return show(log);
    return page.session.can.view_values ? passwordForm(log, () => page.refresh()) : notice("warn", log);
  });
}

/** @param {string} command */
export function displayName(command) {
  return command.replace("|", " ").toUpperCase();
}

/** @param {number | null} thresholdUs */
function thresholdText(thresholdUs) {
  return thresholdUs !== null && thresholdUs < 0 ? "off" : format(thresholdUs, "microseconds");
}

/**
 * Says which commands the nodes record.
 * @param {NodeLog[]} nodes
 */
function thresholdSentence(nodes) {
  const thresholds = [...new Set(nodes.flatMap((node) => node.threshold_us ?? []))];
  if (thresholds.length === 0) return "";
  if (thresholds.length > 1) return "The nodes have different thresholds.";
  if (thresholds[0] < 0) return "The slow log is turned off.";
  return thresholds[0] === 0 ? "Every command is logged." : `The threshold is ${thresholdText(thresholds[0])}.`;
}

/** @param {Entry} entry */
function argumentsCell({ args, key_index: keyIndex }) {
  const word = (/** @type {string} */ text, /** @type {number} */ index) => {
    if (index === keyIndex && !TRUNCATED.test(text)) return [h("a", { href: keysUrl({ key: text }) }, keyName(text)), " "];
    return [keyName(text === "" || (text.includes(" ") && !TRUNCATED.test(text)) ? `"${text}"` : text), " "];
  };
  return h("div", { class: "slow-arguments" }, args?.map(word));
}

/**
 * @param {Page} page
 * @param {SlowLog} log
 * @param {{ command?: string | null, node?: string | null }} filters
 * @returns {Content}
 */
function entriesTable(page, log, { command, node }) {
  const unread = log.nodes.filter(({ error }) => error !== null);
  const client = (/** @type {Entry} */ entry) => [
    entry.client,
    entry.client_name && h("span", { class: "muted" }, ` ${entry.client_name}`),
  ];
  const commandCell = (/** @type {Entry} */ entry) =>
    h("div", { class: "slow-command" }, [
      h("a", { href: page.href("/commands", entry.command) }, displayName(entry.command)),
      entry.args && argumentsCell(entry),
    ]);
  const calls = command ? `call of ${displayName(command)}` : "command";
  return [
    unread.map(({ name, error }) => notice("warn", `The log of ${name} is missing. ${error}`)),
    table({
      label: "Slow commands",
      columns: [
        { title: "Time", cell: (entry) => h("time", { class: "slow-time" }, dateTime(entry.at)) },
        { title: "Duration", cell: (entry) => quantity(entry.duration_us, "microseconds"), isNumber: true },
        { title: "Command", cell: commandCell, wraps: true },
        !node && { title: "Node", cell: (entry) => page.link("/nodes", entry.node), isOptional: true },
        { title: "Client", cell: client, isOptional: true },
      ],
      rows: log.entries,
      whenEmpty: `The log has no ${calls} of tenant ${log.tenant}. ${thresholdSentence(log.nodes)}`,
    }),
  ];
}

/**
 * Returns a card with the latest slow calls of one command or on one node.
 * @param {Page} page
 * @param {{ command?: string, node?: string }} filters
 * @returns {HTMLElement}
 */
export function slowLogCard(page, filters) {
  return card(
    { title: "Slow commands", aside: h("a", { href: withQuery("/slowlog", filters) }, "Open the slow log") },
    liveLog(
      page,
      () => ({ ...filters, limit: CARD_ENTRIES }),
      (log) => entriesTable(page, log, filters),
    ),
  );
}

/**
 * @param {Page} page
 * @param {SlowLog} log
 */
function commandsCard(page, { commands }) {
  const link = (/** @type {string} */ command) => {
    const href = withQuery("/slowlog", { tenant: chosenTenant(), command, node: page.query.get("node") });
    return h("a", { href }, displayName(command));
  };
  return card(
    { title: "By command" },
    table({
      label: "Slow log by command",
      columns: [
        { title: "Command", cell: (row) => link(row.command), sortBy: (row) => row.command },
        numberColumn("Entries", "count", (row) => row.count),
        numberColumn("Slowest", "microseconds", (row) => row.max_us),
        numberColumn("Total", "microseconds", (row) => row.total_us),
      ],
      rows: commands,
      whenEmpty: "The log is empty.",
    }),
  );
}

/**
 * @param {Page} page
 * @param {SlowLog} log
 */
function settingsCard(page, { nodes }) {
  const line = "CONFIG SET slowlog-log-slower-than 5000";
  const href = keysUrl({ tenant: null, tab: "command", node: page.query.get("node") ?? "*", line });
  return card(
    { title: "Threshold" },
    table({
      label: "Slow log settings",
      columns: [
        { title: "Node", cell: (node) => page.link("/nodes", node.name) },
        { title: "Threshold", cell: (node) => thresholdText(node.threshold_us), isNumber: true },
        { title: "Entries kept", cell: (node) => exact(node.max_len), isNumber: true },
      ],
      rows: nodes,
      whenEmpty: "The cluster has no nodes.",
    }),
    h(
      "p",
      { class: "note" },
      "To change the threshold until a node restarts, send it ",
      h("code", null, line),
      ", with the time in microseconds. ",
      page.session.can.view_values && h("a", { href }, "Open this in the command line."),
    ),
  );
}

/**
 * @param {Page} page
 * @returns {Content}
 */
export function render(page) {
  const { query } = page;
  const filters = () => ({ command: query.get("command"), node: query.get("node") });
  const limit = () => Math.min(MAX_ENTRIES, Number.parseInt(query.get("limit") ?? "", 10) || PAGE_ENTRIES);
  const change = (/** @type {Record<string, string | null>} */ changes) => {
    page.setQuery(changes);
    void page.refresh();
  };
  const select = (/** @type {string} */ name, /** @type {string} */ label, /** @type {[string, string][]} */ choices) =>
    selectField({ label, choices, value: query.get(name) ?? "", onChange: (value) => change({ [name]: value }) });
  /** With a node filter, the reply names only that node. The others are remembered from earlier replies. */
  const nodeNames = new Set(/** @type {string[]} */ ([]));
  const commandNames = new Set(/** @type {string[]} */ ([]));
  const toolbar = h("div", { class: "live" });

  // The filters are rebuilt only when their choices change, because that closes a list that is open.
  const drawToolbar = () => {
    const choices = (/** @type {Set<string>} */ names, /** @type {(name: string) => string} */ title) =>
      [...names].sort().map((name) => /** @type {[string, string]} */ ([name, title(name)]));
    replaceContent(toolbar, [
      select("command", "Command", [["", "All commands"], ...choices(commandNames, displayName)]),
      select("node", "Node", [["", "All nodes"], ...choices(nodeNames, String)]),
      select("order", "Order", [["", "Newest first"], ["slowest", "Slowest first"]]),
    ]);
  };
  const show = (/** @type {SlowLog} */ log) => {
    const known = nodeNames.size + commandNames.size;
    log.nodes.forEach(({ name }) => nodeNames.add(name));
    log.commands.forEach(({ command }) => commandNames.add(command));
    if (nodeNames.size + commandNames.size > known) drawToolbar();

    const omitted = log.nodes.reduce((sum, node) => sum + node.omitted, 0);
    const note = [
      thresholdSentence(log.nodes),
      !page.session.can.view_values && "Arguments are hidden, because they can contain values.",
      omitted > 0 && `${plural(omitted, "older command")} could not be included.`,
    ];
    const more = () => change({ limit: String(Math.min(MAX_ENTRIES, 4 * limit())) });
    const hasMore = log.matching > log.entries.length;
    return [
      card(
        { title: `Slow commands of tenant ${log.tenant}`, note: log.matching > 0 && note.filter(Boolean).join(" ") },
        entriesTable(page, log, filters()),
        hasMore &&
          h(
            "div",
            { class: "row pager" },
            h("span", { class: "note" }, `Showing ${exact(log.entries.length)} of ${exact(log.matching)}`),
            limit() < MAX_ENTRIES && h("button", { type: "button", onclick: more }, "Show more"),
          ),
      ),
      grid(commandsCard(page, log), settingsCard(page, log)),
    ];
  };
  drawToolbar();
  return [
    h("div", { class: "filters" }, page.session.can.view_values && tenantPicker(page), toolbar),
    liveLog(page, () => ({ ...filters(), order: query.get("order"), limit: limit() }), show),
  ];
}
