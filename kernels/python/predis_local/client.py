"""Look-ups: keys in, a tensor with one row for each out."""

from __future__ import annotations

import math
import operator
import threading

import numpy as np

from .connection import Connection
from .errors import Error, MissingKeys
from .ring import Ring
from .tensor import DeviceTensor, host_array

# The node's bounds on one command; a larger batch is sent in parts.
MAX_KEYS = 1 << 18
MAX_KEYS_BYTES = 12 << 20
MAX_KEY_BYTES = (1 << 16) - 1


def _encode(key) -> bytes:
    """As Redis clients do."""
    if isinstance(key, (bytes, bytearray, memoryview)):
        return bytes(key)
    if isinstance(key, (str, int, np.integer)):
        return str(key).encode()
    raise TypeError(f"a key must be str, bytes or int, got {type(key).__name__}")


def _pack(keys) -> tuple[np.ndarray, np.ndarray]:
    """The keys' lengths, and the keys at one distance."""
    if isinstance(keys, (str, bytes)) or getattr(keys, "ndim", 1) != 1:
        raise TypeError("keys must be a flat sequence of keys")
    if isinstance(keys, np.ndarray) and keys.dtype.kind == "S":
        lengths = np.char.str_len(keys)
    else:
        keys = [_encode(key) for key in (keys.tolist() if hasattr(keys, "tolist") else keys)]
        lengths = np.fromiter(map(len, keys), np.int64, len(keys))
    longest = int(lengths.max(initial=1))
    if longest > MAX_KEY_BYTES:
        raise ValueError(f"a key may have {MAX_KEY_BYTES} bytes, got {longest}")
    return lengths.astype("<u2"), np.asarray(keys, f"S{longest + -longest % 8}")


class Client:
    """A connection to the node's `unixsocket`, with a ring of `ring_bytes` for the results that are alive.

    The ring lies on the node's GPU if it has one, unless `host` is set. Threads may share a client; processes may not.
    """

    def __init__(
        self,
        path,
        *,
        ring_bytes: int = 32 << 20,
        host: bool = False,
        username: str | None = None,
        token: str | None = None,
        timeout: float = 30.0,
    ):
        connection = Connection(path, timeout)
        try:
            if token is not None:
                connection.call("AUTH", *([username] if username else []), token.strip())
            self._ring: Ring | None = Ring(connection, operator.index(ring_bytes), host)
        except BaseException:
            connection.close()
            raise
        number = self._ring.memory.device
        self.device = "cpu" if number is None else f"cuda:{number}"
        self._lock = threading.Lock()

    def lookup(self, keys, shape=None, dtype="uint8") -> np.ndarray | DeviceTensor:
        """One row of `shape` for each key. Every key must hold exactly one; without `shape`, as much as the longest."""
        sizes, padded = _pack(keys)
        rows, lengths = self._rows(sizes, padded, shape, np.dtype(dtype))
        row_bytes = math.prod(rows.shape[1:]) * rows.dtype.itemsize
        if (lengths == row_bytes).all():
            return rows
        # A traceback would keep its lease.
        del rows
        missing = np.flatnonzero(lengths < 0)
        if len(missing):
            first = bytes(padded[missing[0]])
            raise MissingKeys(f"{len(missing)} of {len(lengths)} keys hold no string, first {first!r}", missing)
        wrong = np.flatnonzero(lengths != row_bytes)[0]
        raise ValueError(f"{bytes(padded[wrong])!r} holds {lengths[wrong]} bytes, and a row has {row_bytes}")

    def lookup_padded(self, keys, shape=None, dtype="uint8") -> tuple[np.ndarray | DeviceTensor, np.ndarray]:
        """The rows, each cut or filled up with zeros, and each string's length in bytes: -1 where there is none."""
        return self._rows(*_pack(keys), shape, np.dtype(dtype))

    def contains(self, keys) -> np.ndarray:
        """Whether each key holds a string."""
        with self._lock:
            return self._ask(*_pack(keys)) >= 0

    def close(self) -> None:
        """Results stay valid: the ring is freed with the last of them."""
        with self._lock:
            self._ring = None

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_) -> None:
        self.close()

    def _open_ring(self) -> Ring:
        if self._ring is None:
            raise Error("the client is closed")
        return self._ring

    def _rows(self, sizes: np.ndarray, padded: np.ndarray, shape, dtype: np.dtype):
        if dtype.kind not in "biufc":
            raise TypeError(f"dtype must be a number's, got {dtype}; read bfloat16 as uint16 and view it")
        with self._lock:
            if shape is None:
                shape = math.ceil(self._ask(sizes, padded).max(initial=0) / dtype.itemsize)
            shape = tuple(map(operator.index, shape if np.iterable(shape) else [shape]))
            if min(shape, default=0) < 0:
                raise ValueError(f"the sizes of a shape must not be negative, got {shape}")
            row_bytes = math.prod(shape) * dtype.itemsize
            lease = self._open_ring().lease(len(sizes) * row_bytes)
            lengths = self._ask(sizes, padded, lease.offset, row_bytes)
        tensor = host_array if self.device == "cpu" else DeviceTensor
        return tensor(lease, (len(sizes), *shape), dtype), lengths

    def _ask(self, sizes: np.ndarray, padded: np.ndarray, offset: int = 0, row_bytes: int = 0) -> np.ndarray:
        connection, step = self._open_ring().connection, min(MAX_KEYS, MAX_KEYS_BYTES // padded.itemsize)
        lengths = np.empty(len(sizes), np.int32)
        for first in range(0, len(sizes), step):
            part = slice(first, first + step)
            words = offset + first * row_bytes, row_bytes, sizes[part].tobytes(), padded[part].tobytes()
            lengths[part] = np.frombuffer(connection.call("PREDIS.LOOKUP", *words), "<i4")
        return lengths
