// Devices, their primary contexts, and which context each host thread has current.
#include <unistd.h>

#include "driver.h"

// Without a destructor: callers' thread-local values may use the driver while their thread ends.
constexpr unsigned CONTEXT_DEPTH = 64;
static thread_local Context* context_stack[CONTEXT_DEPTH];
static thread_local unsigned context_depth;

Driver& driver() {
    // Never destroyed: threads may still call while the process exits.
    static Driver* const only = new Driver;
    return *only;
}

Context& current() { return *context_stack[context_depth - 1]; }

Result admit(const char* function, Needs needs) {
    TRY(fault_of_call(function));
    // A forked child cannot use the driver that its parent has initialized.
    if (driver().process && driver().process != getpid()) return NOT_INITIALIZED;
    if (needs == Needs::NOTHING) return SUCCESS;
    if (!driver().process) return NOT_INITIALIZED;
    if (needs == Needs::INIT) return SUCCESS;
    if (!context_depth) return INVALID_CONTEXT;
    TRY(check_captures(function));
    return current().retained ? current().error : CONTEXT_IS_DESTROYED;
}

static Result check_device(int device) { return device >= 0 && device < settings().devices ? SUCCESS : INVALID_DEVICE; }

static Result check_context(const Context* context) {
    for (const Context& known : driver().contexts) {
        if (&known == context) return SUCCESS;
    }
    return INVALID_CONTEXT;
}

API cuInit(unsigned flags) {
    ENTER(NOTHING);
    if (flags) return INVALID_VALUE;
    if (!settings().devices) return NO_DEVICE;
    driver().process = getpid();
    return SUCCESS;
}

API cuDriverGetVersion(int* version) {
    ENTER(NOTHING);
    return give(version, settings().version);
}

API cuDeviceGetCount(int* count) {
    ENTER(INIT);
    return give(count, settings().devices);
}

API cuDeviceGet(int* device, int ordinal) {
    ENTER(INIT);
    TRY(check_device(ordinal));
    return give(device, ordinal);
}

API cuDeviceGetName(char* name, int bytes, int device) {
    ENTER(INIT);
    TRY(check_device(device));
    if (!name || bytes <= 0) return INVALID_VALUE;
    snprintf(name, bytes, "emulated");
    return SUCCESS;
}

API cuDeviceGetAttribute(int* value, int attribute, int device) {
    enum { WARP_SIZE = 10, PROCESSORS = 16, MAPS_HOST = 19, COMPUTE_MODE = 20, UNIFIED = 41, MAJOR = 75, MINOR = 76 };
    ENTER(INIT);
    TRY(check_device(device));
    switch (attribute) {
        case WARP_SIZE: return give(value, 32);
        case PROCESSORS:
        case MAPS_HOST:
        case UNIFIED: return give(value, 1);
        case COMPUTE_MODE: return give(value, 0);
        case MAJOR: return give(value, settings().capability / 10);
        case MINOR: return give(value, settings().capability % 10);
        default: return INVALID_VALUE;
    }
}

API cuDeviceGetPCIBusId(char* address, int bytes, int device) {
    ENTER(INIT);
    TRY(check_device(device));
    if (!address || bytes <= 0) return INVALID_VALUE;
    return snprintf(address, bytes, "0000:%02X:00.0", FIRST_BUS + device) < bytes ? SUCCESS : INVALID_VALUE;
}

API cuDeviceGetByPCIBusId(int* device, const char* address) {
    ENTER(INIT);
    if (!address) return INVALID_VALUE;
    TRY(check_device(device_at(address)));
    return give(device, device_at(address));
}

API cuDevicePrimaryCtxRetain(Context** out, int device) {
    ENTER(INIT);
    TRY(check_device(device));
    Context& context = driver().contexts[device];
    TRY(give(out, &context));
    if (!context.retained++) context.streams[DEFAULT_STREAM] = {};
    return SUCCESS;
}

API cuDevicePrimaryCtxRelease_v2(int device) {
    ENTER(INIT);
    TRY(check_device(device));
    Context& context = driver().contexts[device];
    if (!context.retained) return INVALID_CONTEXT;
    if (--context.retained) return SUCCESS;
    free_all(context);
    context = {};
    return SUCCESS;
}

API cuCtxSetCurrent(Context* context) {
    ENTER(INIT);
    if (context) TRY(check_context(context));
    if (context_depth) context_depth--;
    if (context) context_stack[context_depth++] = context;
    return SUCCESS;
}

API cuCtxGetCurrent(Context** context) {
    ENTER(INIT);
    return give(context, context_depth ? &current() : nullptr);
}

API cuStreamGetCtx(Handle stream, Context** out) {
    constexpr Handle PER_THREAD_STREAM = 2;
    ENTER(INIT);
    if (stream <= PER_THREAD_STREAM) return context_depth ? give(out, &current()) : INVALID_CONTEXT;
    for (Context& context : driver().contexts) {
        if (context.streams.count(stream)) return give(out, &context);
    }
    return INVALID_HANDLE;
}

API cuCtxPushCurrent_v2(Context* context) {
    ENTER(INIT);
    TRY(check_context(context));
    if (context_depth == CONTEXT_DEPTH) return OUT_OF_MEMORY;
    context_stack[context_depth++] = context;
    return SUCCESS;
}

API cuCtxPopCurrent_v2(Context** context) {
    ENTER(INIT);
    if (!context_depth) return INVALID_CONTEXT;
    if (context) *context = &current();
    context_depth--;
    return SUCCESS;
}

API cuCtxSynchronize() {
    ENTER(CONTEXT);
    return finish_all();
}

API predis_emulator_usage(const char* function, int device, Usage* usage) {
    constexpr uint64_t SAMPLE_NS = 100'000'000;
    const std::lock_guard<std::mutex> held(driver().lock);
    if (health() == Health::BROKEN) return NVML_GPU_IS_LOST;
    TRY(fault_of(function));
    if (!usage) return NVML_SUCCESS;
    if (check_device(device)) return NVML_NOT_FOUND;
    Context& context = driver().contexts[device];
    if (const uint64_t passed = now_ns() - context.sampled_ns; passed >= SAMPLE_NS) {
        // Rounded up, so that any work shows.
        context.busy_percent = (context.busy_ns * 100 + passed - 1) / passed;
        context.busy_ns = 0;
        context.sampled_ns += passed;
    }
    *usage = {settings().memory, context.used_bytes, context.busy_percent};
    return NVML_SUCCESS;
}
