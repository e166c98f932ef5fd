// Seeded choices that are the same on every machine (SplitMix64).
#pragma once
#include <cstdint>

struct Random {
    uint64_t state;

    uint64_t next() {
        uint64_t word = state += 0x9e3779b97f4a7c15;
        word = (word ^ word >> 30) * 0xbf58476d1ce4e5b9;
        word = (word ^ word >> 27) * 0x94d049bb133111eb;
        return word ^ word >> 31;
    }
    uint32_t below(uint32_t bound) { return (next() >> 32) * bound >> 32; }
    bool one_in(uint32_t times) { return below(times) == 0; }
};
