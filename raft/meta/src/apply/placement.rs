//! Applies changes to the assigned replicas and primaries of partitions.
//!
//! Every change names the epoch and in-sync set version that it was computed from. This module checks only that a change is
//! safe; balance is the proposer's job. For `HandOver`, it trusts the primary that the partition is empty.

use super::members::ensure_live;
use crate::{
    ClusterState, Outcome, PartitionState, PlacementChange, PlacementKind, Rejected,
    limits::{MAX_ASSIGNED_REPLICAS, MAX_PLACEMENT_CHANGES, ensure},
    partition::History,
};
use predis_types::{Epoch, NodeId, PartitionId, Replica};
use std::collections::BTreeSet;

pub(super) fn place(
    state: &mut ClusterState,
    at_ms: u64,
    changes: &[PlacementChange],
) -> Result<Outcome, Rejected> {
    let bounded = (1..=MAX_PLACEMENT_CHANGES).contains(&changes.len());
    ensure(bounded, "changes", changes.len(), "must be 1 to 256")?;
    let mut seen = BTreeSet::new();
    for change in changes {
        ensure(seen.insert(change.partition), "changes", change.partition, "must name a partition once")?;
        validate(state, change)?;
    }
    let mut lost = BTreeSet::new();
    let history = state.history();
    for change in changes {
        if let Some(partition) = state.partitions.get_mut(usize::from(change.partition.0)) {
            let lost_before = partition.lost;
            commit(partition, at_ms, change, history);
            if partition.lost > lost_before {
                lost.insert(change.partition);
            }
        }
        state.debug_assert_in_sync(change.partition);
    }
    Ok(Outcome::Placed { lost: lost.into_iter().collect() })
}

/// Returns the partition if its epoch and in-sync set version are still the expected ones.
pub(super) fn ensure_unchanged(
    state: &ClusterState,
    id: PartitionId,
    epoch: Epoch,
    version: u64,
) -> Result<&PartitionState, Rejected> {
    let partition = state.partition(id).ok_or(Rejected::UnknownPartition { partition: id })?;
    if (partition.epoch, partition.version) == (epoch, version) {
        return Ok(partition);
    }
    Err(Rejected::PartitionMoved { partition: id, epoch: partition.epoch, version: partition.version })
}

fn validate(state: &ClusterState, change: &PlacementChange) -> Result<(), Rejected> {
    let id = change.partition;
    let partition = ensure_unchanged(state, id, change.epoch, change.version)?;
    validate_replicas(state, &change.replicas)?;
    let first = change.replicas.first().copied();
    let must_be_first = match change.kind {
        PlacementKind::Promote { to } => {
            if !partition.in_sync.contains(&to) {
                return Err(Rejected::NotInSync { partition: id, replica: to });
            }
            Some(to.node)
        }
        PlacementKind::Restart { to } | PlacementKind::Resume { to } => {
            if !partition.is_vacant() {
                return Err(Rejected::HasSurvivor { partition: id });
            }
            ensure_live(state, to)?;
            Some(to.node)
        }
        PlacementKind::HandOver { from, to } => {
            if partition.primary != Some(from) {
                return Err(Rejected::NotPrimary { partition: id, replica: from });
            }
            ensure_not_primary(partition, id, to)?;
            ensure_live(state, to)?;
            Some(to.node)
        }
        PlacementKind::Seats => {
            let stays = |replica: &Replica| change.replicas.contains(&replica.node);
            if !partition.in_sync.is_empty() && !partition.in_sync.iter().any(stays) {
                return Err(Rejected::WouldLose { partition: id });
            }
            partition.primary.map(|primary| primary.node)
        }
    };
    let is_primary_first = must_be_first.is_none() || must_be_first == first;
    ensure(is_primary_first, "replicas", join_ids(&change.replicas), "must begin with the primary's node")
}

fn validate_replicas(state: &ClusterState, replicas: &[NodeId]) -> Result<(), Rejected> {
    ensure(
        (1..=MAX_ASSIGNED_REPLICAS).contains(&replicas.len()),
        "replicas",
        replicas.len(),
        "must list 1 to 10 nodes",
    )?;
    let distinct: BTreeSet<&NodeId> = replicas.iter().collect();
    ensure(distinct.len() == replicas.len(), "replicas", join_ids(replicas), "must be distinct nodes")?;
    match replicas.iter().find(|&&node| state.node(node).is_none()) {
        Some(&node) => Err(Rejected::UnknownNode { node }),
        None => Ok(()),
    }
}

fn join_ids(replicas: &[NodeId]) -> String {
    replicas.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

fn ensure_not_primary(partition: &PartitionState, id: PartitionId, to: Replica) -> Result<(), Rejected> {
    if partition.primary == Some(to) {
        return Err(Rejected::AlreadyPrimary { partition: id, replica: to });
    }
    Ok(())
}

/// Updates a partition's primary, replicas and counters according to `change`, which the caller has validated.
fn commit(partition: &mut PartitionState, at_ms: u64, change: &PlacementChange, history: History) {
    let still_in_sync: BTreeSet<Replica> =
        partition.in_sync.iter().filter(|replica| change.replicas.contains(&replica.node)).copied().collect();
    let (primary, in_sync) = match change.kind {
        PlacementKind::Promote { to } => (Some(to), still_in_sync),
        PlacementKind::Restart { to } | PlacementKind::Resume { to } | PlacementKind::HandOver { to, .. } => {
            (Some(to), BTreeSet::from([to]))
        }
        PlacementKind::Seats => (partition.primary, still_in_sync),
    };
    if matches!(change.kind, PlacementKind::Restart { .. }) && partition.epoch > Epoch(0) {
        partition.lost = partition.lost.saturating_add(1);
        partition.lost_at_ms = Some(at_ms);
        partition.former_replicas.clear();
    }
    // Re-promoting the current primary also starts a new epoch, so that proposals still in flight from the old epoch fail.
    if partition.primary != primary || matches!(change.kind, PlacementKind::Promote { .. }) {
        partition.epoch = Epoch(partition.epoch.0.saturating_add(1));
        partition.primary = primary;
    }
    if partition.replicas != change.replicas || partition.in_sync != in_sync {
        partition.version = partition.version.saturating_add(1);
        partition.replicas.clone_from(&change.replicas);
    }
    partition.set_in_sync(in_sync, history);
}
