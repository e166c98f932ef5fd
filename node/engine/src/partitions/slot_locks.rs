//! The slots of one partition that transactions across slots have locked.
//!
//! A lock is exclusive, and covers one tenant's keys of one slot in all databases. Slots are locked instead of keys because a
//! script, a SORT pattern or a woken BLMOVE may reach any key of its slot, but none outside it. A command on all keys needs
//! one lock on the whole partition.

use super::partition::MAX_SHARED_WAIT_US;
use predis_types::{
    Slot, TenantId, key_slot,
    planted::{self, Bug},
};
use smallvec::SmallVec;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The slots that an operation accesses.
pub(crate) enum SlotScope {
    /// The operation accesses no keys, or only keys that it has locked itself.
    Nothing,
    Slots(SmallVec<[Slot; 4]>),
    /// The operation accesses all of the tenant's keys in the partition.
    All,
}

impl SlotScope {
    pub(crate) fn of_keys<'k>(keys: impl Iterator<Item = &'k [u8]>) -> SlotScope {
        SlotScope::Slots(keys.map(key_slot).collect())
    }
}

/// The lifetime that all of one transaction's locks on this node share, so that they are all valid or all broken.
///
/// An expired lease is only broken once another operation needs one of its slots. Until then it has still kept everyone out,
/// so its transaction may go on.
pub(crate) struct LockLease {
    /// The expiry time in microseconds of the monotonic clock, or one of the two constants.
    expires_us: AtomicU64,
    /// From this time on, connections that many callers share do not wait for the locks.
    long_from_us: u64,
}

impl LockLease {
    const BROKEN: u64 = 0;
    const PINNED: u64 = u64::MAX;

    /// Creates a lease that does not expire until it is renewed.
    pub(crate) fn pinned() -> LockLease {
        LockLease { expires_us: AtomicU64::new(LockLease::PINNED), long_from_us: u64::MAX }
    }

    /// Like [`LockLease::pinned`], for an interactive transaction that begins now. It may last as long as a script does.
    pub(crate) fn interactive(now_us: u64) -> LockLease {
        LockLease { long_from_us: now_us + MAX_SHARED_WAIT_US, ..LockLease::pinned() }
    }

    /// Stops the lease from expiring while this node works on the transaction. Returns false if it is broken.
    pub(crate) fn pin(&self) -> bool {
        self.renew_until(LockLease::PINNED)
    }

    /// Sets the expiry time. Returns false if the lease is broken.
    pub(crate) fn renew_until(&self, expires_us: u64) -> bool {
        let renew = |current| (current != LockLease::BROKEN).then_some(expires_us);
        self.expires_us.fetch_update(Relaxed, Relaxed, renew).is_ok()
    }

    /// Breaks the lease if it has expired. Returns true if it is broken.
    fn break_if_expired(&self, now_us: u64) -> bool {
        let expire = |current| (current <= now_us).then_some(LockLease::BROKEN);
        self.expires_us.fetch_update(Relaxed, Relaxed, expire).is_ok()
    }
}

/// The locked slots of one partition. A broken lock stays listed until its owner releases it or another takes its place.
#[derive(Default)]
pub(crate) struct SlotLocks {
    /// The slot is `None` for a lock on all of the tenant's keys in the partition.
    leases: BTreeMap<(TenantId, Option<Slot>), Arc<LockLease>>,
}

impl SlotLocks {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Returns true if an operation must wait for a lock. Expired locks that are in its way are broken.
    pub(crate) fn blocks(&self, tenant: TenantId, scope: &SlotScope, now_us: u64) -> bool {
        self.blocks_owner(None, tenant, scope, now_us)
    }

    /// Like [`SlotLocks::blocks`], but ignores the locks that have the lease `own`.
    pub(crate) fn blocks_owner(
        &self,
        own: Option<&Arc<LockLease>>,
        tenant: TenantId,
        scope: &SlotScope,
        now_us: u64,
    ) -> bool {
        self.any_in_scope(tenant, scope, |lease| {
            own.is_none_or(|own| !Arc::ptr_eq(own, lease)) && !lease.break_if_expired(now_us)
        })
    }

    /// Returns true if an operation is blocked by a lock for which a shared connection must not wait.
    pub(crate) fn blocks_for_long(&self, tenant: TenantId, scope: &SlotScope, now_us: u64) -> bool {
        self.any_in_scope(tenant, scope, |lease| {
            lease.long_from_us <= now_us && !lease.break_if_expired(now_us)
        })
    }

    /// Returns true if `matches` accepts any lock that covers a part of the scope.
    fn any_in_scope(
        &self,
        tenant: TenantId,
        scope: &SlotScope,
        matches: impl Fn(&Arc<LockLease>) -> bool,
    ) -> bool {
        let is_blocked = match scope {
            SlotScope::Nothing => false,
            SlotScope::Slots(slots) => {
                let covering = slots.iter().copied().map(Some).chain([None]);
                covering.filter_map(|slot| self.leases.get(&(tenant, slot))).any(matches)
            }
            SlotScope::All => {
                self.leases.iter().any(|((owner, _), lease)| *owner == tenant && matches(lease))
            }
        };
        is_blocked && !planted::active(Bug::SlotLocksIgnored)
    }

    /// Returns true if any lock has this lease.
    pub(crate) fn has_lease(&self, lease: &Arc<LockLease>) -> bool {
        self.leases.values().any(|held| Arc::ptr_eq(held, lease))
    }

    /// Returns true if any tenant holds a lock. Expired locks are broken.
    pub(crate) fn is_any_held(&self, now_us: u64) -> bool {
        self.leases.values().any(|lease| !lease.break_if_expired(now_us))
    }

    /// Locks slots. The caller has checked with [`SlotLocks::blocks`] that they are free.
    pub(crate) fn insert(&mut self, tenant: TenantId, scope: &SlotScope, lease: &Arc<LockLease>) {
        match scope {
            SlotScope::Nothing => {}
            SlotScope::Slots(slots) => {
                self.leases.extend(slots.iter().map(|slot| ((tenant, Some(*slot)), lease.clone())))
            }
            SlotScope::All => drop(self.leases.insert((tenant, None), lease.clone())),
        }
    }

    /// Returns true if the locks that have this lease cover a slot or, for `None`, the whole partition.
    pub(crate) fn covers(&self, lease: &Arc<LockLease>, tenant: TenantId, slot: Option<Slot>) -> bool {
        let mut covering = [slot, None].into_iter().filter_map(|slot| self.leases.get(&(tenant, slot)));
        covering.any(|held| Arc::ptr_eq(held, lease))
    }

    /// Releases the locks that have this lease.
    pub(crate) fn release(&mut self, lease: &Arc<LockLease>) {
        self.leases.retain(|_, held| !Arc::ptr_eq(held, lease));
    }
}
