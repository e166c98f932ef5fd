// Events, within a process and between processes.
#include <sys/mman.h>
#include <unistd.h>

#include <thread>

#include "driver.h"

// Returns null if the file cannot be mapped.
static std::shared_ptr<SharedEvent> map_event(int file) {
    void* mapped = mmap(nullptr, sizeof(SharedEvent), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) return nullptr;
    return {(SharedEvent*)mapped, [](SharedEvent* event) { munmap(event, sizeof *event); }};
}

// Another process may wait for the mark while this one makes no further call, so a thread runs the queued work. Its
// seeded delay lets a process that does not wait see the memory as it was before.
static void finish_in_background(Mark mark) {
    std::thread([context = &current(), mark, delay_us = driver().random.below(300)] {
        usleep(delay_us);
        if (cuCtxPushCurrent_v2(context)) return;
        const std::lock_guard<std::mutex> held(driver().lock);
        finish(mark);
    }).detach();
}

static void record_event(Handle handle, Event& event, Handle stream) {
    event.capture = current().streams.at(stream).capture;
    if (event.capture) return;
    const auto shared = event.shared;
    const uint64_t record = event.records = shared ? ++shared->recorded : event.records + 1;
    const auto complete = [=] {
        Event* reached = find_in(current().events, handle);
        if (reached && reached->records == record) reached->reached_ns = now_ns();
        if (shared && shared->completed < record) shared->completed = record;
        return SUCCESS;
    };
    append(stream, {{}, complete});
    event.mark = end_of(stream);
    if (shared) finish_in_background(event.mark);
}

API cuEventCreate(Handle* out, unsigned flags) {
    constexpr unsigned BLOCKING_SYNC = 1, DISABLE_TIMING = 2, INTERPROCESS = 4;
    ENTER(CONTEXT);
    if (flags & ~(BLOCKING_SYNC | DISABLE_TIMING | INTERPROCESS)) return INVALID_VALUE;
    Event event;
    event.timed = !(flags & DISABLE_TIMING);
    if (flags & INTERPROCESS) {
        if (event.timed) return INVALID_VALUE;
        event.file = memfd_create("emulated-event", MFD_CLOEXEC);
        if (event.file < 0) return OUT_OF_MEMORY;
        if (ftruncate(event.file, sizeof(SharedEvent)) || !(event.shared = map_event(event.file))) {
            close(event.file);
            return OUT_OF_MEMORY;
        }
    }
    return create_in(current().events, out, event);
}

API cuEventDestroy_v2(Handle handle) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    TRY(check_exporter(event->imported_from));
    if (event->file >= 0) close(event->file);
    current().events.erase(handle);
    return SUCCESS;
}

API cuIpcGetEventHandle(void* out, Handle handle) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    if (!out || event->file < 0) return INVALID_VALUE;
    const IpcHandle exported = export_file(event->file, sizeof(SharedEvent));
    memcpy(out, &exported, sizeof exported);
    return SUCCESS;
}

API cuIpcOpenEventHandle(Handle* out, IpcHandle handle) {
    ENTER(CONTEXT);
    if (handle.bytes != sizeof(SharedEvent)) return INVALID_VALUE;
    int file;
    TRY(import_file(handle, &file));
    Event event;
    event.imported_from = handle;
    event.shared = map_event(file);
    close(file);
    return event.shared ? create_in(current().events, out, event) : OUT_OF_MEMORY;
}

API cuEventRecord(Handle handle, Handle stream) {
    ENTER(CONTEXT);
    TRY(check_stream(stream));
    Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    TRY(check_exporter(event->imported_from));
    record_event(handle, *event, stream);
    return SUCCESS;
}

// Records the event in a temporary stream that waits for all others.
API cuCtxRecordEvent(Context* context, Handle handle) {
    ENTER(CONTEXT);
    if (settings().version < 12050) return NOT_SUPPORTED;
    if (context != &current()) return INVALID_CONTEXT;
    Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    Stream joining;
    joining.destroyed = true;
    for (const auto& [other, stream] : current().streams) joining.queue.push_back({end_of(other), nullptr});
    Handle stream;
    TRY(create_in(current().streams, &stream, std::move(joining)));
    record_event(handle, *event, stream);
    return SUCCESS;
}

// Waits for the record made last before this call, whatever becomes of the event.
API cuStreamWaitEvent(Handle stream, Handle handle, unsigned flags) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    if (flags) return INVALID_VALUE;
    // No stream of a node may depend on a consumer, so this is left out on purpose.
    if (event->shared) return NOT_SUPPORTED;
    TRY(check_stream(stream));
    if (event->capture) current().streams.at(stream).capture = event->capture;
    return enqueue(stream, nullptr, settings().unordered ? Mark{} : event->mark);
}

// An event that was never recorded is complete.
API cuEventQuery(Handle handle) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    TRY(reject_wait(event->capture.get(), CAPTURED_EVENT));
    pass_time(event->mark);
    TRY(current().error);
    if (event->shared) return event->shared->completed >= event->shared->recorded ? SUCCESS : NOT_READY;
    return is_reached(event->mark) ? SUCCESS : NOT_READY;
}

// Waits for the last record that this process has made.
API cuEventSynchronize(Handle handle) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    TRY(reject_wait(event->capture.get(), CAPTURED_EVENT));
    return finish(event->mark);
}

API cuEventElapsedTime(float* milliseconds, Handle from, Handle to) {
    ENTER(CONTEXT);
    const Event *start = find_in(current().events, from), *end = find_in(current().events, to);
    for (const Event* event : {start, end}) {
        if (!event || !event->timed || !event->records) return INVALID_HANDLE;
    }
    pass_time(end->mark);
    if (!is_reached(start->mark) || !is_reached(end->mark)) return NOT_READY;
    return give(milliseconds, (int64_t)(end->reached_ns - start->reached_ns) / 1e6);
}
