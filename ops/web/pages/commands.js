// The Commands page, and the page of one command.

import { chart } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { card, grid, meter, notice, numberColumn, quantity, stats, table } from "../lib/widgets.js";
import { LATENCY_NOTE, latencyChart } from "./cluster.js";
import { displayName, slowLogCard } from "./slowlog.js";

/** @import { Page } from "../lib/page.js" */

/**
 * An entry of /api/commands.
 * @typedef {object} Command
 * @property {string} name
 * @property {number | null} calls
 * @property {number} total_calls
 * @property {number} total_s
 * @property {number | null} p50_us
 * @property {number | null} p95_us
 * @property {number | null} p99_us
 * @property {number} crossslot_errors
 */

/**
 * An entry of `cross_slot` in /api/commands.
 * @typedef {object} CrossSlot
 * @property {string} command
 * @property {string} script
 * @property {number} operations
 * @property {number} lock_wait_s
 * @property {number} restarts
 * @property {number} lock_failures
 * @property {string | null} advice
 */

const CROSS_SLOT_NOTE =
  "Commands, transactions and scripts whose keys were in several slots. They lock those keys, and take several round trips. " +
  "A common {tag} in the keys avoids that. A script waits or restarts if a key that it has not declared is locked.";

/**
 * @param {Page} page
 * @returns {Promise<Command[]>}
 */
async function loadCommands(page) {
  return (await page.get("/api/commands")).commands;
}

/**
 * @param {Page} page
 * @param {Command[]} commands
 */
function commandTable(page, commands) {
  const totalSeconds = commands.reduce((sum, command) => sum + command.total_s, 0);
  const timeShare = (/** @type {Command} */ command) => {
    const share = command.total_s / (totalSeconds || 1);
    return [quantity(share, "ratio"), " ", meter(share, "Share of the time")];
  };
  return table({
    label: "Commands",
    rows: commands,
    whenEmpty: "No client has sent a command yet.",
    columns: [
      {
        title: "Command",
        cell: ({ name }) => h("a", { href: page.href("/commands", name) }, displayName(name)),
        sortBy: (command) => command.name,
        wraps: true,
      },
      numberColumn("Rate now", "per_second", (command) => command.calls),
      numberColumn("Calls", "count", (command) => command.total_calls, { isOptional: true }),
      numberColumn("p50", "microseconds", (command) => command.p50_us),
      numberColumn("p95", "microseconds", (command) => command.p95_us, { isOptional: true }),
      numberColumn("p99", "microseconds", (command) => command.p99_us),
      { title: "Share of time", cell: timeShare, sortBy: (command) => command.total_s, isNumber: true, isOptional: true },
      commands.some((command) => command.crossslot_errors > 0) &&
        numberColumn("CROSSSLOT errors", "count", (command) => command.crossslot_errors, { isOptional: true }),
    ],
  });
}

/** @param {CrossSlot[]} rows */
function crossSlotTable(rows) {
  const meanWait = (/** @type {CrossSlot} */ row) => (1e6 * row.lock_wait_s) / (row.operations || 1);
  return table({
    label: "Across slots",
    rows,
    whenEmpty: "No command has had to lock several slots yet.",
    columns: [
      { title: "Command", cell: (row) => displayName(row.command), sortBy: (row) => row.command },
      { title: "Script", cell: (row) => row.script, sortBy: (row) => row.script, wraps: true },
      numberColumn("Calls", "count", (row) => row.operations),
      numberColumn("Mean wait for locks", "microseconds", meanWait),
      numberColumn("Restarts", "count", (row) => row.restarts, { isOptional: true }),
      numberColumn("Lock failures", "count", (row) => row.lock_failures, { isOptional: true }),
      rows.some((row) => row.advice) && { title: "To speed it up", cell: (row) => row.advice ?? "", wraps: true },
    ],
  });
}

/** @param {Page} page */
function renderList(page) {
  return [
    grid(
      chart(page, { title: "Calls", unit: "per_second", series: [{ id: "command_calls/*" }] }),
      chart(page, { title: "Latency, p99", unit: "microseconds", series: [{ id: "command_latency_p99_us/*" }] }),
    ),
    card(
      { title: "Since the nodes started", note: LATENCY_NOTE },
      page.live(() => loadCommands(page), (commands) => commandTable(page, commands)),
    ),
    card(
      { title: "Across slots", note: CROSS_SLOT_NOTE },
      page.live(async () => (await page.get("/api/commands")).cross_slot, crossSlotTable),
    ),
  ];
}

/** @param {Command} command */
function commandHeadline(command) {
  const detail = "Since the nodes started";
  return [
    command.crossslot_errors > 0 &&
      notice(
        "warn",
        `${plural(command.crossslot_errors, "call")} failed because the keys were in different slots. `,
        "Give the keys a common {tag} prefix, or use a colocated tenant.",
      ),
    stats(
      { label: "Rate", value: quantity(command.calls, "per_second"), detail: "Now" },
      { label: "Calls", value: quantity(command.total_calls, "count"), detail },
      { label: "p50", value: quantity(command.p50_us, "microseconds"), detail },
      { label: "p95", value: quantity(command.p95_us, "microseconds"), detail },
      { label: "p99", value: quantity(command.p99_us, "microseconds"), detail },
    ),
  ];
}

/** @param {Page} page */
function renderDetail(page) {
  const name = page.name.toLowerCase();
  const load = async () => (await loadCommands(page)).find((command) => command.name === name) ?? null;
  const unknown = () => notice("info", `No client has sent ${name.toUpperCase()} since the nodes started.`);
  return [
    page.live(load, (command) => (command ? commandHeadline(command) : unknown())),
    grid(
      chart(page, { title: "Calls", note: "From all clients.", unit: "per_second", series: [{ id: `command_calls/${name}` }] }),
      chart(page, latencyChart((percentile) => `command_latency_${percentile}_us/${name}`, ["p50", "p95", "p99"])),
    ),
    slowLogCard(page, { command: name }),
  ];
}

/** @param {Page} page */
export function render(page) {
  return page.name ? renderDetail(page) : renderList(page);
}
