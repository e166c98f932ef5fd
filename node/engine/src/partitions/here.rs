//! All partitions of the cluster, as far as they are here, and what decisions about them rest on.
//!
//! Knows nothing of what is done with them.

use super::{
    moment::Moment,
    partition::{LockedPartition, Partition},
};
use crate::{lease::Lease, steady::SteadyTime};
use predis_device::DeviceQueue;
use predis_replica::{Decision, Local, decide};
use predis_resp::CommandSpec;
use predis_shard::{KeyHasher, Shard, Signposts, Tuning};
use predis_types::{Clock, Epoch, PartitionCount, PartitionId, Replica, Rng, mix64, probe::Probe};
use std::{pin::pin, sync::Arc};

/// What decisions about partitions rest on.
pub(crate) struct Circumstances {
    pub(crate) identity: Replica,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<SteadyTime>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) device: Option<Arc<DeviceQueue>>,
}

/// The partitions of the cluster, as far as they are here.
pub struct Partitions {
    count: PartitionCount,
    hasher: KeyHasher,
    all: Box<[Partition]>,
    /// Where the index of each is.
    signposts: Box<[Arc<Signposts>]>,
    pub tuning: Arc<Tuning>,
    pub(crate) identity: Replica,
    pub(crate) clock: Arc<dyn Clock>,
    time: Arc<SteadyTime>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) device: Option<Arc<DeviceQueue>>,
}

impl Partitions {
    /// None of them is this node's yet.
    pub(crate) fn new(
        count: PartitionCount,
        hasher: KeyHasher,
        Circumstances { identity, clock, time, lease, probe, device }: Circumstances,
        mut rng: Box<dyn Rng>,
        previous: Option<&Partitions>,
    ) -> Partitions {
        let seed = rng.next_u64();
        let partition = |id: PartitionId| Partition::new(id, mix64(seed ^ u64::from(id.0)));
        let all: Box<[Partition]> = count.iter().map(partition).collect();
        // Retained shards still refer to these.
        let (signposts, tuning) = match previous {
            Some(previous) => (previous.signposts.clone(), previous.tuning.clone()),
            None => (all.iter().map(|_| Arc::default()).collect(), Arc::default()),
        };
        Partitions { count, hasher, all, signposts, tuning, identity, clock, time, lease, probe, device }
    }

    /// How many partitions the cluster has.
    pub fn count(&self) -> PartitionCount {
        self.count
    }

    /// The device that holds their strings, if there is one.
    pub fn device(&self) -> Option<&Arc<DeviceQueue>> {
        self.device.as_ref()
    }

    /// The partitions that a request would be served in right now, with the epoch, ascending: owned, with a shard
    /// of that epoch, a valid lease, and no hand-over in the way.
    pub fn served(&self) -> Vec<(PartitionId, Epoch)> {
        let lease_valid = self.lease.is_valid();
        let served = |partition: &Partition| {
            let guarded = partition.lock();
            match decide(&self.look_with(&guarded, lease_valid), &guarded.owner) {
                Decision::Serve { epoch } => Some((partition.id, epoch)),
                _ => None,
            }
        };
        self.all.iter().filter_map(served).collect()
    }

    /// The partitions in which a long command or a script runs, each with when it began, in microseconds. Waits for every lock.
    pub fn busy(&self) -> Vec<(PartitionId, u64)> {
        let busy = |partition: &Partition| Some((partition.id, partition.lock().occupied_since_us()?));
        self.all.iter().filter_map(busy).collect()
    }

    /// The hash of a key.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }

    /// The hash of a command's first key.
    #[inline]
    pub fn hash_of(&self, spec: &CommandSpec, args: &[&[u8]]) -> u64 {
        self.hash(args.get(spec.keys.first).copied().unwrap_or_default())
    }

    #[inline]
    pub(crate) fn get(&self, id: PartitionId) -> Option<&Partition> {
        self.all.get(usize::from(id.0))
    }

    pub(crate) fn all(&self) -> &[Partition] {
        &self.all
    }

    #[inline]
    pub(crate) fn signposts(&self, id: PartitionId) -> Option<&Arc<Signposts>> {
        self.signposts.get(usize::from(id.0))
    }

    /// A partition's data, without any yet.
    pub(crate) fn empty_shard(&self, id: PartitionId) -> Shard {
        let shard = Shard::new(id, self.hasher)
            .with_tuning(self.tuning.clone())
            .with_tier(self.device.clone().map(|device| device as _));
        match self.signposts(id) {
            Some(signposts) => shard.with_signposts(signposts.clone()),
            None => shard,
        }
    }

    pub(crate) fn now(&self) -> Moment {
        self.moment(self.clock.mono_us())
    }

    /// This moment of the node's monotonic clock, in microseconds.
    pub(crate) fn moment(&self, mono_us: u64) -> Moment {
        Moment { told: self.time.at(mono_us), mono_us }
    }

    /// What becomes of a request at this very moment, the lease read anew.
    pub(crate) fn decide(&self, guarded: &LockedPartition) -> Decision {
        decide(&self.look(guarded), &guarded.owner)
    }

    /// What this node knows of itself at this very moment, the lease read anew.
    pub(crate) fn look(&self, guarded: &LockedPartition) -> Local {
        self.look_with(guarded, self.lease.is_valid())
    }

    /// The same with a lease that was read before.
    #[inline(always)]
    pub(crate) fn look_with(&self, guarded: &LockedPartition, lease_valid: bool) -> Local {
        // Only a hand-over asks for the time.
        let now_us = if guarded.switchover.is_some() { self.clock.mono_us() } else { 0 };
        guarded.local(self.identity, lease_valid, now_us)
    }

    /// Looks whenever more of a partition is committed, or the lease may be over, until that gives something.
    pub(crate) async fn with_each_commit<T>(
        &self,
        partition: &Partition,
        mut look: impl FnMut(&LockedPartition) -> Option<T>,
    ) -> T {
        loop {
            let mut committed = pin!(partition.committed.notified());
            // Listens before it looks, so that no commit falls in between.
            committed.as_mut().enable();
            {
                let guarded = partition.lock();
                if let Some(seen) = look(&guarded) {
                    return seen;
                }
                // Only now: by then all that its caller asks for together can be told together.
                guarded.hurry();
            }
            // A lease that runs out wakes nobody.
            let _ = tokio::time::timeout(self.lease.remaining(), committed).await;
        }
    }
}
