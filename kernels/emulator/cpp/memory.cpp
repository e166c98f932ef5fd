// Device memory and pinned memory: allocation, sharing between processes, and copies.
#include "driver.h"
#include "guarded.h"

// CUDA promises addresses that are multiples of 256, and no more.
static size_t mapped_bytes(size_t bytes) { return guarded::round_up(bytes, 256); }

// Only both ends, so that a big arena costs nothing until it is used.
static void poison(Address start, size_t bytes) {
    const size_t end_bytes = std::min<size_t>(bytes, 256 << 10);
    memset((void*)start, 0xa5, end_bytes);
    memset((void*)(start + bytes - end_bytes), 0xa5, end_bytes);
}

static Result allocate(Address* out, Kind kind, size_t bytes, int file) {
    const Address start = (Address)guarded::map(mapped_bytes(bytes), file);
    if (!start) return OUT_OF_MEMORY;
    if (kind != Kind::IMPORTED) poison(start, bytes);
    if (kind == Kind::DEVICE) current().used_bytes += bytes;
    current().allocations[start] = {kind, bytes, kind == Kind::DEVICE ? file : -1, inode_of(file), 1};
    return give(out, start);
}

static void discard(Context& context, Address start) {
    const Allocation allocation = context.allocations.extract(start).mapped();
    if (allocation.kind == Kind::REGISTERED) return;
    guarded::unmap((void*)start, mapped_bytes(allocation.bytes));
    if (allocation.kind != Kind::DEVICE) return;
    close(allocation.file);
    context.used_bytes -= allocation.bytes;
}

void free_all(Context& context) {
    while (!context.allocations.empty()) discard(context, context.allocations.begin()->first);
}

// Waits for the device first, as the real driver does.
static Result release(Address start, Kind kind) {
    TRY(finish_all());
    Allocation* allocation = find_in(current().allocations, start);
    if (!allocation || allocation->kind != kind) return INVALID_VALUE;
    if (!--allocation->references) discard(current(), start);
    return SUCCESS;
}

// The allocation that holds all these bytes, or null.
static const Allocation* holding(Address address, size_t bytes) {
    auto found = current().allocations.upper_bound(address);
    if (found == current().allocations.begin()) return nullptr;
    const auto& [start, allocation] = *--found;
    return bytes <= allocation.bytes && address - start <= allocation.bytes - bytes ? &allocation : nullptr;
}

// Null and the end of an allocation are fine for arrays of nothing, and fault if they are used.
bool device_can_reach(const void* pointer) { return !pointer || holding((Address)pointer, 0); }

bool is_device_memory(const void* pointer) {
    const Allocation* allocation = holding((Address)pointer, 0);
    return allocation && allocation->kind == Kind::DEVICE;
}

static bool is_pageable(const void* host) { return !holding((Address)host, 1); }

static Result check_range(Address address, size_t bytes) {
    if (!bytes) return SUCCESS;
    const Allocation* allocation = holding(address, bytes);
    return allocation ? check_exporter(allocation->imported_from) : INVALID_VALUE;
}

static Result check_host_range(const void* host, size_t bytes) {
    if (!bytes || (host && is_pageable(host))) return SUCCESS;
    const Allocation* allocation = holding((Address)host, bytes);
    return allocation && (allocation->kind == Kind::PINNED || allocation->kind == Kind::REGISTERED) ? SUCCESS : INVALID_VALUE;
}

static Result copy_now(void* to, const void* from, size_t bytes) {
    if (bytes) memcpy(to, from, bytes);
    return SUCCESS;
}

static Result copy_later(Handle stream, void* to, const void* from, size_t bytes) {
    return enqueue(stream, [=] { return copy_now(to, from, bytes); });
}

static Result copy_to_host(Handle stream, void* to, Address from, size_t bytes) {
    TRY(check_range(from, bytes));
    TRY(check_host_range(to, bytes));
    return copy_later(stream, to, (void*)from, bytes);
}

API cuMemGetInfo_v2(size_t* free, size_t* total) {
    ENTER(CONTEXT);
    if (free) *free = settings().memory - current().used_bytes;
    if (total) *total = settings().memory;
    return SUCCESS;
}

API cuMemAlloc_v2(Address* out, size_t bytes) {
    ENTER(CONTEXT);
    if (!out || !bytes) return INVALID_VALUE;
    if (bytes > settings().memory - current().used_bytes) return OUT_OF_MEMORY;
    const int file = memfd_create("emulated-device", MFD_CLOEXEC);
    if (file < 0) return OUT_OF_MEMORY;
    const bool sized = ftruncate(file, guarded::in_pages(bytes)) == 0;
    const Result result = sized ? allocate(out, Kind::DEVICE, bytes, file) : OUT_OF_MEMORY;
    if (result) close(file);
    return result;
}

API cuMemFree_v2(Address start) {
    ENTER(CONTEXT);
    return start ? release(start, Kind::DEVICE) : SUCCESS;
}

API cuMemHostAlloc(Address* out, size_t bytes, unsigned flags) {
    constexpr unsigned PORTABLE = 1, DEVICE_MAP = 2, WRITE_COMBINED = 4;
    ENTER(CONTEXT);
    if (!out || !bytes || flags & ~(PORTABLE | DEVICE_MAP | WRITE_COMBINED)) return INVALID_VALUE;
    if (bytes / getpagesize() > (size_t)sysconf(_SC_PHYS_PAGES)) return OUT_OF_MEMORY;
    return allocate(out, Kind::PINNED, bytes, -1);
}

API cuMemFreeHost(Address start) {
    ENTER(CONTEXT);
    return start ? release(start, Kind::PINNED) : SUCCESS;
}

API cuMemHostRegister_v2(Address start, size_t bytes, unsigned flags) {
    constexpr unsigned PORTABLE = 1, DEVICE_MAP = 2;
    ENTER(CONTEXT);
    if (!start || !bytes || flags & ~(PORTABLE | DEVICE_MAP) || holding(start, 1)) return INVALID_VALUE;
    current().allocations[start] = {Kind::REGISTERED, bytes, -1, 0, 1};
    return SUCCESS;
}

API cuMemHostGetDevicePointer_v2(Address* out, Address host, unsigned flags) {
    ENTER(CONTEXT);
    return flags || !holding(host, 1) ? INVALID_VALUE : give(out, host);
}

API cuMemHostUnregister(Address start) {
    ENTER(CONTEXT);
    return release(start, Kind::REGISTERED);
}

API cuMemsetD8Async(Address to, unsigned char byte, size_t bytes, Handle stream) {
    ENTER(CONTEXT);
    TRY(check_range(to, bytes));
    return enqueue(stream, [=] {
        if (bytes) memset((void*)to, byte, bytes);
        return SUCCESS;
    });
}

API cuMemcpyHtoDAsync_v2(Address to, const char* from, size_t bytes, Handle stream) {
    ENTER(CONTEXT);
    TRY(check_range(to, bytes));
    TRY(check_host_range(from, bytes));
    if (!bytes || !is_pageable(from)) return copy_later(stream, (void*)to, from, bytes);
    // Pageable memory is staged before the call returns.
    return enqueue(stream, [=, staged = std::string(from, bytes)] { return copy_now((void*)to, staged.data(), bytes); });
}

API cuMemcpyDtoHAsync_v2(void* to, Address from, size_t bytes, Handle stream) {
    ENTER(CONTEXT);
    TRY(copy_to_host(stream, to, from, bytes));
    // A copy to pageable memory is complete when the call returns.
    return bytes && is_pageable(to) ? finish_stream(stream) : SUCCESS;
}

API cuMemcpyDtoH_v2(void* to, Address from, size_t bytes) {
    ENTER(CONTEXT);
    TRY(copy_to_host(DEFAULT_STREAM, to, from, bytes));
    return finish_stream(DEFAULT_STREAM);
}

API cuMemcpyDtoDAsync_v2(Address to, Address from, size_t bytes, Handle stream) {
    ENTER(CONTEXT);
    TRY(check_range(to, bytes));
    TRY(check_range(from, bytes));
    // Overlap is undefined on a GPU.
    if (to < from + bytes && from < to + bytes) return INVALID_VALUE;
    return copy_later(stream, (void*)to, (void*)from, bytes);
}

API cuIpcGetMemHandle(void* out, Address start) {
    ENTER(CONTEXT);
    const Allocation* allocation = find_in(current().allocations, start);
    if (!out || !allocation || allocation->kind != Kind::DEVICE) return INVALID_VALUE;
    const IpcHandle handle = export_file(allocation->file, allocation->bytes);
    return copy_now(out, &handle, sizeof handle);
}

API cuIpcOpenMemHandle_v2(Address* out, IpcHandle handle, unsigned flags) {
    constexpr unsigned LAZY_ENABLE_PEER_ACCESS = 1;
    ENTER(CONTEXT);
    if (!out || flags != LAZY_ENABLE_PEER_ACCESS) return INVALID_VALUE;
    for (auto& [start, allocation] : current().allocations) {
        if (allocation.kind != Kind::IMPORTED || allocation.inode != handle.inode) continue;
        allocation.references++;
        return give(out, start);
    }
    int file;
    TRY(import_file(handle, &file));
    const Result result = allocate(out, Kind::IMPORTED, handle.bytes, file);
    if (!result) current().allocations.at(*out).imported_from = handle;
    close(file);
    return result;
}

API cuIpcCloseMemHandle(Address start) {
    ENTER(CONTEXT);
    return release(start, Kind::IMPORTED);
}
