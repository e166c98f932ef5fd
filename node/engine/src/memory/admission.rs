//! Admission control for replicas that move to this node. A full sync starts only if the partition fits into the budgets of
//! its tenants, in addition to the syncs that are already in progress.

use super::{Memory, table::TenantTable};
use predis_shard::Shard;
use predis_types::{PartitionId, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};

/// How long full syncs must have been blocked before [`MoveEviction::WhenFull`] allows eviction, in microseconds. A node
/// that was only paused is back by then, so nothing is evicted to replace its replicas.
const EVICTION_DELAY_US: u64 = 10_000_000;

/// Full syncs no longer count as blocked after this long without a request that did not fit, in microseconds. A blocked
/// primary retries several times a second.
const BLOCKED_RESET_US: u64 = 2_000_000;

/// A tenant is evicting anyway if one of its writes has caused an eviction within this time, in microseconds.
const RECENT_EVICTION_US: u64 = 5_000_000;

/// A full cache admits no further sync while it exceeds its budget by the budget divided by this number. Syncs then advance
/// only as fast as keys are evicted, and stop if a `volatile-` policy runs out of keys to evict.
const EVICTION_BACKLOG_DIVISOR: u64 = 16;

/// A tenant's only replica on a node may exceed the budget by the budget divided by this number. A full partition is slightly
/// over its budget, by the last write that was admitted, and could otherwise never get a new replica.
const OVERSHOOT_DIVISOR: u64 = 50;

/// The same for a tenant that never evicts. Its partition can stay further over the budget, after a large value or a script,
/// and admitting it costs no keys.
const NOEVICTION_OVERSHOOT_DIVISOR: u64 = 8;

/// Outdated replicas are given up when less than the budget divided by this number is free, so that they never cause an eviction.
const SPARE_DIVISOR: u64 = 8;

/// Controls whether keys may be evicted to free memory for a replica that moves to this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MoveEviction {
    /// No keys are evicted. The full sync waits until it fits.
    #[default]
    Never,
    /// Keys are evicted only from full caches, which could otherwise never regain their replicas or be upgraded.
    WhenFull {
        /// The partitions whose syncs justify eviction, each with the microseconds for which it must wait first.
        required: BTreeMap<PartitionId, u64>,
        /// Whether other syncs may evict too, as long as the tenant's writes are causing evictions. Those writes would take
        /// any memory that a waiting sync could use.
        allows_rebalancing: bool,
    },
    /// Keys are evicted from any tenant whose policy allows eviction.
    Always,
}

impl MoveEviction {
    fn required(&self) -> Option<&BTreeMap<PartitionId, u64>> {
        match self {
            MoveEviction::WhenFull { required, .. } => Some(required),
            MoveEviction::Never | MoveEviction::Always => None,
        }
    }
}

/// The memory that is reserved for one tenant's keys in one full sync.
struct Reservation {
    /// The size of the tenant's keys in the complete replica.
    total_bytes: u64,
    /// The size of the keys that have arrived so far.
    received_bytes: u64,
}

/// A period in which full syncs did not fit. The times are in microseconds.
#[derive(Clone, Copy)]
struct BlockedPeriod {
    /// When the first request did not fit.
    since_us: u64,
    /// When the latest request did not fit.
    last_us: u64,
}

/// The admission state of the full syncs to this node.
#[derive(Default)]
pub(super) struct SyncAdmission {
    eviction: MoveEviction,
    full_caches: BTreeSet<TenantId>,
    /// When the wait of each required partition ends, in microseconds.
    due_us: BTreeMap<PartitionId, u64>,
    /// The reservations of the syncs in progress.
    reservations: BTreeMap<PartitionId, BTreeMap<TenantId, Reservation>>,
    /// The most recent period in which syncs did not fit, which may have ended.
    blocked: Option<BlockedPeriod>,
    machine_bytes: Option<u64>,
}

impl SyncAdmission {
    /// Returns the bytes that the syncs in progress have yet to deliver for a tenant.
    fn outstanding_bytes(&self, tenant: TenantId) -> u64 {
        let reservations = self.reservations.values().filter_map(|tenants| tenants.get(&tenant));
        reservations
            .map(|reservation| reservation.total_bytes.saturating_sub(reservation.received_bytes))
            .sum()
    }

    /// Returns true if a tenant's keys may be evicted for the sync of a partition, which does not fit beside `used_bytes`.
    fn may_evict(
        &self,
        table: &TenantTable,
        id: PartitionId,
        tenant: TenantId,
        used_bytes: u64,
        now_us: u64,
    ) -> bool {
        let Some(split) = table.budget_split(tenant).filter(|_| table.can_evict(tenant)) else {
            return false;
        };
        match self.eviction {
            MoveEviction::Never => false,
            MoveEviction::Always => true,
            MoveEviction::WhenFull { allows_rebalancing, .. } => {
                let has_waited =
                    self.blocked.is_some_and(|period| now_us >= period.since_us + EVICTION_DELAY_US);
                let is_due = self.due_us.get(&id).is_some_and(|due_us| now_us >= *due_us);
                let is_evicting = table.last_eviction_us(tenant) > now_us.saturating_sub(RECENT_EVICTION_US);
                self.full_caches.contains(&tenant)
                    && has_waited
                    && (is_due || (allows_rebalancing && is_evicting))
                    && used_bytes.saturating_sub(split.total) <= split.total / EVICTION_BACKLOG_DIVISOR
            }
        }
    }
}

impl Memory {
    /// Sets whether keys may be evicted to free memory for a replica that moves to this node. A required partition keeps
    /// the time that it has waited, unless the length of its wait changes.
    pub fn set_move_eviction(&self, eviction: MoveEviction) {
        let now_us = self.partitions.clock.mono_us();
        let mut admission = lock(&self.admission);
        let due_us = eviction.required().into_iter().flatten().map(|(id, wait_us)| {
            let is_unchanged =
                admission.eviction.required().and_then(|before| before.get(id)) == Some(wait_us);
            (*id, admission.due_us.get(id).copied().filter(|_| is_unchanged).unwrap_or(now_us + wait_us))
        });
        admission.due_us = due_us.collect();
        admission.eviction = eviction;
    }

    /// Sets the tenants to which [`MoveEviction::WhenFull`] applies.
    pub fn set_full_caches(&self, tenants: BTreeSet<TenantId>) {
        lock(&self.admission).full_caches = tenants;
    }

    /// Returns when one of the tenant's writes last caused an eviction on this node, in microseconds rounded up to the next
    /// second, or 0 if none has.
    pub fn last_eviction_us(&self, tenant: TenantId) -> u64 {
        self.tenants.load().last_eviction_us(tenant)
    }

    /// Returns how many full syncs this process has admitted at the cost of evicting the tenant's keys.
    pub fn evicting_syncs(&self, tenant: TenantId) -> u64 {
        lock(&self.counters).of(tenant).evicting_syncs
    }

    /// Reserves memory for the full sync of a partition whose tenants have the given `sizes` in bytes. Returns false if the
    /// sync has to wait. `replaced_bytes` returns the memory that the sync will free for a tenant by replacing a retained
    /// replica.
    pub(crate) fn reserve_for_sync(
        &self,
        id: PartitionId,
        sizes: &[(TenantId, u64)],
        replaced_bytes: impl Fn(TenantId) -> u64,
    ) -> bool {
        let table = self.tenants.load();
        let now_us = self.partitions.clock.mono_us();
        let mut admission = lock(&self.admission);
        let ongoing = admission.blocked.filter(|period| now_us < period.last_us + BLOCKED_RESET_US);
        let since_us = ongoing.map_or(now_us, |period| period.since_us);
        let mut evicting = Vec::new();
        for &(tenant, bytes) in sizes {
            // A tenant with an unlimited budget always fits.
            let Some(split) = table.budget_split(tenant) else { continue };
            let replaced = replaced_bytes(tenant);
            let used = (split.primaries + split.replicas + admission.outstanding_bytes(tenant))
                .saturating_sub(replaced);
            let free = split.total.saturating_sub(used);
            let divisor =
                if table.can_evict(tenant) { OVERSHOOT_DIVISOR } else { NOEVICTION_OVERSHOOT_DIVISOR };
            let overshoot = if used == 0 { split.total / divisor } else { 0 };
            // A full node is slightly over its budget, but can still afford a sync that frees as much as it takes.
            if bytes <= replaced || bytes <= free.saturating_add(overshoot) {
                continue;
            }
            admission.blocked = Some(BlockedPeriod { since_us, last_us: now_us });
            // Eviction cannot help a replica that is larger than the whole budget.
            if bytes > split.total || !admission.may_evict(&table, id, tenant, used, now_us) {
                // Primaries keep retrying, so only the first rejection of a period is logged.
                if ongoing.is_none() {
                    tracing::warn!(partition = id.0, %tenant, bytes, free, "a replica does not fit into this node's memory, so its full sync waits");
                }
                return false;
            }
            evicting.push(tenant);
        }
        let reservations = sizes
            .iter()
            .map(|&(tenant, total_bytes)| (tenant, Reservation { total_bytes, received_bytes: 0 }));
        admission.reservations.insert(id, reservations.collect());
        drop(admission);
        for tenant in evicting {
            lock(&self.counters).by_tenant.entry(tenant).or_default().evicting_syncs += 1;
        }
        true
    }

    /// Sets the size of the machine's memory, which is all that bounds a node without a limit.
    pub fn set_machine_bytes(&self, bytes: Option<u64>) {
        lock(&self.admission).machine_bytes = bytes;
    }

    /// Returns true if the full sync into `shard` can continue while the replica that it replaces stays in memory.
    pub(crate) fn has_spare_memory(&self, shard: &Shard) -> bool {
        let table = self.tenants.load();
        let admission = lock(&self.admission);
        shard.tenants().all(|tenant| match table.budget_split(tenant) {
            Some(split) => {
                let needed = split.primaries + split.replicas + admission.outstanding_bytes(tenant);
                needed <= split.total - split.total / SPARE_DIVISOR
            }
            // The node does not know what else runs on the machine.
            None => admission.machine_bytes.is_none_or(|bytes| table.used_bytes() <= bytes / 2),
        })
    }

    /// Records how much of a partition's full sync has arrived in `shard`, so that those bytes are not counted twice.
    pub(crate) fn record_sync_progress(&self, id: PartitionId, shard: &Shard) {
        for (tenant, reservation) in lock(&self.admission).reservations.get_mut(&id).into_iter().flatten() {
            reservation.received_bytes = shard.stats(*tenant).cost;
        }
    }

    /// Releases the memory that is reserved for a partition's full sync, if there is any.
    pub(crate) fn release_reservation(&self, id: PartitionId) {
        lock(&self.admission).reservations.remove(&id);
    }
}
