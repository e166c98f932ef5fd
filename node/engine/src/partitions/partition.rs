//! One partition on this node: who holds it, this node's copy and its hand-over, behind one lock.
//!
//! ```text
//!   Partition --lock--> Guarded { owner, copy: (shard, stream, the pools its keyspaces are on), hand_over }
//! ```
//! Nobody holds the locks of two partitions. Decides nothing: `predis_replica` does.

use super::checkout::Busy;
use super::copy::{LocalReplica, PrimaryState, Stream};
use super::waiters::Waiters;
use crate::threads::block_in_place;
use parking_lot::{Mutex, MutexGuard};
use predis_replica::{HandOver, Held, Hold, Local, Ownership, Role};
use predis_types::{Epoch, PartitionId, Replica, TenantId, mix64};
use std::sync::{Arc, atomic::AtomicBool};
use std::time::Duration;
use tokio::sync::Notify;

/// A task that has waited this long for a lock gives its worker's other tasks to another thread.
const WORKER_WAIT: Duration = Duration::from_millis(5);

/// Background work skips a partition whose lock it has not got after this long.
const BACKGROUND_WAIT: Duration = Duration::from_millis(250);

/// A script that has let go of the lock in the middle of its step. What it wrote is in the shard and not yet told to anybody, so
/// nothing else reads or changes the partition.
#[derive(Debug)]
pub struct LongScript {
    /// Whose it is.
    pub tenant: TenantId,
    /// The request that runs it.
    pub args: Vec<bytes::Bytes>,
    /// When it began, in microseconds of the node's monotonic clock.
    pub since_us: u64,
    pub(crate) is_function: bool,
    pub(crate) has_written: AtomicBool,
    pub(crate) is_killed: AtomicBool,
}

/// What the lock guards.
pub(crate) struct LockedPartition {
    /// As last applied.
    pub(crate) owner: Ownership,
    pub(crate) replica: Option<LocalReplica>,
    /// One that is finished is dropped.
    pub(crate) switchover: Option<HandOver>,
    pub(crate) script: Option<Arc<LongScript>>,
    /// Set while a long command has taken the shard out of the partition.
    pub(crate) busy: Option<Arc<Busy>>,
    /// Whether eviction has skipped the partition, which then has to offer its keys again.
    pub(crate) is_withdrawn: bool,
    pub(crate) waiters: Waiters,
    word: u64,
}

impl LockedPartition {
    /// What `predis_replica` decides requests by.
    #[inline]
    pub(crate) fn local(&self, identity: Replica, lease_valid: bool, now_us: u64) -> Local {
        let hold = match self.switchover.as_ref().map(|hand_over| hand_over.hold(self.owner.epoch, now_us)) {
            None | Some(Hold::Open) if self.is_occupied() => Hold::Wait,
            hold => hold.unwrap_or(Hold::Open),
        };
        Local { identity, lease_valid, hold, shard: self.primary().map(|leading| leading.lead.epoch()) }
    }

    /// What `predis_replica` decides about the copy by.
    pub(crate) fn held(&self) -> Option<Held> {
        let drained = self.switchover.as_ref().is_some_and(HandOver::is_drained);
        Some(match &self.replica.as_ref()?.stream {
            Stream::Lead(PrimaryState { lead, .. }) => Held {
                epoch: lead.epoch(),
                lost: lead.members().lost,
                whole: true,
                clean: false,
                role: Role::Lead { drained },
            },
            Stream::Follow(following) => Held {
                epoch: following.follow.epoch(),
                lost: following.lost,
                whole: following.follow.is_whole(),
                clean: following.fresh.is_clean(&following.follow),
                role: Role::Follow,
            },
        })
    }

    /// The stream of a copy that is the primary's.
    pub(crate) fn primary(&self) -> Option<&PrimaryState> {
        self.replica.as_ref().and_then(LocalReplica::leading)
    }

    /// The stream of a copy that is the primary's in this epoch.
    pub(crate) fn leading_in(&mut self, epoch: Epoch) -> Option<&mut PrimaryState> {
        let leading = self.replica.as_mut().and_then(LocalReplica::leading_mut);
        leading.filter(|leading| leading.lead.epoch() == epoch)
    }

    /// Somebody waits until replicas have everything.
    pub(crate) fn hurry(&self) {
        self.primary().into_iter().flat_map(|leading| &leading.queues).for_each(|queue| queue.hurry());
    }

    /// Whether the copy is the primary's and everybody in sync has all that it has.
    pub(crate) fn is_drained(&self) -> bool {
        self.primary().is_some_and(|leading| leading.lead.lag() == 0)
    }

    /// Whether a script or a long command is in the middle of an operation, without holding the lock.
    #[inline]
    pub(crate) fn is_occupied(&self) -> bool {
        self.script.is_some() || self.busy.is_some()
    }

    /// When the operation that occupies it began, in microseconds.
    pub(crate) fn occupied_since_us(&self) -> Option<u64> {
        self.script.as_ref().map(|script| script.since_us).or(self.busy.as_ref().map(|busy| busy.since_us))
    }

    /// Whether it has to stay as it is: it is occupied, or in a switchover.
    pub(crate) fn is_stopped(&self) -> bool {
        self.switchover.is_some() || self.is_occupied()
    }

    /// The copy, if this node may change it on its own account: the primary's, and not stopped.
    pub(crate) fn own(&mut self) -> Option<&mut LocalReplica> {
        let stopped = self.is_stopped();
        self.replica.as_mut().filter(|copy| !stopped && copy.leading().is_some())
    }

    /// A random word.
    pub(crate) fn random(&mut self) -> u64 {
        self.word = mix64(self.word);
        self.word
    }
}

/// One partition as this node has it.
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    guarded: Mutex<LockedPartition>,
    /// Wakes the requests that a hand-over or a script holds.
    pub(crate) released: Notify,
    /// Wakes the replies that wait until what they saw is committed.
    pub(crate) committed: Notify,
    /// Whether there is a hand-over: written under the lock, read without to find the few that move.
    pub(crate) moving: AtomicBool,
}

impl Partition {
    /// A partition of which nothing is known yet. `word` seeds its random words.
    pub(crate) fn new(id: PartitionId, word: u64) -> Partition {
        let guarded = LockedPartition {
            owner: Ownership::default(),
            replica: None,
            switchover: None,
            script: None,
            busy: None,
            is_withdrawn: false,
            waiters: Waiters::default(),
            word,
        };
        Partition {
            id,
            guarded: Mutex::new(guarded),
            released: Notify::new(),
            committed: Notify::new(),
            moving: AtomicBool::new(false),
        }
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, LockedPartition> {
        self.guarded.try_lock().unwrap_or_else(|| self.lock_contended())
    }

    /// Long commands release the lock, but not all long work can be predicted. However many tasks then wait here, the runtime
    /// keeps its workers for the other partitions.
    #[cold]
    fn lock_contended(&self) -> MutexGuard<'_, LockedPartition> {
        self.guarded.try_lock_for(WORKER_WAIT).unwrap_or_else(|| block_in_place(|| self.guarded.lock()))
    }

    /// Locks it for background work; `None` if it stays locked.
    pub(crate) fn lock_unless_busy(&self) -> Option<MutexGuard<'_, LockedPartition>> {
        let soon = self.guarded.try_lock_for(WORKER_WAIT);
        soon.or_else(|| block_in_place(|| self.guarded.try_lock_for(BACKGROUND_WAIT)))
    }
}
