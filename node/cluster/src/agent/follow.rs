//! Applies the cluster metadata to this node's topology, partitions and tenants.

use crate::NodeState;
use crate::redundancy;
use predis_engine::Assignment;
use predis_leader::regions;
use predis_meta::{Ack, ClusterState, PartitionState, TenantObjective};
use predis_model::comparison::Objective;
use predis_persistence::{append_log, following, saving::Import};
use predis_policy::PolicyKind;
use predis_raft::Published;
use predis_replica::{Members, Ownership};
use predis_server::cluster::topology;
use predis_settings::{COPY_RATE, MAX_STALENESS, MIN_IN_SYNC};
use predis_types::{PartitionId, Replica, parse_size};
use std::{collections::BTreeSet, sync::Arc};

/// The eviction policy for a tenant whose configured policy is unknown to this release.
const FALLBACK_POLICY: PolicyKind = PolicyKind::S3fifo;

/// Applies each new version of the metadata, until one shows this node as dead, removed or restarted. Returns the reason.
pub(super) async fn follow(node: Arc<NodeState>) -> String {
    let mut published = node.meta.watch();
    let mut previous = None;
    loop {
        let current = published.borrow_and_update().clone();
        if let Some(reason) = end_reason(&node, &current) {
            return reason;
        }
        // A node that is down because of clock skew keeps applying the metadata, which no longer assigns it any replicas.
        if !current.state.is_live(node.identity) {
            predis_persistence::retain_replicas(&node.storage).await;
        }
        apply_since(&node, &current, previous.as_ref());
        previous = Some(current);
        if published.changed().await.is_err() {
            return "Raft stopped".to_owned();
        }
    }
}

/// Returns the reason why this incarnation (run) of the node has ended according to the metadata, or `None` if it continues.
fn end_reason(node: &NodeState, published: &Published) -> Option<String> {
    let me = node.identity;
    let Some(member) = published.state.node(me.node) else {
        return Some("the node is no longer a member".to_owned());
    };
    if member.incarnation != me.incarnation {
        return Some(format!("the cluster metadata has incarnation {} of this node", member.incarnation));
    }
    // While its clock is skewed, the node does not rejoin, as it would be declared dead again. `hold_lease` sees the skew end.
    (!member.is_up() && !node.lease.is_clock_wrong())
        .then(|| "the cluster declared this node dead".to_owned())
}

/// Updates the topology, the tenants and all partitions to match the metadata.
pub fn apply(node: &NodeState, published: &Published) {
    apply_since(node, published, None);
}

/// Like [`apply`], but skips the partitions that are unchanged since `previous`, because usually only a few change at a time.
fn apply_since(node: &NodeState, published: &Published, previous: Option<&Published>) {
    node.engine.activity.record();
    node.failovers.observe(published);
    node.engine.replicas.begin_update(published.index);
    node.access.update(published);
    for tenant in published.state.tenants().values() {
        let policy = tenant.settings.policy.parse().unwrap_or_else(|_| {
            tracing::warn!(
                tenant = %tenant.name,
                policy = %tenant.settings.policy,
                "unknown eviction policy"
            );
            FALLBACK_POLICY
        });
        let quorum = tenant.settings.ack == Ack::Quorum;
        node.engine.memory.configure_tenant(tenant.id, policy, tenant.settings.memory_bytes, quorum);
        let models = node.model_cache.of_tenant(&published.state, tenant.id);
        node.engine.memory.set_models(tenant.id, models);
        let objective = match tenant.settings.objective {
            TenantObjective::OriginTime => Objective::OriginTime,
            TenantObjective::Hits => Objective::Hits,
        };
        node.engine.memory.set_objective(tenant.id, objective);
    }
    // A definition that comes with a start or with an RDB file is not new.
    let is_new = previous.is_some()
        && !node.standalone.as_ref().is_some_and(|standalone| standalone.saving.is_importing());
    let overdraft = predis_engine::Overdraft::new(is_new, node.standalone.is_none());
    for index in node.engine.indexes.configure(published.state.indexes(), overdraft) {
        tracing::warn!(%index, "this release cannot read the definition of a search index");
    }
    node.channels.apply_notification_settings(&published.state);
    node.model_cache.prune(&published.state);
    for tenant in node.engine.memory.tenants() {
        if !published.state.tenants().contains_key(&tenant) {
            node.engine.memory.remove_tenant(tenant);
            // Compacting the append-only log removes the tenant's keys from the disk too.
            node.engine.log.schedule_compaction();
        }
    }
    node.engine.replicas.configure_log(append_log::settings(&published.state));
    let stall_timeout = node.stall_timeout();
    node.lease.set_max_wait(stall_timeout);
    node.engine.replication.set_stall_timeout(stall_timeout);
    node.engine.replication.set_min_in_sync(min_in_sync(&published.state));
    let replication_factor = published.state.cluster().map_or(1, |cluster| usize::from(cluster.copies));
    node.engine.replication.set_replication_factor(replication_factor.min(published.state.nodes().len()));
    let eviction =
        redundancy::move_eviction(&published.state, node.node(), &node.damping, node.clock.wall_ms());
    node.engine.memory.set_move_eviction(eviction);
    node.engine.executor.set_max_staleness_us(max_staleness_us(&published.state));
    node.engine.executor.set_metadata_version(published.state.metadata_version());
    node.engine.partitions.set_follows_redis(following::followed(&published.state).is_some());
    if let Some(standalone) = &node.standalone {
        standalone.saving.set_importing(Import::Recorded, following::is_snapshot_partial(&published.state));
    }
    let full_sync_rate = parse_size(COPY_RATE.value(&published.state)).ok();
    node.engine.replication.set_full_sync_rate(full_sync_rate);
    // Partitions are updated before the topology, so that a request that sees the new topology finds its shard.
    let state = &published.state;
    // A change of members or settings can affect every partition.
    let same_members_and_config = |previous: &&Published| {
        (previous.state.nodes(), previous.state.config()) == (state.nodes(), state.config())
    };
    let applied =
        previous.filter(same_members_and_config).map_or(&[][..], |previous| previous.state.partitions());
    let partitions = (0..).map(PartitionId).zip(state.partitions());
    let partitions = partitions.filter(|(id, current)| applied.get(usize::from(id.0)) != Some(*current));
    let home = regions::home(state);
    let assignments = partitions.map(|(id, partition)| Assignment {
        partition: id,
        owner: ownership(partition),
        members: members(state, partition, home),
    });
    node.engine.replicas.update(published.index, assignments);
    if let Some(topology) = topology::from_metadata(published) {
        node.set_topology(topology);
    }
}

/// Returns how many in-sync replicas quorum writes need: `min-in-sync` if it is set, or else a majority of the replication
/// factor.
pub fn min_in_sync(state: &ClusterState) -> usize {
    let configured = MIN_IN_SYNC.value(state).parse().ok();
    configured.unwrap_or_else(|| state.cluster().map_or(1, |cluster| usize::from(cluster.copies / 2 + 1)))
}

/// Returns the maximum staleness of a replica that serves reads, in microseconds, or `None` if there is no limit.
fn max_staleness_us(state: &ClusterState) -> Option<u64> {
    let configured_ms: u64 = MAX_STALENESS.value(state).parse().ok()?;
    Some(configured_ms.saturating_mul(1000))
}

fn ownership(partition: &PartitionState) -> Ownership {
    Ownership { primary: partition.primary, epoch: partition.epoch }
}

fn members(state: &ClusterState, partition: &PartitionState, home: Option<&str>) -> Members {
    let in_sync = partition.in_sync.clone();
    let up = |node| state.node(node).filter(|member| member.is_up());
    let assigned = partition.replicas.iter().filter_map(|node| up(*node));
    let assigned = assigned.map(|member| Replica { node: member.id, incarnation: member.incarnation });
    let assigned: BTreeSet<Replica> = assigned.chain(in_sync.iter().copied()).collect();
    let is_remote =
        |replica: &&Replica| state.node(replica.node).is_some_and(|m| regions::is_remote(home, m));
    let asynchronous = assigned.iter().filter(is_remote).copied().collect();
    let recovered = partition.lost_at_ms.is_some_and(|at_ms| regions::is_recovery(state, at_ms));
    Members { version: partition.version, lost: partition.lost, recovered, in_sync, assigned, asynchronous }
}
