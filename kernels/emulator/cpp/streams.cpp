// Streams and events. Queued work runs inside later calls, in any seeded order that streams and events allow.
#include <unistd.h>

#include "driver.h"

// Takes CU_STREAM_LEGACY for the default stream.
static Result check_stream(Handle& handle) {
    if (handle == 1) handle = DEFAULT_STREAM;
    const Stream* stream = find_in(current().streams, handle);
    return stream && !stream->destroyed ? SUCCESS : INVALID_HANDLE;
}

static Mark end_of(Handle handle) {
    const Stream& stream = current().streams.at(handle);
    return {handle, stream.done + stream.queue.size()};
}

static uint64_t operations_until(Mark mark) {
    const Stream* stream = find_in(current().streams, mark.stream);
    return stream && stream->done < mark.operations ? mark.operations - stream->done : 0;
}

static bool is_reached(Mark mark) { return !operations_until(mark); }
static bool can_run() { return !current().error && health() == Health::WELL; }

// Runs a stream's next operation, or one that it waits for. Waits are for earlier calls, so they form no circle.
static void step(Handle handle) {
    Context& context = current();
    Stream& stream = context.streams.at(handle);
    const Operation& operation = stream.queue.front();
    if (!is_reached(operation.after)) return step(operation.after.stream);
    const uint64_t started_ns = now_ns();
    if (operation.work) context.error = operation.work();
    context.busy_ns += now_ns() - started_ns;
    stream.queue.pop_front();
    stream.done++;
    if (stream.destroyed && stream.queue.empty()) context.streams.erase(handle);
}

// The end of any stream that has work; a reached mark if none has.
static Mark any_unfinished() {
    Mark chosen;
    unsigned seen = 0;
    for (const auto& [handle, stream] : current().streams) {
        if (!stream.queue.empty() && driver().random.one_in(++seen)) chosen = end_of(handle);
    }
    return chosen;
}

// Goes none, some or all of the way, so that a long queue takes few calls.
static void advance(Mark mark) {
    unsigned steps = driver().random.below(2 * operations_until(mark) + 1);
    for (; steps && !is_reached(mark) && can_run(); steps--) step(mark.stream);
}

// Streams that nobody waits for mostly lag, which shows a missing wait, and sometimes run ahead.
static void pass_time(Mark wanted) {
    if (driver().random.one_in(4)) advance(any_unfinished());
    advance(wanted);
}

// Other threads can call while this one waits for a stalled device.
static Result wait_a_little(Mark mark) {
    pass_time(mark);
    if (health() == Health::STALLED) {
        driver().lock.unlock();
        usleep(10'000);
        driver().lock.lock();
    }
    if (health() == Health::BROKEN) return ILLEGAL_ADDRESS;
    return current().retained ? current().error : CONTEXT_IS_DESTROYED;
}

Result finish_stream(Handle stream) {
    TRY(check_stream(stream));
    for (const Mark end = end_of(stream); !is_reached(end);) TRY(wait_a_little(end));
    return current().error;
}

Result finish_all() {
    for (Mark end = any_unfinished(); !is_reached(end); end = any_unfinished()) TRY(wait_a_little(end));
    return SUCCESS;
}

static void append(Handle handle, Operation operation) {
    Stream& stream = current().streams.at(handle);
    for (const auto& [other_handle, other] : current().streams) {
        const bool take_turns = handle == DEFAULT_STREAM ? other.blocking : stream.blocking && !other_handle;
        if (take_turns && !other.queue.empty()) stream.queue.push_back({end_of(other_handle), nullptr});
    }
    stream.queue.push_back(std::move(operation));
}

Result enqueue(Handle stream, Work work, Mark after) {
    TRY(check_stream(stream));
    append(stream, {after, std::move(work)});
    // Work may also begin at once, which shows staging that is filled too late.
    if (driver().random.one_in(16)) pass_time(end_of(stream));
    return SUCCESS;
}

API cuStreamCreate(Handle* out, unsigned flags) {
    constexpr unsigned NON_BLOCKING = 1;
    ENTER(CONTEXT);
    if (flags & ~NON_BLOCKING) return INVALID_VALUE;
    Stream stream;
    stream.blocking = !flags;
    return create_in(current().streams, out, std::move(stream));
}

// What is queued still runs.
API cuStreamDestroy_v2(Handle handle) {
    ENTER(CONTEXT);
    TRY(check_stream(handle));
    if (handle == DEFAULT_STREAM) return INVALID_HANDLE;
    Stream& stream = current().streams.at(handle);
    stream.destroyed = true;
    if (stream.queue.empty()) current().streams.erase(handle);
    return SUCCESS;
}

API cuStreamSynchronize(Handle stream) {
    ENTER(CONTEXT);
    // As an operation, so that the default stream waits for the blocking ones.
    TRY(enqueue(stream, nullptr));
    return finish_stream(stream);
}

// Waits for the record made last before this call, whatever becomes of the event.
API cuStreamWaitEvent(Handle stream, Handle handle, unsigned flags) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    if (flags) return INVALID_VALUE;
    return enqueue(stream, nullptr, settings().unordered ? Mark{} : event->mark);
}

API cuEventCreate(Handle* out, unsigned flags) {
    constexpr unsigned BLOCKING_SYNC = 1, DISABLE_TIMING = 2;
    ENTER(CONTEXT);
    if (flags & ~(BLOCKING_SYNC | DISABLE_TIMING)) return INVALID_VALUE;
    Event event;
    event.timed = !(flags & DISABLE_TIMING);
    return create_in(current().events, out, event);
}

API cuEventDestroy_v2(Handle handle) {
    ENTER(CONTEXT);
    return current().events.erase(handle) ? SUCCESS : INVALID_HANDLE;
}

API cuEventRecord(Handle handle, Handle stream) {
    ENTER(CONTEXT);
    TRY(check_stream(stream));
    Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    const auto note_time = [handle, record = ++event->records] {
        Event* reached = find_in(current().events, handle);
        if (reached && reached->records == record) reached->reached_ns = now_ns();
        return SUCCESS;
    };
    append(stream, {{}, note_time});
    event->mark = end_of(stream);
    return SUCCESS;
}

// An event that was never recorded is complete.
API cuEventQuery(Handle handle) {
    ENTER(CONTEXT);
    const Event* event = find_in(current().events, handle);
    if (!event) return INVALID_HANDLE;
    pass_time(event->mark);
    TRY(current().error);
    return is_reached(event->mark) ? SUCCESS : NOT_READY;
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
