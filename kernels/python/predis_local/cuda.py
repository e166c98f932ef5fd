"""The calls of the CUDA driver that a consumer needs: opening a ring and its event, copies, streams and events."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import itertools
import operator
import os
from collections.abc import Iterator
from ctypes import byref, c_int, c_size_t, c_uint64, c_void_p
from typing import Any

from .errors import Error

# The handles of the two default streams. DLPack uses the same numbers.
LEGACY_STREAM = 1
PER_THREAD_STREAM = 2

_INVALID_CONTEXT = 201
_STREAM_CAPTURE_IMPLICIT = 906
_CAPTURE_MODE_RELAXED = 2
_HOST_REGISTER_PORTABLE = 1
_LAZY_ENABLE_PEER_ACCESS = 1
_STREAM_NON_BLOCKING = 1
_EVENT_DISABLE_TIMING = 2


class _IpcHandle(ctypes.Structure):
    _fields_ = [("bytes", ctypes.c_ubyte * 64)]


class Stream:
    """A caller's CUDA stream. It keeps the caller's object alive, because events may be recorded on it later."""

    def __init__(self, stream: Any) -> None:
        self._owner = stream
        if hasattr(stream, "__cuda_stream__"):
            _, handle = stream.__cuda_stream__()
        else:
            # PyTorch and CuPy have their own names for the handle.
            handle = getattr(stream, "cuda_stream", getattr(stream, "ptr", stream))
        self.is_bare_handle = handle is stream
        try:
            self.handle: int = operator.index(handle) or LEGACY_STREAM
        except TypeError:
            raise TypeError(f"stream must be a CUDA stream or its handle, got {type(stream).__name__}") from None
        if self.handle < 0:
            raise ValueError(f"the handle of a stream must not be negative, got {handle}")


@functools.cache
def _load() -> tuple[ctypes.CDLL, int]:
    """Returns the driver, and the process that has initialized it."""
    try:
        driver = ctypes.CDLL("libcuda.so.1")
    except OSError as error:
        raise Error(f"the NVIDIA driver cannot be loaded: {error}") from None
    _check(driver, "cuInit", driver.cuInit(0))
    return driver, os.getpid()


def _driver() -> ctypes.CDLL:
    driver, process = _load()
    if process != os.getpid():
        raise Error("CUDA cannot be used in a forked process")
    return driver


def _check(driver: ctypes.CDLL, function: str, code: int) -> None:
    if code:
        text = ctypes.c_char_p()
        driver.cuGetErrorString(code, byref(text))
        raise Error(f"{function} returned {code}: {(text.value or b'unknown').decode()}")


def _call(function: str, *arguments: Any) -> None:
    driver = _driver()
    _check(driver, function, getattr(driver, function)(*arguments))


@contextlib.contextmanager
def _entered(context: c_void_p) -> Iterator[None]:
    driver = _driver()
    _check(driver, "cuCtxPushCurrent", driver.cuCtxPushCurrent_v2(context))
    # In the default mode, a wait or an allocation invalidates the captures of other threads.
    mode = c_int(_CAPTURE_MODE_RELAXED)
    try:
        _call("cuThreadExchangeStreamCaptureMode", byref(mode))
        yield
    finally:
        driver.cuThreadExchangeStreamCaptureMode(byref(mode))
        driver.cuCtxPopCurrent_v2(byref(c_void_p()))


def _context_of(stream: int) -> c_void_p | None:
    """Returns None if there is no usable driver, or for a default stream on a thread without a context."""
    try:
        driver = _driver()
    except Error:
        return None
    context = c_void_p()
    code = driver.cuStreamGetCtx(c_void_p(stream), byref(context))
    if code == _INVALID_CONTEXT:
        return None
    _check(driver, "cuStreamGetCtx", code)
    return context


@functools.cache
def _loaded_driver() -> ctypes.CDLL:
    """Raises OSError, which is not cached, until some library has loaded the driver."""
    return ctypes.CDLL("libcuda.so.1", mode=os.RTLD_NOLOAD)


def has_current_context() -> bool:
    """Returns whether this thread uses a GPU. It does not initialize the driver, so that forked processes still can."""
    try:
        driver = _loaded_driver()
    except OSError:
        return False
    context = c_void_p()
    return driver.cuCtxGetCurrent(byref(context)) == 0 and bool(context)


def is_capturing(stream: int) -> bool:
    """Returns whether work on a stream would become part of a CUDA graph, or would invalidate the capture of one."""
    if (context := _context_of(stream)) is None:
        return False
    status = c_int()
    with _entered(context):
        code = _driver().cuStreamIsCapturing(c_void_p(stream), byref(status))
    if code == _STREAM_CAPTURE_IMPLICIT:
        return True
    _check(_driver(), "cuStreamIsCapturing", code)
    return status.value != 0


class Gpu:
    """The primary context of a GPU, which PyTorch and CuPy use too. Streams and events are passed as handles."""

    def __init__(self, number: int) -> None:
        self.number = number
        self._context = c_void_p()
        device = c_int()
        _call("cuDeviceGet", byref(device), number)
        _call("cuDevicePrimaryCtxRetain", byref(self._context), device)
        self._moments = itertools.count(1)
        # All work that was queued before this moment is complete.
        self._drained_at = 0

    def entered(self) -> contextlib.AbstractContextManager[None]:
        """Makes this the thread's current GPU."""
        return _entered(self._context)

    def pin(self, address: int, size: int) -> None:
        """Lets all GPUs copy to and from host memory directly. Such copies are still under way when their calls return."""
        self._call("cuMemHostRegister_v2", c_void_p(address), c_size_t(size), _HOST_REGISTER_PORTABLE)

    def unpin(self, address: int) -> None:
        """Undoes `pin`."""
        self._call("cuMemHostUnregister", c_void_p(address))

    def open_memory(self, handle: bytes) -> int:
        """Maps another process's allocation, and returns its address."""
        address = c_uint64()
        self._call("cuIpcOpenMemHandle_v2", byref(address), _IpcHandle.from_buffer_copy(handle), _LAZY_ENABLE_PEER_ACCESS)
        return address.value

    def close_memory(self, address: int) -> None:
        """Unmaps what `open_memory` has mapped."""
        self._call("cuIpcCloseMemHandle", c_uint64(address))

    def open_event(self, handle: bytes) -> int:
        """Opens another process's event."""
        return self._create("cuIpcOpenEventHandle", _IpcHandle.from_buffer_copy(handle))

    def destroy_event(self, event: int) -> None:
        """Frees an event."""
        self._call("cuEventDestroy_v2", c_void_p(event))

    def create_stream(self) -> int:
        """Creates a stream that does not synchronize with the default stream."""
        return self._create("cuStreamCreate", _STREAM_NON_BLOCKING)

    def destroy_stream(self, stream: int) -> None:
        """Frees a stream once its work is done."""
        self._call("cuStreamDestroy_v2", c_void_p(stream))

    def record(self, event: int, stream: int) -> None:
        """Makes an event stand for the work that is queued on a stream now."""
        self._call("cuEventRecord", c_void_p(event), c_void_p(stream))

    def mark(self, stream: int) -> int:
        """Returns a new event for the work that is queued on a stream now."""
        event = self._create("cuEventCreate", _EVENT_DISABLE_TIMING)
        self.record(event, stream)
        return event

    def mark_unless_capturing(self, stream: int) -> int | None:
        """Like `mark`, for a stream that another thread may be capturing. Waiting for a captured event would invalidate that."""
        with self.entered():
            if is_capturing(stream):
                return None
            event = self.mark(stream)
            if not is_capturing(stream):
                return event
        self.destroy_event(event)
        return None

    def wait(self, event: int) -> None:
        """Blocks until an event is complete, and frees it."""
        self._call("cuEventSynchronize", c_void_p(event))
        self.destroy_event(event)

    def now(self) -> int:
        """Returns a moment for `drain`."""
        return next(self._moments)

    def drain(self, moment: int) -> None:
        """Blocks until the work that any stream had at that moment is complete."""
        if self._drained_at < moment:
            began = self.now()
            # cuCtxSynchronize and cuCtxRecordEvent would invalidate every capture. Freeing memory does not, and drivers wait for
            # all streams then. CUDA does not guarantee that wait, so callers also use events wherever they know the stream.
            address = c_uint64()
            self._call("cuMemAlloc_v2", byref(address), c_size_t(1))
            self._call("cuMemFree_v2", address)
            self._drained_at = began

    def copy(self, target: int, source: int, size: int, direction: str, stream: int) -> None:
        """Queues a copy. `direction` is HtoD, DtoH or DtoD."""
        self._call(f"cuMemcpy{direction}Async_v2", c_uint64(target), c_uint64(source), c_size_t(size), c_void_p(stream))

    def _create(self, function: str, argument: Any) -> int:
        handle = c_void_p()
        self._call(function, byref(handle), argument)
        return handle.value or 0

    def _call(self, function: str, *arguments: Any) -> None:
        with self.entered():
            _call(function, *arguments)


@functools.cache
def gpu(number: int) -> Gpu:
    """Returns the GPU that has this number in this process."""
    return Gpu(number)


def gpu_at(bus_id: bytes) -> Gpu:
    """Returns the GPU at a PCI address."""
    number = c_int()
    _call("cuDeviceGetByPCIBusId", byref(number), bus_id)
    return gpu(number.value)
