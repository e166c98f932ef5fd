"""As much of RESP as the control socket needs."""

import os
import socket
import weakref

from .errors import Error

_open: weakref.WeakSet = weakref.WeakSet()


def _disown() -> None:
    """Keeps a child from holding the ring of a parent that has died."""
    for inherited in list(_open):
        if inherited.fileno() >= 0:
            os.close(inherited.detach())


os.register_at_fork(after_in_child=_disown)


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

    def is_own(self) -> bool:
        return self._process == os.getpid()

    def call(self, *words):
        if not self.is_own():
            raise Error("a client belongs to the process that made it: make one in each worker")
        if self._is_waiting:
            raise ConnectionError("an earlier call got no answer: make a new client")
        parts = [b"*%d\r\n" % len(words)]
        for word in words:
            word = word if isinstance(word, bytes) else str(word).encode()
            parts += [b"$%d\r\n" % len(word), word, b"\r\n"]
        # Stays set when the call is interrupted: its late answer would be taken for the next one's.
        self._is_waiting = True
        self._socket.sendall(b"".join(parts))
        reply = self._reply()
        self._is_waiting = False
        if isinstance(reply, str):
            raise Error(reply)
        return reply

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
