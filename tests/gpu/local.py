"""Nodes for `predis_local`, which connects through a Unix socket."""

import redis

from harness.tools import REPOSITORY

PACKAGE = REPOSITORY / "kernels/python"
NEEDS_TORCH = "needs PyTorch and LMCache: run it in an environment with tests/gpu/requirements.txt"


def socket_of(node):
    return f"{node.directory}.sock"


def local_node(lab, *flags, join=None):
    """Returns a node that has not been started. Its client uses the socket, and does not decode replies."""
    node = lab.node("server", *flags, join=join)
    node.flags += ["--unixsocket", socket_of(node)]
    node.client = redis.Redis(unix_socket_path=socket_of(node), socket_timeout=60)
    return node
