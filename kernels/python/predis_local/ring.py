"""The ring that results lie in. A result leases its part for as long as it, or any view of it, is alive."""

from __future__ import annotations

import bisect
import gc
import weakref

from .connection import Connection
from .errors import RingFull
from .memory import DeviceMemory, HostMemory

ALIGNMENT = 256


class Lease:
    """Keeps its part from being written again, and the whole ring from being freed."""

    def __init__(self, ring: Ring, offset: int):
        self.ring, self.offset = ring, offset
        self.address = ring.memory.address + offset


def _close(memory, connection: Connection) -> None:
    if not connection.is_own():
        return
    try:
        memory.close()
    finally:
        connection.close()


class Ring:
    def __init__(self, connection: Connection, size: int, host: bool):
        place, handle, bus_id = connection.call("PREDIS.RING", size, *(["HOST"] if host else []))
        self.memory = DeviceMemory(handle, bus_id) if place == b"cuda" else HostMemory(handle, size)
        self.connection, self._size, self._head = connection, size, 0
        # Start, end and lease of the parts that may not be written, ascending.
        self._parts: list = []
        weakref.finalize(self, _close, self.memory, connection).atexit = False

    def lease(self, size: int) -> Lease:
        size = max(size, 1)
        offset = self._room(size)
        if offset is None:
            offset = self._wrap(size)
        if offset is None:
            gc.collect()
            offset = self._wrap(size)
        if offset is None:
            raise RingFull(
                f"{size} bytes do not fit a ring of {self._size} beside {len(self._parts)} results that are alive: "
                "drop or copy those, or raise ring_bytes"
            )
        lease = Lease(self, offset)
        self._head = offset + size + -size % ALIGNMENT
        bisect.insort(self._parts, (offset, self._head, weakref.ref(lease)))
        return lease

    def _room(self, size: int) -> int | None:
        offset = self._head
        for index in range(bisect.bisect(self._parts, (offset,)), len(self._parts)):
            start, end, _ = self._parts[index]
            if offset + size <= start:
                break
            offset = end
        return offset if offset + size <= self._size else None

    def _wrap(self, size: int) -> int | None:
        """Takes back what was dropped: once a round, since it waits for the GPU."""
        alive = [part for part in self._parts if part[2]() is not None]
        self.memory.settle()
        self._parts, self._head = alive, 0
        return self._room(size)
