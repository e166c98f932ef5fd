//! Applies changes to in-sync sets: replicas join when they have caught up, and are removed when they fall behind.
//!
//! The primary proposes each change as a compare-and-set on the epoch and in-sync set version, so a deposed primary's change
//! fails. Changes share a command only to save Raft log entries, and each succeeds or fails independently.

use super::{members::ensure_live, placement::ensure_unchanged};
use crate::{
    ClusterState, InSyncChange, Outcome, Rejected,
    limits::{MAX_PLACEMENT_CHANGES, ensure},
    partition::History,
};
use std::collections::BTreeSet;

pub(super) fn change(state: &mut ClusterState, changes: &[InSyncChange]) -> Result<Outcome, Rejected> {
    let bounded = (1..=MAX_PLACEMENT_CHANGES).contains(&changes.len());
    ensure(bounded, "changes", changes.len(), "must be 1 to 256")?;
    let mut seen = BTreeSet::new();
    for change in changes {
        ensure(seen.insert(change.partition), "changes", change.partition, "must name a partition once")?;
    }
    let mut rejected = BTreeSet::new();
    let mut first_error = None;
    let history = state.history();
    for change in changes {
        match validate(state, change) {
            Ok(()) => commit(state, change, history),
            Err(reason) => {
                rejected.insert(change.partition);
                first_error.get_or_insert(reason);
            }
        }
    }
    match first_error {
        // A rejected command must have no effect, so reject it only if every change failed.
        Some(reason) if rejected.len() == changes.len() => Err(reason),
        _ => Ok(Outcome::InSync { refused: rejected.into_iter().collect() }),
    }
}

fn validate(state: &ClusterState, change: &InSyncChange) -> Result<(), Rejected> {
    let id = change.partition;
    let partition = ensure_unchanged(state, id, change.epoch, change.version)?;
    let primary = partition.primary.ok_or(Rejected::NoPrimary { partition: id })?;
    if !change.in_sync.contains(&primary) {
        return Err(Rejected::NotInSync { partition: id, replica: primary });
    }
    for &replica in &change.in_sync {
        if !partition.is_assigned(replica.node) {
            return Err(Rejected::NotSeated { partition: id, node: replica.node });
        }
        ensure_live(state, replica)?;
    }
    Ok(())
}

/// Stores a partition's new in-sync set, which the caller has validated. If the set differs, its version increases.
fn commit(state: &mut ClusterState, change: &InSyncChange, history: History) {
    if let Some(partition) = state.partitions.get_mut(usize::from(change.partition.0))
        && partition.in_sync != change.in_sync
    {
        partition.version = partition.version.saturating_add(1);
        partition.set_in_sync(change.in_sync.clone(), history);
    }
    state.debug_assert_in_sync(change.partition);
}
