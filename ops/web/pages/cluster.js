// The types and the parts that the pages about the cluster share.

import { colorOf } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { exact, format, plural } from "../lib/format.js";
import { card, empty } from "../lib/widgets.js";

/** @import { ChartOptions } from "../lib/chart.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Tone } from "../lib/widgets.js" */

/**
 * The reply of /api/summary.
 * @typedef {object} Summary
 * @property {string} cluster
 * @property {string | null} cluster_name
 * @property {number | null} at
 * @property {"healthy" | "degraded" | "unavailable" | "unknown"} health
 * @property {{ tone: Tone, text: string, link: string | null }[]} findings
 * @property {number} open_incidents
 * @property {string | null} poll_error
 * @property {string | null} storage_error
 * @property {number} nodes
 * @property {number} nodes_up
 * @property {number} partitions
 * @property {number} partitions_served
 * @property {number} replication_factor
 * @property {boolean} has_device
 * @property {Record<string, number | undefined>} signals
 */

/**
 * @typedef {object} Partition
 * @property {number} id
 * @property {number} first_slot
 * @property {number} last_slot
 * @property {number} primary
 * @property {number[]} replicas
 * @property {number[]} in_sync
 * @property {boolean} is_moving
 */

/** @typedef {{ nodes: Record<number, string>, partitions: Partition[] }} Partitions */

export const LATENCY_NOTE = "Time in the server, estimated from histogram buckets.";

/**
 * @param {Page} page
 * @returns {Promise<Summary>}
 */
export function loadSummary(page) {
  return page.get("/api/summary");
}

/**
 * Returns the options of a chart of latency percentiles.
 * @param {(percentile: string) => string} idOf The id of a percentile's series.
 * @param {string[]} percentiles
 * @returns {ChartOptions}
 */
export function latencyChart(idOf, percentiles) {
  const series = percentiles.map((label) => ({ id: idOf(label), label, color: colorOf(label) }));
  return { title: "Latency", unit: "microseconds", note: LATENCY_NOTE, series };
}

/**
 * Hides `element` unless the cluster has a GPU.
 * @param {Page} page
 * @param {HTMLElement} element
 * @returns {HTMLElement}
 */
export function onlyWithDevice(page, element) {
  element.hidden = true;
  page.onRefresh(
    async () => {
      element.hidden = !(await loadSummary(page)).has_device;
    },
    () => {},
  );
  return element;
}

/**
 * Describes how full a memory limit is.
 * @param {number | null | undefined} usedBytes
 * @param {number | null | undefined} limitBytes
 * @returns {string}
 */
export function shareOfLimit(usedBytes, limitBytes) {
  if (typeof usedBytes !== "number") return "";
  return limitBytes ? `${format(usedBytes / limitBytes, "ratio")} of ${format(limitBytes, "bytes")}` : "No limit";
}

/**
 * @param {string} color
 * @param {string} [kind]
 * @returns {HTMLElement}
 */
function square(color, kind = "") {
  return h("i", { class: `partition ${kind}`, style: `color: ${color}` });
}

/**
 * Draws one square for each partition, in the colour of its primary.
 * @param {Page} page
 * @param {Partitions} data
 * @param {string | undefined} onlyNode
 */
function drawPartitions(page, { nodes, partitions }, onlyNode) {
  if (partitions.length === 0) return empty("The cluster has not replied yet.");
  const cell = (/** @type {Partition} */ partition) => {
    const primary = nodes[partition.primary];
    const replicas = partition.replicas.filter((id) => id !== partition.primary);
    const describe = (/** @type {number} */ id) => nodes[id] + (partition.in_sync.includes(id) ? "" : " (not in sync)");
    let element = square(colorOf(primary ?? ""), partition.is_moving ? "syncing" : "");
    if (!primary) {
      element = square("var(--bad)", "unserved");
    } else if (onlyNode !== undefined && primary !== onlyNode) {
      const isReplica = replicas.some((id) => nodes[id] === onlyNode);
      element = isReplica ? square(colorOf(onlyNode), "replica") : square("var(--border)");
    }
    element.dataset.primary = primary ?? "";
    element.title =
      `Partition ${partition.id}, slots ${partition.first_slot} to ${partition.last_slot}\n` +
      `Primary: ${primary ?? "none"}\nReplicas: ${replicas.map(describe).join(", ") || "none"}`;
    return element;
  };
  const openPrimary = (/** @type {MouseEvent} */ { target }) => {
    if (target instanceof HTMLElement && target.dataset.primary) page.navigate(page.href("/nodes", target.dataset.primary));
  };

  const countOf = (/** @type {(partition: Partition) => boolean} */ test) => partitions.filter(test).length;
  const syncing = countOf((partition) => partition.is_moving && partition.primary !== 0);
  const unserved = countOf((partition) => partition.primary === 0);
  const nodeEntry = (/** @type {string} */ name) =>
    h("span", null, square(colorOf(name)), page.link("/nodes", name), exact(countOf(({ primary }) => nodes[primary] === name)));
  return [
    h(
      "div",
      { class: "map", role: "img", "aria-label": plural(partitions.length, "partition"), onclick: openPrimary },
      partitions.map(cell),
    ),
    h(
      "div",
      { class: "legend" },
      onlyNode === undefined
        ? Object.values(nodes).map(nodeEntry)
        : [h("span", null, square(colorOf(onlyNode)), "Primary"), h("span", null, square(colorOf(onlyNode), "replica"), "Replica")],
      syncing > 0 && h("span", null, square("var(--muted)", "syncing"), `${syncing} with a replica not in sync`),
      unserved > 0 && h("span", null, square("var(--bad)", "unserved"), `${unserved} without a primary`),
    ),
  ];
}

/**
 * @param {Page} page
 * @param {string} [onlyNode] Shows only the partitions of this node.
 * @returns {HTMLElement}
 */
export function partitionMap(page, onlyNode) {
  return card(
    { title: "Partitions", note: onlyNode === undefined && "Each square has the colour of its primary." },
    page.live(
      () => /** @type {Promise<Partitions>} */ (page.get("/api/partitions")),
      (data) => drawPartitions(page, data, onlyNode),
    ),
  );
}
