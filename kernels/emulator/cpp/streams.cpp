// Streams. Queued work runs inside later calls, in any seeded order that streams and events allow.
#include <unistd.h>

#include "driver.h"

// Takes CU_STREAM_LEGACY for the default stream.
Result check_stream(Handle& handle) {
    if (handle == 1) handle = DEFAULT_STREAM;
    const Stream* stream = find_in(current().streams, handle);
    return stream && !stream->destroyed ? SUCCESS : INVALID_HANDLE;
}

Mark end_of(Handle handle) {
    const Stream& stream = current().streams.at(handle);
    return {handle, stream.done + stream.queue.size()};
}

static uint64_t operations_until(Mark mark) {
    const Stream* stream = find_in(current().streams, mark.stream);
    return stream && stream->done < mark.operations ? mark.operations - stream->done : 0;
}

bool is_reached(Mark mark) { return !operations_until(mark); }
static bool can_run() { return !current().error && health() == Health::WELL; }

// Runs a stream's next operation, or one that it waits for. Waits are for earlier calls, so they form no circle.
static void step(Handle handle) {
    Context& context = current();
    Stream& stream = context.streams.at(handle);
    const Operation& operation = stream.queue.front();
    if (!is_reached(operation.after)) return step(operation.after.stream);
    if (operation.may_run && !operation.may_run()) return;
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
void pass_time(Mark wanted) {
    if (driver().random.one_in(4)) advance(any_unfinished());
    advance(wanted);
}

// Returns true if the next operation that a mark depends on waits for something outside the driver.
static bool is_held(Mark mark) {
    if (is_reached(mark)) return false;
    const Operation& next = current().streams.at(mark.stream).queue.front();
    return is_held(next.after) || (next.may_run && !next.may_run());
}

// Other threads can call while this one waits for a stalled device or a held stream.
static Result wait_a_little(Mark mark) {
    pass_time(mark);
    if (health() == Health::STALLED || is_held(mark)) {
        driver().lock.unlock();
        usleep(1'000);
        driver().lock.lock();
    }
    if (health() == Health::BROKEN) return ILLEGAL_ADDRESS;
    return current().retained ? current().error : CONTEXT_IS_DESTROYED;
}

Result finish(Mark mark) {
    while (!is_reached(mark)) TRY(wait_a_little(mark));
    return current().error;
}

Result finish_stream(Handle stream) {
    TRY(check_stream(stream));
    TRY(reject_wait(current().streams.at(stream).capture.get(), STREAM_CAPTURE_UNSUPPORTED));
    return finish(end_of(stream));
}

Result finish_all() {
    for (Mark end = any_unfinished(); !is_reached(end); end = any_unfinished()) TRY(wait_a_little(end));
    return SUCCESS;
}

void append(Handle handle, Operation operation) {
    Stream& stream = current().streams.at(handle);
    if (stream.capture) return;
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

// Holds a stream until a word has reached a value. Tests use it in place of a long kernel.
API cuStreamWaitValue32_v2(Handle stream, Address address, uint32_t value, unsigned flags) {
    ENTER(CONTEXT);
    TRY(check_stream(stream));
    if (flags || !address || !device_can_reach((void*)address)) return INVALID_VALUE;
    append(stream, {{}, nullptr, [=] { return __atomic_load_n((uint32_t*)address, __ATOMIC_ACQUIRE) >= value; }});
    return SUCCESS;
}
