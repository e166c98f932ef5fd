// The Rollouts page: the latest or a chosen rollout with its progress and its health gate, and the list of all rollouts.

import { actionButton } from "../lib/action.js";
import { ApiError } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, format, plural } from "../lib/format.js";
import { badge, card, grid, meter, notice, properties, stats, table } from "../lib/widgets.js";
import { gateCard, gateCharts, stepsCard } from "./rollouts-gate.js";

/** @import { Page } from "../lib/page.js" */
/** @import { Tone } from "../lib/widgets.js" */
/** @import { Evaluation } from "./rollouts-gate.js" */

/**
 * @typedef {object} Summary
 * @property {number} number
 * @property {"running" | "paused" | "rolling_back" | "stuck" | "rolled_back" | "done" | "unknown"} phase
 * @property {number} began
 * @property {number | null} ended
 * @property {string} from
 * @property {string} to
 * @property {number} step
 * @property {number} until
 * @property {number} every_s
 * @property {number} stall_timeout_s
 * @property {number} health
 * @property {number} share
 * @property {number} moved
 * @property {number} partitions
 * @property {string | null} reason
 */

/** @typedef {{ id: number, name: string, group: string, is_up: boolean, primaries: number, replicas: number }} Member */

/**
 * @typedef {object} Details
 * @property {number} now
 * @property {{ at: number, text: string }[]} history
 * @property {Member[]} nodes
 * @property {Evaluation[]} evaluations
 * @property {{ strikes: number, windows: number } | null} strike_rule
 * @property {string | null} gate_error
 */

/** @typedef {Summary & Details} Rollout The reply of /api/rollouts/NUMBER. */
/** @typedef {{ rollouts: Summary[], nodes: Member[] }} List The reply of /api/rollouts. */

/** @type {Record<Summary["phase"], { label: string, tone: Tone }>} */
const PHASES = {
  running: { label: "Running", tone: "info" },
  paused: { label: "Paused", tone: "warn" },
  rolling_back: { label: "Rolling back", tone: "warn" },
  stuck: { label: "Stuck", tone: "bad" },
  rolled_back: { label: "Rolled back", tone: "bad" },
  done: { label: "Done", tone: "good" },
  unknown: { label: "End not seen", tone: "muted" },
};

/**
 * @param {Page} page
 * @param {Rollout} rollout
 */
function actions(page, { number, phase, from, to, share, until }) {
  const common = (/** @type {string} */ label) => ({
    label,
    question: `${label} rollout ${number}?`,
    path: `/api/rollouts/${number}/${label.toLowerCase()}`,
    needs: /** @type {const} */ ("administer"),
  });
  const goal = share >= until ? 100 : until;
  return [
    phase === "running" &&
      actionButton(page, {
        ...common("Pause"),
        consequence: `No further partitions move to ${to}. The health gate goes on watching, and can still roll back.`,
      }),
    phase === "paused" &&
      actionButton(page, {
        ...common("Resume"),
        consequence: `Partitions move to ${to} step by step, until it serves ${goal}% of them.`,
      }),
    (phase === "running" || phase === "paused") &&
      actionButton(page, {
        ...common("Reverse"),
        consequence: `All partitions move back to ${from}. A reversed rollout cannot be resumed.`,
        isDangerous: true,
      }),
  ];
}

/**
 * @param {Page} page
 * @param {Rollout} rollout
 */
function progress(page, rollout) {
  const { number, phase, from, to, share, until, moved, partitions, reason, began, ended, now } = rollout;
  const bar = meter(moved / Math.max(1, partitions), `Partitions that ${to} serves`);
  bar.style.cssText = "display: block; width: 100%; height: 10px; border-radius: 5px";
  const isActive = phase === "running" || phase === "paused";
  return [
    card(
      { title: `Rollout ${number}: ${from} to ${to}`, aside: actions(page, rollout) },
      bar,
      h("p", { class: "note" }, `${to} ${ended === null ? "is" : "ended as"} the primary of ${moved} of ${partitions} partitions.`),
      reason && notice("bad", `Why it was reversed: ${reason}.`),
      phase === "stuck" && notice("bad", `Partitions are not moving back. Check that the nodes of ${from} are up.`),
    ),
    stats(
      { label: "State", value: PHASES[phase].label, tone: PHASES[phase].tone },
      isActive && { label: "Current step", value: `${share}%`, detail: until < 100 ? `pauses at ${until}%` : "of the partitions" },
      { label: "Pace", value: `${rollout.step}%`, detail: `per step, observed for ${format(rollout.every_s, "seconds")}` },
      {
        label: ended === null ? "Running for" : "Took",
        value: format(Math.max(1, Math.round((ended ?? now) - began)), "seconds"),
        detail: `began ${dateTime(began)}`,
      },
    ),
  ];
}

/** @param {Member[]} nodes */
function nodeTable(nodes) {
  return table({
    label: "Nodes by group",
    rows: nodes.toSorted((first, second) => first.group.localeCompare(second.group)),
    whenEmpty: "No nodes are known yet.",
    columns: [
      { title: "Group", cell: (node) => node.group },
      { title: "Node", cell: (node) => [node.name, " ", !node.is_up && badge("down", "bad")], wraps: true },
      { title: "Primaries", cell: (node) => node.primaries, isNumber: true },
      { title: "Replicas", cell: (node) => node.replicas, isNumber: true, isOptional: true },
    ],
  });
}

/** @param {Rollout} rollout */
function groupsAndHistory({ nodes, ended, history, health, stall_timeout_s: stallTimeout }) {
  return grid(
    card(
      { title: "Groups", note: ended !== null && "As last seen during the rollout." },
      nodeTable(nodes),
      properties({ "Required health": format(health, "ratio"), "Stall timeout": format(stallTimeout, "seconds") }),
    ),
    card(
      { title: "History" },
      table({
        label: "History",
        rows: history.toReversed(),
        whenEmpty: "The cluster no longer has this rollout's history.",
        columns: [
          { title: "Time", cell: (change) => h("time", { class: "muted" }, dateTime(change.at)) },
          { title: "The rollout", cell: (change) => change.text, wraps: true },
        ],
      }),
    ),
  );
}

/**
 * @param {Page} page
 * @param {Summary[]} rollouts
 */
function allRollouts(page, rollouts) {
  const link = (/** @type {Summary} */ { number }) => h("a", { href: page.href("/rollouts", String(number)) }, `Rollout ${number}`);
  return card(
    { title: "All rollouts" },
    table({
      label: "All rollouts",
      rows: rollouts,
      whenEmpty: "There has been no rollout.",
      columns: [
        { title: "Rollout", cell: link },
        { title: "Groups", cell: (row) => `${row.from} to ${row.to}`, wraps: true },
        { title: "State", cell: (row) => badge(PHASES[row.phase].label, PHASES[row.phase].tone) },
        { title: "Began", cell: (row) => dateTime(row.began), isOptional: true },
        { title: "Why it was reversed", cell: (row) => row.reason, isOptional: true, wraps: true },
      ],
    }),
  );
}

/**
 * Explains how to start the first rollout.
 * @param {Member[]} nodes
 */
function introduction(nodes) {
  const from = nodes.find((node) => node.primaries > 0)?.group ?? "blue";
  const waiting = nodes.filter((node) => node.group !== from);
  const to = waiting[0]?.group ?? (from === "green" ? "blue" : "green");
  return grid(
    card(
      { title: "There has been no rollout" },
      h(
        "p",
        null,
        "A rollout moves the partitions to new nodes in steps. A health gate compares the new nodes with the old ones, ",
        "and moves the partitions back if they do worse. This page then shows the progress and the gate's figures.",
      ),
      h("p", null, waiting.length > 0 ? `Other groups have ${plural(waiting.length, "node")}. To begin:` : "To begin:"),
      waiting.length === 0 && h("code", null, `predis server --group ${to} --join HOST:PORT`),
      h("code", null, `predis ctl rollouts start --from ${from} --to ${to}`),
    ),
    card({ title: "Groups" }, nodeTable(nodes)),
  );
}

/** @param {Page} page */
export function render(page) {
  /** @type {() => Promise<List>} */
  const loadList = () => page.get("/api/rollouts");
  /** @type {() => Promise<Rollout | null>} */
  const load = async () => {
    const number = page.name || (await loadList()).rollouts[0]?.number;
    return number === undefined ? null : page.get(`/api/rollouts/${encodeURIComponent(number)}`);
  };
  // Only the first part of the page shows an error. While the console is offline, all parts keep their last data.
  const loadQuietly = () => load().catch((error) => (error instanceof ApiError && error.status !== 0 ? null : Promise.reject(error)));
  return [
    page.live(load, (rollout) => rollout && [...progress(page, rollout), gateCard(rollout)]),
    gateCharts(page, loadQuietly),
    page.live(loadQuietly, (rollout) => rollout && [stepsCard(rollout), groupsAndHistory(rollout)]),
    page.live(loadList, ({ rollouts, nodes }) => (rollouts.length > 0 ? allRollouts(page, rollouts) : introduction(nodes))),
  ];
}
