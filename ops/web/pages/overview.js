// The Overview page: whether the cluster is healthy, why not, what it has learned, and what it saves.

import { chart } from "../lib/chart.js";
import { colorOf } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { format, plural } from "../lib/format.js";
import { card, grid, properties, quantity, stats } from "../lib/widgets.js";
import { latencyChart, loadSummary, onlyWithDevice, partitionMap, shareOfLimit } from "./cluster.js";
import { CHARTED_POLICIES, policyLabel } from "./learning-shared.js";
import { learningCard } from "./learning.js";
import { savingsCard } from "./savings.js";

/** @import { Unit } from "../lib/format.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Summary } from "./cluster.js" */

/**
 * An entry of /api/forecasts.
 * @typedef {object} Projection
 * @property {string} series
 * @property {number | null} limit
 * @property {number} history_s
 * @property {{ hours: number, peak: number, within: number } | null} next
 * @property {{ kind: string, in_days?: number }} outlook
 */

const HEALTH = {
  healthy: { label: "Healthy", tone: "good" },
  degraded: { label: "Degraded", tone: "warn" },
  unavailable: { label: "Unavailable", tone: "bad" },
  unknown: { label: "Unknown", tone: "muted" },
};

/** The number of findings that are shown before the rest are folded. */
const MAX_FINDINGS = 6;

/** A trend over less time than this says nothing about capacity. */
const MIN_TREND_HISTORY_S = 1800;

/** @type {Record<string, { label: string, unit: Unit }>} */
const FORECASTS = {
  memory_bytes: { label: "Memory", unit: "bytes" },
  calls: { label: "Throughput", unit: "per_second" },
  connections: { label: "Connections", unit: "count" },
};

/** @param {Summary} summary */
function healthBanner(summary) {
  const { label, tone } = HEALTH[summary.health];
  const facts =
    `${summary.nodes_up} of ${plural(summary.nodes, "node")} up · ` +
    `${summary.partitions_served} of ${plural(summary.partitions, "partition")} served · ` +
    (summary.open_incidents > 0 ? plural(summary.open_incidents, "open incident") : "no open incident");
  const items = summary.findings.map(({ tone, text, link }) =>
    h("li", { class: tone }, link ? h("a", { href: link }, text) : text),
  );
  return h(
    "section",
    { class: `card health ${tone}`, "aria-label": "Health" },
    h("header", null, h("h2", null, label), h("span", { class: "note" }, summary.health === "unknown" ? "No node replies." : facts)),
    items.length > 0 && h("ul", null, items.slice(0, MAX_FINDINGS)),
    items.length > MAX_FINDINGS &&
      h("details", null, h("summary", null, `${items.length - MAX_FINDINGS} more`), h("ul", null, items.slice(MAX_FINDINGS))),
  );
}

/** @param {Summary} summary */
function headlineFigures({ signals }) {
  const lru = signals["shadow_hit_ratio/lru"];
  return stats(
    {
      label: "Hit ratio",
      value: quantity(signals.hit_ratio, "ratio"),
      detail: signals.hit_ratio === undefined ? "Too few lookups" : lru !== undefined && `LRU: ${format(lru, "ratio")}`,
    },
    { label: "Commands", value: quantity(signals.calls, "per_second"), detail: `Errors: ${format(signals.errors, "per_second")}` },
    {
      label: "Latency, p99",
      value: quantity(signals.latency_p99_us, "microseconds"),
      detail: `p50: ${format(signals.latency_p50_us, "microseconds")}`,
    },
    {
      label: "Memory",
      value: quantity(signals.memory_bytes, "bytes"),
      detail: shareOfLimit(signals.memory_bytes, signals.memory_limit_bytes),
    },
    { label: "Keys", value: quantity(signals.keys, "count"), detail: `Evictions: ${format(signals.evictions, "per_second")}` },
    { label: "Connections", value: quantity(signals.connections, "count") },
  );
}

/**
 * @param {Projection} projection
 * @returns {string}
 */
function describeOutlook({ series, limit, history_s: historySeconds, next, outlook }) {
  if (["rising", "falling", "steady"].includes(outlook.kind) && historySeconds < MIN_TREND_HISTORY_S) {
    return "Needs half an hour of history.";
  }
  const { unit } = FORECASTS[series];
  const peak = next
    ? `, with a peak of ${format(next.peak, unit)} ± ${format(next.within, unit)} in the next ${format(3600 * next.hours, "seconds")}.`
    : ".";
  switch (outlook.kind) {
    case "evicting":
      return "Full and evicting, as a cache normally is.";
    case "at-limit":
      return `At the limit of ${format(limit, unit)}.`;
    case "reaches-limit":
      return `Reaches the limit of ${format(limit, unit)} in about ${format(86400 * (outlook.in_days ?? 0), "seconds")}.`;
    case "rising":
      return `Rising${peak}`;
    case "falling":
      return `Falling${peak}`;
    case "steady":
      return `Steady${peak}`;
    default:
      return "Needs half an hour of history.";
  }
}

/** @param {Page} page */
function forecastCard(page) {
  const rows = (/** @type {{ forecasts: Projection[] }} */ { forecasts }) =>
    properties(Object.fromEntries(forecasts.map((forecast) => [FORECASTS[forecast.series].label, describeOutlook(forecast)])));
  return card({ title: "Forecast" }, page.live(() => page.get("/api/forecasts"), rows));
}

/** @param {Page} page */
function deviceCharts(page) {
  return grid(
    chart(page, { title: "Memory by tier", unit: "bytes", series: [{ id: "tier_bytes/*" }] }),
    chart(page, { title: "Hits by tier", unit: "per_second", series: [{ id: "tier_hits/*" }] }),
  );
}

/** @param {Page} page */
export function render(page) {
  return [
    page.live(() => loadSummary(page), (summary) => [healthBanner(summary), headlineFigures(summary)]),
    grid(
      chart(page, {
        title: "Hit ratio",
        note: "The dashed lines are what other eviction policies would have achieved on the same traffic.",
        unit: "ratio",
        series: [
          { id: "hit_ratio", label: "Actual" },
          ...CHARTED_POLICIES.map((policy) => ({
            id: `shadow_hit_ratio/${policy}`,
            label: policyLabel(policy),
            color: colorOf(policy),
            isDashed: true,
          })),
        ],
        events: ["incident", "learning", "rollout"],
        fitsData: true,
        isWide: true,
        height: 220,
      }),
      chart(page, {
        title: "Throughput",
        note: "Commands that clients sent, and error replies.",
        unit: "per_second",
        series: [{ id: "calls", label: "Commands" }, { id: "errors", label: "Errors", color: "var(--bad)" }],
      }),
      chart(page, latencyChart((percentile) => `latency_${percentile}_us`, ["p50", "p95", "p99"])),
      chart(page, {
        title: "Memory",
        note: "Keys on all nodes, including replicas.",
        unit: "bytes",
        series: [
          { id: "memory_bytes", label: "Used" },
          { id: "memory_limit_bytes", label: "Limit", color: "var(--muted)", isDashed: true },
        ],
      }),
      partitionMap(page),
    ),
    onlyWithDevice(page, deviceCharts(page)),
    h("div", { class: "grid thirds" }, learningCard(page), savingsCard(page), forecastCard(page)),
  ];
}
