//! Making room: a tenant over its budget loses the best victims among all its partitions' tails.
//!
//! One partition is locked at a time, and none while it asks the pool. Does not know how a policy chooses.

use super::tenancy::Memory;
use crate::replication::ChangeOrigin;
use predis_policy::Pool;
use predis_shard::Evicted;
use predis_types::{
    TenantId,
    planted::{self, Bug},
    probe::Event,
};
use std::sync::{
    Arc,
    atomic::{Ordering, Ordering::Relaxed, fence},
};

/// How many candidates one call looks at, at the least.
const STEPS: usize = 16_384;

/// One candidate more for so many bytes that the caller wrote: less than the smallest entry costs.
const BYTES_PER_STEP: usize = 64;

/// How many a connection's thread looks at before others on it have their turn: some tenths of a millisecond.
const AT_ONCE: usize = 128;

/// How many the housekeeping looks at in one step: some milliseconds.
const TRIM_STEPS: usize = 1_024;

/// How many candidates are looked at for what the caller wrote.
fn steps_for(written_bytes: usize) -> usize {
    STEPS + written_bytes / BYTES_PER_STEP
}

/// Whether room must be made, with all that any thread added before it asked taken into account by one of them
/// at least: the fence keeps two threads that each charge one class and read the other from both missing it.
#[inline]
pub(crate) fn is_over(pool: &Pool) -> bool {
    if pool.budget() == u64::MAX {
        return false;
    }
    fence(Ordering::SeqCst);
    pool.over()
}

/// Room that is still to be made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owed {
    tenant: TenantId,
    steps: usize,
}

impl Memory {
    /// Evicts until the tenant keeps its budget; what is left of that, if it takes long. The work is bounded by a constant and
    /// by what was written, which suffices for a tenant that kept its budget before.
    pub(crate) fn begin_room(&self, tenant: TenantId, written_bytes: usize, now_us: u64) -> Option<Owed> {
        self.tenants.load().note_eviction(tenant, now_us);
        let steps = steps_for(written_bytes) - AT_ONCE;
        self.evict_some(tenant, AT_ONCE).then_some(Owed { tenant, steps })
    }

    /// Goes on with it, with pauses in which others have their turn.
    pub(crate) async fn finish_room(&self, Owed { tenant, mut steps }: Owed) {
        while steps > 0 {
            tokio::task::yield_now().await;
            if !self.evict_some(tenant, AT_ONCE.min(steps)) {
                return;
            }
            steps = steps.saturating_sub(AT_ONCE);
        }
    }

    /// Looks at so many candidates, or fewer if the tenant keeps its budget before; whether there is more to do.
    fn evict_some(&self, tenant: TenantId, steps: usize) -> bool {
        let (mut version, mut tenants) = (self.tenants.version(), self.tenants.load());
        for _ in 0..steps {
            self.tenants.refresh(&mut version, &mut tenants);
            let Some(pool) = tenants.pool(tenant) else { return false };
            if !pool.over() {
                return false;
            }
            let Some((index, class)) = pool.victim() else { return false };
            if !self.judge((tenant, tenants.is_quorum(tenant)), pool, (index, class)) {
                return false;
            }
        }
        true
    }

    /// Makes room for every tenant, after budgets shrank; what that leaves over, [`Memory::trim_on`] does.
    pub(crate) fn trim(&self) {
        self.trim_some(STEPS);
    }

    /// Divides the budgets by what is in use now, and begins to evict where one is exceeded. Call it after replicas have grown
    /// or shrunk, with no partition locked.
    pub(crate) fn rebalance(&self) {
        self.tenants.rebalance();
        let table = self.tenants.load();
        if table.ids().filter_map(|tenant| table.pool(tenant)).any(|pool| pool.over() && pool.has_victims()) {
            self.trim_some(AT_ONCE);
        }
    }

    /// Whether more room can be made at once.
    fn trim_some(&self, steps: usize) -> bool {
        let (mut beyond, mut goes_on) = (false, false);
        for tenant in self.tenants() {
            goes_on |= self.evict_some(tenant, steps);
            beyond |= self.tenants.load().pool(tenant).is_some_and(|pool| pool.over());
        }
        self.beyond.store(beyond, Relaxed);
        goes_on
    }

    /// Goes on where the last trim stopped. Otherwise whoever is beyond a budget is in the middle of a write and makes
    /// its own room: two who do that at once may evict one key too many. Whether there is more to do at once.
    pub(crate) fn trim_on(&self) -> bool {
        self.beyond.load(Relaxed) && self.trim_some(TRIM_STEPS)
    }

    /// Lets a partition evaluate its next candidate. Returns false if it stays locked. A partition that has to stay as it is,
    /// or has no keyspace on this pool any more, is taken out of the pool's table, so that others are asked.
    fn judge(
        &self,
        (tenant, is_quorum): (TenantId, bool),
        pool: &Arc<Pool>,
        (index, class): (usize, usize),
    ) -> bool {
        let Some(partition) = self.partitions.all().get(index) else { return false };
        let Some(mut guarded) = partition.lock_unless_busy() else { return false };
        let (now, rng) = (self.partitions.now(), guarded.random());
        let backed = |known: &Arc<Pool>| Arc::ptr_eq(known, pool);
        if guarded.is_stopped() {
            guarded.is_withdrawn = true;
            self.beyond.store(true, Relaxed);
            pool.withdraw(index);
            return true;
        }
        match &mut guarded.replica {
            Some(copy) if copy.leading().is_some() && copy.pools.get(tenant).is_some_and(backed) => {
                let mut ledger = self.replication.ledger(copy);
                let (shard, cx) = copy.on(tenant, pool, now, rng);
                let evicted = shard.evict(&cx, class, &mut ledger);
                if !planted::active(Bug::EvictionUntold) {
                    let occasion = ChangeOrigin { tenant, is_quorum, at_us: now.mono_us };
                    self.replication.deliver(partition.id, copy, occasion, &ledger);
                }
                if let Evicted::Key { key, .. } = evicted
                    && self.partitions.probe.is_watching()
                {
                    self.partitions.probe.event(Event::Evicted { key: key.to_vec() });
                }
            }
            _ => pool.withdraw(index),
        }
        true
    }
}
