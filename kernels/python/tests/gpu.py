"""Tensors and streams of a program on the GPU, made with the driver alone."""

import contextlib
import ctypes
from ctypes import byref, c_size_t, c_uint64, c_void_p

import numpy as np

DEVICE = 0

capsule_pointer = ctypes.PYFUNCTYPE(c_void_p, ctypes.py_object, ctypes.c_char_p)(("PyCapsule_GetPointer", ctypes.pythonapi))


def call(function, *arguments):
    """Calls the driver in the primary context of the tests' GPU."""
    driver, context = ctypes.CDLL("libcuda.so.1"), c_void_p()
    codes = [driver.cuInit(0), driver.cuDevicePrimaryCtxRetain(byref(context), DEVICE), driver.cuCtxPushCurrent_v2(context)]
    codes += [getattr(driver, function)(*arguments), driver.cuCtxPopCurrent_v2(byref(context))]
    assert not any(codes), (function, codes)


class Stream:
    """A stream with PyTorch's attribute for its handle. While it is held, it behaves like one with a long kernel."""

    def __init__(self):
        self._handle, gate = c_void_p(), c_void_p()
        call("cuStreamCreate", byref(self._handle), 1)
        call("cuMemHostAlloc", byref(gate), c_size_t(4), 2)
        self._gate = ctypes.c_uint32.from_address(gate.value)
        self._gate.value = self._holds = 0
        self.cuda_stream = self._handle.value

    def hold(self):
        self._holds += 1
        call("cuStreamWaitValue32_v2", self._handle, c_uint64(ctypes.addressof(self._gate)), self._holds, 0)

    def release(self):
        self._gate.value = self._holds

    def copy(self, target, source, size):
        call("cuMemcpyDtoDAsync_v2", c_uint64(target), c_uint64(source), c_size_t(size), self._handle)

    def make_wait(self, other):
        """Makes the stream with the handle `other` wait for this one's work so far."""
        event = c_void_p()
        call("cuEventCreate", byref(event), 2)
        call("cuEventRecord", event, self._handle)
        call("cuStreamWaitEvent", c_void_p(other), event, 0)
        call("cuEventDestroy_v2", event)

    @contextlib.contextmanager
    def capturing(self):
        """Captures the stream in PyTorch's default mode, and fails if the capture has been invalidated."""
        call("cuStreamBeginCapture_v2", self._handle, 0)
        try:
            yield
        finally:
            call("cuStreamEndCapture", self._handle, byref(c_void_p()))

    def synchronize(self):
        call("cuStreamSynchronize", self._handle)


class Tensor:
    """A copy of an array in GPU memory. Like a PyTorch tensor, it is exported in the order of its current stream."""

    def __init__(self, array, stream=None, view=lambda whole: whole):
        array = np.ascontiguousarray(array)
        self.stream, self._view, self._like = stream or Stream(), view, np.empty_like(array)
        address = c_uint64()
        call("cuMemAlloc_v2", byref(address), c_size_t(max(array.nbytes, 1)))
        self.address, self.size = address.value, array.nbytes
        upload = Stream()
        call("cuMemcpyHtoDAsync_v2", address, c_void_p(array.ctypes.data), c_size_t(self.size), c_void_p(upload.cuda_stream))
        upload.synchronize()

    def assign(self, other):
        """Queues a copy of another tensor on the current stream."""
        self.stream.copy(self.address, other.address, self.size)

    def numpy(self):
        array, stream = np.empty_like(self._like), c_void_p(self.stream.cuda_stream)
        call("cuMemcpyDtoHAsync_v2", c_void_p(array.ctypes.data), c_uint64(self.address), c_size_t(self.size), stream)
        self.stream.synchronize()
        return array

    def free(self):
        call("cuMemFree_v2", c_uint64(self.address))

    def __dlpack_device__(self):
        return 2, DEVICE

    def __dlpack__(self, *, stream):
        current, own = c_void_p(), c_void_p()
        ctypes.CDLL("libcuda.so.1").cuCtxGetCurrent(byref(current))
        call("cuCtxGetCurrent", byref(own))
        if current.value != own.value:
            raise BufferError("like PyTorch, this exports a tensor only while its GPU is the current one")
        if stream != self.stream.cuda_stream:
            self.stream.make_wait(stream)
        view = self._view(self._like)
        capsule = view.__dlpack__()
        head = capsule_pointer(capsule, b"dltensor")
        c_uint64.from_address(head).value = self.address + view.ctypes.data - self._like.ctypes.data
        ctypes.c_int32.from_address(head + 8).value = 2
        return capsule


def address_of(result, stream):
    """Takes a result for a stream as a library does. Returns its address, and the capsule that keeps it alive."""
    capsule = result.__dlpack__(stream=stream.cuda_stream)
    return c_uint64.from_address(capsule_pointer(capsule, b"dltensor")).value, capsule
