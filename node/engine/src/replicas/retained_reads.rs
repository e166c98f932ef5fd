//! Lets READONLY clients read retained replicas while their node rejoins.
//!
//! A region that was cut off learns that its nodes were declared dead, and they all rejoin at once. Their replicas are as good as
//! they were a moment before: they show only committed changes, and their staleness is measured on a clock that keeps running.
//! A former primary and a replica from disk have no known staleness, so they are never read.

use super::{Replicas, retained::Retained};
use crate::{
    memory::{Memory, TenantTable},
    partitions::{LocalReplica, LockedPartition, ReplicaState},
};
use predis_types::{PartitionId, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
};

/// Read access to retained replicas. It offers none until [`Replicas::serve_retained`] is called.
#[derive(Default)]
pub(crate) struct RetainedReads(OnceLock<Source>);

struct Source {
    retained: Arc<Mutex<BTreeMap<PartitionId, Retained>>>,
    /// Has the pools that account for the keys of those replicas.
    memory: Arc<Memory>,
}

impl Replicas {
    /// Serves READONLY reads from the replicas that `owner` retains. `owner` may belong to another engine of this process, and
    /// this one then never adopts or frees them. Only the first call has an effect.
    pub fn serve_retained(&self, owner: &Replicas) {
        self.retained_reads
            .0
            .get_or_init(|| Source { retained: owner.retained.clone(), memory: owner.memory.clone() });
    }
}

impl RetainedReads {
    pub(super) fn is_enabled(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns an upper bound on the staleness of a partition's retained replica in microseconds, or `None` if it is unreadable.
    pub(crate) fn stale_us(&self, id: PartitionId, locked: &LockedPartition, now_us: u64) -> Option<u64> {
        let source = self.0.get()?;
        // This check comes first, so that ordinary reads do not contend for the lock that all partitions share.
        let is_pending = |replica: &LocalReplica| replica.as_replica().is_some_and(ReplicaState::is_pending);
        if !locked.replica.as_ref().is_none_or(is_pending) {
            return None;
        }
        lock(&source.retained).get(&id)?.stale_us(locked, now_us)
    }

    /// Calls `read` with a partition's retained replica, for which [`RetainedReads::stale_us`] has returned a bound.
    pub(crate) fn read<R>(
        &self,
        id: PartitionId,
        locked: &LockedPartition,
        now_us: u64,
        read: impl FnOnce(&mut LocalReplica, &TenantTable) -> Option<R>,
    ) -> Option<R> {
        let source = self.0.get()?;
        let mut all = lock(&source.retained);
        let retained = all.get_mut(&id)?;
        // The partition's lock does not protect a retained replica, so it may have changed since the caller checked it.
        retained.stale_us(locked, now_us)?;
        read(&mut retained.replica, &source.memory.tenants.load())
    }
}

impl Retained {
    fn stale_us(&self, locked: &LockedPartition, now_us: u64) -> Option<u64> {
        // A partition that has restarted since may lack changes that this replica has.
        if locked.lost != Some(self.saved.lost) {
            return None;
        }
        let state = self.replica.as_replica()?;
        state.freshness.get().stale_us(&state.stream, now_us)
    }
}
