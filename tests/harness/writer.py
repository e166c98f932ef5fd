"""A client that keeps writing while nodes and regions fail."""

from collections.abc import Iterable
from contextlib import suppress
from itertools import cycle

import redis

from .keys import value_of
from .nodes import Node
from .waiting import Progress


class Writer(Progress):
    """Writes the keys of `fill` through some nodes in turn, and repeats each write until it is acknowledged."""

    def __init__(self, nodes: Iterable[Node], prefix: str) -> None:
        super().__init__()
        self.clients = cycle([node.connect(socket_timeout=5) for node in nodes])
        self.prefix = prefix

    def write(self) -> None:
        key = f"{self.prefix}:{self.acknowledged}"
        with suppress(redis.RedisError):
            next(self.clients).set(key, value_of(key, 100))
            self.acknowledged += 1
