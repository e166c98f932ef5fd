"""A connection that returns replies as the server sent them, with errors as values."""

import socket


class Error(str):
    """An error reply, with its code."""


class Connection:
    """Speaks RESP2. A command is a line that is split at spaces, or a list of arguments."""

    def __init__(self, port, user=None, password="secret"):
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.file = self.socket.makefile("rb")
        if user:
            assert self(["AUTH", user, password]) == "OK"

    def __call__(self, command):
        self.send(command)
        return self.read()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def send(self, command):
        words = command.split() if isinstance(command, str) else command
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.socket.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))

    def read(self):
        line = self.file.readline()
        if not line:
            raise ConnectionError("the server has closed the connection")
        kind, text = line[:1], line[1:-2].decode("latin-1")
        if kind in b"*$" and text == "-1":
            return None
        if kind == b"*":
            return [self.read() for _ in range(int(text))]
        if kind == b"$":
            return self.file.read(int(text) + 2)[:-2].decode("latin-1")
        return {b"-": Error, b":": int, b"+": str}[kind](text)

    def is_closed(self):
        try:
            self("PING")
        except ConnectionError:
            return True
        return False


def ask(port, command):
    """Executes one command on a new connection."""
    with Connection(port) as call:
        return call(command)


def pairs(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))
