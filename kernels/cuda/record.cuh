// A key with its value in device memory, as `kernels/src/record.rs` writes it.
//
//   head 24 | key, zeros to a multiple of 8 | zeros to a multiple of 16 | value, zeros to a multiple of 16
#pragma once
#include "platform.cuh"

// An address counts units from the start of the arena; 0 is no address.
constexpr u64 UNIT_BYTES = 64;

struct alignas(8) Head {
    // The last millisecond in which it lives.
    u64 expire_at_ms;
    // Numbers the keys of one tenant in one partition, from one flush to the next; never 0.
    u32 space;
    u32 value_bytes;
    u32 tenant;
    u16 partition;
    u16 key_bytes;
};

INLINE u32 round_up(u32 bytes, u32 to) { return (bytes + to - 1) & ~(to - 1); }
INLINE const u64* key_of(const Head* head) { return (const u64*)(head + 1); }
INLINE u32 value_offset(const Head* head) { return round_up(sizeof(Head) + head->key_bytes, 16); }
INLINE u32 record_bytes(const Head* head) { return value_offset(head) + round_up(head->value_bytes, 16); }
