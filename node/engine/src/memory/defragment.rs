//! Defragmenting all copies on this node, a partition locked for one step at a time. Does not know when that pays.

use super::tenancy::Memory;

impl Memory {
    /// Copies what keys lie in into memory of the calling thread, wherever it `leaves` its address.
    pub fn defragment(&self, leaves: &dyn Fn(usize) -> bool) {
        for partition in self.partitions.all() {
            let tenants = partition.lock().replica.as_ref().map(|copy| copy.pools.tenants());
            for tenant in tenants.unwrap_or_default() {
                for step in 0.. {
                    let mut guarded = partition.lock();
                    if !guarded
                        .replica
                        .as_mut()
                        .is_some_and(|copy| copy.shard.defragment(tenant, step, leaves))
                    {
                        break;
                    }
                    drop(guarded);
                    // The lock is not fair: whoever waits for it would not get it.
                    std::thread::yield_now();
                }
            }
        }
    }
}
