// The types, wording and buttons that the Learning pages share.

import { actionButton } from "../lib/action.js";
import { h } from "../lib/dom.js";
import { MISSING, format } from "../lib/format.js";
import { badge, quantity } from "../lib/widgets.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Marker } from "../lib/plot.js" */
/** @import { Tone } from "../lib/widgets.js" */

/** @typedef {{ low: number, high: number }} Interval */
/** @typedef {{ hits: number, hit_ratio: number | null, origin_ms?: number }} Arm */
/** @typedef {"active" | "absent" | "unknown"} Trainer */
/** @typedef {"ages" | "sizes" | "stability" | "predictions" | "loss" | "costs"} DriftTestName */
/** @typedef {"added" | "trial" | "promoted" | "rejected" | "retired" | "restored" | "rolled_back"} Stage */

/**
 * The state of an experiment at one time.
 * @typedef {object} Figures
 * @property {number} at_ms
 * @property {number} reads
 * @property {number} blocks
 * @property {number} blocks_won
 * @property {number} blocks_lost
 * @property {Arm} control
 * @property {Arm} treatment
 * @property {number} [origin_time_change] Only if the experiment compares origin time.
 * @property {number | null} lift
 * @property {Interval | null} lift_interval
 * @property {number | null} win_margin
 * @property {Interval | null} win_margin_interval
 */

/**
 * A promoted model (the treatment) against the model that it replaced (the control).
 * @typedef {object} Probation
 * @property {boolean} is_running
 * @property {number} ends_at_ms
 * @property {Figures} total
 * @property {Figures | null} losing_streak
 * @property {number} min_loss
 * @property {Figures[]} history
 */

/**
 * @typedef {object} Evidence
 * @property {number} began_at_ms
 * @property {number | null} trial_began_at_ms
 * @property {number | null} ended_at_ms
 * @property {"open" | "better" | "worse" | "alike" | "unknown"} verdict
 * @property {string} explanation
 * @property {string | null} waiting_for
 * @property {{ min_gain: number, confidence: number, min_blocks: number, min_block_reads: number, min_trial_blocks: number,
 *   max_duration_ms: number }} criteria
 * @property {Figures} latest
 * @property {number} trial_blocks
 * @property {number} trial_extra_hits
 * @property {number} trial_extra_saved_ms
 * @property {Figures[]} history
 * @property {Probation} [probation]
 */

/**
 * @typedef {object} Model
 * @property {string} id
 * @property {string} tenant
 * @property {"candidate" | "trial" | "production" | "retired" | "refused" | "rolled_back" | "unknown"} status
 * @property {string} reason
 * @property {number} added_at_ms
 * @property {number} changed_at_ms
 * @property {{ share: number, ends_at_ms: number } | null} trial
 * @property {{ parent: string | null, source: string, intervals: number, signer: string } | null} origin
 * @property {{ at_ms: number, stage: Stage, reason: string }[]} changes
 * @property {Evidence | null} evidence
 */

/**
 * What `learned` would save under one of Redis's policies.
 * @typedef {object} Estimate
 * @property {"collecting" | "unclear" | "gain" | "no_gain" | "loss"} verdict
 * @property {number} reads
 * @property {number | null} hit_ratio_gain
 * @property {number | null} misses_saved
 * @property {number | null} origin_time_saved
 */

/**
 * @typedef {object} TenantSummary
 * @property {string} name
 * @property {string} policy
 * @property {"other_policy" | "no_shadows" | "no_reads" | "not_full" | "learning"} readiness
 * @property {boolean} optimizes_origin_time
 * @property {boolean} has_shadows
 * @property {Estimate | null} learned_estimate
 * @property {Record<string, string[]>} fallbacks
 * @property {Model | null} production
 * @property {Model | null} experiment
 * @property {number | null} last_drift_at
 * @property {number} drifts
 * @property {number | null} hit_ratio
 * @property {{ policy: string, hit_ratio: number | null, gain: number | null }[]} shadows
 */

/** @typedef {{ test: DriftTestName, score: number | null, threshold: number | null, score_at_last_drift: number | null }} DriftTest */

/** @typedef {{ name: string, hit_ratio: number, origin_ms: number | null, is_winner: boolean }} SearchRow */
/** @typedef {{ at_ms: number, model: string | null, summary: string, rows: SearchRow[] }} Search */

/**
 * The reply of /api/learning/tenants/NAME.
 * @typedef {TenantSummary & { trainer: Trainer, drift_tests: DriftTest[], drift_votes: number | null, events: Marker[],
 *   models: Model[], search: Search | null }} TenantDetail
 */

/**
 * The reply of /api/learning.
 * @typedef {{ trainer: Trainer, tenants: TenantSummary[] }} Overview
 */

const SHORT_ID_LENGTH = 12;

/** The policies that the charts show. The shadow `lfu` is not among them, because readers take it for Redis's LFU. */
export const CHARTED_POLICIES = ["lru", "redis-lfu", "s3fifo", "learned"];

/** @type {Record<string, string>} */
const POLICY_LABELS = { "redis-lfu": "Redis's LFU", lfu: "lfu (Predis's own)" };

/** @type {Record<Model["status"], { label: string, tone: Tone }>} */
const STATUSES = {
  candidate: { label: "Candidate", tone: "info" },
  trial: { label: "In experiment", tone: "info" },
  production: { label: "In production", tone: "good" },
  retired: { label: "Retired", tone: "muted" },
  refused: { label: "Rejected", tone: "muted" },
  rolled_back: { label: "Rolled back", tone: "bad" },
  unknown: { label: "Unknown", tone: "muted" },
};

/** @param {string} policy */
export function policyLabel(policy) {
  return POLICY_LABELS[policy] ?? policy;
}

/**
 * Returns how the treatment has done: its change of origin time if the experiment compares that, or else its lift.
 * @param {Figures} figures
 * @returns {Content}
 */
export function outcome({ origin_time_change: change, lift }) {
  return change === undefined ? [quantity(lift, "points"), " of hit ratio"] : [relativeChange(change), " origin time"];
}

/** @param {number} change */
export function relativeChange(change) {
  return h("data", { value: change }, change > 0 && "+", format(change, "ratio"));
}

/** @param {Model} model */
export function statusBadge(model) {
  return badge(STATUSES[model.status].label, STATUSES[model.status].tone);
}

/** @param {Model} model */
export function isUnderTest(model) {
  return model.status === "candidate" || model.status === "trial";
}

/** @param {string} id */
export function shortId(id) {
  return id.slice(0, SHORT_ID_LENGTH);
}

/**
 * @param {Page} page
 * @param {string} id
 */
export function modelLink(page, id) {
  return h("a", { class: "model-id", href: page.href("/learning", shortId(id)) }, shortId(id));
}

/**
 * Returns the URL of a tenant's Learning page, with this page's time range.
 * @param {Page} page
 * @param {string} tenant
 */
export function tenantUrl(page, tenant) {
  const url = new URL(page.href("/learning"), location.href);
  url.searchParams.set("tenant", tenant);
  return url.pathname + url.search;
}

/**
 * @param {Interval | null} interval
 * @returns {HTMLElement | string}
 */
export function bounds(interval) {
  if (!interval) return MISSING;
  return h("span", { class: "bounds" }, quantity(interval.low, "points"), " to ", quantity(interval.high, "points"));
}

/**
 * Returns by how much a tenant's real cache was ahead of LRU.
 * @param {TenantSummary} tenant
 */
export function gainOverLru(tenant) {
  return tenant.shadows.find((shadow) => shadow.policy === "lru")?.gain ?? null;
}

/**
 * Says where a model under test runs.
 * @param {Model} model
 */
export function exposure(model) {
  return model.trial ? `on ${format(model.trial.share, "ratio")} of the keys` : "in shadow caches";
}

/**
 * Says on which nodes another policy evicts instead of `learned`. Empty if there is none.
 * @param {TenantSummary} tenant
 */
export function fallbackText(tenant) {
  const describe = (/** @type {[string, string[]]} */ [policy, nodes]) =>
    `${policy === "unknown" ? "another policy" : policy} on ${nodes.length > 3 ? `${nodes.length} nodes` : nodes.join(", ")}`;
  return Object.entries(tenant.fallbacks).map(describe).join("; ");
}

/**
 * Says what `learned` would save a tenant that has one of Redis's policies, or returns `null` if that is not estimated.
 * @param {TenantSummary} tenant
 * @returns {Content}
 */
export function estimateText({ learned_estimate: estimate }) {
  if (!estimate) return null;
  const { verdict, misses_saved: misses, origin_time_saved: originTime } = estimate;
  if (verdict === "collecting") return "What learned would save is not known yet. That takes a full cache and more reads.";
  if (misses === null) return "So far, the difference between learned and this policy could be chance.";
  const conclusion = { gain: "would do better", no_gain: "would gain nothing", loss: "would do worse", unclear: "" }[verdict];
  return [
    h("strong", null, `The policy learned ${conclusion}: `),
    originTime !== null && [relativeChange(-originTime), " origin time, "],
    [relativeChange(-misses), " misses, ", quantity(estimate.hit_ratio_gain, "points"), " of hit ratio"],
    `, in a simulation of ${estimate.reads.toLocaleString("en-US")} sampled reads.`,
  ];
}

/**
 * Says why a tenant learns nothing and what to do about it, or returns `null` if it learns.
 * @param {TenantSummary} tenant
 * @returns {Content}
 */
export function obstacle({ name, policy, readiness }) {
  switch (readiness) {
    case "other_policy":
      return [
        `Tenant ${name} evicts by ${policy}, which does not learn. To switch, run `,
        h("code", null, `predis ctl tenants update ${name} --policy learned`),
        name === "default" && [", or set ", h("code", null, "maxmemory-policy learned"), " on a standalone server"],
        ".",
      ];
    case "no_shadows":
      return [
        `Tenant ${name} has no shadow caches. A node runs them for up to 16 tenants that have a memory budget. To set one, run `,
        h("code", null, `predis ctl tenants update ${name} --memory 1gb`),
        ".",
      ];
    case "no_reads":
      return `Tenant ${name} has not read any key yet. The policy learns from how keys are reused, so send it some traffic.`;
    case "not_full":
      return (
        `No key of tenant ${name} has been evicted yet, so every policy has the same hit ratio. ` +
        "The comparison and drift detection begin when its memory budget is full."
      );
    default:
      return null;
  }
}

/**
 * Returns the buttons for the steps that a model's status allows.
 * @param {Page} page
 * @param {Model} model
 * @returns {HTMLElement[]}
 */
export function modelActions(page, model) {
  const id = shortId(model.id);
  const button = (
    /** @type {string} */ action,
    /** @type {{ label: string, question: string, consequence: string, isDangerous?: boolean }} */ wording,
  ) =>
    actionButton(page, {
      ...wording,
      path: `/api/learning/models/${model.id}/${action}`,
      needs: "administer",
      input: "Reason (optional)",
    });
  const stop = (/** @type {string} */ label, /** @type {string} */ question) =>
    button("stop", {
      label,
      question,
      consequence: "The model is rejected and cannot be used again. No key is lost.",
      isDangerous: true,
    });
  switch (model.status) {
    case "candidate":
      return [stop("Reject", `Reject model ${id}?`)];
    case "trial": {
      const warning = model.evidence?.verdict === "better" ? "" : " The experiment has not shown that it is better.";
      const consequence = `It will decide the evictions for all keys of tenant ${model.tenant}.${warning} You can roll it back.`;
      return [
        button("promote", { label: "Promote", question: `Promote model ${id}?`, consequence }),
        stop("End experiment", `End the experiment with model ${id}?`),
      ];
    }
    case "production": {
      const consequence =
        `The previous model of tenant ${model.tenant} returns, if the cluster still has one, and the nodes go on learning from ` +
        "their traffic. This model cannot be used again. No key is lost.";
      return [button("roll-back", { label: "Roll back", question: `Roll back model ${id}?`, consequence, isDangerous: true })];
    }
    default:
      return [];
  }
}
