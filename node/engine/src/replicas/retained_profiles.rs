//! Exports and imports the access profiles of retained replicas, for storage that has no record of reads.
//!
//! A section has a partition in 2 bytes, a tenant in 4, the size of its records in 4, and those records. All are little-endian.

use super::Replicas;
use predis_types::{PartitionId, TenantId, lock};

impl Replicas {
    /// Returns the access profiles of all retained keys.
    pub fn export_retained_profiles(&self) -> Vec<u8> {
        let mut sections = Vec::new();
        let mut records = Vec::new();
        for (id, retained) in lock(&self.retained).iter() {
            let replica = &retained.replica;
            let clock_of = replica.pools.clocks(self.partitions.clock.mono_us());
            for (tenant, clock) in
                replica.shard.tenants().filter_map(|tenant| Some((tenant, clock_of(tenant)?)))
            {
                let mut next = Some(0);
                while let Some(from) = next {
                    next = replica.shard.export_profiles(tenant, from, clock, &mut records);
                    sections.extend(id.0.to_le_bytes());
                    sections.extend(tenant.0.to_le_bytes());
                    sections.extend((records.len() as u32).to_le_bytes());
                    sections.append(&mut records);
                }
            }
        }
        sections
    }

    /// Applies the result of [`Replicas::export_retained_profiles`]. Skips keys that do not exist.
    pub fn import_retained_profiles(&self, mut sections: &[u8]) {
        while let Some((id, tenant, records)) = take_section(&mut sections) {
            if let Some(retained) = lock(&self.retained).get_mut(&id) {
                self.memory.import_profiles_into(&mut retained.replica, tenant, records);
            }
        }
    }
}

fn take_section<'s>(sections: &mut &'s [u8]) -> Option<(PartitionId, TenantId, &'s [u8])> {
    let (partition, rest) = sections.split_first_chunk()?;
    let (tenant, rest) = rest.split_first_chunk()?;
    let (size_bytes, rest) = rest.split_first_chunk()?;
    let (records, rest) = rest.split_at_checked(u32::from_le_bytes(*size_bytes) as usize)?;
    *sections = rest;
    Some((PartitionId(u16::from_le_bytes(*partition)), TenantId(u32::from_le_bytes(*tenant)), records))
}
