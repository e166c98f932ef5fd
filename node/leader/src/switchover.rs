//! A switchover that an operator has requested, for a partition that is otherwise in place.
//!
//! The request is a cluster setting that names the partition's epoch. The switchover begins a new epoch, so the request ends by
//! itself, and the new primary stays like any other.

use crate::placement::is_in_sync;
use predis_meta::{Action, ClusterState, Expect, Mode};
use predis_types::{NodeId, PartitionId};

/// The setting, whose value is the partition, its epoch and the wanted primary.
const REQUEST: &str = "switchover";

/// Why no switchover can be requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The partition has no primary, or an earlier request is pending.
    InProgress,
    /// No healthy replica is in sync.
    NoReplica,
}

/// Returns the change that requests a switchover to the partition's next in-sync replica.
///
/// # Errors
/// See [`Refusal`].
pub fn request(state: &ClusterState, id: PartitionId) -> Result<Action, Refusal> {
    let partition = state.partition(id).ok_or(Refusal::NoReplica)?;
    let primary = partition.primary.ok_or(Refusal::InProgress)?.node;
    let can_take_over = |node: &NodeId| {
        let is_healthy = state.node(*node).is_some_and(|member| {
            member.is_up() && member.mode == Mode::Active && !member.stopping && !member.disk_failing
        });
        *node != primary && is_healthy && is_in_sync(partition, *node)
    };
    if requested(state).is_some_and(|(pending, to)| pending == id && can_take_over(&to)) {
        return Err(Refusal::InProgress);
    }
    let to = partition.replicas.iter().copied().find(can_take_over).ok_or(Refusal::NoReplica)?;
    let value = Some(format!("{} {} {}", id.0, partition.epoch.0, to.0));
    Ok(Action::SetConfig { key: REQUEST.to_owned(), value, expect: Expect::Any })
}

/// Returns the partition and the wanted primary of the pending request.
pub(crate) fn requested(state: &ClusterState) -> Option<(PartitionId, NodeId)> {
    let mut words = state.config().get(REQUEST)?.split(' ');
    let id = PartitionId(words.next()?.parse().ok()?);
    let epoch: u64 = words.next()?.parse().ok()?;
    let to = NodeId(words.next()?.parse().ok()?);
    (state.partition(id)?.epoch.0 == epoch).then_some((id, to))
}
