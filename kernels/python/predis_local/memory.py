"""A ring's memory in this process: mapped from the host's, or opened on the GPU by CUDA IPC."""

import contextlib
import ctypes
import mmap
import os

from . import cuda
from .errors import Error, GpuUnusable


class HostMemory:
    device = None

    def __init__(self, descriptor: int, size: int):
        try:
            self._map = mmap.mmap(descriptor, size)
            # Only this second mapping is ever pinned. A caller's upload of a pinned result could outlast that result's lease.
            self._map_for_gpu = mmap.mmap(descriptor, size)
        finally:
            os.close(descriptor)
        self.address = ctypes.addressof(ctypes.c_char.from_buffer(self._map))
        self._address_for_gpu = ctypes.addressof(ctypes.c_char.from_buffer(self._map_for_gpu))
        self._has_tried_pinning = False
        self._pinned_by: "cuda.Gpu | None" = None

    def address_for(self, gpu: cuda.Gpu) -> int:
        """Returns the address for copies to and from a GPU. If it cannot be pinned, the driver copies through its own buffer."""
        if not self._has_tried_pinning:
            self._has_tried_pinning = True
            with contextlib.suppress(Error):
                gpu.pin(self._address_for_gpu, len(self._map))
                self._pinned_by = gpu
        return self._address_for_gpu

    def close(self, has_node: bool) -> None:
        if self._pinned_by is not None:
            self._pinned_by.unpin(self._address_for_gpu)
        self._map_for_gpu.close()
        self._map.close()


def open_ring_file(handle: bytes) -> int:
    """Opens the ring of a node that is too old to pass a file descriptor."""
    path = handle.rstrip(b"\0")
    try:
        descriptor = os.open(path, os.O_RDWR)
    except OSError as error:
        raise Error(f"the ring cannot be mapped ({error}): the node and this program must share /dev/shm") from None
    # Without a name it goes with the last of the two processes, however they end.
    os.unlink(path)
    return descriptor


class DeviceMemory:
    """Lives in the GPU's primary context, which torch and cupy use too."""

    def __init__(self, handle: bytes, bus_id: bytes):
        try:
            self.gpu = cuda.gpu_at(bus_id)
            self.device, self.address = self.gpu.number, self.gpu.open_memory(handle)
        except Error as error:
            raise GpuUnusable(f"this program cannot use the node's GPU, {bus_id.decode()} ({error}): pass host=True") from None
        self.event: "int | None" = None

    def address_for(self, gpu: cuda.Gpu) -> int:
        """Returns the address for copies to and from a GPU."""
        return self.address

    def download(self, address: int, to: int, size: int) -> None:
        # The default stream would wait for unrelated kernels.
        stream = self.gpu.create_stream()
        try:
            self.gpu.copy(to, address, size, "DtoH", stream)
            self.gpu.wait(self.gpu.mark(stream))
        finally:
            self.gpu.destroy_stream(stream)

    def close(self, has_node: bool) -> None:
        # Any call on an event that its creator has destroyed is undefined.
        if self.event is not None and has_node:
            self.gpu.destroy_event(self.event)
        self.gpu.close_memory(self.address)
