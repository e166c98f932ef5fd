//! Records in the cluster metadata which tenants are *full caches*: those that have filled their memory budget and evict keys. A
//! full sync may evict such a tenant's keys to make space.
//!
//! Any node sets the flag when a tenant's writes cause evictions. Only the Raft leader clears it, once the tenant is well
//! below its budget on every node: one node alone may be empty just because it is new.
//!
//! Members below [`FULL_CACHE_VERSION`] cannot record the flag. While there are any, each newer node infers it from the members'
//! metrics and keeps it in memory, so that a full cache is recognized during an upgrade even if it gets no writes.

use crate::{NodeState, redundancy};
use futures_util::future::join_all;
use predis_client::Metrics;
use predis_meta::{Action, ClusterState, FULL_CACHE_VERSION, Member, node_actor};
use predis_proto::node::{
    MetricsRequest, TenantUtilization, UtilizationReply, UtilizationRequest, node_client::NodeClient,
};
use predis_types::TenantId;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A tenant that uses less than this many thousandths of its memory no longer counts as full. It is below two thirds, because a
/// cache that shrank to fit on two of three nodes must still count as full when the third returns, so that full syncs may evict.
const LOW_PERMILLE: u32 = 600;

/// How often full caches are inferred from the members' metrics during an upgrade, in microseconds. Metrics are costly to render,
/// so they are fetched rarely and from only a few members.
const INFERENCE_INTERVAL_US: u64 = 5_000_000;
const INFERENCE_MEMBERS: usize = 8;

/// Keeps each tenant's `full_cache` flag up to date in the metadata and in the engine, until the task is cancelled.
pub(super) async fn track_full_caches(node: Arc<NodeState>) -> String {
    let mut tracker = Tracker {
        node: &node,
        last_evictions_us: last_evictions_us(&node),
        unrecorded: BTreeSet::new(),
        next_inference_us: 0,
    };
    loop {
        tracker.check().await;
        node.engine.activity.next_tick(CHECK_INTERVAL).await;
    }
}

/// Returns each tenant's memory use on this node.
pub fn utilization(node: &NodeState) -> UtilizationReply {
    let of = |tenant: TenantId| {
        let budget = node.engine.memory.budget(tenant);
        TenantUtilization {
            tenant: tenant.0,
            permille: local_permille(node, tenant),
            used_bytes: budget.map_or(0, |budget| budget.used_bytes + budget.replica_bytes),
            budget_bytes: budget.and_then(|budget| budget.total_bytes).unwrap_or(0),
        }
    };
    UtilizationReply { tenants: node.engine.memory.tenants().into_iter().map(of).collect() }
}

struct Tracker<'a> {
    node: &'a NodeState,
    /// The time of each tenant's latest eviction on this node, in microseconds, as of the previous check.
    last_evictions_us: BTreeMap<TenantId, u64>,
    /// The tenants that this node has found to be full, but whose `full_cache` flag is not committed yet.
    unrecorded: BTreeSet<TenantId>,
    next_inference_us: u64,
}

impl Tracker<'_> {
    async fn check(&mut self) {
        let state = self.node.meta.published().state;
        self.observe_evictions();
        self.unrecorded.retain(|id| state.tenants().get(id).is_some_and(|tenant| !tenant.full_cache));
        let recorded: BTreeSet<TenantId> =
            state.tenants().values().filter(|tenant| tenant.full_cache).map(|tenant| tenant.id).collect();
        self.node.engine.memory.set_full_caches(&recorded | &self.unrecorded);
        if state.metadata_version() < FULL_CACHE_VERSION {
            return self.infer_from_metrics(&state).await;
        }
        while let Some(&tenant) = self.unrecorded.first()
            && self.propose(tenant, true).await
        {
            self.unrecorded.remove(&tenant);
        }
        if self.node.meta.leadership().is_me {
            self.clear_flags(&state, recorded).await;
        }
    }

    fn observe_evictions(&mut self) {
        let before = std::mem::replace(&mut self.last_evictions_us, last_evictions_us(self.node));
        for (&tenant, &at_us) in &self.last_evictions_us {
            if at_us > before.get(&tenant).copied().unwrap_or(0)
                && local_permille(self.node, tenant) >= LOW_PERMILLE
            {
                self.unrecorded.insert(tenant);
            }
        }
    }

    /// Clears `full_cache` for those `tenants` that are well below their memory budgets on every node that is up.
    async fn clear_flags(&self, state: &ClusterState, mut tenants: BTreeSet<TenantId>) {
        tenants.retain(|tenant| local_permille(self.node, *tenant) < LOW_PERMILLE);
        if tenants.is_empty() || !has_all_replicas(state) {
            return;
        }
        let others = state.nodes().values().filter(|member| member.is_up() && member.id != self.node.node());
        let calls = others.map(|member| {
            let call =
                |channel| async move { NodeClient::new(channel).utilization(UtilizationRequest {}).await };
            self.node.meta.channels().call(&member.addrs.grpc, self.node.propose_limit, call)
        });
        for reply in join_all(calls).await {
            let Ok(reply) = reply else { return };
            for used in reply.tenants.iter().filter(|used| used.permille >= LOW_PERMILLE) {
                tenants.remove(&TenantId(used.tenant));
            }
        }
        // Clear the flags only if no member has changed: one that just restarted may have reported its memory use while empty.
        if self.node.meta.published().state.nodes() == state.nodes() {
            for tenant in tenants {
                self.propose(tenant, false).await;
            }
        }
    }

    async fn infer_from_metrics(&mut self, state: &ClusterState) {
        let node = self.node;
        if node.clock.mono_us() < self.next_inference_us {
            return;
        }
        self.next_inference_us = node.clock.mono_us() + INFERENCE_INTERVAL_US;
        let mut members: Vec<&Member> = state.nodes().values().filter(|member| member.is_up()).collect();
        members.sort_by_cached_key(|member| Reverse(state.assigned_partitions(member.id).count()));
        members.truncate(INFERENCE_MEMBERS);
        let calls = members.iter().map(|member| {
            let call = |channel| async move { NodeClient::new(channel).metrics(MetricsRequest {}).await };
            node.meta.channels().call(&member.addrs.grpc, node.propose_limit, call)
        });
        let pages: Vec<Metrics> =
            join_all(calls).await.iter().flatten().map(|reply| Metrics::parse(&reply.page)).collect();
        let is_complete = pages.len() == members.len() && has_all_replicas(state);
        for tenant in state.tenants().values() {
            let has_evicted =
                pages.iter().any(|page| sample(page, "predis_evicted_keys_total", &tenant.name) > Some(0));
            let highest = pages
                .iter()
                .filter_map(|page| exported_permille(page, &tenant.name))
                .fold(local_permille(node, tenant.id), u32::max);
            // The tenant need not be near its budget, because older members may have shrunk it while this node was stopped.
            if has_evicted && highest >= LOW_PERMILLE {
                self.unrecorded.insert(tenant.id);
            } else if is_complete && highest < LOW_PERMILLE {
                self.unrecorded.remove(&tenant.id);
            }
        }
    }

    /// Proposes a tenant's `full_cache` flag, and returns true if it was committed. Otherwise the next check tries again.
    async fn propose(&self, tenant: TenantId, full: bool) -> bool {
        let actor = node_actor(self.node.node());
        let outcome = self.node.propose(&actor, Action::SetFullCache { tenant, full }).await;
        outcome
            .inspect_err(|error| tracing::debug!(%tenant, %error, "cannot record whether a cache is full"))
            .is_ok()
    }
}

fn last_evictions_us(node: &NodeState) -> BTreeMap<TenantId, u64> {
    let memory = &node.engine.memory;
    memory.tenants().into_iter().map(|tenant| (tenant, memory.last_eviction_us(tenant))).collect()
}

/// Returns true if every partition is fully replicated. Otherwise, as after a restart, memory use understates a tenant's needs.
fn has_all_replicas(state: &ClusterState) -> bool {
    let is_short = redundancy::is_under_replicated(state);
    state.partitions().iter().all(|partition| partition.primary.is_some() && !is_short(partition))
}

/// Returns a tenant's memory use in thousandths. It is relative to the current limit on this node's primaries rather than to the
/// configured budget, because a node that replicates to smaller nodes cannot use all of its budget.
fn permille(primary_bytes: u64, primary_limit_bytes: u64, replica_bytes: u64) -> u32 {
    let used = u128::from(primary_bytes) + u128::from(replica_bytes);
    let limit = u128::from(primary_limit_bytes) + u128::from(replica_bytes);
    u32::try_from(used * 1_000 / limit.max(1)).unwrap_or(u32::MAX)
}

fn local_permille(node: &NodeState, tenant: TenantId) -> u32 {
    let Some(budget) = node.engine.memory.budget(tenant) else { return 0 };
    budget.limit_bytes.map_or(0, |limit_bytes| permille(budget.used_bytes, limit_bytes, budget.replica_bytes))
}

fn exported_permille(page: &Metrics, tenant: &str) -> Option<u32> {
    Some(permille(
        sample(page, "predis_memory_used_bytes", tenant)?,
        sample(page, "predis_memory_limit_bytes", tenant)?,
        sample(page, "predis_replica_memory_used_bytes", tenant)?,
    ))
}

fn sample(page: &Metrics, name: &str, tenant: &str) -> Option<u64> {
    page.named(name).find(|sample| sample.label("tenant") == tenant).map(|sample| sample.value as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utilization_covers_primaries_and_replicas_of_tenants_with_a_limit() {
        let page = Metrics::parse(
            r#"predis_memory_used_bytes{tenant="unlimited"} 900
predis_memory_used_bytes{tenant="shop"} 300
predis_memory_limit_bytes{tenant="shop"} 600
predis_replica_memory_used_bytes{tenant="unlimited"} 900
predis_replica_memory_used_bytes{tenant="shop"} 400"#,
        );
        assert_eq!(exported_permille(&page, "shop"), Some(700));
        assert_eq!(exported_permille(&page, "unlimited"), None);
        assert_eq!(permille(0, 0, 0), 0);
    }
}
