//! Admission control for replicas that move to this node. A full sync starts only if the partition fits into the budgets of
//! its tenants, in addition to the syncs that are already in progress.

use super::{Memory, table::TenantTable};
use predis_shard::Shard;
use predis_types::{PartitionId, TenantId, lock};
use std::collections::BTreeMap;

/// How long full syncs must have been blocked before [`MoveEviction::WhenFull`] allows eviction, in microseconds. A node
/// that was only paused is back by then, so nothing is evicted to replace its replicas.
const EVICTION_DELAY_US: u64 = 10_000_000;

/// Full syncs no longer count as blocked after this long without a request that did not fit, in microseconds. A blocked
/// primary retries several times a second.
const BLOCKED_RESET_US: u64 = 2_000_000;

/// A tenant counts as a full cache if one of its writes has caused an eviction within this time, in microseconds.
const RECENT_EVICTION_US: u64 = 300_000_000;

/// A tenant's only replica on a node may exceed the budget by the budget divided by this number. A full partition is slightly
/// over its budget, by the last write that was admitted, and could otherwise never get a new replica.
const OVERSHOOT_DIVISOR: u64 = 50;

/// The same for a tenant that never evicts. Its partition can stay further over the budget, after a large value or a script,
/// and admitting it costs no keys.
const NOEVICTION_OVERSHOOT_DIVISOR: u64 = 8;

/// Controls whether keys may be evicted to free memory for a replica that moves to this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MoveEviction {
    /// No keys are evicted. The full sync waits until it fits.
    #[default]
    Never,
    /// Keys are evicted only from tenants whose own writes already cause evictions. A full cache could otherwise never
    /// restore its replication factor.
    WhenFull,
    /// Keys are evicted from any tenant whose policy allows eviction.
    Always,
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
    /// The reservations of the syncs in progress.
    reservations: BTreeMap<PartitionId, BTreeMap<TenantId, Reservation>>,
    /// The most recent period in which syncs did not fit, which may have ended.
    blocked: Option<BlockedPeriod>,
}

impl SyncAdmission {
    /// Returns the bytes that the syncs in progress have yet to deliver for a tenant.
    fn outstanding_bytes(&self, tenant: TenantId) -> u64 {
        let reservations = self.reservations.values().filter_map(|tenants| tenants.get(&tenant));
        reservations
            .map(|reservation| reservation.total_bytes.saturating_sub(reservation.received_bytes))
            .sum()
    }

    /// Returns true if a tenant's keys may be evicted for a sync, given that syncs have been blocked for `blocked_for_us`.
    fn may_evict(&self, table: &TenantTable, tenant: TenantId, blocked_for_us: u64, now_us: u64) -> bool {
        let can_evict = table.can_evict(tenant);
        let is_full = table.last_eviction_us(tenant) > now_us.saturating_sub(RECENT_EVICTION_US);
        match self.eviction {
            MoveEviction::Never => false,
            MoveEviction::WhenFull => can_evict && is_full && blocked_for_us >= EVICTION_DELAY_US,
            MoveEviction::Always => can_evict,
        }
    }
}

impl Memory {
    /// Sets whether keys may be evicted to free memory for a replica that moves to this node.
    pub fn set_move_eviction(&self, eviction: MoveEviction) {
        lock(&self.admission).eviction = eviction;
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
        for &(tenant, bytes) in sizes {
            // A tenant with an unlimited budget always fits.
            let Some(split) = table.budget_split(tenant) else { continue };
            let used = (split.primaries + split.replicas + admission.outstanding_bytes(tenant))
                .saturating_sub(replaced_bytes(tenant));
            let free = split.total.saturating_sub(used);
            let divisor =
                if table.can_evict(tenant) { OVERSHOOT_DIVISOR } else { NOEVICTION_OVERSHOOT_DIVISOR };
            let overshoot = if used == 0 { split.total / divisor } else { 0 };
            if bytes <= free.saturating_add(overshoot) {
                continue;
            }
            admission.blocked = Some(BlockedPeriod { since_us, last_us: now_us });
            // Eviction cannot help a replica that is larger than the whole budget.
            if bytes > split.total || !admission.may_evict(&table, tenant, now_us - since_us, now_us) {
                // Primaries keep retrying, so only the first rejection of a period is logged.
                if ongoing.is_none() {
                    tracing::warn!(partition = id.0, %tenant, bytes, free, "a replica does not fit into this node's memory, so its full sync waits");
                }
                return false;
            }
        }
        let reservations = sizes
            .iter()
            .map(|&(tenant, total_bytes)| (tenant, Reservation { total_bytes, received_bytes: 0 }));
        admission.reservations.insert(id, reservations.collect());
        true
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
