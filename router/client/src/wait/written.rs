//! The partitions that a client and its clones have written to, and how far waits have confirmed those writes.
//!
//! Many tasks write and wait at the same time, so a wait never removes a record. It only notes how many writes it has covered.

use super::{Goal, Holders, Writes};
use predis_router::Topology;
use predis_types::{ClusterId, Epoch, PartitionId, lock};
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// The number of locks over which the partitions are spread.
const SHARDS: usize = 16;

/// The acknowledged writes of one client.
#[derive(Default)]
pub(crate) struct Written([Mutex<BTreeMap<PartitionId, Record>>; SHARDS]);

/// The writes to one partition. The arrays are indexed by [`Goal`].
#[derive(Clone, Copy)]
struct Record {
    cluster: ClusterId,
    epoch: Epoch,
    count: u64,
    last_written_at: Instant,
    /// The number of writes that need no further wait.
    settled: [u64; 2],
    /// The time of the last unconfirmed write to an earlier primary, until waits have reported it.
    lost_at: [Option<Instant>; 2],
}

/// The writes that one wait has to cover.
pub(super) struct Snapshot {
    goal: Goal,
    records: BTreeMap<PartitionId, Record>,
    /// Whether some writes went to an earlier primary, and were never confirmed.
    pub(super) has_lost_writes: bool,
    /// The losses that no wait after this one has to report.
    old_losses: Vec<(PartitionId, Instant)>,
}

impl Snapshot {
    pub(super) fn writes(&self) -> BTreeMap<PartitionId, Writes> {
        self.records
            .iter()
            .map(|(id, record)| (*id, Writes { epoch: record.epoch, sequence: None }))
            .collect()
    }

    /// Returns true if all writes went to the cluster `cluster`.
    pub(super) fn belongs_to(&self, cluster: ClusterId) -> bool {
        self.records.values().all(|record| record.cluster == cluster)
    }
}

impl Record {
    /// Gives up the writes that are not settled, because their primary has changed.
    fn lose(&mut self, goal: Goal) {
        if std::mem::replace(&mut self.settled[goal as usize], self.count) < self.count {
            self.lost_at[goal as usize] = self.lost_at[goal as usize].max(Some(self.last_written_at));
        }
    }
}

impl Written {
    /// Records a write when its reply arrives. `topology` must be from before the write was sent, or a failover that loses the
    /// write could go unnoticed.
    pub(crate) fn record(&self, partition: PartitionId, topology: &Topology) {
        let cluster = topology.cluster;
        let epoch = topology.owner(partition).map(|owner| owner.epoch).unwrap_or_default();
        let now = Instant::now();
        let mut shard = self.shard(partition);
        let empty =
            Record { cluster, epoch, count: 0, last_written_at: now, settled: [0; 2], lost_at: [None; 2] };
        let record = shard.entry(partition).or_insert(empty);
        if cluster == record.cluster && epoch < record.epoch {
            record.lost_at = [Some(now); 2];
            return;
        }
        if (cluster, epoch) != (record.cluster, record.epoch) {
            Goal::ALL.into_iter().for_each(|goal| record.lose(goal));
            record.cluster = cluster;
            record.epoch = epoch;
        }
        record.count += 1;
        record.last_written_at = now;
    }

    /// Returns the writes that a wait for `goal` has to cover.
    ///
    /// A write that may be lost is reported to at least one wait, and to every wait within `memory` after the write. Otherwise
    /// the wait of one task would hide the loss from the task that made the write. For the same reason, a write that
    /// recent is covered even if another wait has confirmed it.
    pub(super) fn snapshot(&self, goal: Goal, topology: &Topology, memory: Duration) -> Snapshot {
        let now = Instant::now();
        let mut snapshot =
            Snapshot { goal, records: BTreeMap::new(), has_lost_writes: false, old_losses: Vec::new() };
        for shard in &self.0 {
            for (id, record) in lock(shard).iter_mut() {
                let epoch = topology.owner(*id).map(|owner| owner.epoch);
                let has_moved = record.cluster != topology.cluster || epoch > Some(record.epoch);
                if has_moved {
                    record.lose(goal);
                }
                let lost_at = record.lost_at[goal as usize];
                snapshot.has_lost_writes |= lost_at.is_some();
                snapshot.old_losses.extend(lost_at.filter(|at| *at + memory <= now).map(|at| (*id, at)));
                let is_recent = !has_moved && now < record.last_written_at + memory;
                if is_recent || record.settled[goal as usize] < record.count {
                    snapshot.records.insert(*id, *record);
                }
            }
        }
        snapshot
    }

    /// Notes which writes of `snapshot` are on all replicas. `holders` are in ascending order of partitions.
    pub(super) fn confirm(&self, snapshot: &Snapshot, holders: impl Iterator<Item = Option<Holders>>) {
        for ((id, covered), holders) in snapshot.records.iter().zip(holders) {
            if holders.is_some_and(|holders| holders.is_complete)
                && let Some(record) = self.shard(*id).get_mut(id)
            {
                let settled = &mut record.settled[snapshot.goal as usize];
                *settled = covered.count.max(*settled);
            }
        }
    }

    /// Forgets the old losses in `snapshot`. Call it only with the reply at hand, so that a cancelled wait hides none.
    pub(super) fn forget_reported_losses(&self, snapshot: &Snapshot) {
        for (id, reported_at) in &snapshot.old_losses {
            if let Some(record) = self.shard(*id).get_mut(id) {
                record.lost_at[snapshot.goal as usize].take_if(|lost_at| lost_at == reported_at);
            }
        }
    }

    fn shard(&self, partition: PartitionId) -> MutexGuard<'_, BTreeMap<PartitionId, Record>> {
        lock(&self.0[usize::from(partition.0) % SHARDS])
    }
}
