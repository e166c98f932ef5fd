// Memory that ends at a page which faults, and begins less than a page after another.
#pragma once
#include <sys/mman.h>
#include <unistd.h>

#include <cstdint>

namespace guarded {

constexpr size_t GUARD_BYTES = 1 << 20;

inline size_t round_up(size_t bytes, size_t to) { return (bytes + to - 1) / to * to; }
inline size_t in_pages(size_t bytes) { return round_up(bytes, getpagesize()); }

// Shares `file`, or is private if that is -1. Null if there is no room.
inline uint8_t* map(size_t bytes, int file = -1) {
    const size_t inner = in_pages(bytes), outer = inner + 2 * GUARD_BYTES;
    const int anonymous = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void* reserved = mmap(nullptr, outer, PROT_NONE, anonymous, -1, 0);
    if (reserved == MAP_FAILED) return nullptr;
    uint8_t* first = (uint8_t*)reserved + GUARD_BYTES;
    const int flags = MAP_FIXED | (file < 0 ? anonymous : MAP_SHARED);
    if (inner && mmap(first, inner, PROT_READ | PROT_WRITE, flags, file, 0) == MAP_FAILED) {
        munmap(reserved, outer);
        return nullptr;
    }
    return first + inner - bytes;
}

inline void unmap(void* start, size_t bytes) {
    munmap((uint8_t*)start + bytes - in_pages(bytes) - GUARD_BYTES, in_pages(bytes) + 2 * GUARD_BYTES);
}

}  // namespace guarded
