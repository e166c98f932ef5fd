// expire: sets when records expire. No address is named twice.
#include "table.cuh"

struct Expiry {
    u64 address;
    u64 at_ms;
};

KERNEL predis_expire(Table table, u32 count, const Expiry* expiries) {
    if (thread_item() >= count) return;
    const Expiry expiry = expiries[thread_item()];
    head_at(table, (u32)expiry.address)->expire_at_ms = expiry.at_ms;
}
