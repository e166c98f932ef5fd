"""Puts from, and lookups into, the caller's own buffers. They pass through the ring in as many steps as it takes."""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from .buffers import Buffer, source_buffer, target_buffer
from .copies import Copies
from .ring import Lease

if TYPE_CHECKING:
    from .channel import Channel


@dataclass(frozen=True)
class PackedKeys:
    """Keys as the node takes them, and the number that one command may have."""

    lengths: NDArray[Any]
    padded: NDArray[Any]
    max_per_command: int

    def arguments(self, first: int, count: int) -> tuple[bytes, bytes]:
        """Returns the arguments `key-lengths` and `keys` for a range of the keys."""
        return self.lengths[first : first + count].tobytes(), self.padded[first : first + count].tobytes()


@dataclass(frozen=True)
class _Run:
    """Consecutive rows in one buffer."""

    buffer: Buffer
    count: int
    row_bytes: int

    def rows(self, first: int, count: int) -> _Run:
        return _Run(self.buffer.part(first * self.row_bytes, count * self.row_bytes), count, self.row_bytes)


@dataclass
class _Step:
    """Rows of one size that pass through the ring together."""

    first_key: int
    count: int
    row_bytes: int
    # Each run with the number of its first row within the step.
    runs: list[tuple[int, _Run]]


def _runs(values: Any, key_count: int, name: str, to_buffer: Callable[[Any], Buffer]) -> list[_Run]:
    """Accepts a list with one buffer for each key, or one array with a row for each key."""
    if isinstance(values, (list, tuple)):
        runs = [_Run(buffer, 1, buffer.size) for buffer in map(to_buffer, values)]
        count = len(runs)
    elif isinstance(values, (bytes, bytearray)):
        raise TypeError(f"{name} must be a list with one element for each key, got {type(values).__name__}")
    else:
        buffer = to_buffer(values)
        count = buffer.shape[0] if buffer.shape else 0
        runs = [_Run(buffer, count, math.prod(buffer.shape[1:]) * buffer.dtype.itemsize)]
    if count != key_count:
        raise ValueError(f"{name} must have one element for each key, got {count} for {key_count} keys")
    return runs


def _for_each_step(
    channel: Channel, copies: Copies, keys: PackedKeys, runs: list[_Run], work: Callable[[Lease, _Step], None]
) -> None:
    """Splits the runs into steps that fit the ring, and calls `work` for each."""
    first_key = 0
    for row_bytes, group in itertools.groupby(runs, lambda run: run.row_bytes):
        waiting = list(group)[::-1]
        remaining = sum(run.count for run in waiting)
        while remaining:
            lease, count = channel.lease_rows(row_bytes, min(remaining, keys.max_per_command), copies.stream)
            work(lease, _Step(first_key, count, row_bytes, list(_take(waiting, count))))
            del lease
            first_key += count
            remaining -= count


def _take(waiting: list[_Run], count: int) -> Iterator[tuple[int, _Run]]:
    """Removes `count` rows from `waiting`, whose first run is its last element."""
    taken = 0
    while taken < count:
        run = waiting.pop()
        if run.count > count - taken:
            waiting.append(run.rows(count - taken, run.count - (count - taken)))
            run = run.rows(0, count - taken)
        yield taken, run
        taken += run.count


def put(channel: Channel, copies: Copies, keys: PackedKeys, values: Any, options: list[object]) -> None:
    """Implements `Client.put`. `options` are the last arguments of the command."""

    def store(lease: Lease, step: _Step) -> None:
        for row, run in step.runs:
            copies.to_ring(lease, row * step.row_bytes, run.buffer)
        copies.publish(lease)
        channel.connection.call("PREDIS.PUT", lease.offset, step.row_bytes, *keys.arguments(step.first_key, step.count), *options)

    runs = _runs(values, len(keys.lengths), "values", lambda value: source_buffer(value, "a value", copies))
    _for_each_step(channel, copies, keys, runs, store)


def _filled_ranges(lengths: NDArray[np.int32], row_bytes: int) -> Iterator[tuple[int, int]]:
    """Yields the offset and size of each range of consecutive rows that values have filled."""
    start = 0
    for row in np.flatnonzero(lengths < row_bytes).tolist():
        yield start, row * row_bytes + max(int(lengths[row]), 0) - start
        start = (row + 1) * row_bytes
    yield start, len(lengths) * row_bytes - start


def lookup_into(channel: Channel, copies: Copies, keys: PackedKeys, out: Any) -> NDArray[np.int32]:
    """Implements `Client.lookup_into`."""
    lengths = np.empty(len(keys.lengths), np.int32)

    def load(lease: Lease, step: _Step) -> None:
        reply = channel.connection.call(
            "PREDIS.LOOKUP", lease.offset, step.row_bytes, *keys.arguments(step.first_key, step.count)
        )
        found = lengths[step.first_key : step.first_key + step.count]
        found[:] = np.frombuffer(reply, "<i4")
        for row, run in step.runs:
            for offset, size in _filled_ranges(found[row : row + run.count], step.row_bytes):
                copies.from_ring(lease, row * step.row_bytes + offset, run.buffer.part(offset, size))
        # Only a copy within the GPU, on the caller's stream, may still be under way when the call returns.
        if channel.device is None or copies.stream is None or any(run.buffer.device is None for _, run in step.runs):
            copies.wait()

    runs = _runs(out, len(keys.lengths), "out", lambda value: target_buffer(value, "out", copies))
    _for_each_step(channel, copies, keys, runs, load)
    return lengths
