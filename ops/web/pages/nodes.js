// The Nodes page, and the page of one node.

import { actionButton } from "../lib/action.js";
import { chart } from "../lib/chart.js";
import { colorOf } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, exact, format, plural } from "../lib/format.js";
import { badge, card, grid, meter, notice, numberColumn, properties, quantity, stats, table } from "../lib/widgets.js";
import { latencyChart, loadSummary, onlyWithDevice, partitionMap, shareOfLimit } from "./cluster.js";
import { slowLogCard } from "./slowlog.js";

/** @import { Page } from "../lib/page.js" */

/**
 * An entry of /api/nodes.
 * @typedef {object} ClusterNode
 * @property {number} id
 * @property {string} name
 * @property {string} status
 * @property {string} mode
 * @property {string} role
 * @property {string} group
 * @property {string} zone
 * @property {string} region
 * @property {number} weight
 * @property {number} incarnation
 * @property {string} resp_addr
 * @property {string} grpc_addr
 * @property {string} metrics_addr
 * @property {string | null} version
 * @property {number | null} uptime_s
 * @property {number} primaries
 * @property {number} replicas
 * @property {number | null} keys
 * @property {number | null} memory_bytes
 * @property {number | null} memory_limit_bytes
 * @property {number | null} resident_bytes
 * @property {number | null} calls
 * @property {number | null} hit_ratio
 * @property {number | null} latency_p99_us
 * @property {number | null} cpus
 * @property {number | null} connections
 * @property {number | null} replication_lag_entries
 * @property {number | null} staleness_s
 * @property {number | null} full_syncs
 * @property {{ keys: number | null, used_bytes: number | null, capacity_bytes: number, utilization: number | null } | null} device
 */

const LAG_NOTE = "The changes by which the slowest in-sync replica is behind its primary.";

/**
 * @param {Page} page
 * @returns {Promise<ClusterNode[]>}
 */
async function loadNodes(page) {
  return (await page.get("/api/nodes")).nodes;
}

/** @param {ClusterNode} node */
function stateBadge(node) {
  if (node.status !== "up") return badge(node.status, "bad");
  if (node.mode === "draining" && node.primaries + node.replicas === 0) return badge("drained", "muted");
  if (node.mode !== "active") return badge(node.mode, "warn");
  return node.version === null ? badge("no reply", "warn") : badge("up", "good");
}

/**
 * @param {Page} page
 * @param {ClusterNode[]} nodes
 */
function nodeTable(page, nodes) {
  const differIn = (/** @type {(node: ClusterNode) => unknown} */ value) => new Set(nodes.map(value)).size > 1;
  const textColumn = (/** @type {string} */ title, /** @type {(node: ClusterNode) => string} */ text) =>
    differIn(text) && { title, cell: text, sortBy: text, isOptional: true };
  const memory = (/** @type {ClusterNode} */ { memory_bytes: used, memory_limit_bytes: limit }) => [
    quantity(used, "bytes"),
    used !== null && limit !== null && h("span", { class: "optional" }, " ", meter(used / limit, "Share of the memory limit")),
  ];
  return table({
    label: "Nodes",
    rows: nodes,
    whenEmpty: "The cluster has not replied yet.",
    columns: [
      {
        title: "Node",
        cell: (node) => [h("i", { class: "partition", style: `color: ${colorOf(node.name)}` }), " ", page.link("/nodes", node.name)],
        sortBy: (node) => node.name,
        wraps: true,
      },
      { title: "State", cell: stateBadge, sortBy: (node) => node.status + node.mode },
      { title: "Raft", cell: (node) => node.role, sortBy: (node) => node.role, isOptional: true },
      textColumn("Region", (node) => node.region),
      textColumn("Zone", (node) => node.zone),
      textColumn("Group", (node) => node.group),
      numberColumn("Primaries", "count", (node) => node.primaries, { isOptional: true }),
      numberColumn("Keys", "count", (node) => node.keys, { isOptional: true }),
      { title: "Memory", cell: memory, sortBy: (node) => node.memory_bytes, isNumber: true },
      numberColumn("Executed", "per_second", (node) => node.calls),
      numberColumn("Hit ratio", "ratio", (node) => node.hit_ratio, { isOptional: true }),
      numberColumn("p99", "microseconds", (node) => node.latency_p99_us, { isOptional: true }),
      numberColumn("Replication lag", "count", (node) => node.replication_lag_entries, { isOptional: true }),
      nodes.some((node) => node.device) && numberColumn("GPU", "ratio", (node) => node.device?.utilization, { isOptional: true }),
    ],
  });
}

/**
 * @param {Page} page
 * @param {string} node A node's name, or "*" for all nodes.
 */
function deviceCharts(page, node) {
  const charts = grid(
    chart(page, {
      title: "GPU utilization",
      unit: "ratio",
      series: [{ id: `node_gpu_utilization/${node}` }],
      whenEmpty: "No node reports the utilization of its GPU, which needs NVML.",
    }),
    chart(page, { title: "GPU memory used by values", unit: "bytes", series: [{ id: `node_device_bytes/${node}` }] }),
  );
  return onlyWithDevice(page, charts);
}

/**
 * Shows what is wrong with the partitions, or how they are moving.
 * @param {Page} page
 */
function placementNotices(page) {
  return page.live(
    async () => (await loadSummary(page)).findings.filter((finding) => finding.link === "/nodes"),
    (findings) => findings.map(({ tone, text }) => notice(tone, text)),
  );
}

/** @param {Page} page */
function renderList(page) {
  return [
    placementNotices(page),
    card({ title: "Members" }, page.live(() => loadNodes(page), (nodes) => nodeTable(page, nodes))),
    grid(
      chart(page, { title: "Executed commands", unit: "per_second", series: [{ id: "node_calls/*" }] }),
      chart(page, { title: "Latency, p99", unit: "microseconds", series: [{ id: "node_latency_p99_us/*" }] }),
      chart(page, { title: "Memory", unit: "bytes", series: [{ id: "node_memory_bytes/*" }] }),
      chart(page, { title: "Connections", unit: "count", series: [{ id: "node_connections/*" }] }),
      chart(page, { title: "Replication lag", note: LAG_NOTE, unit: "count", series: [{ id: "node_replication_lag_entries/*" }] }),
      chart(page, {
        title: "Response time",
        note: "How long each node takes to return its metrics.",
        unit: "milliseconds",
        series: [{ id: "answer_ms/*" }],
      }),
    ),
    deviceCharts(page, "*"),
    partitionMap(page),
  ];
}

/**
 * @param {Page} page
 * @param {ClusterNode} node
 */
function modeButton(page, node) {
  const path = `/api/nodes/${node.id}/mode`;
  if (node.mode === "active") {
    return actionButton(page, {
      label: "Drain",
      question: `Drain ${node.name}?`,
      consequence:
        `Its ${plural(node.primaries + node.replicas, "partition")} will move to the other nodes while clients keep working. ` +
        "A partition that fits nowhere waits. The node remains a member, and you can activate it again.",
      path,
      body: { mode: "draining" },
      needs: "administer",
      isDangerous: true,
    });
  }
  return actionButton(page, {
    label: "Activate",
    question: `Activate ${node.name}?`,
    consequence: "It will take its share of the partitions again.",
    path,
    body: { mode: "active" },
    needs: "administer",
  });
}

/**
 * @param {Page} page
 * @param {ClusterNode} node
 */
function nodeHeadline(page, node) {
  const holdings = `Primary of ${plural(node.primaries, "partition")}, and replica of ${exact(node.replicas)}`;
  return [
    h("div", { class: "row spread" }, h("span", { class: "row" }, stateBadge(node), holdings), modeButton(page, node)),
    stats(
      { label: "Executed", value: quantity(node.calls, "per_second") },
      { label: "Hit ratio", value: quantity(node.hit_ratio, "ratio") },
      { label: "Latency, p99", value: quantity(node.latency_p99_us, "microseconds") },
      { label: "Memory", value: quantity(node.memory_bytes, "bytes"), detail: shareOfLimit(node.memory_bytes, node.memory_limit_bytes) },
      { label: "Keys", value: quantity(node.keys, "count"), detail: "Without replicas" },
      { label: "Connections", value: quantity(node.connections, "count") },
    ),
  ];
}

/** @param {ClusterNode} node */
function nodeProperties(node) {
  const { device } = node;
  return properties({
    Id: `${node.id}, incarnation ${node.incarnation}`,
    Version: node.version,
    Uptime: format(node.uptime_s, "seconds"),
    "Raft role": node.role,
    Placement: [`weight ${node.weight}`, node.zone && `zone ${node.zone}`, node.region && `region ${node.region}`, node.group && `group ${node.group}`]
      .filter(Boolean)
      .join(", "),
    Addresses: `RESP ${node.resp_addr}, gRPC ${node.grpc_addr}, metrics ${node.metrics_addr || MISSING}`,
    "Full syncs in progress": exact(node.full_syncs),
    "Staleness of its replicas": node.staleness_s === null ? MISSING : `At most ${format(node.staleness_s, "seconds")}`,
    GPU: device !== null && `${exact(device.keys)} values, ${shareOfLimit(device.used_bytes, device.capacity_bytes)}`,
  });
}

/** @param {Page} page */
function renderDetail(page) {
  const { name } = page;
  const load = async () => (await loadNodes(page)).find((node) => node.name === name) ?? null;
  const unknown = () => notice("warn", `The cluster has no member named ${name}. The charts show what is stored about it.`);
  return [
    placementNotices(page),
    page.live(load, (node) => (node ? nodeHeadline(page, node) : unknown())),
    grid(
      chart(page, { title: "Executed commands", unit: "per_second", series: [{ id: `node_calls/${name}` }] }),
      chart(page, { title: "Hit ratio", unit: "ratio", series: [{ id: `node_hit_ratio/${name}` }], fitsData: true }),
      chart(page, {
        ...latencyChart((percentile) => `node_latency_${percentile}_us/${name}`, ["p50", "p99"]),
        note: "Of the clients that are connected to this node, estimated from histogram buckets.",
        whenEmpty: "No client has sent commands directly to this node.",
      }),
      chart(page, {
        title: "Memory",
        note: "Nodes that share a process, as in a local cluster, each show all of its memory.",
        unit: "bytes",
        series: [
          { id: `node_memory_bytes/${name}`, label: "Keys, including replicas" },
          { id: `node_resident_bytes/${name}`, label: "Process" },
        ],
      }),
      chart(page, { title: "CPU", note: "Used by the whole process.", unit: "cores", series: [{ id: `node_cpus/${name}` }] }),
      chart(page, {
        title: "Replication lag",
        note: LAG_NOTE,
        unit: "count",
        series: [{ id: `node_replication_lag_entries/${name}` }],
      }),
      card({ title: "Details" }, page.live(load, (node) => node && nodeProperties(node))),
      partitionMap(page, name),
    ),
    deviceCharts(page, name),
    slowLogCard(page, { node: name }),
  ];
}

/** @param {Page} page */
export function render(page) {
  return page.name ? renderDetail(page) : renderList(page);
}
