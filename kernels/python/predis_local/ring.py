"""The ring that results lie in. A result leases its part for as long as it, or any view of it, is alive."""

from __future__ import annotations

import bisect
import collections
import gc
import weakref

from .connection import Connection
from .cuda import Stream
from .errors import Error, RingFull
from .fences import Fence, Readers
from .memory import DeviceMemory, HostMemory, open_ring_file

ALIGNMENT = 256

# Dropped results are fenced together once they add up to this share of the ring, so small results need few events.
FENCES_PER_ROUND = 8


class Lease:
    """Keeps its part from being written again, and the whole ring from being freed."""

    def __init__(self, ring: Ring, offset: int, readers: Readers | None):
        self.ring, self.offset, self.readers = ring, offset, readers
        self.address = ring.memory.address + offset


class _Part(weakref.ref):
    """A range of the ring. It refers weakly to the lease that holds it."""

    __slots__ = ("start", "end", "readers", "fence")


def _open_memory(connection: Connection, size: int, host: bool) -> DeviceMemory | HostMemory:
    command = ["PREDIS.RING", size, *(["HOST"] if host else [])]
    reply, descriptor = connection.call_for_descriptor(*command, "MEMFD")
    try:
        place, handle, bus_id = reply.result()
    except Error as error:
        if "syntax error" not in str(error):
            raise
        # The node is too old to know MEMFD.
        place, handle, bus_id = connection.call(*command)
    if place == b"cuda":
        return DeviceMemory(handle, bus_id)
    if place == b"memfd" and descriptor is None:
        raise Error("the ring's file descriptor did not arrive: connect to the node's socket directly, and check ulimit -n")
    return HostMemory(open_ring_file(handle) if descriptor is None else descriptor, size)


def _close(memory, connection: Connection, parts: list, fenced: list) -> None:
    if not connection.is_own():
        return
    try:
        if memory.device is not None:
            # Kernels may still read a result that was dropped.
            unfenced = [part.readers for *_, part in parts if part.readers]
            for readers in unfenced:
                readers.forget_bare_handle()
            Fence(memory.gpu, unfenced).wait()
            for fence in {part.fence for *_, part in parts + fenced if part.fence}:
                fence.wait()
        memory.close(has_node=not connection.has_ended())
    finally:
        connection.close()


class Ring:
    def __init__(self, connection: Connection, size: int, host: bool):
        self.memory = _open_memory(connection, size, host)
        self.connection, self.size, self._head = connection, size, 0
        # Start, end and part of the ranges that may not be written, ascending.
        self._parts: list = []
        # The parts whose leases have been dropped. Any thread appends to this, at any time.
        self._dropped: collections.deque = collections.deque()
        self._unfenced: list[_Part] = []
        self._unfenced_bytes = 0
        # The free parts that kernels may still read, as in `_parts`.
        self._fenced: list = []
        weakref.finalize(self, _close, self.memory, connection, self._parts, self._fenced).atexit = False

    def event(self) -> int:
        """Returns the CUDA event that the node waits for before it uses the ring."""
        if self.memory.event is None:
            self.memory.event = self.memory.gpu.open_event(self.connection.call("PREDIS.EVENT"))
        return self.memory.event

    def lease(self, size: int, stream: Stream | None, is_result: bool = True) -> Lease:
        """Only `stream` will read the part. Without a stream, any may read a result, and none outlasts another call."""
        # The node may still be writing a result that was dropped unread.
        self.connection.finish()
        size = max(size, 1)
        self._fence_dropped(self.size // FENCES_PER_ROUND)
        offset = self._room(size)
        if offset is None and size <= self.size:
            offset = self._wrap(size)
            if offset is None:
                gc.collect()
                offset = self._wrap(size)
        if offset is None:
            raise RingFull(
                f"{size} bytes do not fit a ring of {self.size} beside {sum(part() is not None for *_, part in self._parts)} "
                "results that are alive: drop or copy those, or raise ring_bytes"
            )
        self._head = offset + size + -size % ALIGNMENT
        self._await_readers(offset, self._head)
        has_readers = self.memory.device is not None and (is_result or stream is not None)
        lease = Lease(self, offset, Readers(stream, is_result) if has_readers else None)
        part = _Part(lease, self._dropped.append)
        part.start, part.end, part.readers, part.fence = offset, self._head, lease.readers, None
        bisect.insort(self._parts, (offset, self._head, part))
        return lease

    def has_results(self) -> bool:
        """Returns whether a lease would keep the ring alive."""
        return any(part() is not None for *_, part in self._parts)

    def _room(self, size: int) -> int | None:
        offset = self._head
        for index in range(bisect.bisect(self._parts, (offset,)), len(self._parts)):
            start, end, _ = self._parts[index]
            if offset + size <= start:
                break
            offset = end
        return offset if offset + size <= self.size else None

    def _wrap(self, size: int) -> int | None:
        """Takes back what was dropped, and starts again at the beginning of the ring."""
        self._fence_dropped(0)
        # A part that was dropped just now has no fence yet, and stays until the next round.
        is_free = [part() is None and part.readers is None for *_, part in self._parts]
        freed = [entry for entry, free in zip(self._parts, is_free) if free and entry[2].fence]
        self._parts[:] = [entry for entry, free in zip(self._parts, is_free) if not free]
        self._fenced[:] = sorted(self._fenced + freed, key=lambda entry: entry[0])
        self._head = 0
        return self._room(size)

    def _fence_dropped(self, min_bytes: int) -> None:
        """Records which GPU work must be complete before the dropped parts are reused, if they have at least `min_bytes`."""
        while self._dropped:
            part = self._dropped.popleft()
            if part.readers is not None:
                self._unfenced.append(part)
                self._unfenced_bytes += part.end - part.start
        if self._unfenced and self._unfenced_bytes >= min_bytes:
            fence = Fence(self.memory.gpu, [part.readers for part in self._unfenced])
            for part in self._unfenced:
                part.readers, part.fence = None, fence
            self._unfenced, self._unfenced_bytes = [], 0

    def _await_readers(self, start: int, end: int) -> None:
        """Waits for the fences of the free parts that overlap a range."""
        first = last = bisect.bisect(self._fenced, (end,))
        while first > 0 and self._fenced[first - 1][1] > start:
            first -= 1
            self._fenced[first][2].fence.wait()
        del self._fenced[first:last]
