//! One partition on this node: who holds it, this node's copy and its hand-over, behind one lock.
//!
//! ```text
//!   Partition --lock--> Guarded { owner, copy: (shard, stream, the pools its keyspaces are on), hand_over }
//! ```
//! Nobody holds the locks of two partitions. Decides nothing: `predis_replica` does.

use super::checkout::Busy;
use super::copy::{Leading, ShardCopy, Stream};
use super::waiters::Waiters;
use crate::planes::block_in_place;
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
    pub(in crate::shards) is_function: bool,
    pub(in crate::shards) has_written: AtomicBool,
    pub(in crate::shards) is_killed: AtomicBool,
}

/// What the lock guards.
pub(in crate::shards) struct Guarded {
    /// As last applied.
    pub(in crate::shards) owner: Ownership,
    pub(in crate::shards) copy: Option<ShardCopy>,
    /// One that is finished is dropped.
    pub(in crate::shards) hand_over: Option<HandOver>,
    pub(in crate::shards) script: Option<Arc<LongScript>>,
    /// Set while a long command has taken the shard out of the partition.
    pub(in crate::shards) busy: Option<Arc<Busy>>,
    /// Whether eviction has skipped the partition, which then has to offer its keys again.
    pub(in crate::shards) is_withdrawn: bool,
    pub(in crate::shards) waiters: Waiters,
    word: u64,
}

impl Guarded {
    /// What `predis_replica` decides requests by.
    #[inline]
    pub(in crate::shards) fn local(&self, identity: Replica, lease_valid: bool, now_us: u64) -> Local {
        let hold = match self.hand_over.as_ref().map(|hand_over| hand_over.hold(self.owner.epoch, now_us)) {
            None | Some(Hold::Open) if self.is_occupied() => Hold::Wait,
            hold => hold.unwrap_or(Hold::Open),
        };
        Local { identity, lease_valid, hold, shard: self.leading().map(|leading| leading.lead.epoch()) }
    }

    /// What `predis_replica` decides about the copy by.
    pub(in crate::shards) fn held(&self) -> Option<Held> {
        let drained = self.hand_over.as_ref().is_some_and(HandOver::is_drained);
        Some(match &self.copy.as_ref()?.stream {
            Stream::Lead(Leading { lead, .. }) => Held {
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
    pub(in crate::shards) fn leading(&self) -> Option<&Leading> {
        self.copy.as_ref().and_then(ShardCopy::leading)
    }

    /// The stream of a copy that is the primary's in this epoch.
    pub(in crate::shards) fn leading_in(&mut self, epoch: Epoch) -> Option<&mut Leading> {
        let leading = self.copy.as_mut().and_then(ShardCopy::leading_mut);
        leading.filter(|leading| leading.lead.epoch() == epoch)
    }

    /// Somebody waits until replicas have everything.
    pub(in crate::shards) fn hurry(&self) {
        self.leading().into_iter().flat_map(|leading| &leading.queues).for_each(|queue| queue.hurry());
    }

    /// Whether the copy is the primary's and everybody in sync has all that it has.
    pub(in crate::shards) fn is_drained(&self) -> bool {
        self.leading().is_some_and(|leading| leading.lead.lag() == 0)
    }

    /// Whether a script or a long command is in the middle of an operation, without holding the lock.
    #[inline]
    pub(in crate::shards) fn is_occupied(&self) -> bool {
        self.script.is_some() || self.busy.is_some()
    }

    /// When the operation that occupies it began, in microseconds.
    pub(in crate::shards) fn occupied_since_us(&self) -> Option<u64> {
        self.script.as_ref().map(|script| script.since_us).or(self.busy.as_ref().map(|busy| busy.since_us))
    }

    /// Whether it has to stay as it is: it is occupied, or in a switchover.
    pub(in crate::shards) fn is_stopped(&self) -> bool {
        self.hand_over.is_some() || self.is_occupied()
    }

    /// The copy, if this node may change it on its own account: the primary's, and not stopped.
    pub(in crate::shards) fn own(&mut self) -> Option<&mut ShardCopy> {
        let stopped = self.is_stopped();
        self.copy.as_mut().filter(|copy| !stopped && copy.leading().is_some())
    }

    /// A random word.
    pub(in crate::shards) fn random(&mut self) -> u64 {
        self.word = mix64(self.word);
        self.word
    }
}

/// One partition as this node has it.
pub(in crate::shards) struct Partition {
    pub(in crate::shards) id: PartitionId,
    guarded: Mutex<Guarded>,
    /// Wakes the requests that a hand-over or a script holds.
    pub(in crate::shards) released: Notify,
    /// Wakes the replies that wait until what they saw is committed.
    pub(in crate::shards) committed: Notify,
    /// Whether there is a hand-over: written under the lock, read without to find the few that move.
    pub(in crate::shards) moving: AtomicBool,
}

impl Partition {
    /// A partition of which nothing is known yet. `word` seeds its random words.
    pub(in crate::shards) fn new(id: PartitionId, word: u64) -> Partition {
        let guarded = Guarded {
            owner: Ownership::default(),
            copy: None,
            hand_over: None,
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
    pub(in crate::shards) fn lock(&self) -> MutexGuard<'_, Guarded> {
        self.guarded.try_lock().unwrap_or_else(|| self.lock_contended())
    }

    /// Long commands release the lock, but not all long work can be predicted. However many tasks then wait here, the runtime
    /// keeps its workers for the other partitions.
    #[cold]
    fn lock_contended(&self) -> MutexGuard<'_, Guarded> {
        self.guarded.try_lock_for(WORKER_WAIT).unwrap_or_else(|| block_in_place(|| self.guarded.lock()))
    }

    /// Locks it for background work; `None` if it stays locked.
    pub(in crate::shards) fn lock_unless_busy(&self) -> Option<MutexGuard<'_, Guarded>> {
        let soon = self.guarded.try_lock_for(WORKER_WAIT);
        soon.or_else(|| block_in_place(|| self.guarded.try_lock_for(BACKGROUND_WAIT)))
    }
}
