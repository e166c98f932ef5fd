//! Defragmenting: what keys lie in is copied into new memory, so that the allocator's pages that held it become free.
//!
//! Nothing changes for commands, policies or replicas. Knows neither the allocator nor which addresses are worth leaving.

use bytes::Bytes;
use predis_types::TenantId;

use crate::data::Data;
use crate::entry::Apart;
use crate::shard::Shard;

/// Of how many blocks, segments and long strings one step copies at most.
const STEP: usize = 32;

/// A longer string has pages of its own.
const SHARING_BYTES: usize = 128 * 1024;

impl Shard {
    /// Copies what `leaves` names by its address, of a tenant's records, index and strings: the part that belongs to this
    /// step, counted from 0. Whether there is a next step.
    pub fn defragment(&mut self, tenant: TenantId, step: usize, leaves: &dyn Fn(usize) -> bool) -> bool {
        let Some(keyspace) = self.tenants.get_mut(tenant) else { return false };
        keyspace.defragment(step, leaves)
    }
}

impl Data {
    /// See [`Shard::defragment`].
    pub(crate) fn defragment(&mut self, step: usize, leaves: &dyn Fn(usize) -> bool) -> bool {
        let numbers = step * STEP..(step + 1) * STEP;
        for number in numbers.clone() {
            self.arena.reallocate(number, leaves);
            self.index.reallocate(number, leaves);
            // One with room to grow would cost less afterwards.
            if let Some(Apart::String { bytes, capacity_bytes }) = self.apart.get_mut(number as u32)
                && bytes.len() == *capacity_bytes
                && bytes.len() <= SHARING_BYTES
                && leaves(bytes.as_ptr().addr())
            {
                *bytes = Bytes::copy_from_slice(bytes);
            }
        }
        numbers.end < self.arena.blocks().max(self.index.prefixes()).max(self.apart.slots())
    }
}
