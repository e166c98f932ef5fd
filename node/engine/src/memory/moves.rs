//! Admission control for replicas that move to this node. A full sync starts only if the partition fits into the budgets of
//! its tenants, beside the syncs that are under way.

use super::{table::Table, tenancy::Memory};
use predis_policy::PolicyKind;
use predis_shard::Shard;
use predis_types::{PartitionId, TenantId, lock};
use std::collections::BTreeMap;

/// Under [`MoveEviction::WhenFull`], how long moves are blocked first, in microseconds. A node that was only paused is back by
/// then, and nothing has to be evicted for it.
const BLOCKED_US: u64 = 10_000_000;

/// Primaries ask several times a second. After this long without a request, no move is blocked any more.
const UNASKED_US: u64 = 2_000_000;

/// A tenant whose writes have evicted within this time is a full cache.
const EVICTING_US: u64 = 300_000_000;

/// Whether keys may be evicted to make room for a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MoveEviction {
    /// No: the move waits.
    #[default]
    Never,
    /// Only those of a tenant whose own writes evict. A full cache could never restore its replication factor otherwise.
    WhenFull,
    /// Those of every tenant whose policy evicts.
    Always,
}

/// The full syncs to this node.
#[derive(Default)]
pub(super) struct Moves {
    eviction: MoveEviction,
    /// By partition and tenant: the size of the whole replica, and how much of it is here, in bytes.
    reserved: BTreeMap<PartitionId, BTreeMap<TenantId, (u64, u64)>>,
    /// When a replica first did not fit, and when one last did not, in microseconds.
    blocked_us: Option<(u64, u64)>,
}

impl Moves {
    /// The bytes that the syncs under way will still bring.
    fn outstanding(&self, tenant: TenantId) -> u64 {
        let sizes = self.reserved.values().filter_map(|tenants| tenants.get(&tenant));
        sizes.map(|(whole, here)| whole.saturating_sub(*here)).sum()
    }

    fn may_evict(&self, table: &Table, tenant: TenantId, blocked_for_us: u64, now_us: u64) -> bool {
        let evicts = table.terms(tenant).is_some_and(|(policy, _)| policy != PolicyKind::Noeviction);
        let is_full = table.evicted_us(tenant) > now_us.saturating_sub(EVICTING_US);
        match self.eviction {
            MoveEviction::Never => false,
            MoveEviction::WhenFull => evicts && is_full && blocked_for_us >= BLOCKED_US,
            MoveEviction::Always => evicts,
        }
    }
}

impl Memory {
    /// Sets whether keys may be evicted to make room for a replica.
    pub fn set_move_eviction(&self, eviction: MoveEviction) {
        lock(&self.moves).eviction = eviction;
    }

    /// Reserves memory for a full sync, or returns false. `replaced` gives a tenant's bytes that the sync will free.
    pub(crate) fn reserve(
        &self,
        id: PartitionId,
        sizes: &[(TenantId, u64)],
        replaced: impl Fn(TenantId) -> u64,
    ) -> bool {
        let (table, now_us) = (self.tenants.load(), self.partitions.clock.mono_us());
        let mut moves = lock(&self.moves);
        let since_us = moves
            .blocked_us
            .filter(|(_, last_us)| now_us < last_us + UNASKED_US)
            .map(|(since_us, _)| since_us);
        for &(tenant, bytes) in sizes {
            let Some(share) = table.share(tenant) else { continue };
            let used = (share.primaries + share.replicas + moves.outstanding(tenant))
                .saturating_sub(replaced(tenant));
            let free = share.total.saturating_sub(used);
            if bytes <= free {
                continue;
            }
            moves.blocked_us = Some((since_us.unwrap_or(now_us), now_us));
            if bytes > share.total
                || !moves.may_evict(&table, tenant, now_us - since_us.unwrap_or(now_us), now_us)
            {
                if since_us.is_none() {
                    tracing::warn!(partition = id.0, %tenant, bytes, free, "a replica does not fit into this node's memory, so its full sync waits");
                }
                return false;
            }
        }
        moves.reserved.insert(id, sizes.iter().map(|&(tenant, bytes)| (tenant, (bytes, 0))).collect());
        true
    }

    /// Notes how much of a reserved replica has arrived.
    pub(crate) fn note_arrived(&self, id: PartitionId, shard: &Shard) {
        for (tenant, (_, here)) in lock(&self.moves).reserved.get_mut(&id).into_iter().flatten() {
            *here = shard.stats(*tenant).cost;
        }
    }

    /// Ends a partition's reservation, if it has one.
    pub(crate) fn release(&self, id: PartitionId) {
        lock(&self.moves).reserved.remove(&id);
    }
}
