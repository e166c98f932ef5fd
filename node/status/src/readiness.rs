//! Pure readiness checks: whether a write to any key would be accepted, and whether a rolling restart may continue.

use predis_cluster::agent::min_in_sync;
use predis_leader::regions;
use predis_meta::{Ack, ClusterState, PartitionState};
use predis_types::NodeId;

/// Returns the reason why some partition cannot accept writes according to the metadata, or `None` if all can.
pub fn unwritable_reason(state: &ClusterState) -> Option<String> {
    let needed = needed_in_sync(state);
    (0..).zip(state.partitions()).find_map(|(id, partition): (u16, _)| {
        let has_primary = partition.primary.is_some_and(|primary| state.is_live(primary));
        let in_sync = partition.in_sync.len();
        match () {
            () if !has_primary => Some(format!("partition {id} has no primary")),
            () if in_sync < needed => Some(format!(
                "partition {id} has {in_sync} replicas in sync, but quorum writes need {needed}"
            )),
            () => None,
        }
    })
}

/// Returns how many in-sync replicas a partition needs to accept the writes of every tenant.
fn needed_in_sync(state: &ClusterState) -> usize {
    let is_quorum = state.tenants().values().any(|tenant| tenant.settings.ack == Ack::Quorum);
    if is_quorum { min_in_sync(state) } else { 0 }
}

/// A node that has started stops waiting for replicas when none has come into sync for this long, in microseconds. They may not
/// fit into memory. Stopping the next node is safe all the same, because it saves the replicas that only it has.
const STALL_TIMEOUT_US: u64 = 30_000_000;

/// Keeps a node that has just started unready while replicas are syncing, so that a rolling restart waits for them.
#[derive(Default)]
pub struct Startup {
    /// Whether the wait has ended. A replica that another node loses later must not make this node unready.
    is_over: bool,
    /// The lowest number of partitions that have lacked a replica so far, and when it was reached, in microseconds.
    fewest: Option<(usize, u64)>,
}

impl Startup {
    /// Returns true once the node has stopped waiting.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Describes what the node is still waiting for. `unreplicated` is the result of [`unreplicated`] or [`recovering`].
    pub fn waits_for(&mut self, unreplicated: &[u16], now_us: u64) -> Option<String> {
        let unchanged = self.fewest.filter(|(fewest, _)| *fewest <= unreplicated.len());
        let (_, since_us) = *self.fewest.insert(unchanged.unwrap_or((unreplicated.len(), now_us)));
        self.is_over |= unreplicated.is_empty() || now_us >= since_us + STALL_TIMEOUT_US;
        unreplicated
            .first()
            .filter(|_| !self.is_over)
            .map(|id| format!("partition {id} has no replica in sync yet"))
    }
}

/// Returns the partitions that have fewer than two in-sync replicas while another assigned replica is still syncing.
pub fn unreplicated(state: &ClusterState) -> Vec<u16> {
    let home = regions::home(state);
    let lacks_replica = |partition: &PartitionState| {
        let assigned = partition.replicas.iter().filter_map(|node| state.node(*node));
        let expected = assigned.filter(|member| member.is_up() && !regions::is_remote(home, member)).count();
        partition.in_sync.len() < expected.min(2)
    };
    (0..)
        .zip(state.partitions())
        .filter(|(_, partition)| lacks_replica(partition))
        .map(|(id, _)| id)
        .collect()
}

/// Returns the partitions that must recover before `node`, which has just started, gets clients and the next node may be
/// restarted. Partitions that only suffer from another node's absence are left out, because that may last indefinitely.
pub fn recovering(state: &ClusterState, node: NodeId) -> Vec<u16> {
    let home = regions::home(state);
    let needed = needed_in_sync(state).max(2);
    let is_down = |node: &NodeId| state.node(*node).is_some_and(|member| !member.is_up());
    let is_recovering = |partition: &PartitionState| {
        // A partition that this node dropped out of counts even before the Raft leader has assigned it to the node again.
        if partition.primary.is_some() && partition.former_replicas.contains(&node) {
            return partition.in_sync.len() < needed;
        }
        let assigned = partition.replicas.iter().filter_map(|node| state.node(*node));
        let expected = assigned.filter(|member| member.is_up() && !regions::is_remote(home, member)).count();
        (partition.primary.is_none() || partition.in_sync.len() < expected.min(needed))
            && !partition.former_replicas.iter().any(is_down)
            && !partition.last_holders.iter().any(|holder| is_down(&holder.node))
    };
    let partitions = (0..).zip(state.partitions());
    partitions.filter(|(_, partition)| is_recovering(partition)).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_waits_for_replicas_as_long_as_they_arrive() {
        let mut stalled = Startup::default();
        assert!(stalled.waits_for(&[1, 2], 0).is_some());
        assert!(stalled.waits_for(&[2], STALL_TIMEOUT_US).is_some());
        assert_eq!(stalled.waits_for(&[2], 2 * STALL_TIMEOUT_US), None);
        let mut done = Startup::default();
        assert_eq!((done.waits_for(&[], 0), done.waits_for(&[1], 1)), (None, None));
    }
}
