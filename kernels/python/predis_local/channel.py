"""A client's connection and ring. New ones replace them after a failure, and when a ring without a fixed size is too small."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TypeVar

from . import frameworks
from .connection import Connection
from .cuda import Stream
from .errors import Error, GpuUnusable, RingFull
from .outages import retry
from .ring import Lease, Ring

DEFAULT_RING_BYTES = 32 << 20

# A loop holds its last result while it asks for the next, and kernels may still read the one before.
_RESULTS_PER_RING = 3

# The node frees a ring shortly after its connection has closed.
_RELEASE_TIMEOUT_S = 1.0
_RELEASE_POLL_S = 0.02

_logger = logging.getLogger(__package__)

Result = TypeVar("Result")


class Channel:
    """Hands out parts of the current ring. A ring that was replaced lives until its last result is dropped."""

    def __init__(self, connect: Callable[[], Connection], ring_bytes: int | None, host: bool | None) -> None:
        self._connect = connect
        self._host = host
        self._may_grow = ring_bytes is None
        self._initial_bytes = DEFAULT_RING_BYTES if ring_bytes is None else ring_bytes
        self._current: Ring | None = None
        self._has_connected = False
        # The number of the ring's GPU in this process, or None if the ring is in host memory.
        self.device: int | None = None

    @property
    def connection(self) -> Connection:
        """The connection that the latest lease belongs to."""
        return self._ring.connection

    @property
    def _ring(self) -> Ring:
        assert self._current is not None, "every call begins with ensure_connected"
        return self._current

    def ensure_connected(self) -> None:
        """Opens a new connection and ring, unless the present ones can be used."""
        if self._current is not None and self.connection.is_usable():
            return
        self._current = None
        if not self._has_connected:
            self._current = self._open_initial()
        else:
            try:
                self._current = _after_release(self._open_initial)
            except Error as error:
                raise ConnectionError(f"cannot reconnect to the node: {error}") from None
        self._has_connected = True
        self.device = self._ring.memory.device

    def lease_result(self, size: int, stream: Stream | None) -> Lease:
        """Returns memory for a result that is read on `stream`, or on any stream if that is None."""
        sizes = [size * results for results in range(_RESULTS_PER_RING, 0, -1)]
        try:
            return self._ring.lease(size, stream)
        except RingFull:
            if not self._larger(sizes):
                raise
        self._grow(sizes)
        return self._ring.lease(size, stream)

    def lease_rows(self, row_bytes: int, wanted: int, stream: Stream | None) -> tuple[Lease, int]:
        """Returns memory for as many of the `wanted` rows as fit well, and their number, which is at least 1."""
        # With half of the ring, one step can be filled while the copies of the last are still running.
        count = max(1, min(wanted, self._ring.size // 2 // max(row_bytes, 1)))
        # A large row gets no spare room, because other clients may need that. If one row would fit, results are in its way.
        sizes = [row_bytes if row_bytes > self._ring.size else 2 * row_bytes]
        while True:
            try:
                return self._ring.lease(count * row_bytes, stream, is_result=False), count
            except RingFull:
                if count == 1 and not self._larger(sizes):
                    raise
            if count == 1:
                self._grow(sizes)
            count = max(1, count // 4)

    def _open_initial(self) -> Ring:
        if self._host is not None:
            return self._open(self._initial_bytes, self._host)
        try:
            return self._open(self._initial_bytes, frameworks.needs_host_results())
        except GpuUnusable as error:
            _logger.warning("Results are returned in host memory, because %s", error)
        return _after_release(lambda: self._open(self._initial_bytes, host=True))

    def _open(self, size: int, host: bool) -> Ring:
        connection = self._connect()
        try:
            return Ring(connection, size, host)
        except BaseException:
            connection.close()
            raise

    def _larger(self, sizes: list[int]) -> list[int]:
        return [size for size in sizes if self._may_grow and size > self._ring.size]

    def _grow(self, sizes: list[int]) -> None:
        """Replaces the ring by the first of `sizes` that is larger and that the node grants, or else raises."""
        larger = self._larger(sizes)
        failure = f"the ring of {self._ring.size} bytes is too small, and cannot grow"
        for size in larger:
            try:
                return self._replace(size)
            except Error as error:
                if size == larger[-1] and self._ring.has_results():
                    raise RingFull(f"{failure}: {error}") from None
        # The new ring may still fit in place of the present one.
        self._current = None
        try:
            return _after_release(lambda: self._replace(larger[-1]))
        except Error as error:
            raise RingFull(f"{failure}: {error}") from None

    def _replace(self, size: int) -> None:
        ring = self._open(size, host=self.device is None)
        if ring.memory.device != self.device:
            raise ConnectionError("the node has restarted on another device")
        self._current = ring


def _lacks_ring_memory(error: Exception) -> bool:
    return isinstance(error, Error) and "ring_memory" in str(error)


def _after_release(attempt: Callable[[], Result]) -> Result:
    """Retries while the node may not yet have freed a ring that was just closed."""
    return retry(attempt, _RELEASE_TIMEOUT_S, _lacks_ring_memory, _RELEASE_POLL_S)
