// The types and widgets that the list of incidents and an incident's page share.

import { h } from "../lib/dom.js";
import { MISSING, format } from "../lib/format.js";
import { badge, table, time } from "../lib/widgets.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Tone } from "../lib/widgets.js" */

/** @typedef {"open" | "escalated" | "acknowledged" | "resolved"} State */

/**
 * @typedef {object} Incident
 * @property {number} id
 * @property {string} cause
 * @property {string} subject
 * @property {State} state
 * @property {number} began
 * @property {number | null} ended
 * @property {string} title
 * @property {string} summary
 */

/**
 * @typedef {object} Rule
 * @property {string} when
 * @property {string | null} subject
 * @property {string | null} action
 * @property {number | null} factor
 * @property {number} after_s
 * @property {number} cooldown_s
 * @property {number} max_per_hour
 * @property {number | null} escalate_after_s
 * @property {boolean} dry_run
 * @property {number | null} last_run
 */

/** @type {Record<State, { label: string, tone: Tone }>} */
export const STATES = {
  open: { label: "Open", tone: "bad" },
  escalated: { label: "Escalated", tone: "bad" },
  acknowledged: { label: "Acknowledged", tone: "warn" },
  resolved: { label: "Resolved", tone: "good" },
};

/** @param {Incident} incident */
export function stateBadge({ state }) {
  return badge(STATES[state].label, STATES[state].tone);
}

/**
 * Returns how long an incident lasted, or has lasted so far, in whole seconds.
 * @param {Incident} incident
 * @param {number} now
 */
export function durationOf(incident, now) {
  return Math.max(1, Math.round((incident.ended ?? now) - incident.began));
}

/** @param {Rule} rule */
export function modeBadge(rule) {
  if (rule.action === null) return badge("Escalates only", "muted");
  return rule.dry_run ? badge("Dry run", "info") : badge("Live", "good");
}

/**
 * Says when a rule runs, such as "after 60 s".
 * @param {Rule} rule
 */
export function delayOf(rule) {
  return rule.after_s === 0 ? "at once" : `after ${format(rule.after_s, "seconds")}`;
}

/**
 * @param {Rule[]} rules
 * @param {Content} whenEmpty
 */
export function rulesTable(rules, whenEmpty) {
  const ifActing = (/** @type {(rule: Rule) => Content} */ cell) => (/** @type {Rule} */ rule) =>
    rule.action === null ? MISSING : cell(rule);
  const limits = (/** @type {Rule} */ rule) =>
    `${rule.max_per_hour} per hour${rule.cooldown_s > 0 ? `, ${format(rule.cooldown_s, "seconds")} apart` : ""}`;
  return table({
    label: "Rules",
    rows: rules,
    whenEmpty,
    columns: [
      { title: "Cause", wraps: true, cell: (rule) => [h("code", null, rule.when), rule.subject && ` of ${rule.subject}`] },
      {
        title: "Action",
        wraps: true,
        cell: ifActing((rule) => [h("code", null, rule.action), rule.factor !== null && ` (factor ${rule.factor})`]),
      },
      { title: "Mode", cell: modeBadge },
      { title: "Runs", isOptional: true, cell: ifActing(delayOf) },
      { title: "At most", isOptional: true, cell: ifActing(limits) },
      {
        title: "Escalates after",
        isOptional: true,
        cell: ({ escalate_after_s: seconds }) => (seconds === 0 ? "0 s" : format(seconds, "seconds")),
      },
      { title: "Last run", isOptional: true, cell: (rule) => (rule.last_run === null ? MISSING : time(rule.last_run)) },
    ],
  });
}
