// The rules of stream capture. Graphs themselves are not emulated: captured work is discarded.
#include <set>

#include "driver.h"

static thread_local int thread_capture_mode = Capture::GLOBAL;

// Invalidates the captures that conflict with a call, and fails if there are any.
template <class Conflicts> static Result invalidate(Context& context, Conflicts conflicts) {
    Result result = SUCCESS;
    for (auto& [handle, stream] : context.streams) {
        if (!stream.capture || !conflicts(*stream.capture)) continue;
        stream.capture->invalidated = true;
        result = STREAM_CAPTURE_UNSUPPORTED;
    }
    return result;
}

Result check_captures(std::string_view function) {
    // CUDA does not list its "potentially unsafe" calls, so these are all that allocate, free or wait.
    static const auto& unsafe = *new std::set<std::string_view>{
        "cuEventQuery",  "cuEventSynchronize", "cuIpcCloseMemHandle", "cuIpcOpenEventHandle", "cuIpcOpenMemHandle_v2",
        "cuMemAlloc_v2", "cuMemFreeHost",      "cuMemFree_v2",        "cuMemHostAlloc",       "cuMemHostRegister_v2",
        "cuMemHostUnregister", "cuMemcpyDtoH_v2", "cuStreamSynchronize",
    };
    if (function == "cuCtxSynchronize" || function == "cuCtxRecordEvent") {
        return invalidate(current(), [](const Capture&) { return true; });
    }
    if (thread_capture_mode == Capture::RELAXED || !unsafe.count(function)) return SUCCESS;
    for (Context& context : driver().contexts) {
        TRY(invalidate(context, [](const Capture& capture) {
            if (capture.thread == std::this_thread::get_id()) return capture.mode != Capture::RELAXED;
            return capture.mode == Capture::GLOBAL && thread_capture_mode == Capture::GLOBAL;
        }));
    }
    return SUCCESS;
}

Result reject_wait(Capture* capture, Result error) {
    if (!capture) return SUCCESS;
    capture->invalidated = true;
    return error;
}

API cuThreadExchangeStreamCaptureMode(int* mode) {
    ENTER(INIT);
    if (!mode || *mode < Capture::GLOBAL || *mode > Capture::RELAXED) return INVALID_VALUE;
    std::swap(*mode, thread_capture_mode);
    return SUCCESS;
}

API cuStreamBeginCapture_v2(Handle stream, int mode) {
    ENTER(CONTEXT);
    TRY(check_stream(stream));
    if (stream == DEFAULT_STREAM) return STREAM_CAPTURE_UNSUPPORTED;
    current().streams.at(stream).capture = std::make_shared<Capture>(Capture{mode, std::this_thread::get_id()});
    return SUCCESS;
}

API cuStreamEndCapture(Handle origin, Handle* graph) {
    ENTER(CONTEXT);
    TRY(check_stream(origin));
    const auto capture = current().streams.at(origin).capture;
    if (!capture) return INVALID_VALUE;
    for (auto& [handle, stream] : current().streams) {
        if (stream.capture == capture) stream.capture = nullptr;
    }
    return capture->invalidated ? STREAM_CAPTURE_INVALIDATED : give(graph, driver().next_handle++);
}

API cuStreamIsCapturing(Handle stream, int* status) {
    enum { NONE, ACTIVE, INVALIDATED };
    ENTER(CONTEXT);
    TRY(check_stream(stream));
    for (const auto& [handle, other] : current().streams) {
        if (stream == DEFAULT_STREAM && other.blocking && other.capture) return STREAM_CAPTURE_IMPLICIT;
    }
    const auto& capture = current().streams.at(stream).capture;
    return give(status, !capture ? NONE : capture->invalidated ? INVALIDATED : ACTIVE);
}
