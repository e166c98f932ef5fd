//! Rejects a restore that cannot work, before it writes anything.
//!
//! The memory that keys need is estimated from below, so a restore that would fit is never rejected.

use super::{
    RestoreArgs, lookup,
    source::{Demand, Source},
    tenants::{Layout, Place, Target},
};
use crate::backup::members::{CallFailure, Members, with_retries};
use anyhow::anyhow;
use indicatif::HumanBytes;
use predis_backup::Index;
use predis_cli_common::failure::Failure;
use predis_import::budget::{Budget, Verdict, is_volatile};
use predis_proto::admin::{CapacityReply, Node, NodeStatus, StatusReply, TenantCapacity};
use predis_shard::Tuning;
use std::{collections::BTreeMap, sync::Arc};

/// Returns true if every node can add pieces to a collection. An older one would replace the key with each piece.
pub(super) fn supports_pieces(status: &StatusReply) -> bool {
    status.metadata_version >= Tuning::LARGE_COLLECTIONS_VERSION
}

/// Makes the checks that need only the backup's index, and returns the current status. All partitions have to be served, and
/// without `overwrite` the backup's tenants have to be empty.
pub(super) async fn check_target(
    members: &Members<'_>,
    index: &Index,
    overwrite: bool,
) -> Result<Arc<StatusReply>, Failure> {
    if index.has_pieces() && !supports_pieces(&members.status()) {
        return Err(Failure::failed(anyhow!(
            "the backup has a collection that is too large for older nodes: upgrade all nodes first"
        )));
    }
    let counts = members.counts().await?;
    let status = members.status();
    let of_backup = |name: &str| index.tenants.iter().any(|tenant| tenant.name == name);
    let keys_of =
        |id: u32| counts.iter().filter(|count| count.tenant == id).map(|count| count.keys).sum::<u64>();
    let taken = status.tenants.iter().filter(|tenant| of_backup(&tenant.name) && keys_of(tenant.id) > 0);
    let taken: Vec<String> =
        taken.map(|tenant| format!("{} has {}", tenant.name, keys_of(tenant.id))).collect();
    if overwrite || taken.is_empty() {
        return Ok(status);
    }
    Err(Failure::failed(anyhow!(
        "tenants in the backup already have keys ({}): pass --overwrite to replace keys of the same name",
        taken.join(", ")
    )))
}

/// The checks that need to know the backup's keys.
pub(super) struct Preflight<'a> {
    pub(super) members: &'a Members<'a>,
    pub(super) source: &'a Source,
    pub(super) token: u64,
    pub(super) args: &'a RestoreArgs,
}

/// Returns the memory that a tenant's keys need in each partition, given what they would need if they were spread by slot. A tenant
/// that does not exist yet has no `target`.
fn bytes_by_partition(by_slot: &BTreeMap<u32, u64>, target: Option<&Target>) -> BTreeMap<u32, u64> {
    match target.and_then(|target| target.colocated_in) {
        Some(partition) => BTreeMap::from([(partition, by_slot.values().sum())]),
        None => by_slot.clone(),
    }
}

/// Returns the sum of `bytes` over the partitions of which a node has a replica.
fn bytes_on(node: &Node, status: &StatusReply, bytes: &BTreeMap<u32, u64>) -> u64 {
    let held = status.partitions.iter().filter(|partition| partition.in_sync.contains(&node.id));
    held.filter_map(|partition| bytes.get(&partition.id)).sum()
}

fn rejection(reason: String) -> Failure {
    Failure::failed(anyhow!("{reason}; nothing was restored"))
}

impl Preflight<'_> {
    /// Checks the tenants in `layout`, and the others as far as that is possible before they exist. Returns notes for the operator.
    pub(super) async fn check(&self, layout: &Layout) -> Result<Vec<String>, Failure> {
        let status = self.members.now().await?;
        for kind in &self.source.kinds {
            kind.ensure_known(status.metadata_version).map_err(rejection)?;
        }
        let mut min_in_sync = 0;
        let mut replaced = None;
        for node in status.nodes.iter().filter(|node| node.status() == NodeStatus::Up) {
            let Some(capacity) =
                self.members.capacity(node, layout.tenants().map(|target| target.id).collect()).await?
            else {
                continue;
            };
            min_in_sync = capacity.min_in_sync as usize;
            self.check_node(node, &capacity, &status, layout)?;
            for (tenant, demand) in &self.source.demands {
                let Some(target) = layout.target_of(*tenant) else { continue };
                let Some(budget) = capacity.tenants.iter().find(|budget| budget.tenant == target.id) else {
                    continue;
                };
                let needed =
                    bytes_on(node, &status, &bytes_by_partition(&demand.partition_bytes, Some(target)));
                let lasting =
                    bytes_on(node, &status, &bytes_by_partition(&demand.lasting_bytes, Some(target)));
                if let Some(free) = self.check_budget(node, target, budget, demand, needed, lasting)? {
                    if replaced.is_none() {
                        replaced =
                            Some(lookup::find_keys(self.members, self.source, layout, self.token).await?);
                    }
                    if let Some(Some(found)) = &replaced {
                        check_free_memory(node, &status, target, free, needed, &found.size_bytes)?;
                    }
                }
            }
        }
        self.check_quorum(layout, min_in_sync).await
    }

    /// Checks that a node accepts writes, and that all tenants together fit into its memory.
    fn check_node(
        &self,
        node: &Node,
        capacity: &CapacityReply,
        status: &StatusReply,
        layout: &Layout,
    ) -> Result<(), Failure> {
        if !capacity.read_only.is_empty() && node.primaries > 0 {
            return Err(rejection(format!("node {} rejects writes: {}", node.name, capacity.read_only)));
        }
        // A colocated tenant that does not exist yet may end up on other nodes.
        let is_placed = |id: u32| {
            layout.target_of(id).is_some()
                || self.source.index().tenant(id).is_some_and(|tenant| tenant.placement != "colocated")
        };
        let placed = self.source.demands.iter().filter(|(id, _)| is_placed(**id));
        let needed: u64 = placed
            .map(|(id, demand)| {
                bytes_on(node, status, &bytes_by_partition(&demand.partition_bytes, layout.target_of(*id)))
            })
            .sum();
        // The advice below is wrong for a tenant that cannot evict every key, which the check of its own budget covers.
        let can_evict =
            capacity.tenants.iter().all(|tenant| tenant.can_evict && !is_volatile(&tenant.policy));
        match capacity.node_bytes {
            Some(total) if needed > total && !self.args.allow_partial && can_evict => {
                Err(rejection(format!(
                    "the backup needs {} on node {}, whose memory budget is {}: add memory or nodes, or pass --allow-partial to let it evict keys",
                    HumanBytes(needed),
                    node.name,
                    HumanBytes(total)
                )))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a tenant's budget on a node can hold the `needed` bytes of its keys, of which `lasting` have no expiry time.
    /// Returns its free memory if the result depends on how many of them replace existing keys.
    fn check_budget(
        &self,
        node: &Node,
        target: &Target,
        budget: &TenantCapacity,
        demand: &Demand,
        needed: u64,
        lasting: u64,
    ) -> Result<Option<u64>, Failure> {
        let Some(total_bytes) = budget.budget_bytes.filter(|_| needed > 0) else { return Ok(None) };
        let place = format!("tenant {} on node {}", target.name, node.name);
        let total = HumanBytes(total_bytes);
        let policy = &budget.policy;
        let memory =
            Budget { total_bytes, used_bytes: budget.used_bytes, policy, can_evict: budget.can_evict };
        let reason = match memory.check(needed, lasting, self.args.allow_partial) {
            Verdict::Unevictable => format!(
                "keys without an expiry time need {} of memory for {place}, whose budget is {total}: its policy {policy} cannot \
                 evict them, so add memory or nodes",
                HumanBytes(lasting)
            ),
            _ if budget.is_full => format!(
                "{place} has used up its memory budget of {total}, and its policy {policy} evicts nothing: free or add memory"
            ),
            _ if demand.largest_bytes > total_bytes && demand.largest_bytes <= needed => format!(
                "a key of {} is larger than the memory budget of {place}, which is {total}",
                HumanBytes(demand.largest_bytes)
            ),
            Verdict::TooLarge(remedy) => format!(
                "the backup needs {} of memory for {place}, whose budget is {total}: {remedy}",
                HumanBytes(needed)
            ),
            Verdict::Tight(free) => return Ok(Some(free)),
            Verdict::Fits => return Ok(None),
        };
        Err(rejection(reason))
    }

    /// Waits until the partitions of quorum tenants have enough replicas in sync. A cluster with too few members for that accepts
    /// a restore all the same, so that it can be rehearsed on one node.
    async fn check_quorum(&self, layout: &Layout, min_in_sync: usize) -> Result<Vec<String>, Failure> {
        let mut notes = Vec::new();
        let member_count = self.members.status().nodes.len();
        for tenant in &self.source.index().tenants {
            let target = layout.target_of(tenant.id);
            let is_quorum = target.map_or(tenant.ack == "quorum", |target| target.is_quorum);
            let Some(demand) = self.source.demands.get(&tenant.id).filter(|_| is_quorum) else { continue };
            if member_count < min_in_sync {
                notes.push(format!(
                    "tenant {} uses quorum, so its keys can be read but not changed until the cluster has {min_in_sync} nodes",
                    tenant.name
                ));
                continue;
            }
            let used = bytes_by_partition(&demand.partition_bytes, target);
            let has_replicas = async || {
                let status = self.members.look().await?;
                let short = status
                    .partitions
                    .iter()
                    .find(|one| used.contains_key(&one.id) && one.in_sync.len() < min_in_sync);
                short.map_or(Ok(()), |short| {
                    Err(CallFailure::Retryable(format!(
                        "partition {} has {} of the {min_in_sync} replicas in sync that its writes need",
                        short.id,
                        short.in_sync.len()
                    )))
                })
            };
            let waited = with_retries(&format!("tenant {} uses quorum", tenant.name), has_replicas).await;
            waited.map_err(|failure| rejection(failure.to_string()))?;
        }
        Ok(notes)
    }
}

/// Checks that a tenant which never evicts has free memory for `needed` bytes, of which `replaced` take the place of existing keys.
fn check_free_memory(
    node: &Node,
    status: &StatusReply,
    target: &Target,
    free: u64,
    needed: u64,
    replaced: &BTreeMap<Place, u64>,
) -> Result<(), Failure> {
    let own = replaced.iter().filter(|(place, _)| place.tenant == target.id);
    let growth = needed.saturating_sub(bytes_on(
        node,
        status,
        &own.map(|(place, bytes)| (place.partition, *bytes)).collect(),
    ));
    if growth <= free {
        return Ok(());
    }
    Err(rejection(format!(
        "the backup needs {} more memory for tenant {} on node {}, which has {} free: its policy is noeviction, so free or add memory",
        HumanBytes(growth),
        target.name,
        node.name,
        HumanBytes(free)
    )))
}
