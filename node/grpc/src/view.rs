//! Converts the cluster metadata to admin API messages.

use super::Shared;
use predis_cluster::{links, supervisor::placement_progress};
use predis_leader::{damping::quarantined_nodes, placement::PlacementProgress, regions};
use predis_meta::{ClusterState, Member, PartitionState, Tenant, node_actor};
use predis_proto::{
    admin::{self, StatusReply},
    node::HeardReply,
};
use predis_raft::Published;
use predis_types::{NodeId, PartitionCount, PartitionId};
use std::{collections::BTreeSet, time::Duration};

/// Builds the cluster status from the metadata and the leader's report on members. Returns `None` before bootstrap.
pub(super) fn reply(shared: &Shared, published: &Published, report: &HeardReply) -> Option<StatusReply> {
    let state = &published.state;
    let cluster = state.cluster()?;
    let leadership = shared.meta.leadership();
    let (voters, _) = shared.meta.members();
    let served = state.partitions().iter().filter(|partition| partition.primary.is_some()).count();
    let round_trip_ms = links::configured_ms(state).max(shared.round_trip_ms);
    let furthest = report.members.iter().map(|report| Duration::from_micros(report.furthest_us)).max();
    let furthest = furthest.unwrap_or_default();
    let numbered = (0..).map(PartitionId).zip(state.partitions());
    let quarantined = quarantined_nodes(state, &shared.damping, shared.clock.wall_ms());
    let node = |member: &Member| admin::Node {
        left_out_until_ms: quarantined.get(&member.id).copied(),
        ..node(state, member, leadership.leader, &voters, report)
    };
    let nodes = state.nodes().values().map(node).collect();
    let PlacementProgress { in_place, pending_replicas: copies_due } = placement_progress(state, quarantined);
    Some(StatusReply {
        cluster: cluster.id.to_string(),
        created_at_ms: cluster.created_at_ms,
        answered_by: shared.node.0,
        leader: leadership.leader.map_or(0, |leader| leader.0),
        term: leadership.term,
        applied_index: published.index,
        copies: u32::from(cluster.copies),
        partition_count: u32::from(cluster.partitions.get()),
        partitions_served: served as u32,
        slots_served: served as u32 * u32::from(predis_types::SLOTS / cluster.partitions.get()),
        partitions_lost: state.partitions().iter().map(|partition| partition.lost).sum(),
        nodes,
        partitions: numbered.map(|(id, p)| partition(cluster.partitions, id, p)).collect(),
        tenants: state.tenants().values().map(|entry| tenant(state, entry)).collect(),
        metadata_version: state.metadata_version(),
        round_trip_ms,
        advised_round_trip_ms: links::advised_ms(round_trip_ms, furthest).unwrap_or(0),
        partitions_in_place: Some(in_place as u32),
        copies_due: copies_due as u32,
        voters_changing: report.voters_changing,
        waits: report.waits.iter().filter_map(|report| wait(state, report)).collect(),
        home_region: regions::home(state).unwrap_or_default().to_owned(),
    })
}

/// Converts the leader's report on waiting partitions. It may be stale, so partitions that now have a primary are omitted.
fn wait(state: &ClusterState, report: &predis_proto::node::Wait) -> Option<admin::Wait> {
    let is_vacant = |id: &u32| state.partitions().get(*id as usize).is_some_and(PartitionState::is_vacant);
    let partitions: Vec<u32> = report.partitions.iter().copied().filter(is_vacant).collect();
    (!partitions.is_empty()).then(|| admin::Wait {
        partitions,
        reason: report.reason.clone(),
        nodes: report.nodes.clone(),
        remaining_ms: report.remaining_ms,
    })
}

fn node(
    state: &ClusterState,
    member: &Member,
    leader: Option<NodeId>,
    voters: &BTreeSet<NodeId>,
    report: &HeardReply,
) -> admin::Node {
    let report = report.members.iter().find(|report| report.node_id == member.id.0);
    let role = match () {
        () if leader == Some(member.id) => "leader",
        () if voters.contains(&member.id) => "voter",
        () => "learner",
    };
    let replica = predis_types::Replica { node: member.id, incarnation: member.incarnation };
    admin::Node {
        id: member.id.0,
        name: member.name.clone(),
        resp_addr: member.addrs.resp.clone(),
        grpc_addr: member.addrs.grpc.clone(),
        metrics_addr: member.addrs.metrics.clone(),
        zone: member.zone.clone(),
        region: member.region.clone(),
        weight: member.weight,
        status: member.status.to_string(),
        mode: member.mode.to_string(),
        role: role.to_owned(),
        incarnation: member.incarnation.0,
        primaries: state.primaries_of(replica).count() as u32,
        seats: state.assigned_partitions(member.id).count() as u32,
        metadata_version: member.metadata_version,
        clock_offset_ms: report.and_then(|report| Some(report.clock_offset_us? / 1000)),
        judges_by_ms: report.and_then(|report| report.judges_by_ms),
        furthest: report.map_or(0, |report| report.furthest),
        furthest_us: report.map_or(0, |report| report.furthest_us),
        left_out_until_ms: None,
        group: predis_rollout::Labels::of(state, member.id).group,
        last_clean_stop: Some(last_clean_stop(state, member)),
        disk_failing: member.disk_failing,
    }
}

/// Returns the number of the member's latest incarnation (run) that stopped cleanly, or 0. The next start clears `stopping`, but
/// the audit log still shows who proposed `NodeDown`: the node itself in a clean stop, and the Raft leader after a crash.
fn last_clean_stop(state: &ClusterState, member: &Member) -> u64 {
    if member.stopping {
        return member.incarnation.0;
    }
    let actor = node_actor(member.id);
    let subject = format!("node {}/", member.id);
    let own = state.audit().iter().rev().filter(|entry| entry.action == "node_down" && entry.actor == actor);
    own.filter_map(|entry| entry.subject.strip_prefix(&subject)?.parse().ok()).next().unwrap_or(0)
}

fn partition(count: PartitionCount, id: PartitionId, partition: &PartitionState) -> admin::Partition {
    let slots = count.slots_of(id);
    admin::Partition {
        id: u32::from(id.0),
        first_slot: u32::from(slots.start),
        last_slot: u32::from(slots.end - 1),
        epoch: partition.epoch.0,
        primary: partition.primary.map_or(0, |primary| primary.node.0),
        replicas: partition.replicas.iter().map(|node| node.0).collect(),
        in_sync: partition.in_sync.iter().map(|replica| replica.node.0).collect(),
        lost: partition.lost,
        copying: Vec::new(),
    }
}

/// Converts a tenant to its admin API message.
pub(super) fn tenant(state: &ClusterState, tenant: &Tenant) -> admin::Tenant {
    let settings = &tenant.settings;
    admin::Tenant {
        id: tenant.id.0,
        name: tenant.name.clone(),
        placement: tenant.placement.to_string(),
        ack: settings.ack.to_string(),
        policy: settings.policy.clone(),
        memory_bytes: settings.memory_bytes,
        max_ops_per_second: settings.max_ops_per_second,
        max_connections: settings.max_connections,
        created_at_ms: tenant.created_at_ms,
        users: state.users_of(tenant.id).count() as u32,
        full_cache: tenant.full_cache,
        objective: settings.objective.to_string(),
        cross_slot: settings.cross_slot.to_string(),
    }
}
