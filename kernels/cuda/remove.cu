// remove: takes records off the table. Their bytes stay until something else is put there. No address is named twice.
#include "table.cuh"

KERNEL predis_remove(Table table, u32 count, const u32* addresses) {
    if (thread_item() >= count) return;
    const u32 address = addresses[thread_item()];
    const u64 hash = hash_record(table, head_at(table, address));
    const Listing listing = exchange(table, hash, digest_of(hash), address, 0);
    if (listing.bucket) {
        atomicAnd(&listing.bucket->digests.words[listing.way / 4], ~(0xffu << listing.way % 4 * 8));
        count_spills(table, hash, listing, ~0u);
    } else {
        atomicAdd(table.unlisted, ~0u);
    }
}
