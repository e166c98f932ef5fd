//! Rebuilds replicas from the append-only log. They are retained like saved ones, until their partitions use them.

use super::{
    Replicas,
    retained::{Retained, SavedReplica},
};
use crate::{
    append_log::LogStream,
    partitions::{LocalReplica, ReplicaRole, ReplicaState},
};
use predis_changes::{ChangeError, Changes};
use predis_log::{RecoveredReplica, Sink};
use predis_replica::{Cursor, Freshness, ReplicaStream};
use predis_types::{Epoch, PartitionId, TenantId, lock, mix64};
use std::collections::BTreeMap;

/// Holds the keys of replicas while a log is replayed. Dropping it frees them.
pub struct LogLoader<'a> {
    replicas: &'a Replicas,
    loading: BTreeMap<PartitionId, LocalReplica>,
    rng: u64,
}

impl<'a> LogLoader<'a> {
    /// Creates a loader that has no keys yet.
    pub fn new(replicas: &'a Replicas) -> LogLoader<'a> {
        LogLoader { replicas, loading: BTreeMap::new(), rng: 0 }
    }

    /// Retains the replicas that the replay has recovered.
    pub fn finish(mut self, recovered: BTreeMap<PartitionId, RecoveredReplica>) {
        let Replicas { partitions, memory, retained, .. } = self.replicas;
        for (id, recovered) in recovered.into_iter().filter(|(id, _)| partitions.get(*id).is_some()) {
            let log = if !recovered.is_superseded {
                let Some(log) = LogStream::recovered(&partitions.log, id, &recovered) else { continue };
                Some(log)
            } else if partitions.log.keep_superseded(id) {
                None
            } else {
                continue;
            };
            let Some(mut replica) = self.loading.remove(&id) else { continue };
            let RecoveredReplica { stream, committed, lost, continuity, .. } = recovered;
            let shard = &replica.shard;
            let saved = SavedReplica {
                epoch: stream.epoch(),
                last: stream.last(),
                last_epoch: Some(stream.last_epoch()),
                lost,
                committed,
                may_be_outdated: true,
                // Entries that are not applied yet may create keys for any tenant.
                tenants: (stream.applied() == stream.last())
                    .then(|| shard.tenants().filter(|tenant| !shard.is_empty(*tenant)).collect()),
                log: Some(continuity),
                ..SavedReplica::default()
            };
            replica.role = ReplicaRole::Replica(ReplicaState::complete(
                stream,
                Freshness::committed_up_to(committed),
                lost,
            ));
            replica.log = log;
            if let Some(mut replaced) =
                lock(retained).insert(id, Retained { saved, replica, is_loaded: true })
            {
                memory.clear_replica(&mut replaced.replica);
            }
        }
    }
}

impl Sink for LogLoader<'_> {
    fn apply(
        &mut self,
        id: PartitionId,
        changes: &Changes,
        cursor: Option<Cursor>,
    ) -> Result<(), ChangeError> {
        let Replicas { partitions, replication, .. } = self.replicas;
        partitions.get(id).ok_or(ChangeError::Damaged)?;
        let replica = self.loading.entry(id).or_insert_with(|| {
            let state = ReplicaState::complete(
                ReplicaStream::new(Epoch(0), replication.config),
                Freshness::default(),
                0,
            );
            LocalReplica::new(partitions.empty_shard(id), ReplicaRole::Replica(state))
        });
        let now = partitions.now();
        changes.iter().try_for_each(|change| {
            self.rng = mix64(self.rng.wrapping_add(1));
            self.replicas.apply(replica, change, cursor, now, self.rng).map(drop)
        })
    }

    fn clear(&mut self, id: PartitionId, tenants: Option<&[TenantId]>) {
        if let Some(replica) = self.loading.get_mut(&id) {
            self.replicas
                .memory
                .clear_tenants(replica, |_, tenant| tenants.is_none_or(|tenants| tenants.contains(&tenant)));
        }
    }
}

impl Drop for LogLoader<'_> {
    fn drop(&mut self) {
        for replica in self.loading.values_mut() {
            self.replicas.memory.clear_replica(replica);
        }
    }
}
