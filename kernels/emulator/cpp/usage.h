// What the emulated NVML asks of the emulated driver.
#pragma once
#include <cstdint>
#include <cstdio>

#define API extern "C" __attribute__((visibility("default"))) int

enum { NVML_SUCCESS, NVML_UNINITIALIZED, NVML_INVALID_ARGUMENT, NVML_NOT_FOUND = 6, NVML_GPU_IS_LOST = 15 };

// Of this process alone.
struct Usage {
    uint64_t total_bytes, used_bytes;
    unsigned busy_percent;
};

// Gives NVML's code for a call of `function`. A null `usage` asks for faults alone.
API predis_emulator_usage(const char* function, int device, Usage* usage);

// Device 0 is on this bus; the letter shows up callers that take the number for decimal.
constexpr int FIRST_BUS = 0x1a;

// The ordinal that a PCI address stands for, or a negative number.
inline int device_at(const char* address) {
    unsigned domain, bus, slot, function = 0;
    if (sscanf(address, "%x:%x:%x.%x", &domain, &bus, &slot, &function) < 3) {
        domain = 0;
        if (sscanf(address, "%x:%x.%x", &bus, &slot, &function) < 3) return -1;
    }
    return domain || slot || function ? -1 : (int)(bus - FIRST_BUS);
}
