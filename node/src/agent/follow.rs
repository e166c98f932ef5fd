//! Follows the agreed state: topology, shards and tenants are what it says.

use crate::redundancy;
use crate::regions;
use crate::state::NodeState;
use predis_engine::Assignment;
use predis_meta::{Ack, ClusterState, PartitionState};
use predis_policy::PolicyKind;
use predis_raft::Published;
use predis_replica::{Members, Ownership};
use predis_server::{append_log, topology};
use predis_types::{PartitionId, Replica, parse_size};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The setting that says how many copies must be in sync for writes under quorum.
pub const MIN_IN_SYNC: &str = "min-in-sync";

/// The setting that says how old a copy may be that reads are answered from.
pub const MAX_STALENESS: &str = "max-staleness-ms";

/// The setting that says how many bytes a second a node sends in pages of copies.
pub const COPY_RATE: &str = "copy-rate";

/// How often a partition that a long command occupies is tried again.
const RETAIN_AGAIN: Duration = Duration::from_millis(10);

/// The policy of a tenant whose policy this version does not know.
const FALLBACK: PolicyKind = PolicyKind::S3fifo;

/// Applies every state that is published, until one says that this incarnation is over.
pub async fn follow(serving: Arc<NodeState>) -> String {
    let mut published = serving.meta.watch();
    let mut before = None;
    loop {
        let now = published.borrow_and_update().clone();
        if let Some(over) = verdict(&serving, &now) {
            return over;
        }
        // A node that is down for its wrong clock goes on following the state, in which it has no replicas any more.
        if !now.state.is_live(serving.identity) {
            retain_replicas(&serving).await;
        }
        apply_since(&serving, &now, before.as_ref());
        before = Some(now);
        if published.changed().await.is_err() {
            return "Raft stopped".to_owned();
        }
    }
}

/// Keeps the replicas of an incarnation that serves nothing any more, for the next one or for the disk.
pub async fn retain_replicas(serving: &NodeState) {
    while !serving.engine.replicas.retain_all() {
        tokio::time::sleep(RETAIN_AGAIN).await;
    }
}

/// Why the state has this incarnation over, if it does.
fn verdict(serving: &NodeState, published: &Published) -> Option<String> {
    let me = serving.identity;
    let Some(member) = published.state.node(me.node) else {
        return Some("the node is no longer a member".to_owned());
    };
    if member.incarnation != me.incarnation {
        return Some(format!("the cluster metadata has incarnation {} of this node", member.incarnation));
    }
    // Begun anew with a wrong clock it would be taken to be dead again: the lease agent hears when that is over.
    (!member.is_up() && !serving.lease.is_clock_wrong())
        .then(|| "the cluster declared this node dead".to_owned())
}

/// Makes topology, tenants and shards those of the state.
pub fn apply(serving: &NodeState, published: &Published) {
    apply_since(serving, published, None);
}

/// The same where all was as in the state before: of many partitions few change at a time.
fn apply_since(serving: &NodeState, published: &Published, before: Option<&Published>) {
    serving.failovers.observe(published);
    serving.engine.replicas.begin_update(published.index);
    serving.access.update(published);
    for tenant in published.state.tenants().values() {
        let policy = tenant.settings.policy.parse().unwrap_or_else(|_| {
            tracing::warn!(
                tenant = %tenant.name,
                policy = %tenant.settings.policy,
                "unknown eviction policy"
            );
            FALLBACK
        });
        let quorum = tenant.settings.ack == Ack::Quorum;
        serving.engine.memory.configure_tenant(tenant.id, policy, tenant.settings.memory_bytes, quorum);
        let models = serving.library.of_tenant(&published.state, tenant.id);
        serving.engine.memory.set_models(tenant.id, models);
    }
    serving.channels.apply_notification_settings(&published.state);
    serving.library.keep(&published.state);
    for tenant in serving.engine.memory.tenants() {
        if !published.state.tenants().contains_key(&tenant) {
            serving.engine.memory.remove_tenant(tenant);
            // This removes the tenant's keys from the disk too.
            serving.engine.log.schedule_compaction();
        }
    }
    serving.engine.replicas.configure_log(append_log::settings(&published.state));
    serving.engine.replication.set_min_in_sync(min_in_sync(&published.state));
    let copies = published.state.cluster().map_or(1, |cluster| usize::from(cluster.copies));
    serving.engine.replication.set_replication_factor(copies.min(published.state.nodes().len()));
    let eviction = redundancy::move_eviction(
        &published.state,
        serving.node(),
        &serving.damping,
        serving.clock.wall_ms(),
    );
    serving.engine.memory.set_move_eviction(eviction);
    serving.engine.executor.set_max_staleness_us(max_staleness_us(&published.state));
    serving.engine.executor.set_metadata_version(published.state.level());
    let copy_rate = published.state.config().get(COPY_RATE);
    serving.engine.replication.set_full_sync_rate(copy_rate.and_then(|text| parse_size(text).ok()));
    // Shards first: a request that sees the new topology finds its shard.
    let state = &published.state;
    // What members and settings have to do with it concerns all partitions.
    let alike = |before: &&Published| {
        (before.state.nodes(), before.state.config()) == (state.nodes(), state.config())
    };
    let known = before.filter(alike).map_or(&[][..], |before| before.state.partitions());
    let partitions = (0..).map(PartitionId).zip(state.partitions());
    let partitions = partitions.filter(|(id, now)| known.get(usize::from(id.0)) != Some(*now));
    let home = regions::home(state);
    let owners = partitions.map(|(id, p)| Assignment {
        partition: id,
        owner: ownership(p),
        members: members(state, p, home),
    });
    serving.engine.replicas.update(published.index, owners);
    if let Some(topology) = topology::from_metadata(published) {
        serving.set_topology(topology);
    }
}

/// How many copies must be in sync for writes under quorum: as it is set, or more than half of them.
pub fn min_in_sync(state: &ClusterState) -> usize {
    let set = state.config().get(MIN_IN_SYNC).and_then(|text| text.parse().ok());
    set.unwrap_or_else(|| state.cluster().map_or(1, |cluster| usize::from(cluster.copies / 2 + 1)))
}

/// How old a copy may be that reads are answered from, in microseconds; `None`: as old as it may be.
fn max_staleness_us(state: &ClusterState) -> Option<u64> {
    let set_ms: u64 = state.config().get(MAX_STALENESS)?.parse().ok()?;
    Some(set_ms.saturating_mul(1000))
}

fn ownership(partition: &PartitionState) -> Ownership {
    Ownership { primary: partition.primary, epoch: partition.epoch }
}

fn members(state: &ClusterState, partition: &PartitionState, home: Option<&str>) -> Members {
    let in_sync = partition.in_sync.clone();
    let up = |node| state.node(node).filter(|member| member.is_up());
    let seated = partition.replicas.iter().filter_map(|node| up(*node));
    let seated = seated.map(|member| Replica { node: member.id, incarnation: member.incarnation });
    let seated: BTreeSet<Replica> = seated.chain(in_sync.iter().copied()).collect();
    let is_apart = |life: &&Replica| state.node(life.node).is_some_and(|m| regions::is_apart(home, m));
    let apart = seated.iter().filter(is_apart).copied().collect();
    let (version, lost) = (partition.version, partition.lost);
    let recovered = partition.lost_at_ms.is_some_and(|at_ms| regions::is_recovery(state, at_ms));
    Members { version, lost, recovered, in_sync, seated, apart }
}
