//! Copies the access profiles of a primary's keys to a replica, which sees none of the reads.
//!
//! A record is a key's hash in 8 little-endian bytes, followed by its [`AccessProfile`].

use predis_policy::{AccessProfile, Entries as _, EntryInfo as _, PolicyClock};
use predis_types::TenantId;

use crate::effect::NoJournal;
use crate::{Context, Shard};

const HASH_BYTES: usize = size_of::<u64>();

impl Shard {
    /// The size of one key's record.
    pub const PROFILE_RECORD_BYTES: usize = HASH_BYTES + AccessProfile::BYTES;

    /// Appends the records of a few hundred keys to `out`, beginning at the hash `from`. Returns where to continue, or `None`
    /// after the tenant's last key. `clock` must belong to the pool that the keys are in.
    pub fn export_profiles(
        &self,
        tenant: TenantId,
        from: u64,
        clock: PolicyClock,
        out: &mut Vec<u8>,
    ) -> Option<u64> {
        let (entries, next) = self.tenants.get(tenant)?.data().walk(from);
        for (rank, entry) in entries {
            out.extend(entry.hash().to_le_bytes());
            out.extend(
                AccessProfile { history: clock.history(rank), miss_cost: entry.miss_cost() }.to_bytes(),
            );
        }
        next
    }

    /// Applies the records of [`Shard::export_profiles`]. Skips keys that do not exist.
    pub fn import_profiles(&mut self, cx: &Context<'_>, records: &[u8]) {
        let (records, _) = records.as_chunks::<{ Shard::PROFILE_RECORD_BYTES }>();
        let records = records.iter().filter_map(|record| record.split_first_chunk());
        self.with_store_at(cx, self.time_ms(), (&mut NoJournal, true), |store| {
            for (hash, profile) in records {
                let hash = u64::from_le_bytes(*hash);
                let found =
                    store.keyspace.data().find_by_hash(hash).zip(AccessProfile::decode_all(profile).next());
                let Some((at, profile)) = found else { continue };
                store.keyspace.restore_history(&store.cx, (hash, at), profile.history);
                // A miss cost that has arrived with a write may be newer than this one.
                if store.entry(at).miss_cost().is_empty() && !profile.miss_cost.is_empty() {
                    store.keyspace.set_miss_cost(&store.cx, hash, at, profile.miss_cost);
                }
            }
        });
    }
}
