"""Copies between a caller's buffers and a ring, in the order of the caller's stream."""

from __future__ import annotations

import ctypes
from typing import TYPE_CHECKING, Any

from . import cuda, frameworks
from .buffers import Buffer
from .errors import Error

if TYPE_CHECKING:
    from .ring import Lease


class OwnStreams:
    """A client's own stream on each GPU, for calls that are not given one. They never wait for unrelated work."""

    def __init__(self) -> None:
        self._handles: dict[int, int] = {}

    def on(self, device: int) -> int:
        """Returns the handle of the stream on a GPU."""
        if device not in self._handles:
            self._handles[device] = cuda.gpu(device).create_stream()
        return self._handles[device]

    def close(self) -> None:
        """Destroys the streams."""
        while self._handles:
            device, handle = self._handles.popitem()
            cuda.gpu(device).destroy_stream(handle)


def _address_of(lease: Lease, other: Buffer) -> int:
    """Returns the address of a lease for a copy to or from a buffer."""
    return lease.address if other.device is None else lease.ring.memory.address_for(cuda.gpu(other.device)) + lease.offset


class Copies:
    """The copies of one call. All that involve a GPU are queued on one stream."""

    def __init__(self, ring_device: int | None, stream: cuda.Stream | None, own_streams: OwnStreams) -> None:
        self.stream = stream
        self._own_streams = own_streams
        self._ring_device = ring_device
        # The GPU of the caller's tensors, once one of them is on a GPU.
        self._tensor_device: int | None = None

    def export(self, tensor: Any, device: int) -> object:
        """Returns the DLPack capsule of a tensor on this GPU. Its library makes the call's stream wait for its contents."""
        if self._ring_device not in (None, device):
            raise Error(f"a tensor is on cuda:{device}, but the node's GPU is cuda:{self._ring_device}: pass host=True to Client")
        if self._tensor_device not in (None, device):
            raise ValueError(f"the tensors of one call must be on one GPU, got cuda:{self._tensor_device} and cuda:{device}")
        self._tensor_device = device
        stream = self._handle(device)
        with frameworks.on_device_of(tensor, device):
            capsule = tensor.__dlpack__(stream=stream)
            # A stream that waits for a capturing one becomes part of its capture.
            frameworks.reject_capture(stream)
        return capsule

    def download(self, target: Buffer, address: int) -> None:
        """Fills a buffer on the host from an exported tensor, and waits for that."""
        self._copy(target.address, None, address, self._tensor_device, target.size)
        self.wait()

    def to_ring(self, lease: Lease, offset: int, source: Buffer) -> None:
        """Copies a buffer to `offset` within a lease."""
        self._copy(_address_of(lease, source) + offset, self._ring_device, source.address, source.device, source.size)

    def from_ring(self, lease: Lease, offset: int, target: Buffer) -> None:
        """Fills a buffer from `offset` within a lease."""
        self._copy(target.address, target.device, _address_of(lease, target) + offset, self._ring_device, target.size)

    def publish(self, lease: Lease) -> None:
        """Ensures that the node's next command sees what was copied to the ring."""
        if self._ring_device is None:
            self.wait()
        else:
            cuda.gpu(self._ring_device).record(lease.ring.event(), self._handle(self._ring_device))

    def wait(self) -> None:
        """Blocks until all copies are complete."""
        device = self._ring_device if self._tensor_device is None else self._tensor_device
        if device is not None:
            gpu = cuda.gpu(device)
            gpu.wait(gpu.mark(self._handle(device)))

    def _handle(self, device: int) -> int:
        # Buffers on the host do not depend on the caller's stream, so their copies need not wait for it.
        if self.stream is None or self._tensor_device is None:
            return self._own_streams.on(device)
        return self.stream.handle

    def _copy(self, target: int, target_device: int | None, source: int, source_device: int | None, size: int) -> None:
        if size == 0:
            return
        device = source_device if target_device is None else target_device
        if device is None:
            ctypes.memmove(target, source, size)
            return
        direction = f"{'H' if source_device is None else 'D'}to{'H' if target_device is None else 'D'}"
        cuda.gpu(device).copy(target, source, size, direction, self._handle(device))
