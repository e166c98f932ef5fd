//! Asks the members which replicas they have [retained or saved](crate::saving), and ranks those of one partition.

use futures_util::future::join_all;
use predis_meta::{Member, PartitionState};
use predis_proto::replica::{SavedCopy, SavedReply, SavedRequest, replica_client::ReplicaClient};
use predis_raft::{MetaRaft, Published};
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, Sequence};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// The replies of the members that gave one.
#[derive(Clone, Debug, Default)]
pub struct Replies(pub BTreeMap<NodeId, SavedReply>);

/// A replica that a partition could resume from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The incarnation that has it now.
    pub holder: Replica,
    /// Whether it has every committed write.
    pub is_complete: bool,
    /// Whether it comes from the append-only log of a last holder, so that it lacks no more than `appendfsync` allows.
    pub is_holders_log: bool,
    /// Whether it is in memory, rather than on disk only.
    pub is_loaded: bool,
    /// Whether an operator could get keys of quorum tenants back from it.
    pub has_quorum_keys: bool,
    rank: (u64, Epoch, Sequence),
}

/// Orders replicas of one partition. The epoch of the last change counts, not the latest one that a replica has heard of.
pub fn rank_of(copy: &SavedCopy) -> (u64, Epoch, Sequence) {
    (copy.lost, Epoch(copy.last_epoch.unwrap_or(copy.epoch)), Sequence(copy.last))
}

fn find(copies: &[SavedCopy], id: PartitionId) -> Option<&SavedCopy> {
    copies.get(copies.binary_search_by_key(&id.0.into(), |copy| copy.partition).ok()?)
}

impl Replies {
    /// Asks all members that are up, and has some of them load a partition from disk.
    pub async fn ask(
        meta: &MetaRaft,
        published: &Published,
        load: &[(NodeId, PartitionId)],
        limit: Duration,
    ) -> Replies {
        let ask = async |member: &Member| {
            let request = SavedRequest {
                cluster: published.state.cluster()?.id.to_string(),
                metadata_index: published.index,
                load: load.iter().filter(|(node, _)| *node == member.id).map(|(_, id)| id.0.into()).collect(),
            };
            let call = |line| async move { ReplicaClient::new(line).saved(request).await };
            let reply = meta.channels().call(&meta.address(member.id)?, limit, call).await.ok()?;
            // A damaged log may still be repaired, so its node must not count as having nothing.
            (reply.incarnation == member.incarnation.0 && !reply.is_log_damaged).then_some((member.id, reply))
        };
        let up = published.state.nodes().values().filter(|member| member.is_up());
        Replies(join_all(up.map(&ask)).await.into_iter().flatten().collect())
    }

    /// The replicas of a partition that are on a disk.
    pub fn on_disk(&self, id: PartitionId) -> impl Iterator<Item = &SavedCopy> {
        self.0.values().filter_map(move |reply| find(&reply.on_disk, id))
    }

    /// The replicas of a vacant partition, the best one first.
    pub fn candidates(&self, id: PartitionId, partition: &PartitionState) -> Vec<Candidate> {
        let last_primary = partition.replicas.first();
        let mut candidates = Vec::new();
        for (node, reply) in &self.0 {
            let candidate = |copy: &SavedCopy, is_loaded| {
                let was_holder = |incarnation: &u64| {
                    partition
                        .last_holders
                        .contains(&Replica { node: *node, incarnation: Incarnation(*incarnation) })
                };
                // Metadata 6 records no holders, but the last primary is always one.
                let is_primarys = last_primary == Some(node) && !copy.is_snapshot;
                // A log that is behind its own node's saved keys lacks more than its tail.
                let is_latest = find(&reply.on_disk, id).is_none_or(|saved| rank_of(saved) <= rank_of(copy));
                let is_holders_log = copy.is_from_log && is_latest && partition.is_last_holder(*node);
                Candidate {
                    holder: Replica { node: *node, incarnation: Incarnation(reply.incarnation) },
                    is_complete: copy.lost == partition.lost
                        && (is_primarys
                            || copy.incarnations.iter().any(was_holder)
                            || is_holders_log && copy.is_log_complete),
                    is_holders_log,
                    is_loaded,
                    has_quorum_keys: copy.has_quorum_keys,
                    rank: rank_of(copy),
                }
            };
            let in_memory = find(&reply.copies, id).map(|copy| candidate(copy, true));
            let on_disk = find(&reply.on_disk, id).map(|copy| candidate(copy, false));
            // A node does not load what is no further than its replica in memory.
            candidates.extend(
                on_disk.filter(|on_disk| in_memory.is_none_or(|in_memory| in_memory.rank < on_disk.rank)),
            );
            candidates.extend(in_memory);
        }
        candidates.sort_by_key(|one| {
            Reverse((
                one.is_complete,
                one.is_holders_log,
                one.rank,
                one.is_loaded,
                last_primary == Some(&one.holder.node),
            ))
        });
        candidates
    }
}
