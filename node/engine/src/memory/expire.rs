//! The housekeeping step: keys whose time has come go, though nobody asks for them; budgets that shrank are kept, and policies
//! that changed are taken up.
//!
//! Called now and then by a task of the node; does not know how often.

use super::tenancy::Memory;
use crate::{
    partitions::{LocalReplica, Partition},
    replication::ChangeOrigin,
};
use predis_types::{TenantId, lock};

/// What one step did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// How many keys it removed.
    pub removed: usize,
    /// When the next key expires, by the steady time; in the past when work is left.
    /// `None`: none does.
    pub next_due_ms: Option<u64>,
}

impl Memory {
    /// Has [`Memory::expire`] pass these tenants over, and no others.
    pub fn pause_expiry(&self, tenants: impl Iterator<Item = TenantId>) {
        *lock(&self.paused) = tenants.collect();
    }

    /// Removes up to `limit_per_shard` expired keys of each tenant in each shard, earliest first, one partition
    /// locked at a time, none at a limit of 0; then evicts what a budget that shrank has left over. Before that, keys are
    /// put under policies that were changed.
    pub fn expire(&self, limit_per_shard: usize) -> Expiry {
        let mut step = Expiry::default();
        if self.catch_up() {
            step.note(0);
        }
        if limit_per_shard > 0 {
            for partition in self.partitions.all() {
                self.expire_in(partition, limit_per_shard, &mut step);
            }
        }
        if self.trim_on() {
            step.note(0);
        }
        step
    }

    fn expire_in(&self, partition: &Partition, limit: usize, step: &mut Expiry) {
        let Some(mut guarded) = partition.lock_unless_busy() else { return };
        self.republish(&mut guarded);
        let Some(first_ms) = guarded.own().and_then(|copy| copy.shard.first_expiry_ms()) else { return };
        if first_ms >= self.partitions.now().told.steady_ms {
            step.note(first_ms);
            return;
        }
        let rng = guarded.random();
        let Some(copy) = guarded.own() else { return };
        let tenants = self.tenants.load();
        for (tenant, due_ms) in due(copy) {
            let now = self.partitions.now();
            let Some(pool) = tenants.pool(tenant).filter(|_| !lock(&self.paused).contains(&tenant)) else {
                continue;
            };
            if due_ms >= now.told.steady_ms {
                step.note(due_ms);
                continue;
            }
            let mut ledger = self.replication.ledger(copy);
            let (shard, cx) = copy.on(tenant, pool, now, rng);
            step.removed += shard.expire(&cx, limit, &mut ledger);
            if let Some(next) = shard.next_expiry_ms(tenant) {
                step.note(next);
            }
            let occasion = ChangeOrigin { tenant, is_quorum: tenants.is_quorum(tenant), at_us: now.mono_us };
            self.replication.deliver(partition.id, copy, occasion, &ledger);
        }
        copy.shard.look_for_expiries();
    }
}

impl Expiry {
    fn note(&mut self, due_ms: u64) {
        self.next_due_ms = Some(self.next_due_ms.map_or(due_ms, |before| before.min(due_ms)));
    }
}

/// When each tenant's next key expires.
fn due(copy: &LocalReplica) -> Vec<(TenantId, u64)> {
    let shard = &copy.shard;
    shard.tenants().filter_map(|tenant| Some((tenant, shard.next_expiry_ms(tenant)?))).collect()
}
