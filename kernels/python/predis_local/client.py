"""Look-ups: keys in, a tensor with one row for each out."""

from __future__ import annotations

import datetime
import functools
import math
import multiprocessing.context
import operator
import os
import threading
import weakref

import numpy as np

from . import ids as by_id
from . import values as by_key
from .channel import Channel
from .connection import Connection
from .copies import Copies, OwnStreams
from .cuda import Stream
from .errors import Error, MissingKeys
from .frameworks import reject_capture
from .tensor import DeviceTensor, host_array

# The node's bounds on one command; a larger batch is sent in parts.
MAX_KEYS = 1 << 18
MAX_KEYS_BYTES = 12 << 20
MAX_KEY_BYTES = (1 << 16) - 1

# The longest path of a Unix socket.
MAX_PATH_BYTES = 107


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


def _keys_per_command(padded: np.ndarray) -> int:
    return min(MAX_KEYS, MAX_KEYS_BYTES // padded.itemsize)


def _packed_keys(keys) -> by_key.PackedKeys:
    sizes, padded = _pack(keys)
    return by_key.PackedKeys(sizes, padded, _keys_per_command(padded))


def _prefix(prefix: str | bytes) -> bytes:
    if not isinstance(prefix, (str, bytes)):
        raise TypeError(f"prefix must be str or bytes, got {type(prefix).__name__}")
    return _encode(prefix)


def _shape(shape) -> tuple[int, ...]:
    shape = tuple(map(operator.index, shape if np.iterable(shape) else [shape]))
    if min(shape, default=0) < 0:
        raise ValueError(f"the sizes of a shape must not be negative, got {shape}")
    return shape


def _dtype(dtype) -> np.dtype:
    """Also accepts PyTorch's types."""
    name = str(dtype).removeprefix("torch.")
    if name != "bfloat16":
        dtype = np.dtype(name if name != str(dtype) else dtype)
    if name == "bfloat16" or dtype.kind not in "biufc":
        raise TypeError(f"dtype must be a number's, got {dtype}; read bfloat16 as uint16 and view it")
    return dtype


def _expiry(ttl: float | datetime.timedelta | None) -> list[object]:
    """Returns the arguments that give a put its time to live."""
    if ttl is None:
        return []
    seconds = ttl.total_seconds() if isinstance(ttl, datetime.timedelta) else ttl
    if not 0 < seconds < math.inf:
        raise ValueError(f"ttl must be a positive number of seconds, got {ttl}")
    return ["PX", math.ceil(seconds * 1000)]


def _stream(stream) -> Stream | None:
    return None if stream is None else Stream(stream)


def _connect(path, timeout: float, username: str | None, token: str | None) -> Connection:
    connection = Connection(path, timeout)
    try:
        if token is not None:
            connection.call("AUTH", *([username] if username else []), token.strip())
    except BaseException:
        connection.close()
        raise
    return connection


def _close_streams(streams: OwnStreams, process: int) -> None:
    # A forked child must not call the driver that it has inherited.
    if process == os.getpid():
        streams.close()


_clients: weakref.WeakSet = weakref.WeakSet()


def _reset_after_fork() -> None:
    """Gives inherited clients their own connections and locks. CUDA does not work in a forked process."""
    for client in list(_clients):
        client.__setstate__({**client._options, "host": True})


os.register_at_fork(after_in_child=_reset_after_fork)


class Client:
    """A connection to the node's `unixsocket`, with a ring of `ring_bytes` for the results that are alive.

    The ring lies on the node's GPU if this program can use that. `host=True` puts it in host memory, and `host=False` makes an
    unusable GPU an error. By default the ring has 32 MiB, and grows for results that need more.

    Threads may share a client. After a failure, in a forked process and after unpickling, the next call connects again.

    `stream` is the CUDA stream that produces a call's tensors and reads its result: a PyTorch or CuPy stream, or a handle.
    Without it, a call follows the current stream of its tensors' library, and any stream may read the result.
    """

    def __init__(
        self,
        path,
        *,
        ring_bytes: int | None = None,
        host: bool | None = None,
        username: str | None = None,
        token: str | None = None,
        timeout: float = 30.0,
    ):
        # A larger ring needs a new connection, perhaps after the working directory has changed.
        absolute = os.path.abspath(path)
        path = absolute if len(os.fsencode(absolute)) <= MAX_PATH_BYTES else os.fspath(path)
        ring_bytes = None if ring_bytes is None else operator.index(ring_bytes)
        self.__setstate__(dict(path=path, ring_bytes=ring_bytes, host=host, username=username, token=token, timeout=timeout))
        self._connect()

    def __getstate__(self) -> dict:
        # A pickle may end up in a file, so only a child process gets the token.
        is_for_child = multiprocessing.context.get_spawning_popen() is not None
        return self._options if is_for_child else {**self._options, "token": None}

    def __setstate__(self, options: dict) -> None:
        self._options = options
        connect = functools.partial(_connect, *(options[name] for name in ("path", "timeout", "username", "token")))
        self._channel: Channel | None = Channel(connect, options["ring_bytes"], options["host"])
        self._device: str | None = None
        self._own_streams = OwnStreams()
        weakref.finalize(self, _close_streams, self._own_streams, os.getpid()).atexit = False
        self._lock = threading.Lock()
        _clients.add(self)

    def __copy__(self) -> Client:
        """Unlike a pickle, a copy keeps the token."""
        return type(self)(**self._options)

    def __deepcopy__(self, memo: dict) -> Client:
        return self.__copy__()

    @property
    def device(self) -> str:
        """Where the latest ring is: `cpu` or `cuda:N`."""
        if self._device is None:
            with self._lock:
                self._connect()
        return self._device

    @property
    def timeout(self) -> float:
        """How many seconds a call waits for a reply."""
        return self._options["timeout"]

    def lookup(self, keys, shape=None, dtype="uint8", *, stream=None) -> np.ndarray | DeviceTensor:
        """One row of `shape` for each key. Every key must hold exactly one; without `shape`, as much as the longest."""
        sizes, padded = _pack(keys)
        rows, lengths = self._rows(sizes, padded, shape, _dtype(dtype), stream)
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

    def lookup_padded(self, keys, shape=None, dtype="uint8", *, stream=None) -> tuple[np.ndarray | DeviceTensor, np.ndarray]:
        """The rows, each cut or filled up with zeros, and each string's length in bytes: -1 where there is none."""
        return self._rows(*_pack(keys), shape, _dtype(dtype), stream)

    def contains(self, keys) -> np.ndarray:
        """Whether each key holds a string."""
        with self._lock:
            self._begin(None)
            return self._ask(*_pack(keys)) >= 0

    def lookup_into(self, keys, out, *, stream=None) -> np.ndarray:
        """Copies each key's string to the start of its buffer, and returns each string's length, or -1 if there is none.

        `out` is a list with one buffer for each key, or one array with a row for each key, on the host or on a GPU. A longer
        string is truncated. Bytes that no string covers are left as they are.
        """
        with self._lock:
            return by_key.lookup_into(*self._begin(stream), _packed_keys(keys), out)

    def put(self, keys, values, *, ttl: float | datetime.timedelta | None = None, stream=None) -> None:
        """Sets each key to the bytes of its value. `values` is like `out` of `lookup_into`, and `ttl` is in seconds."""
        with self._lock:
            by_key.put(*self._begin(stream), _packed_keys(keys), values, _expiry(ttl))

    def lookup_ids(self, prefix: str | bytes, ids, shape, dtype="uint8", *, stream=None) -> by_id.Rows:
        """Returns the row of the key `prefix` + decimal id for each id, and a mask of the missing ids, whose rows are zeros.

        With a `stream`, and the ids and the ring on the GPU, this returns without waiting. The first use of the result then
        waits for the node, and raises its error if there is one.
        """
        with self._lock:
            return by_id.lookup(*self._begin(stream), _prefix(prefix), ids, _shape(shape), _dtype(dtype))

    def contains_ids(self, prefix: str | bytes, ids, *, stream=None) -> np.ndarray | DeviceTensor:
        """Returns a mask of the ids whose keys hold a string. Otherwise it is like `lookup_ids`."""
        with self._lock:
            return by_id.contains(*self._begin(stream), _prefix(prefix), ids)

    def put_ids(self, prefix: str | bytes, ids, rows, *, ttl: float | datetime.timedelta | None = None, stream=None) -> None:
        """Sets the key of each id to its row. Of two rows with the same id, the later one is kept."""
        with self._lock:
            by_id.put(*self._begin(stream), _prefix(prefix), ids, rows, _expiry(ttl))

    def close(self) -> None:
        """Results stay valid: the ring is freed with the last of them."""
        with self._lock:
            self._channel = None
            _clients.discard(self)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_) -> None:
        self.close()

    def _open_channel(self) -> Channel:
        if self._channel is None:
            raise Error("the client is closed")
        return self._channel

    def _connect(self) -> Channel:
        channel = self._open_channel()
        channel.ensure_connected()
        self._device = "cpu" if channel.device is None else f"cuda:{channel.device}"
        return channel

    def _begin(self, stream) -> tuple[Channel, Copies]:
        stream = _stream(stream)
        reject_capture(None if stream is None else stream.handle)
        channel = self._connect()
        return channel, Copies(channel.device, stream, self._own_streams)

    def _rows(self, sizes: np.ndarray, padded: np.ndarray, shape, dtype: np.dtype, stream):
        with self._lock:
            channel, copies = self._begin(stream)
            if shape is None:
                shape = math.ceil(self._ask(sizes, padded).max(initial=0) / dtype.itemsize)
            shape = _shape(shape)
            row_bytes = math.prod(shape) * dtype.itemsize
            lease = channel.lease_result(len(sizes) * row_bytes, copies.stream)
            lengths = self._ask(sizes, padded, lease.offset, row_bytes)
        tensor = host_array if lease.ring.memory.device is None else DeviceTensor
        return tensor(lease, (len(sizes), *shape), dtype), lengths

    def _ask(self, sizes: np.ndarray, padded: np.ndarray, offset: int = 0, row_bytes: int = 0) -> np.ndarray:
        connection, step = self._open_channel().connection, _keys_per_command(padded)
        lengths = np.empty(len(sizes), np.int32)
        for first in range(0, len(sizes), step):
            part = slice(first, first + step)
            words = offset + first * row_bytes, row_bytes, sizes[part].tobytes(), padded[part].tobytes()
            lengths[part] = np.frombuffer(connection.call("PREDIS.LOOKUP", *words), "<i4")
        return lengths
