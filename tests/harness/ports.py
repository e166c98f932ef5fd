"""Reserves ports that stay free while a node restarts, even if several test runs share the machine."""

import random
import socket
from contextlib import ExitStack, suppress

# Linux takes the ports of outgoing connections from 32768 to 60999, and the scripts with fixed ports use lower ones.
# `predis up` takes no base port above 65000.
CANDIDATES = range(61000, 65000)


def reserve_port(cleanup, offsets=(0,), candidates=CANDIDATES):
    """Returns a base at whose offsets the TCP ports are free.

    UDP sockets with the same numbers keep other tests away from them until `cleanup` closes.
    """
    for base in random.SystemRandom().sample(candidates, 1000):
        with suppress(OSError), ExitStack() as claims:
            for offset in offsets:
                claims.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", base + offset))
                socket.create_server(("127.0.0.1", base + offset)).close()
            cleanup.enter_context(claims.pop_all())
            return base
    raise RuntimeError("no port is free")
