//! The locks that transactions across slots hold in one partition, and those that they wait for.

use super::lock_targets::{LockScope, LockSet, LockTarget};
use super::partition::MAX_SHARED_WAIT_US;
use predis_types::{
    TenantId,
    planted::{self, Bug},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// How a transaction locks.
///
/// `age` is when it first began, in microseconds on its coordinator's wall clock. It only decides which of two goes first, so clocks
/// need not agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locking {
    /// It has no age, and so takes no place in a queue. Clusters below metadata version 9 know nothing else.
    Legacy,
    /// It waits for its turn, and has all of its locks before it writes.
    InTurn {
        /// When the transaction first began.
        age: u64,
    },
    /// It waits for its turn, and may add locks later, because it can be undone.
    Undoable {
        /// When the transaction first began.
        age: u64,
    },
}

impl Locking {
    /// Returns true if the transaction's writes can be undone.
    pub fn can_undo(self) -> bool {
        matches!(self, Locking::Undoable { .. })
    }

    pub(crate) fn age(self) -> Option<u64> {
        match self {
            Locking::Legacy => None,
            Locking::InTurn { age } | Locking::Undoable { age } => Some(age),
        }
    }

    /// Returns the age that decides which of two holders gives way. One that cannot be undone has none, and counts as the oldest.
    pub(crate) fn age_as_holder(self) -> Option<u64> {
        self.age().filter(|_| self.can_undo())
    }
}

/// The lifetime that all of one transaction's locks on this node share, so that they are all valid or all broken.
///
/// An expired lease is only broken once another operation needs one of its keys. Until then it has still kept everyone out,
/// so its transaction may go on.
pub(crate) struct LockLease {
    /// The expiry time in microseconds of the monotonic clock, or one of the two constants.
    expires_us: AtomicU64,
    pub(crate) tenant: TenantId,
    /// When the transaction reached this node, in microseconds of the monotonic clock.
    pub(crate) since_us: u64,
    pub(crate) locking: Locking,
}

impl LockLease {
    const BROKEN: u64 = 0;
    const PINNED: u64 = u64::MAX;

    /// Creates a lease that does not expire until it is renewed.
    pub(crate) fn new(tenant: TenantId, since_us: u64, locking: Locking) -> LockLease {
        LockLease { expires_us: AtomicU64::new(LockLease::PINNED), tenant, since_us, locking }
    }

    /// Returns true if connections that many callers share no longer wait for the locks.
    pub(crate) fn is_long(&self, now_us: u64) -> bool {
        self.since_us + MAX_SHARED_WAIT_US <= now_us
    }

    /// Stops the lease from expiring while this node works on the transaction. Returns false if it is broken.
    pub(crate) fn pin(&self) -> bool {
        self.renew_until(LockLease::PINNED)
    }

    /// Sets the expiry time. Returns false if the lease is broken.
    pub(crate) fn renew_until(&self, expires_us: u64) -> bool {
        let renew = |current| (current != LockLease::BROKEN).then_some(expires_us);
        self.expires_us.try_update(Relaxed, Relaxed, renew).is_ok()
    }

    /// Breaks the lease if it has expired. Returns true if it is broken.
    fn break_if_expired(&self, now_us: u64) -> bool {
        let expire = |current| (current <= now_us).then_some(LockLease::BROKEN);
        self.expires_us.try_update(Relaxed, Relaxed, expire).is_ok()
    }
}

/// The locks that one transaction holds or waits for.
struct LockEntry {
    lease: Arc<LockLease>,
    targets: LockSet,
}

impl LockEntry {
    fn overlaps(&self, tenant: TenantId, scope: &LockScope) -> bool {
        self.lease.tenant == tenant && scope.0.iter().any(|target| self.targets.overlaps(target))
    }
}

/// The locks in one partition. Broken locks stay listed until their owner releases them.
#[derive(Default)]
pub(crate) struct LockTable {
    /// Even without targets, a holder keeps the partition from being switched over.
    holders: Vec<LockEntry>,
    /// The transactions with an age that wait for locks. They hold back only younger transactions.
    queue: Vec<LockEntry>,
    /// How many victims in a row eviction has had to keep, because they were locked.
    pub(crate) kept_victims: u8,
}

impl LockTable {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    /// Iterates over the transactions, other than `own`, for which an operation must wait. Expired locks in its way are broken.
    pub(crate) fn blockers<'a>(
        &'a self,
        own: Option<&'a Arc<LockLease>>,
        tenant: TenantId,
        scope: &'a LockScope,
        now_us: u64,
    ) -> impl Iterator<Item = &'a LockLease> {
        let blocks = move |holder: &&LockEntry| {
            own.is_none_or(|own| !Arc::ptr_eq(own, &holder.lease))
                && holder.overlaps(tenant, scope)
                && !holder.lease.break_if_expired(now_us)
                && !planted::active(Bug::SlotLocksIgnored)
        };
        self.holders.iter().filter(blocks).map(|holder| &*holder.lease)
    }

    /// Returns true if an operation that holds no locks must wait.
    pub(crate) fn blocks(&self, tenant: TenantId, scope: &LockScope, now_us: u64) -> bool {
        self.blockers(None, tenant, scope, now_us).next().is_some()
    }

    /// Returns true if a key must be neither evicted nor expired, because it is locked.
    #[inline]
    pub(crate) fn protects(&self, tenant: TenantId, key: &[u8], now_us: u64) -> bool {
        !self.is_empty() && self.blocks(tenant, &LockScope::of([LockTarget::key(key)]), now_us)
    }

    /// Returns all that is locked in the slots of a scope.
    pub(crate) fn in_slots_of(&self, tenant: TenantId, scope: &LockScope) -> LockSet {
        let mut locked = LockSet::default();
        for holder in self.holders.iter().filter(|holder| holder.lease.tenant == tenant) {
            let slots = scope.0.iter().filter_map(LockTarget::slot);
            slots
                .flat_map(|slot| holder.targets.in_slot(slot))
                .for_each(|target| locked.insert(target.clone()));
        }
        locked
    }

    /// Returns since when the oldest lock of any tenant has been held. Expired locks are broken.
    pub(crate) fn held_since_us(&self, now_us: u64) -> Option<u64> {
        let leases = self.holders.iter().map(|holder| &holder.lease);
        leases.filter(|lease| !lease.break_if_expired(now_us)).map(|lease| lease.since_us).min()
    }

    fn position(&self, lease: &Arc<LockLease>) -> Option<usize> {
        self.holders.iter().position(|holder| Arc::ptr_eq(&holder.lease, lease))
    }

    /// Returns what a transaction has locked, or `None` if it has not entered the partition.
    pub(crate) fn targets(&self, lease: &Arc<LockLease>) -> Option<&LockSet> {
        self.position(lease).map(|index| &self.holders[index].targets)
    }

    /// Like [`LockTable::targets`], but enters the partition if necessary. Only targets without blockers may be added.
    pub(crate) fn targets_mut(&mut self, lease: &Arc<LockLease>) -> &mut LockSet {
        let index = self.position(lease).unwrap_or_else(|| {
            self.holders.push(LockEntry { lease: lease.clone(), targets: LockSet::default() });
            self.holders.len() - 1
        });
        &mut self.holders[index].targets
    }

    /// Records that a transaction waits for a scope, until [`LockTable::dequeue`].
    pub(crate) fn enqueue(&mut self, lease: &Arc<LockLease>, scope: &LockScope) {
        let mut targets = LockSet::default();
        scope.0.iter().for_each(|target| targets.insert(target.clone()));
        self.queue.push(LockEntry { lease: lease.clone(), targets });
    }

    pub(crate) fn dequeue(&mut self, lease: &Arc<LockLease>) {
        self.queue.retain(|waiter| !Arc::ptr_eq(&waiter.lease, lease));
    }

    /// Returns true if an older transaction waits for a part of a scope.
    pub(crate) fn has_older_waiter(&self, lease: &LockLease, scope: &LockScope) -> bool {
        self.queue.iter().any(|waiter| {
            waiter.lease.locking.age() < lease.locking.age() && waiter.overlaps(lease.tenant, scope)
        })
    }

    /// Releases a transaction's locks.
    pub(crate) fn release(&mut self, lease: &Arc<LockLease>) {
        self.holders.retain(|holder| !Arc::ptr_eq(&holder.lease, lease));
    }
}
