// The emulated libnvidia-ml: utilisation and memory of the driver's devices. A handle is the ordinal plus one.
#include <atomic>

#include "usage.h"

struct Utilization {
    unsigned gpu, memory;
};

struct Memory {
    uint64_t total, free, used;
};

static std::atomic<bool> initialized;

static int ask(const char* function, uintptr_t handle, const void* out, Usage& usage) {
    if (!initialized) return NVML_UNINITIALIZED;
    if (!handle || !out) return NVML_INVALID_ARGUMENT;
    return predis_emulator_usage(function, handle - 1, &usage);
}

API nvmlInit_v2() {
    if (const int error = predis_emulator_usage(__func__, 0, nullptr)) return error;
    initialized = true;
    return NVML_SUCCESS;
}

API nvmlDeviceGetHandleByPciBusId_v2(const char* address, uintptr_t* handle) {
    const uintptr_t found = address ? device_at(address) + 1 : 0;
    Usage usage;
    if (const int error = ask(__func__, found, handle, usage)) return error;
    *handle = found;
    return NVML_SUCCESS;
}

API nvmlDeviceGetUtilizationRates(uintptr_t handle, Utilization* rates) {
    Usage usage;
    if (const int error = ask(__func__, handle, rates, usage)) return error;
    *rates = {usage.busy_percent, usage.busy_percent};
    return NVML_SUCCESS;
}

API nvmlDeviceGetMemoryInfo(uintptr_t handle, Memory* memory) {
    Usage usage;
    if (const int error = ask(__func__, handle, memory, usage)) return error;
    *memory = {usage.total_bytes, usage.total_bytes - usage.used_bytes, usage.used_bytes};
    return NVML_SUCCESS;
}
