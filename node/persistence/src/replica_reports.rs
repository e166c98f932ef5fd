//! Queries the members for their unused replicas in memory and [on disk](crate::saving), which [`predis_leader::retained`] ranks.

use futures_util::future::join_all;
use predis_io::Pending;
use predis_leader::retained::{self, Candidate, Report, ReportedReplica, Reports};
use predis_meta::{Member, PartitionState};
use predis_proto::replica::{SavedCopy, SavedReply, SavedRequest, replica_client::ReplicaClient};
use predis_raft::{MetaRaft, Published};
use predis_types::{NodeId, PartitionId};
use std::time::Duration;

/// The reports of the members that replied.
#[derive(Clone, Debug, Default)]
pub struct ReplicaReports(pub Reports);

impl ReplicaReports {
    /// Queries all members that are up. Each node in `load` also starts to load the given partition from disk.
    pub fn query<'a>(
        meta: &'a MetaRaft,
        published: &'a Published,
        load: &'a [(NodeId, PartitionId)],
        timeout: Duration,
    ) -> Pending<'a, ReplicaReports> {
        Box::pin(async move {
            let query_member = async |member: &Member| {
                let request = SavedRequest {
                    cluster: published.state.cluster()?.id.to_string(),
                    metadata_index: published.index,
                    load: load
                        .iter()
                        .filter(|(node, _)| *node == member.id)
                        .map(|(_, id)| id.0.into())
                        .collect(),
                };
                let call = |channel| async move { ReplicaClient::new(channel).saved(request).await };
                let reply = meta.channels().call(&meta.address(member.id)?, timeout, call).await.ok()?;
                // A damaged log may still be repaired, so its node must not count as having nothing.
                (reply.incarnation == member.incarnation.0 && !reply.is_log_damaged)
                    .then(|| (member.id, decode_report(reply)))
            };
            let up = published.state.nodes().values().filter(|member| member.is_up());
            ReplicaReports(join_all(up.map(&query_member)).await.into_iter().flatten().collect())
        })
    }

    /// Returns the replicas of a partition that members have on disk.
    pub fn on_disk(&self, id: PartitionId) -> impl Iterator<Item = &ReportedReplica> {
        retained::on_disk(&self.0, id)
    }

    /// Returns the replicas from which a partition that has no in-sync replica could resume, best first.
    pub fn candidates(&self, id: PartitionId, partition: &PartitionState) -> Vec<Candidate> {
        retained::candidates(&self.0, id, partition)
    }
}

fn decode_report(reply: SavedReply) -> Report {
    Report {
        incarnation: reply.incarnation,
        is_loading: reply.is_loading,
        expects_others: reply.expects_others,
        in_memory: reply.copies.into_iter().map(decode_replica).collect(),
        on_disk: reply.on_disk.into_iter().map(decode_replica).collect(),
    }
}

fn decode_replica(saved: SavedCopy) -> ReportedReplica {
    ReportedReplica {
        partition: saved.partition,
        lost: saved.lost,
        // Older releases did not save the epoch of the last change.
        last_epoch: saved.last_epoch.unwrap_or(saved.epoch),
        last: saved.last,
        incarnations: saved.incarnations,
        is_snapshot: saved.is_snapshot,
        has_quorum_keys: saved.has_quorum_keys,
        is_from_log: saved.is_from_log,
        is_log_complete: saved.is_log_complete,
    }
}
