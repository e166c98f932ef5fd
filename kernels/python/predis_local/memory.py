"""A ring's memory in this process: mapped from the host's, or opened on the GPU by CUDA IPC."""

import contextlib
import ctypes
import mmap
import os

from .errors import Error

LAZY_ENABLE_PEER_ACCESS = 1


class HostMemory:
    device = None

    def __init__(self, handle: bytes, size: int):
        path = handle.rstrip(b"\0")
        try:
            with open(path, "r+b") as file:
                self._map = mmap.mmap(file.fileno(), size)
        except OSError as error:
            raise Error(f"the ring cannot be mapped ({error}): the node and this program must share /dev/shm") from None
        # Without a name it goes with the last of the two processes, however they end.
        os.unlink(path)
        self.address = ctypes.addressof(ctypes.c_char.from_buffer(self._map))

    def settle(self) -> None:
        """Nothing reads a host array after it is dropped."""

    def close(self) -> None:
        self._map.close()


class Handle(ctypes.Structure):
    _fields_ = [("bytes", ctypes.c_ubyte * 64)]


class DeviceMemory:
    """Lives in the GPU's primary context, which torch and cupy use too."""

    def __init__(self, handle: bytes, bus_id: bytes):
        device, address, self._context = ctypes.c_int(), ctypes.c_uint64(), ctypes.c_void_p()
        try:
            self._driver = ctypes.CDLL("libcuda.so.1")
            self._call("cuInit", 0)
            self._call("cuDeviceGetByPCIBusId", ctypes.byref(device), bus_id)
        except (OSError, Error) as error:
            raise Error(f"this program cannot use the node's GPU, {bus_id.decode()} ({error}): pass host=True") from None
        self._call("cuDevicePrimaryCtxRetain", ctypes.byref(self._context), device)
        with self._entered():
            shared = Handle.from_buffer_copy(handle)
            self._call("cuIpcOpenMemHandle_v2", ctypes.byref(address), shared, LAZY_ENABLE_PEER_ACCESS)
        self.device, self.address = device.value, address.value

    def settle(self) -> None:
        """Waits for this process's kernels: they may still read a tensor that was dropped."""
        with self._entered():
            self._call("cuCtxSynchronize")

    def download(self, address: int, to: int, size: int) -> None:
        with self._entered():
            self._call("cuMemcpyDtoH_v2", ctypes.c_void_p(to), ctypes.c_uint64(address), ctypes.c_size_t(size))

    def close(self) -> None:
        self.settle()
        with self._entered():
            self._call("cuIpcCloseMemHandle", ctypes.c_uint64(self.address))
        self._call("cuDevicePrimaryCtxRelease_v2", self.device)

    @contextlib.contextmanager
    def _entered(self):
        self._call("cuCtxPushCurrent_v2", self._context)
        try:
            yield
        finally:
            self._call("cuCtxPopCurrent_v2", ctypes.byref(ctypes.c_void_p()))

    def _call(self, function: str, *arguments) -> None:
        code = getattr(self._driver, function)(*arguments)
        if code:
            words = ctypes.c_char_p()
            self._driver.cuGetErrorString(code, ctypes.byref(words))
            raise Error(f"{function} returned {code}: {(words.value or b'unknown').decode()}")
