//! Ranks the replicas from which a partition with no primary and no in-sync replica can resume: those that members kept in memory
//! after they were declared dead, and those on disk.

use predis_meta::PartitionState;
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, Sequence};
use std::{cmp::Reverse, collections::BTreeMap};

/// The replicas that each member reports having kept in memory or on disk. Members that did not reply are omitted.
pub type Reports = BTreeMap<NodeId, Report>;

/// One member's list of the replicas that it has kept from earlier runs, in memory or on disk.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The incarnation (run number) of the node when it replied.
    pub incarnation: u64,
    /// Whether the node is still loading from disk, so that `in_memory` and `on_disk` may change.
    pub is_loading: bool,
    /// Whether the whole cluster appears to be starting, so that members that are down are worth waiting for.
    pub expects_others: bool,
    /// The replicas in memory, ordered by partition.
    pub in_memory: Vec<ReportedReplica>,
    /// The replicas on disk, ordered by partition.
    pub on_disk: Vec<ReportedReplica>,
}

/// A replica in a [`Report`].
#[derive(Clone, Debug, Default)]
pub struct ReportedReplica {
    /// The partition's id.
    pub partition: u32,
    /// How many times the partition had lost data and restarted, as of this replica. Each restart begins a new history.
    pub lost: u64,
    /// The epoch of the replica's last change.
    pub last_epoch: u64,
    /// The sequence number of the replica's last change.
    pub last: u64,
    /// The earlier incarnations (runs) of the node that ended with exactly this data.
    pub incarnations: Vec<u64>,
    /// Whether later writes may be missing, because the node has run since it saved the replica, or was not in sync.
    pub is_snapshot: bool,
    /// Whether the replica has keys of tenants with quorum acks. If it is out of date, only an operator may resume from it.
    pub has_quorum_keys: bool,
    /// Whether the replica was loaded from an undamaged append-only log.
    pub is_from_log: bool,
    /// Whether the replica's append-only log has every write that was committed while the node was in sync.
    pub is_log_complete: bool,
}

/// A surviving replica from which a partition with no primary and no in-sync replica could resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The ID and current boot counter of the node that has the replica.
    pub holder: Replica,
    /// Whether the replica has every committed write.
    pub is_complete: bool,
    /// Whether the replica comes from the append-only log of a node that was in sync when the primary failed. Such a replica
    /// lacks no more writes than `appendfsync` allows.
    pub is_holders_log: bool,
    /// Whether the replica is in memory, rather than on disk only.
    pub is_loaded: bool,
    /// Whether the replica has keys of tenants with quorum acks. If it is out of date, only an operator may resume from it.
    pub has_quorum_keys: bool,
    rank: (u64, Epoch, Sequence),
}

impl Candidate {
    /// Returns true if this replica has received changes, and is more advanced than `other`, if there is one.
    pub fn is_ahead_of(&self, other: Option<&Candidate>) -> bool {
        let (_, _, last) = self.rank;
        last > Sequence(0) && other.is_none_or(|other| self.rank > other.rank)
    }
}

/// Returns a key that orders a partition's replicas from least to most advanced. It uses the epoch of the last change, because
/// a replica may know of a later epoch without having any of its changes.
pub fn rank_of(replica: &ReportedReplica) -> (u64, Epoch, Sequence) {
    (replica.lost, Epoch(replica.last_epoch), Sequence(replica.last))
}

fn find(replicas: &[ReportedReplica], id: PartitionId) -> Option<&ReportedReplica> {
    replicas.get(replicas.binary_search_by_key(&id.0.into(), |replica| replica.partition).ok()?)
}

/// Returns the replicas of a partition that members have on disk.
pub fn on_disk(reports: &Reports, id: PartitionId) -> impl Iterator<Item = &ReportedReplica> {
    reports.values().filter_map(move |report| find(&report.on_disk, id))
}

/// Returns the replicas from which a partition with no primary and no in-sync replica could resume, best first.
pub fn candidates(reports: &Reports, id: PartitionId, partition: &PartitionState) -> Vec<Candidate> {
    let last_primary = partition.replicas.first();
    let mut candidates = Vec::new();
    for (node, report) in reports {
        let candidate = |replica: &ReportedReplica, is_loaded| {
            let was_holder = |incarnation: &u64| {
                partition
                    .last_holders
                    .contains(&Replica { node: *node, incarnation: Incarnation(*incarnation) })
            };
            // The last primary had every committed write. It is checked separately, as metadata version 6 has no `last_holders`.
            let is_primarys = last_primary == Some(node) && !replica.is_snapshot;
            // If the node's saved keys are ahead of its append-only log, the log lacks more than its last unsynced writes.
            let is_latest = find(&report.on_disk, id).is_none_or(|saved| rank_of(saved) <= rank_of(replica));
            let is_holders_log = replica.is_from_log && is_latest && partition.is_last_holder(*node);
            Candidate {
                holder: Replica { node: *node, incarnation: Incarnation(report.incarnation) },
                is_complete: replica.lost == partition.lost
                    && (is_primarys
                        || replica.incarnations.iter().any(was_holder)
                        || is_holders_log && replica.is_log_complete),
                is_holders_log,
                is_loaded,
                has_quorum_keys: replica.has_quorum_keys,
                rank: rank_of(replica),
            }
        };
        let in_memory = find(&report.in_memory, id).map(|replica| candidate(replica, true));
        let on_disk = find(&report.on_disk, id).map(|replica| candidate(replica, false));
        // A node loads a replica from disk only if it is ahead of the one in memory.
        candidates.extend(
            on_disk.filter(|on_disk| in_memory.is_none_or(|in_memory| in_memory.rank < on_disk.rank)),
        );
        candidates.extend(in_memory);
    }
    candidates.sort_by_key(|candidate| {
        Reverse((
            candidate.is_complete,
            candidate.is_holders_log,
            candidate.rank,
            candidate.is_loaded,
            last_primary == Some(&candidate.holder.node),
        ))
    });
    candidates
}
