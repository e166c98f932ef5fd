// The Tenants page, and the page of one tenant.

import { chart } from "../lib/chart.js";
import { colorOf } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { exact, format } from "../lib/format.js";
import { card, grid, notice, numberColumn, properties, quantity, stats, table } from "../lib/widgets.js";

/** @import { Page } from "../lib/page.js" */

/**
 * An entry of /api/tenants.
 * @typedef {object} Tenant
 * @property {string} name
 * @property {string} placement
 * @property {string} ack
 * @property {string} policy
 * @property {number} users
 * @property {number | null} budget_bytes
 * @property {number | null} max_ops_per_second
 * @property {number | null} max_connections
 * @property {number | null} keys
 * @property {number | null} expiring_keys
 * @property {number | null} memory_bytes
 * @property {number | null} replica_bytes
 * @property {number | null} connections
 * @property {number | null} reads
 * @property {number | null} hit_ratio
 * @property {number | null} evictions
 */

const SHADOW_POLICIES = ["lru", "lfu", "s3fifo", "learned"];

/**
 * @param {Page} page
 * @returns {Promise<Tenant[]>}
 */
async function loadTenants(page) {
  return (await page.get("/api/tenants")).tenants;
}

/**
 * @param {Page} page
 * @param {Tenant[]} tenants
 */
function tenantTable(page, tenants) {
  return table({
    label: "Tenants",
    rows: tenants,
    whenEmpty: "The cluster has not replied yet.",
    columns: [
      { title: "Tenant", cell: (tenant) => page.link("/tenants", tenant.name), sortBy: (tenant) => tenant.name, wraps: true },
      { title: "Policy", cell: (tenant) => tenant.policy, sortBy: (tenant) => tenant.policy, isOptional: true },
      { title: "Replication", cell: (tenant) => tenant.ack, sortBy: (tenant) => tenant.ack, isOptional: true },
      numberColumn("Keys", "count", (tenant) => tenant.keys, { isOptional: true }),
      numberColumn("Memory", "bytes", (tenant) => tenant.memory_bytes),
      numberColumn("Budget", "bytes", (tenant) => tenant.budget_bytes, { isOptional: true }),
      numberColumn("Lookups", "per_second", (tenant) => tenant.reads),
      numberColumn("Hit ratio", "ratio", (tenant) => tenant.hit_ratio),
      numberColumn("Evictions", "per_second", (tenant) => tenant.evictions, { isOptional: true }),
      numberColumn("Connections", "count", (tenant) => tenant.connections, { isOptional: true }),
    ],
  });
}

/** @param {Page} page */
function renderList(page) {
  return [
    card(
      { title: "Usage", note: "Keys and memory do not include replicas." },
      page.live(() => loadTenants(page), (tenants) => tenantTable(page, tenants)),
    ),
    grid(
      chart(page, { title: "Lookups", unit: "per_second", series: [{ id: "tenant_reads/*" }] }),
      chart(page, { title: "Hit ratio", unit: "ratio", series: [{ id: "tenant_hit_ratio/*" }], fitsData: true }),
      chart(page, { title: "Memory", unit: "bytes", series: [{ id: "tenant_memory_bytes/*" }] }),
      chart(page, { title: "Evictions", unit: "per_second", series: [{ id: "tenant_evictions/*" }] }),
    ),
  ];
}

/** @param {Tenant} tenant */
function tenantHeadline(tenant) {
  return stats(
    { label: "Hit ratio", value: quantity(tenant.hit_ratio, "ratio") },
    { label: "Lookups", value: quantity(tenant.reads, "per_second") },
    {
      label: "Memory",
      value: quantity(tenant.memory_bytes, "bytes"),
      detail: `Replicas: ${format(tenant.replica_bytes, "bytes")}`,
    },
    { label: "Keys", value: quantity(tenant.keys, "count"), detail: `With a TTL: ${format(tenant.expiring_keys, "count")}` },
    { label: "Evictions", value: quantity(tenant.evictions, "per_second") },
    { label: "Connections", value: quantity(tenant.connections, "count") },
  );
}

/** @param {Tenant} tenant */
function tenantSettings(tenant) {
  return properties({
    "Eviction policy": tenant.policy,
    Replication: tenant.ack,
    Placement: tenant.placement,
    "Memory budget": tenant.budget_bytes === null ? "Shares the nodes' memory" : format(tenant.budget_bytes, "bytes"),
    "Rate limit": tenant.max_ops_per_second === null ? "None" : `${exact(tenant.max_ops_per_second)} commands a second`,
    "Connection limit": tenant.max_connections === null ? "None" : exact(tenant.max_connections),
    Users: exact(tenant.users),
  });
}

/** @param {Page} page */
function renderDetail(page) {
  const { name } = page;
  const load = async () => (await loadTenants(page)).find((tenant) => tenant.name === name) ?? null;
  const unknown = () => notice("warn", `The cluster has no tenant named ${name}. The charts show what is stored about it.`);
  return [
    page.live(load, (tenant) => (tenant ? tenantHeadline(tenant) : unknown())),
    grid(
      chart(page, {
        title: "Hit ratio",
        note: "The dashed lines are what other eviction policies would have achieved on the same traffic.",
        unit: "ratio",
        series: [
          { id: `tenant_hit_ratio/${name}`, label: "Actual" },
          ...SHADOW_POLICIES.map((label) => ({
            id: `tenant_shadow_hit_ratio/${name}/${label}`,
            label,
            color: colorOf(label),
            isDashed: true,
          })),
        ],
        fitsData: true,
        isWide: true,
      }),
      chart(page, { title: "Lookups", unit: "per_second", series: [{ id: `tenant_reads/${name}` }] }),
      chart(page, { title: "Memory", unit: "bytes", series: [{ id: `tenant_memory_bytes/${name}` }] }),
      chart(page, {
        title: "Removed keys",
        unit: "per_second",
        series: [
          { id: `tenant_evictions/${name}`, label: "Evicted" },
          { id: `tenant_expirations/${name}`, label: "Expired" },
        ],
      }),
      card(
        { title: "Settings", aside: h("a", { href: `/learning?${new URLSearchParams({ tenant: name })}` }, "Learning") },
        page.live(load, (tenant) => tenant && tenantSettings(tenant)),
      ),
    ),
  ];
}

/** @param {Page} page */
export function render(page) {
  return page.name ? renderDetail(page) : renderList(page);
}
