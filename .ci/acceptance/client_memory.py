"""Clients take little memory while they wait, and the default limit on their buffers spares ordinary workloads.

usage: client_memory.py PREDIS [PART ...] [--base-port 13451]

blocked       a client in BLPOP, XREAD BLOCK, BZPOPMIN or WAIT, also if the proxy has forwarded its command
subscribers   100 subscribers that read nothing share one copy of their messages
large         50 connections write and read values of 8 MiB on a node with a small budget, which then returns their memory

Use a release build. Needs only the standard library.
"""

import argparse
import concurrent.futures
import contextlib
import pathlib
import resource
import socket
import time

import lab
import types_lab
from resident import MIB, anonymous_bytes
from types_lab import Client, ask

BLOCKED_CLIENTS = 1000
MAX_BLOCKED_BYTES = 10 * 1024

SUBSCRIBERS = 100
PUBLISHED_BYTES = 20 * MIB


def blocked_bytes(node: lab.Server, requests: str, clients: contextlib.ExitStack) -> float:
    """Returns the memory of each of many clients that send inline `requests` to the proxy endpoint."""
    before = anonymous_bytes(node)
    for _ in range(BLOCKED_CLIENTS):
        clients.enter_context(socket.create_connection(("127.0.0.1", node.proxy))).sendall(requests.encode())
        # Clients that arrive all at once would each hold a buffer for a moment.
        time.sleep(0.001)
    time.sleep(2)
    return (anonymous_bytes(node) - before) / BLOCKED_CLIENTS


def blocked(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """The clients stay connected until the end, so that later ones cannot reuse their memory."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 10_000), hard_limit))
    with types_lab.cluster(args, folder, 2, []) as (node, _), contextlib.ExitStack() as clients:
        with Client(node.resp) as client:
            keys = [f"key{number}" for number in range(100)]
            replies = dict(zip(keys, client.pipeline([["GET", key] for key in keys]), strict=True))
        local = next(key for key, reply in replies.items() if reply is None)
        remote = next(key for key, reply in replies.items() if isinstance(reply, lab.RespError))
        for name, requests in {
            "BLPOP": f"BLPOP {local} 0\r\n",
            "BLPOP before another request": f"BLPOP {local} 0\r\nPING\r\n",
            "XREAD": f"XREAD BLOCK 0 STREAMS {local} $\r\n",
            "WAIT": f"SET {{{local}}}written 1\r\nWAIT 5 0\r\n",
            "a forwarded BZPOPMIN": f"BZPOPMIN {remote} 0\r\n",
        }.items():
            each = blocked_bytes(node, requests, clients)
            print(f"blocked: {each / 1024:.1f} kB for each client in {name}")
            checks.that(each < MAX_BLOCKED_BYTES, f"a client in {name} takes too much memory")


def subscribers(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Half of the subscribers use a pattern and RESP3."""
    for message_bytes in (1000, 250_000):
        with types_lab.cluster(args, folder, 1, ["--copies", "1"]) as (node,), contextlib.ExitStack() as clients:
            for number in range(SUBSCRIBERS):
                stalled = clients.enter_context(socket.create_connection(("127.0.0.1", node.resp)))
                stalled.sendall(b"HELLO 3\r\nPSUBSCRIBE n*\r\n" if number % 2 else b"SUBSCRIBE news\r\n")
            lab.until("all have subscribed", 10, lambda: ask(node.resp, "PUBLISH", "news", "") == SUBSCRIBERS)
            before = anonymous_bytes(node)
            with Client(node.resp) as publisher:
                count = PUBLISHED_BYTES // message_bytes
                receivers = publisher.all_of([["PUBLISH", "news", b"x" * message_bytes]] * count)
            grown_bytes = anonymous_bytes(node) - before
            print(f"subscribers: {grown_bytes / MIB:.0f} MiB for 20 MiB of messages of {message_bytes} bytes")
            checks.that(receivers[-1] == SUBSCRIBERS, "a subscriber was disconnected")
            checks.that(grown_bytes < 4 * PUBLISHED_BYTES, f"messages of {message_bytes} bytes are not shared")


def large(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """The values in transit take several times the budget."""
    value = b"x" * (8 * MIB)
    with types_lab.cluster(args, folder, 1, ["--copies", "1", "--memory", "64mb"]) as (node,):
        before = anonymous_bytes(node)

        def write_and_read(_: int) -> bool:
            with Client(node.resp) as client:
                return all(client.must("SET", "large", value) and client.must("GET", "large") == value for _ in range(3))

        with concurrent.futures.ThreadPoolExecutor(50) as pool:
            checks.that(all(pool.map(write_and_read, range(50))), "a large value was not read back")
        checks.that(b"evicted_clients:0\r\n" in ask(node.resp, "INFO", "stats"), "a client was evicted")
        time.sleep(8)
        kept_bytes = anonymous_bytes(node) - before
        print(f"large: the idle node keeps {kept_bytes / MIB:.0f} MiB")
        checks.that(kept_bytes < 4 * len(value), "the idle node keeps the memory of values in transit")


def main() -> None:
    """Runs the parts."""
    parts = {part.__name__: part for part in (blocked, subscribers, large)}
    args = types_lab.arguments(types_lab.parser(__doc__, 13451, parts))
    checks = lab.Checks("client_memory")
    with lab.workplace("client_memory") as folder:
        for part in args.parts:
            parts[part](args, folder, checks)
    checks.finish()


if __name__ == "__main__":
    main()
