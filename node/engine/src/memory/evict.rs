//! Evicts keys from tenants that exceed their budgets.
//!
//! Each partition publishes its next eviction candidates to the tenant's pool, and the pool's policy picks the best one
//! across all partitions. Only one partition is locked at a time. One *step* examines one candidate,
//! which the policy may evict or keep.

use super::Memory;
use crate::{
    partitions::{KeptLock, LockedPartition, Timestamp},
    replication::ChangeOrigin,
};
use predis_policy::Pool;
use predis_shard::Evicted;
use predis_types::{
    PartitionId, TenantId,
    planted::{self, Bug},
    probe::Event,
};
use std::sync::{
    Arc,
    atomic::{Ordering, Ordering::Relaxed, fence},
};

/// The step limit after a budget change, and the base of the step limit after a write.
const BASE_STEP_LIMIT: usize = 16_384;

/// A write is allowed one extra step per this many bytes written. The value is below the cost of the smallest entry.
const BYTES_PER_EXTRA_STEP: usize = 64;

/// The number of steps that a connection runs before it yields to other tasks. They take a few tenths of a millisecond.
const STEPS_PER_YIELD: usize = 128;

/// The number of steps after which a partition's lock is released, so that other threads get it.
const STEPS_PER_LOCK: usize = 16;

/// The number of steps per tenant in one round of background eviction. They take a few milliseconds.
const BACKGROUND_STEPS: usize = 1_024;

/// After this time without an eviction by a write, the periodic check takes over.
const WRITE_PAUSE_US: u64 = 250_000;

/// A partition is withdrawn after this many locked victims in a row. It may have no other keys, or its policy may insist on one.
const MAX_KEPT_VICTIMS: u8 = 8;

/// Returns the step limit for the eviction that follows a write of `written_bytes`.
fn step_limit(written_bytes: usize) -> usize {
    BASE_STEP_LIMIT + written_bytes / BYTES_PER_EXTRA_STEP
}

/// Returns true if the pool exceeds its budget. Call it after a write.
///
/// Of several threads that write concurrently, at least one sees all of the writes. Without the fence, two threads that each
/// charge one of the policy's classes and read the other's total could both miss that the budget is exceeded.
#[inline]
pub(crate) fn is_over_budget(pool: &Pool) -> bool {
    if pool.budget() == u64::MAX {
        return false;
    }
    fence(Ordering::SeqCst);
    pool.over()
}

/// Eviction work that a write has started and that [`Memory::finish_eviction`] has to complete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingEviction {
    tenant: TenantId,
    remaining_steps: usize,
}

impl Memory {
    /// Starts evicting after a write has taken a tenant over its budget. Returns the remaining work if a short burst is not
    /// enough. The total work is bounded by a constant plus a term for `written_bytes`, which suffices for a tenant that was
    /// within its budget before the write.
    ///
    /// Victims in the partition whose lock is `kept` are evicted without taking that lock again. Afterwards, `kept` may hold
    /// the lock of another partition.
    pub(crate) fn begin_eviction<'m>(
        &'m self,
        kept: &mut KeptLock<'m>,
        tenant: TenantId,
        written_bytes: usize,
        now: Timestamp,
    ) -> Option<PendingEviction> {
        self.tenants.load().record_eviction(tenant, now.mono_us);
        let remaining_steps = step_limit(written_bytes) - STEPS_PER_YIELD;
        let has_more = self.run_steps(kept, tenant, STEPS_PER_YIELD, now);
        has_more.then_some(PendingEviction { tenant, remaining_steps })
    }

    /// Completes the work that [`Memory::begin_eviction`] left, yielding to other tasks between bursts.
    pub(crate) async fn finish_eviction(&self, pending: PendingEviction) {
        let mut remaining_steps = pending.remaining_steps;
        while remaining_steps > 0 {
            tokio::task::yield_now().await;
            if !self.evict_tenant(pending.tenant, STEPS_PER_YIELD.min(remaining_steps)) {
                return;
            }
            remaining_steps = remaining_steps.saturating_sub(STEPS_PER_YIELD);
        }
    }

    /// Runs up to `max_steps` steps for a tenant. Returns true if it used all of them, so that more work may remain. Returns
    /// false if the tenant is within its budget or nothing can be evicted right now.
    fn evict_tenant(&self, tenant: TenantId, max_steps: usize) -> bool {
        self.run_steps(&mut KeptLock::default(), tenant, max_steps, self.partitions.now())
    }

    /// Implements [`Memory::evict_tenant`] for a caller that may hold a partition's lock.
    fn run_steps<'m>(
        &'m self,
        kept: &mut KeptLock<'m>,
        tenant: TenantId,
        max_steps: usize,
        mut now: Timestamp,
    ) -> bool {
        let mut version = self.tenants.version();
        let mut table = self.tenants.load();
        for step in 1..=max_steps {
            if step % STEPS_PER_LOCK == 0 {
                kept.release();
                now = self.partitions.now();
            }
            // The tenant may get a new pool, or be removed, between two steps.
            self.tenants.refresh(&mut version, &mut table);
            let Some(pool) = table.pool(tenant) else { return false };
            if !pool.over() {
                return false;
            }
            let Some((partition_index, class)) = pool.victim() else { return false };
            let partition = self.partitions.all().get(partition_index);
            let Some(locked) = partition.and_then(|partition| kept.lock_unless_busy(partition)) else {
                return false;
            };
            let origin = ChangeOrigin { tenant, is_quorum: table.is_quorum(tenant), at_us: now.mono_us };
            self.evict_candidate(locked, PartitionId(partition_index as u16), class, pool, origin, now);
        }
        true
    }

    /// Evicts from every tenant that exceeds its budget. Call it after budgets may have shrunk. The work is bounded, and
    /// [`Memory::run_background_eviction`] does the rest.
    pub(super) fn enforce_budgets(&self) {
        self.evict_all_tenants(BASE_STEP_LIMIT);
    }

    /// Recomputes the primaries' limits from the current usage, and starts evicting where a limit is exceeded. Call it after
    /// replicas have grown or shrunk, with no partition locked.
    pub(crate) fn rebalance(&self) {
        self.tenants.rebalance();
        let table = self.tenants.load();
        if table.ids().filter_map(|tenant| table.pool(tenant)).any(|pool| pool.over() && pool.has_victims()) {
            self.evict_all_tenants(STEPS_PER_YIELD);
        }
    }

    /// Like [`Memory::rebalance`], for periodic calls. A tenant whose writes are evicting is no reason to start eviction, unless its
    /// limit has fallen below that in `previous_limits`. Such a tenant exceeds its limit during every write, and a second thread
    /// would evict more keys than necessary, depending on timing.
    pub(super) fn rebalance_beside_writes(&self, previous_limits: &[(TenantId, u64)]) {
        self.tenants.rebalance();
        let table = self.tenants.load();
        let now_us = self.partitions.clock.mono_us();
        let needs_eviction = |&(tenant, previous_limit): &(TenantId, u64)| {
            let are_writes_evicting = table.last_eviction_us(tenant) > now_us.saturating_sub(WRITE_PAUSE_US);
            table.pool(tenant).is_some_and(|pool| {
                pool.over() && pool.has_victims() && (pool.budget() < previous_limit || !are_writes_evicting)
            })
        };
        if previous_limits.iter().any(needs_eviction) {
            self.evict_all_tenants(STEPS_PER_YIELD);
        }
    }

    /// Runs up to `max_steps` steps for each tenant, and records whether any tenant still exceeds its budget. Returns true
    /// if another call could make progress right away.
    fn evict_all_tenants(&self, max_steps: usize) -> bool {
        let mut is_any_over_budget = false;
        let mut has_more = false;
        for tenant in self.tenants() {
            has_more |= self.evict_tenant(tenant, max_steps);
            is_any_over_budget |= self.tenants.load().pool(tenant).is_some_and(|pool| pool.over());
        }
        self.needs_eviction.store(is_any_over_budget, Relaxed);
        has_more
    }

    /// Continues eviction that an earlier call left unfinished. Returns true if another call could make progress right away.
    ///
    /// It does nothing otherwise. A tenant that exceeds its budget is then in the middle of a write that does its own
    /// eviction, and two threads that evict at the same time may remove one key too many.
    pub(super) fn run_background_eviction(&self) -> bool {
        self.needs_eviction.load(Relaxed) && self.evict_all_tenants(BACKGROUND_STEPS)
    }

    /// Runs one step: a partition examines its next candidate in the policy's `class`.
    ///
    /// A partition that is paused, is not a primary, or no longer uses `pool` is withdrawn from the pool instead, so that
    /// the next step picks another partition.
    fn evict_candidate(
        &self,
        locked: &mut LockedPartition,
        id: PartitionId,
        class: usize,
        pool: &Arc<Pool>,
        origin: ChangeOrigin,
        now: Timestamp,
    ) {
        let tenant = origin.tenant;
        let partition_index = usize::from(id.0);
        let rng = locked.random();
        let is_same_pool = |other: &Arc<Pool>| Arc::ptr_eq(other, pool);
        // `republish` undoes this withdrawal.
        let skip_for_now = |is_skipped: &mut bool| {
            *is_skipped = true;
            self.needs_eviction.store(true, Relaxed);
            pool.withdraw(partition_index);
        };
        if locked.is_frozen() {
            // The partition must not change during a switchover, a script or a long command.
            return skip_for_now(&mut locked.skipped_by_eviction);
        }
        let LockedPartition { replica, locks, waiters, skipped_by_eviction, .. } = locked;
        match replica {
            Some(replica)
                if replica.as_primary().is_some() && replica.pools.get(tenant).is_some_and(is_same_pool) =>
            {
                let mut effects = self.replication.new_effect_buffer(replica);
                let (shard, cx) = replica.shard_and_context(tenant, pool, now, rng);
                let is_locked = |key: &[u8]| locks.protects(tenant, key, now.mono_us);
                let evicted = shard.evict_unlocked(&cx, class, &is_locked, &mut effects);
                debug_assert!(
                    !matches!(&evicted, Evicted::Key { key, .. } if is_locked(key)),
                    "a locked key must not be evicted"
                );
                match evicted {
                    Evicted::Locked => locks.kept_victims = locks.kept_victims.saturating_add(1),
                    Evicted::Key { .. } => locks.kept_victims = 0,
                    Evicted::Again | Evicted::Empty => {}
                }
                if let Evicted::Key { key, .. } = &evicted {
                    waiters.clear_readers_of_removed(tenant, key);
                }
                if locks.kept_victims > MAX_KEPT_VICTIMS && evicted == Evicted::Locked {
                    skip_for_now(skipped_by_eviction);
                }
                // Replicas never evict on their own, so the eviction is replicated like a write.
                if !planted::active(Bug::EvictionUntold) {
                    self.replication.deliver(id, replica, origin, &effects);
                }
                if let Evicted::Key { key, .. } = evicted
                    && self.partitions.probe.is_watching()
                {
                    self.partitions.probe.event(Event::Evicted { key: key.to_vec() });
                }
            }
            _ => pool.withdraw(partition_index),
        }
    }
}
