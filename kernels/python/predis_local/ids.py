"""Lookups and puts of the keys that consist of a prefix and an id. The node forms the keys, on its GPU if it has one."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Union

import numpy as np
from numpy.typing import NDArray

from .buffers import Buffer, ids_buffer, source_buffer
from .connection import Reply
from .copies import Copies
from .ring import ALIGNMENT, Lease
from .tensor import DeviceTensor, host_array

if TYPE_CHECKING:
    from .channel import Channel

Array = Union[NDArray[Any], DeviceTensor]

# The node's limit for one command. A larger batch is sent in parts.
MAX_IDS = 1 << 20
_ID_BYTES = 8


class Rows:
    """The result of `Client.lookup_ids`. It unpacks as `rows, missing`."""

    def __init__(self, rows: Array, missing: Array, replies: list[Reply]) -> None:
        self.rows = rows
        self.missing = missing
        self._replies = replies

    def __iter__(self) -> Iterator[Array]:
        return iter((self.rows, self.missing))

    def __repr__(self) -> str:
        return f"Rows(rows={self.rows!r}, missing={self.missing!r})"

    @property
    def missing_count(self) -> int:
        """The number of missing ids. The node reports it, so a mask on the GPU does not have to be read."""
        return sum(int(reply.result()) for reply in self._replies)


def _aligned(size: int) -> int:
    return size + -size % ALIGNMENT


class _Search:
    """One lookup by id. Its lease holds the rows, then the mask, then the ids."""

    def __init__(self, channel: Channel, copies: Copies, prefix: bytes, ids: Buffer, row_bytes: int | None) -> None:
        count = math.prod(ids.shape)
        self._ids_shape = ids.shape
        self._mask_offset = _aligned(count * (row_bytes or 0))
        ids_offset = self._mask_offset + _aligned(count)
        self._lease: Lease = channel.lease_result(ids_offset + ids.size, copies.stream)
        copies.to_ring(self._lease, ids_offset, ids)
        copies.publish(self._lease)
        self.replies: list[Reply] = []
        start = self._lease.offset
        for first in range(0, count, MAX_IDS):
            places = [
                prefix,
                min(MAX_IDS, count - first),
                start + ids_offset + first * _ID_BYTES,
                start + self._mask_offset + first,
            ]
            if row_bytes is None:
                self.replies.append(channel.connection.send("PREDIS.CONTAINSIDS", *places))
            else:
                self.replies.append(channel.connection.send("PREDIS.LOOKUPIDS", *places, start + first * row_bytes, row_bytes))
        self._is_on_device = channel.device is not None
        if self._is_on_device and ids.device is not None and copies.stream is not None:
            # The caller's stream orders the copy of the ids before any later change to them, so the caller can go on. They
            # only have to stay allocated.
            for reply in self.replies:
                reply.keep_alive(ids)
        else:
            self._wait()

    def rows(self, shape: tuple[int, ...], dtype: np.dtype[Any]) -> Array:
        return self._array(0, self._ids_shape + shape, dtype)

    def mask(self) -> Array:
        return self._array(self._mask_offset, self._ids_shape, np.dtype(np.bool_))

    def _wait(self) -> None:
        try:
            for reply in self.replies:
                reply.result()
        except BaseException:
            # A traceback would keep the lease.
            del self._lease
            raise

    def _array(self, offset: int, shape: tuple[int, ...], dtype: np.dtype[Any]) -> Array:
        if self._is_on_device:
            return DeviceTensor(self._lease, shape, dtype, offset, self.replies)
        return host_array(self._lease, shape, dtype, offset)


def lookup(channel: Channel, copies: Copies, prefix: bytes, ids: Any, shape: tuple[int, ...], dtype: np.dtype[Any]) -> Rows:
    """Implements `Client.lookup_ids`."""
    search = _Search(channel, copies, prefix, ids_buffer(ids, copies), math.prod(shape) * dtype.itemsize)
    return Rows(search.rows(shape, dtype), search.mask(), search.replies)


def contains(channel: Channel, copies: Copies, prefix: bytes, ids: Any) -> Array:
    """Implements `Client.contains_ids`."""
    return _Search(channel, copies, prefix, ids_buffer(ids, copies), None).mask()


def put(channel: Channel, copies: Copies, prefix: bytes, ids: Any, rows: Any, options: list[object]) -> None:
    """Implements `Client.put_ids`. `options` are the last arguments of the command."""
    all_ids = ids_buffer(ids, copies)
    all_rows = source_buffer(rows, "rows", copies)
    if all_rows.shape[: len(all_ids.shape)] != all_ids.shape:
        raise ValueError(f"rows must have one row for each id: the shape {all_rows.shape} does not begin with {all_ids.shape}")
    count = math.prod(all_ids.shape)
    row_bytes = all_rows.size // max(count, 1)
    padded_row_bytes = row_bytes + -row_bytes % _ID_BYTES
    first = 0
    while first < count:
        lease, step = channel.lease_rows(padded_row_bytes + _ID_BYTES, min(MAX_IDS, count - first), copies.stream)
        # The rows come first, where they are aligned for the fastest copies.
        ids_offset = step * padded_row_bytes
        copies.to_ring(lease, 0, all_rows.part(first * row_bytes, step * row_bytes))
        copies.to_ring(lease, ids_offset, all_ids.part(first * _ID_BYTES, step * _ID_BYTES))
        copies.publish(lease)
        start = lease.offset
        # No other lease is taken before the reply, and a traceback must not keep this one.
        del lease
        channel.connection.call("PREDIS.PUTIDS", prefix, step, start + ids_offset, start, row_bytes, *options)
        first += step
