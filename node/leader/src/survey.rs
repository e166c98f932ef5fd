//! Evaluates a survey, in which the leader queries the replicas of partitions without a primary before it fails them over.
//!
//! Every in-sync replica has all committed writes. Writes of async tenants are acknowledged earlier, and may have reached only
//! one replica, so the most advanced one is promoted. A replica that replies to a survey accepts no more changes from the old
//! primary.
//!
//! The metadata does not show whether an asynchronous replica is complete, so a survey also covers those that are being moved.

use crate::{regions, vacancy::Resumption};
use predis_meta::{ClusterState, PartitionState};
use predis_types::{NodeId, PartitionId, Replica};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// What the leader has learned about the partitions without a primary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// For each partition with several in-sync replicas, the most advanced one that replied.
    pub most_advanced: BTreeMap<PartitionId, NodeId>,
    /// Whether each partition with no in-sync replica waits or resumes. Those that restart empty now are omitted.
    pub resumptions: BTreeMap<PartitionId, Resumption>,
    /// The asynchronous replicas that cannot replace another one yet, because they may lack its data.
    pub incomplete: BTreeSet<(PartitionId, NodeId)>,
    /// Whether a partition lacks a primary or a replica is incomplete, so that the survey must be repeated soon.
    pub needs_retry: bool,
}

impl Survey {
    /// Combines the replication positions that replicas reported with the decisions for partitions that have no in-sync replica.
    pub fn new(
        state: &ClusterState,
        results: Vec<SurveyResult>,
        resumptions: BTreeMap<PartitionId, Resumption>,
    ) -> Survey {
        let (moving, results): (Vec<_>, Vec<_>) = results.into_iter().partition(|result| {
            state
                .partition(result.partition)
                .is_some_and(|partition| regions::is_being_moved(state, partition, result.holder.node))
        });
        let incomplete = find_incomplete(&moving);
        let needs_retry =
            !incomplete.is_empty() || state.partitions().iter().any(|partition| partition.primary.is_none());
        Survey { needs_retry, resumptions, incomplete, most_advanced: evaluate(results) }
    }
}

/// Returns which nodes to ask for their positions in which partitions. A sole in-sync replica is not asked.
pub fn targets(state: &ClusterState) -> BTreeMap<Replica, Vec<PartitionId>> {
    let contested = |partition: &PartitionState| partition.primary.is_none() && partition.in_sync.len() > 1;
    let mut targets: BTreeMap<Replica, Vec<PartitionId>> = BTreeMap::new();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
        let survivors = partition.in_sync.iter().copied().filter(|_| contested(partition));
        let moving =
            partition.replicas.iter().filter(|node| regions::is_being_moved(state, partition, **node));
        let moving =
            moving.filter_map(|&node| Some(Replica { node, incarnation: state.node(node)?.incarnation }));
        for holder in survivors.chain(moving) {
            targets.entry(holder).or_default().push(id);
        }
    }
    targets
}

/// Returns the replicas that are not known to have data, of the partitions that may have some.
fn find_incomplete(results: &[SurveyResult]) -> BTreeSet<(PartitionId, NodeId)> {
    let has_data =
        |result: &SurveyResult| result.position.flatten().is_some_and(|position| position.last > 0);
    let may_have_data = results.iter().filter(|result| has_data(result) || result.position.is_none());
    let partitions: BTreeSet<PartitionId> = may_have_data.map(|result| result.partition).collect();
    let incomplete =
        results.iter().filter(|result| !has_data(result) && partitions.contains(&result.partition));
    incomplete.map(|result| (result.partition, result.holder.node)).collect()
}

/// Finds each partition's most advanced in-sync replica.
fn evaluate(results: Vec<SurveyResult>) -> BTreeMap<PartitionId, NodeId> {
    let mut survivors: BTreeMap<PartitionId, Vec<(Replica, SurveyPosition)>> = BTreeMap::new();
    for SurveyResult { holder, partition, position } in results {
        survivors.entry(partition).or_default().extend(position.flatten().map(|position| (holder, position)));
    }
    survivors.into_iter().filter_map(|(id, replicas)| Some((id, most_advanced(&replicas)?.0.node))).collect()
}

/// Returns the most advanced replica of a partition. As in Raft, the epoch of the last change counts first, because an earlier
/// primary's surplus changes were discarded, and then the sequence number. Ties go to the lowest node id, so that the order of
/// the replies does not matter.
fn most_advanced(replicas: &[(Replica, SurveyPosition)]) -> Option<(Replica, SurveyPosition)> {
    let rank = |(holder, position): &(Replica, SurveyPosition)| {
        (position.last_epoch, position.last, Reverse(holder.node))
    };
    replicas.iter().copied().max_by_key(rank)
}

/// The result of querying one node about one partition.
pub struct SurveyResult {
    /// The ID and boot counter of the node that was queried.
    pub holder: Replica,
    /// The partition that the query was about.
    pub partition: PartitionId,
    /// The replica's position. It is `None` if the node did not reply, and `Some(None)` if it has no complete replica.
    pub position: Option<Option<SurveyPosition>>,
}

/// A replica's position in its partition's replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SurveyPosition {
    /// The sequence number of the replica's last change.
    pub last: u64,
    /// The epoch in which the replica's last change was written.
    pub last_epoch: u64,
    /// The highest sequence number that the primary is known to have reached.
    pub primary_last: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::Incarnation;

    fn replica_at(node: u64, last_epoch: u64, last: u64) -> (Replica, SurveyPosition) {
        let holder = Replica { node: NodeId(node), incarnation: Incarnation(1) };
        (holder, SurveyPosition { last, last_epoch, primary_last: last })
    }

    fn best_node(replicas: &[(Replica, SurveyPosition)]) -> u64 {
        most_advanced(replicas).unwrap().0.node.0
    }

    #[test]
    fn a_later_epoch_outranks_a_higher_sequence_number() {
        assert_eq!(most_advanced(&[]), None);
        assert_eq!(best_node(&[replica_at(1, 3, 9), replica_at(2, 4, 7)]), 2);
        assert_eq!(best_node(&[replica_at(1, 4, 6), replica_at(2, 4, 7), replica_at(3, 3, 9)]), 2);
        assert_eq!(best_node(&[replica_at(2, 4, 7), replica_at(1, 4, 7)]), 1);
    }
}
