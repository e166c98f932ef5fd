"""As much of RESP as the control socket needs."""

import os
import select
import socket
import sys
import threading
import weakref

from .errors import Error, WrongSize

_open: weakref.WeakSet = weakref.WeakSet()


def _disown() -> None:
    """Keeps a child from holding the ring of a parent that has died."""
    for inherited in list(_open):
        if inherited.fileno() >= 0:
            os.close(inherited.detach())


os.register_at_fork(after_in_child=_disown)


class Reply:
    """The reply to a command that has been sent. It is read when it is needed, or before the next command is sent."""

    def __init__(self, connection: "Connection") -> None:
        self._connection = connection
        self._is_read = False
        self._value: object = None
        self._kept: object = None

    def keep_alive(self, value: object) -> None:
        """Holds a reference to `value` until the reply has been read."""
        self._kept = None if self._is_read else value

    def set(self, value: object) -> None:
        self._value, self._is_read, self._kept = value, True, None

    def result(self):
        """Waits for the reply. An error reply raises, on every call."""
        if not self._is_read:
            self._connection.finish()
        if isinstance(self._value, str):
            raise (WrongSize if self._value.startswith("WRONGSIZE") else Error)(self._value)
        return self._value


class Connection:
    """One request at a time. The node keeps this connection's ring until it is closed."""

    def __init__(self, path, timeout: float):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(timeout)
        try:
            self._socket.connect(os.fspath(path))
        except OSError as error:
            self._socket.close()
            raise ConnectionError(f"no node at {path} ({error}): start one with --unixsocket, as this user") from None
        self._replies = self._socket.makefile("rb")
        _open.add(self._socket)
        self._process = os.getpid()
        self._is_waiting = False
        self._unread: "Reply | None" = None
        self._lock = threading.RLock()

    def is_own(self) -> bool:
        return self._process == os.getpid()

    def has_ended(self) -> bool:
        """Returns whether the node has closed the connection, and so has freed its ring."""
        if not self.is_own():
            return True
        poller = select.poll()
        poller.register(self._socket, select.POLLRDHUP)
        return bool(poller.poll(0))

    def is_usable(self) -> bool:
        """Reads an outstanding reply, and returns whether another command can be sent."""
        try:
            self.finish()
        except OSError:
            return False
        return not self.has_ended()

    def call(self, *words):
        return self.send(*words).result()

    def call_for_descriptor(self, *words: object) -> "tuple[Reply, int | None]":
        """Sends a command whose reply may come with a file descriptor."""
        reply = self.send(*words)
        # Peeking delivers a copy of the descriptor, and leaves the bytes to the buffered reader.
        _, ancillary, _, _ = self._socket.recvmsg(1, socket.CMSG_SPACE(4), socket.MSG_PEEK | socket.MSG_CMSG_CLOEXEC)
        return reply, next((int.from_bytes(data[:4], sys.byteorder) for _, _, data in ancillary if data), None)

    def send(self, *words: object) -> Reply:
        """Sends a command without waiting for its reply."""
        parts = [b"*%d\r\n" % len(words)]
        for word in words:
            word = word if isinstance(word, bytes) else str(word).encode()
            parts += [b"$%d\r\n" % len(word), word, b"\r\n"]
        with self._lock:
            self.finish()
            self._is_waiting = True
            self._socket.sendall(b"".join(parts))
            self._unread, self._is_waiting = Reply(self), False
            return self._unread

    def finish(self) -> None:
        """Reads the reply to the last command, unless that has been done."""
        if not self.is_own():
            raise Error("a result belongs to the process that asked for it")
        with self._lock:
            if self._is_waiting:
                raise ConnectionError("the node did not reply to this call")
            if self._unread is not None:
                # Stays set when the call is interrupted: its late answer would be taken for the next one's.
                self._is_waiting = True
                self._unread.set(self._reply())
                self._unread, self._is_waiting = None, False

    def close(self) -> None:
        self._replies.close()
        self._socket.close()

    def _reply(self):
        """Bytes, a list of them, or an error's text."""
        line = self._replies.readline()
        kind, rest = line[:1], line[1:-2]
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the node has closed the connection")
        if kind == b"*":
            return [self._reply() for _ in range(int(rest))]
        if kind == b"$":
            string = self._replies.read(int(rest))
            # Its line end, which shows that it is whole.
            self._reply()
            return string
        return rest.decode(errors="replace") if kind == b"-" else rest
