//! Reports to the Raft leader which replicas this node has, so that partitions without an in-sync replica can resume from them.

use super::load;
use crate::{NodeStorage, append_log};
use predis_engine::SavedReplica;
use predis_io::Pending;
use predis_log::Continuity;
use predis_meta::{Ack, ClusterState};
use predis_proto::replica::{SavedCopy, SavedReply, SavedRequest};
use predis_types::{PartitionId, lock};
use std::{collections::BTreeMap, time::Duration};

/// How long after starting with keys on disk a node asks the Raft leader to wait for the other nodes, in microseconds.
const WAIT_FOR_PEERS_US: u64 = 60_000_000;

/// How long a request waits for this node to apply the cluster metadata that the sender already has.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(200);

/// Starts to load the partitions that the request names, and lists the replicas in memory and on disk.
pub fn report<'a>(serving: &'a NodeStorage, request: &'a SavedRequest) -> Pending<'a, SavedReply> {
    Box::pin(async move {
        let mut applied = serving.engine.replicas.watch_metadata_index();
        let caught_up = applied.wait_for(|index| *index >= request.metadata_index);
        let is_behind = tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await.is_err();
        let is_log_loading = serving.engine.log.is_loading();
        if !is_log_loading {
            load::request(
                serving,
                request.load.iter().filter_map(|id| u16::try_from(*id).ok()).map(PartitionId),
            );
        }

        let replicas = &serving.engine.replicas;
        let start = &serving.saves.start;
        let state = serving.meta.published().state;
        // Check this before listing the replicas, so that one that finishes loading now is reported as either loading or in memory.
        let is_loading = is_behind
            || is_log_loading
            || !replicas.loading().is_empty()
            || serving.saves.has_unresolved_damage()
            || !append_log::to_restore(serving).is_empty();
        let mut in_memory: BTreeMap<PartitionId, SavedReplica> = replicas.retained().into_iter().collect();
        let vacant =
            (0..).map(PartitionId).zip(state.partitions()).filter(|(_, partition)| partition.is_vacant());
        for (id, partition) in vacant.clone() {
            replicas.set_last_holder(id, partition.is_last_holder(serving.node()));
        }
        for (id, lagging) in vacant.filter_map(|(id, _)| Some((id, replicas.describe_lagging(id)?))) {
            if in_memory.get(&id).is_none_or(|retained| retained.rank() <= lagging.rank()) {
                in_memory.insert(id, lagging);
            }
        }

        let is_first_incarnation = start.incarnation == serving.identity.incarnation;
        let has_just_started =
            is_first_incarnation && serving.clock.mono_us() < serving.booted_us + WAIT_FOR_PEERS_US;
        let has_no_in_sync_replica =
            || state.partitions().iter().all(|partition| !partition.in_sync.contains(&serving.identity));
        // A clean stop saves nothing that is in the append-only log.
        let has_keys_on_disk = start.has_snapshots
            || !start.current.is_empty()
            || start.has_stopped && append_log::is_enabled(&state);
        SavedReply {
            incarnation: serving.identity.incarnation.0,
            is_loading,
            is_log_damaged: serving.engine.log.is_damaged(),
            has_stopped: is_first_incarnation && start.has_stopped,
            expects_others: has_just_started
                && (has_keys_on_disk || start.has_stopped && has_no_in_sync_replica()),
            copies: in_memory.iter().map(|(id, saved)| describe(&state, *id, saved)).collect(),
            on_disk: lock(&serving.saves.on_disk)
                .iter()
                .filter(|(id, saved)| {
                    !in_memory.get(id).is_some_and(|loaded| loaded.log.is_some() && loaded.supersedes(saved))
                })
                .map(|(id, saved)| describe(&state, *id, saved))
                .collect(),
        }
    })
}

fn describe(state: &ClusterState, id: PartitionId, saved: &SavedReplica) -> SavedCopy {
    let mut quorum = state.tenants().values().filter(|tenant| tenant.settings.ack == Ack::Quorum);
    let has_quorum_keys =
        quorum.any(|tenant| saved.tenants.as_ref().is_none_or(|tenants| tenants.contains(&tenant.id)));
    SavedCopy {
        partition: id.0.into(),
        epoch: saved.epoch.0,
        last: saved.last.0,
        lost: saved.lost,
        was_alone: saved.was_alone,
        is_snapshot: saved.may_be_outdated,
        last_epoch: saved.last_epoch.map(|epoch| epoch.0),
        incarnations: saved.incarnations.iter().map(|incarnation| incarnation.0).collect(),
        has_quorum_keys,
        is_from_log: saved.is_from_intact_log(),
        is_log_complete: saved.log == Some(Continuity::Complete),
    }
}
