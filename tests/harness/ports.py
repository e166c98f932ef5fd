"""Reserves ports that stay free while a node restarts, even if several test runs share the machine."""

import random
import socket

# Linux takes the ports of outgoing connections from 32768 to 60999, and the scripts with fixed ports use lower ones.
CANDIDATES = range(61000, 65536)


def reserve_port(cleanup):
    """Returns a free TCP port. A UDP socket with the same number keeps other tests away from it until `cleanup` closes."""
    for port in random.SystemRandom().sample(CANDIDATES, 1000):
        claim = cleanup.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        try:
            claim.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return port
    raise RuntimeError("no port is free")
