//! Applies membership changes: joins, restarts, failures, modes, weights and removals.
//!
//! When a node restarts or is declared dead, it loses its primary roles and leaves all in-sync sets. A separate `Place` command
//! picks new primaries.

use crate::{
    Addresses, ClusterState, Member, Mode, NewMember, Outcome, PartitionState, Rejected, Status,
    limits::{self, ensure_below_limit},
};
use predis_types::{Epoch, Incarnation, NodeId, Replica, limits::MAX_NODES};

pub(super) fn issue(state: &mut ClusterState, at_ms: u64, member: &NewMember) -> Result<Outcome, Rejected> {
    if member.id != state.next_node_id {
        return Err(Rejected::NodeIdMoved { given: member.id, next: state.next_node_id });
    }
    limits::member(member)?;
    ensure_compatible(state, member.metadata_version)?;
    ensure_below_limit("node", state.nodes.len(), MAX_NODES)?;
    ensure_name_free(state, member.id, &member.name)?;
    state.next_node_id = NodeId(member.id.0.saturating_add(1));
    state.nodes.insert(member.id, member.clone().into_member(at_ms));
    Ok(Outcome::NodeIssued { node: member.id })
}

pub(super) fn boot(
    state: &mut ClusterState,
    at_ms: u64,
    replica: Replica,
    metadata_version: u32,
    addrs: &Addresses,
    zone: &str,
    region: &str,
) -> Result<Outcome, Rejected> {
    let Replica { node, incarnation } = replica;
    let member = find(state, node)?;
    if incarnation <= member.incarnation {
        return Err(Rejected::IncarnationMoved { node, given: incarnation, stored: member.incarnation });
    }
    limits::addresses(addrs)?;
    limits::location("zone", zone)?;
    limits::location("region", region)?;
    limits::metadata_version(metadata_version)?;
    ensure_compatible(state, metadata_version)?;
    ensure_name_free(state, node, &member.name)?;
    update(state, node, at_ms, |member| {
        member.incarnation = incarnation;
        member.status = Status::Up;
        member.addrs = addrs.clone();
        member.zone = zone.to_owned();
        member.region = region.to_owned();
        member.metadata_version = metadata_version;
        member.stopping = false;
        member.disk_failing = false;
    });
    Ok(vacate(state, node, |_| true))
}

pub(super) fn down(
    state: &mut ClusterState,
    at_ms: u64,
    node: NodeId,
    incarnation: Incarnation,
) -> Result<Outcome, Rejected> {
    ensure_live(state, Replica { node, incarnation })?;
    update(state, node, at_ms, |member| member.status = Status::Down);
    Ok(vacate(state, node, |_| true))
}

pub(super) fn announce_stop(
    state: &mut ClusterState,
    node: NodeId,
    incarnation: Incarnation,
) -> Result<Outcome, Rejected> {
    ensure_live(state, Replica { node, incarnation })?;
    if let Some(member) = state.nodes.get_mut(&node) {
        member.stopping = true;
    }
    Ok(Outcome::Done)
}

pub(super) fn depose(
    state: &mut ClusterState,
    node: NodeId,
    incarnation: Incarnation,
) -> Result<Outcome, Rejected> {
    let replica = Replica { node, incarnation };
    ensure_live(state, replica)?;
    Ok(vacate(state, node, |partition| partition.primary == Some(replica)))
}

pub(super) fn set_disk_failing(
    state: &mut ClusterState,
    node: NodeId,
    incarnation: Incarnation,
    failing: bool,
) -> Result<Outcome, Rejected> {
    ensure_live(state, Replica { node, incarnation })?;
    if let Some(member) = state.nodes.get_mut(&node) {
        member.disk_failing = failing;
    }
    Ok(Outcome::Done)
}

pub(super) fn set_mode(
    state: &mut ClusterState,
    at_ms: u64,
    node: NodeId,
    mode: Mode,
) -> Result<Outcome, Rejected> {
    find(state, node)?;
    update(state, node, at_ms, |member| member.mode = mode);
    Ok(Outcome::Done)
}

pub(super) fn set_weight(
    state: &mut ClusterState,
    at_ms: u64,
    node: NodeId,
    weight: u32,
) -> Result<Outcome, Rejected> {
    find(state, node)?;
    limits::weight(weight)?;
    update(state, node, at_ms, |member| member.weight = weight);
    Ok(Outcome::Done)
}

pub(super) fn remove(state: &mut ClusterState, node: NodeId) -> Result<Outcome, Rejected> {
    let member = find(state, node)?;
    if member.is_up() && member.mode != Mode::Leaving {
        return Err(Rejected::NodeIsActive { node });
    }
    if let Some(partition) = state.assigned_partitions(node).next() {
        return Err(Rejected::NodeHoldsPartition { node, partition });
    }
    state.nodes.remove(&node);
    for partition in &mut state.partitions {
        partition.last_holders.retain(|holder| holder.node != node);
        partition.former_replicas.remove(&node);
    }
    state.roles.retain(|_, lease| lease.holder.node != node);
    Ok(Outcome::Done)
}

/// Removes `node` from the in-sync set of each partition that `is_affected` selects. If it was the primary, a new epoch begins.
fn vacate(state: &mut ClusterState, node: NodeId, is_affected: impl Fn(&PartitionState) -> bool) -> Outcome {
    let mut without_primary = Vec::new();
    let mut without_survivor = Vec::new();
    let history = state.history();
    for (id, partition) in (0..=u16::MAX).map(predis_types::PartitionId).zip(&mut state.partitions) {
        if !is_affected(partition) || partition.in_sync.iter().all(|replica| replica.node != node) {
            continue;
        }
        if partition.primary.is_some_and(|primary| primary.node == node) {
            partition.primary = None;
            partition.epoch = Epoch(partition.epoch.0.saturating_add(1));
            without_primary.push(id);
        }
        let others = partition.in_sync.iter().copied().filter(|replica| replica.node != node).collect();
        partition.set_in_sync(others, history);
        partition.version = partition.version.saturating_add(1);
        if partition.in_sync.is_empty() {
            without_survivor.push(id);
        }
    }
    state.partitions_with_ids().for_each(|(id, _)| state.debug_assert_in_sync(id));
    Outcome::Vacated { without_primary, without_survivor }
}

/// Rejects a replica whose node is down, or whose boot counter (`incarnation`) is not the node's current one.
pub(super) fn ensure_live(state: &ClusterState, replica: Replica) -> Result<(), Rejected> {
    let Replica { node, incarnation } = replica;
    let member = find(state, node)?;
    if incarnation != member.incarnation {
        return Err(Rejected::IncarnationMoved { node, given: incarnation, stored: member.incarnation });
    }
    if member.is_up() { Ok(()) } else { Err(Rejected::NodeIsDown { node }) }
}

/// Rejects a node that is too old to read the cluster metadata. Uses `Rejected::Invalid` because every release can decode it.
fn ensure_compatible(state: &ClusterState, version: u32) -> Result<(), Rejected> {
    let required = state.metadata_version();
    if version >= required {
        return Ok(());
    }
    let rule =
        format!("must be at least {required}, the version of the cluster's metadata: upgrade the node");
    Err(Rejected::Invalid { field: "metadata_version".into(), value: version.to_string(), rule: rule.into() })
}

/// Rejects a name that another member that is up already has. Members that are down are ignored, so a node whose data directory
/// was wiped can rejoin with its old name and a new id.
fn ensure_name_free(state: &ClusterState, node: NodeId, name: &str) -> Result<(), Rejected> {
    let taken = state.nodes.values().any(|other| other.id != node && other.is_up() && other.name == name);
    if taken { Err(Rejected::Taken { what: "node name".into(), name: name.to_owned() }) } else { Ok(()) }
}

fn find(state: &ClusterState, node: NodeId) -> Result<&Member, Rejected> {
    state.node(node).ok_or(Rejected::UnknownNode { node })
}

fn update(state: &mut ClusterState, node: NodeId, at_ms: u64, edit: impl FnOnce(&mut Member)) {
    if let Some(member) = state.nodes.get_mut(&node) {
        edit(member);
        member.changed_at_ms = at_ms;
    }
}
