// The state of the emulated driver, and what its parts ask of each other. One lock guards all of it.
#pragma once
#include <atomic>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <string_view>
#include <thread>
#include <vector>

#include "errors.h"
#include "faults.h"
#include "launch.h"
#include "random.h"
#include "usage.h"

// Never given out twice, so that use after destruction is an error.
using Handle = uintptr_t;
using Address = uintptr_t;
using Work = std::function<Result()>;

constexpr Handle DEFAULT_STREAM = 0;

// Reached when a stream has done this many operations.
struct Mark {
    Handle stream = DEFAULT_STREAM;
    uint64_t operations = 0;
};

struct Operation {
    Mark after;
    Work work;
    // If this is set, the stream does not go on until it returns true.
    std::function<bool()> may_run = nullptr;
};

// A capture into a graph, which the streams and events that have joined it share.
struct Capture {
    enum { GLOBAL, THREAD_LOCAL, RELAXED };
    int mode;
    std::thread::id thread;
    bool invalidated = false;
};

struct Stream {
    // Whether it takes turns with the default stream.
    bool blocking = false;
    bool destroyed = false;
    std::shared_ptr<Capture> capture;
    uint64_t done = 0;
    std::list<Operation> queue;
};

// Whatever processes share is a memfd, which another process opens through /proc.
struct IpcHandle {
    uint64_t magic, inode, bytes;
    int process, file;
    // The last bytes count too, so that a truncated handle is rejected.
    uint64_t unused[3], closing_magic;
};
static_assert(sizeof(IpcHandle) == 64);

// The state of an interprocess event, in memory that all of its processes map.
struct SharedEvent {
    std::atomic<uint64_t> recorded, completed;
};

struct Event {
    bool timed = false;
    Mark mark;
    uint64_t records = 0, reached_ns = 0;
    // Set for an interprocess event. `file` is open only in the process that created it.
    std::shared_ptr<SharedEvent> shared;
    int file = -1;
    IpcHandle imported_from = {};
    // Set if it was last recorded in a capturing stream.
    std::shared_ptr<Capture> capture;
};

struct Function {
    Handle module;
    const simt::Kernel* kernel;
};

enum class Kind { DEVICE, PINNED, REGISTERED, IMPORTED };

struct Allocation {
    Kind kind;
    size_t bytes;
    // Open for DEVICE alone; otherwise -1.
    int file;
    uint64_t inode;
    unsigned references;
    IpcHandle imported_from = {};
};

// A device's primary context.
struct Context {
    unsigned retained = 0;
    // Set by a kernel's fault; every later call returns it.
    Result error = SUCCESS;
    uint64_t used_bytes = 0;
    uint64_t busy_ns = 0, sampled_ns = 0;
    unsigned busy_percent = 0;
    std::map<Address, Allocation> allocations;
    std::map<Handle, Stream> streams;
    std::map<Handle, Event> events;
    std::map<Handle, std::string> modules;
    std::map<Handle, Function> functions;
};

struct Driver {
    std::mutex lock;
    // The process that has called cuInit, or 0.
    int process = 0;
    Random random{settings().seed};
    // Above 32 bits, to show up callers that cut handles short.
    Handle next_handle = 1ull << 40;
    std::vector<Context> contexts = std::vector<Context>(settings().devices);
};

#define TRY(call) \
    do { \
        if (const Result failed = (call)) return failed; \
    } while (false)

enum class Needs { NOTHING, INIT, CONTEXT };

// Begins a driver call.
#define ENTER(needs) \
    const std::lock_guard<std::mutex> held(driver().lock); \
    TRY(admit(__func__, Needs::needs))

// capture.cpp
// Fails a call that is not allowed during one of the present captures, and invalidates that capture.
Result check_captures(std::string_view function);
// The same for a wait for a stream or an event that belongs to `capture`, which may be null.
Result reject_wait(Capture* capture, Result error);

// context.cpp
Driver& driver();
Result admit(const char* function, Needs needs);
Context& current();
API cuCtxPushCurrent_v2(Context* context);

// ipc.cpp
uint64_t inode_of(int file);
IpcHandle export_file(int file, size_t bytes);
// Opens the file of another process's handle.
Result import_file(const IpcHandle& handle, int* file);
// Fails if the exporter has freed an imported object or has died. On a GPU, using it then is undefined.
Result check_exporter(const IpcHandle& handle);

// memory.cpp
bool device_can_reach(const void* pointer);
bool is_device_memory(const void* pointer);
void free_all(Context& context);

// streams.cpp
Result enqueue(Handle stream, Work work, Mark after = {});
Result finish_stream(Handle stream);
Result finish_all();
Result check_stream(Handle& handle);
void append(Handle stream, Operation operation);
Mark end_of(Handle stream);
bool is_reached(Mark mark);
void pass_time(Mark wanted);
Result finish(Mark mark);

template <class T, class Value> Result give(T* out, Value value) {
    if (!out) return INVALID_VALUE;
    *out = value;
    return SUCCESS;
}

template <class T> T* find_in(std::map<Handle, T>& all, Handle handle) {
    const auto found = all.find(handle);
    return found == all.end() ? nullptr : &found->second;
}

template <class T> Result create_in(std::map<Handle, T>& all, Handle* handle, T made) {
    TRY(give(handle, driver().next_handle++));
    all[*handle] = std::move(made);
    return SUCCESS;
}

inline uint64_t now_ns() {
    timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1'000'000'000ull + now.tv_nsec;
}
