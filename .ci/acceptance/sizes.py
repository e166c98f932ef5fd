"""Measures what very little and very much take.

usage: sizes.py PREDIS [PART ...] [--valkey-server PATH]

empty       memory and processor time of a node that nobody uses
slots       what CLUSTER SLOTS of three nodes says
long_value  what a SET of 500 MB adds to resident memory, and how long 100 MB through the proxy keep another client waiting
collection  how long a list and a hash of two million elements keep their partition, when copied, renamed and deleted
full        processor time of a SET into a full node, for three numbers of partitions, and as a part of Valkey's
proxy       processor time of the proxy endpoint for the node's own keys, as a part of that of its cluster port
give_back   resident memory some seconds after each of two lower maxmemory, and after FLUSHALL; fails if too little is given back,
            or if it is taken again
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import statistics
import subprocess
import time
from collections.abc import Callable

import lab
import types_lab
from types_lab import Client, ask

# How many keys the runs of `full` set.
SETS = (300_000, 300_000, 100_000, 100_000, 100_000)


def proc(node: lab.Process) -> pathlib.Path:
    """Where the kernel tells of a node."""
    return pathlib.Path(f"/proc/{node.child.pid}")


def peak_mb(node: lab.Server) -> float:
    """The most resident memory so far."""
    return int(re.findall(r"VmHWM:\s*(\d+)", (proc(node) / "status").read_text())[0]) * 1024 / 1e6


def used_ns(node: lab.Process) -> int:
    """The processor time of all threads."""
    return sum(int(path.read_text().split()[0]) for path in proc(node).glob("task/*/schedstat"))


def bench_us(args: argparse.Namespace, node: lab.Process, port: int, keys: int, requests: int = 400_000) -> float:
    """The node's processor time for each SET, with 16 ahead."""
    options = ["--ratio", "0:1", "--pipeline", 16, "--distribution", "uniform", "--keys", keys, "--requests", requests]
    command, before_ns = [args.predis, "bench", "--addr", f"127.0.0.1:{port}", "--seed", time.time_ns(), *options], used_ns(node)
    subprocess.run([str(word) for word in command], capture_output=True, timeout=120, check=True)
    return (used_ns(node) - before_ns) / 1000 / requests


def longest_wait_ms(port: int, words: types_lab.Words, work: Callable[..., object], *args: object) -> float:
    """Of a command that is sent again and again while another process works."""
    longest_s = 0.0
    with concurrent.futures.ProcessPoolExecutor(1) as pool, Client(port) as client:
        working = pool.submit(work, *args)
        while not working.done():
            begun = time.monotonic()
            client.must(*words)
            longest_s = max(longest_s, time.monotonic() - begun)
            time.sleep(0.001)
        working.result()
    return longest_s * 1000


def set_and_get(port: int) -> None:
    """A value of 100 MB."""
    ask(port, "SET", "k", bytes(10**8))
    ask(port, "GET", "k")


def empty(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """Over 20 seconds."""
    with types_lab.cluster(args, folder, 1, []) as (node,):
        time.sleep(12)
        before_ns = used_ns(node)
        time.sleep(20)
        print(f"empty: {node.rss_bytes() / 1e6:.0f} MB, {(used_ns(node) - before_ns) / 20e9:.2%} of a core")


def slots(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """For three numbers of partitions."""
    for count in (256, 2048, 4096):
        with types_lab.cluster(args, folder, 3, ["--partitions", str(count)]) as nodes:
            print(f"slots: {len(ask(nodes[0].resp, 'CLUSTER', 'SLOTS'))} ranges of {count} partitions")


def long_value(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """Among three nodes."""
    with types_lab.cluster(args, folder, 3, types_lab.QUORUM) as nodes:
        owner, before = types_lab.primary(nodes, "k"), [peak_mb(node) for node in nodes]
        ask(owner.resp, "SET", "k", bytes(5 * 10**8))
        added = {node: peak_mb(node) - mb for node, mb in zip(nodes, before, strict=True)}
        print(f"long_value: {added.pop(owner):.0f} MB at the owner, {max(added.values()):.0f} MB at the replica")
        port = min(added, key=added.__getitem__).proxy
        waits = sorted(round(longest_wait_ms(port, ["PING"], set_and_get, port)) for _ in range(5))
        print(f"long_value: a PING at the proxy waits {waits} ms at most")


def collection(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """The replica is killed, and gets its copy anew."""
    with types_lab.cluster(args, folder, 3, ["--partitions", "1", "--copies", "3"]) as nodes:
        owner = types_lab.primary(nodes, "k")
        for first in range(0, 2_000_000, 10_000):
            ask(owner.resp, "RPUSH", "list", *range(first, first + 10_000))
            ask(owner.resp, "HSET", "hash", *(first + at // 2 for at in range(20_000)))
        replica = next(node for node in nodes[1:] if node is not owner)
        replica.kill()
        replica.start()
        waited = longest_wait_ms(owner.resp, ["GET", "k"], time.sleep, 15)
        types_lab.start(args.predis, nodes)
        print(f"collection: a GET waits {waited:.0f} ms at most while a copy is made")
        for words in ("RENAME hash other", "DEL other", "DEL list"):
            begun = time.monotonic()
            ask(owner.resp, *words.split())
            print(f"collection: {words} takes {(time.monotonic() - begun) * 1000:.0f} ms")
            time.sleep(3)


def pin(node: lab.Process) -> None:
    """Has all threads run on the first core."""
    for task in proc(node).glob("task/*"):
        os.sched_setaffinity(int(task.name), {min(os.sched_getaffinity(0))})


def full(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """Every key is new. Two runs fill a server; then it takes turns with the peer, three times."""
    with contextlib.ExitStack() as stack:
        peers = []
        if args.valkey_server:
            flags = ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]
            peer = stack.enter_context(types_lab.redis(args.valkey_server, args.base_port + 50, folder, *flags))
            peers.append((peer.process, peer.port))
        for policy in ("learned", "s3fifo"):
            for count in (256, 2048, 16384):
                founding = ["--copies", "1", "--partitions", str(count), "--policy", policy]
                with types_lab.cluster(args, folder, 1, founding) as (node,):
                    ask(node.resp, "CONFIG", "SET", "maxmemory", "64mb")
                    servers = [(node, node.resp), *peers]
                    for server, _ in servers:
                        pin(server)
                    rounds = [[bench_us(args, *server, 10**9, sets) for server in servers] for sets in SETS]
                said = f"full: {statistics.median(took[0] for took in rounds[2:]):.1f} us under {policy} with {count} partitions"
                print(said + (f", {statistics.median(own / its for own, its in rounds[2:]):.2f} of Valkey's" if peers else ""))


def proxy(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """The median of five rounds."""
    with types_lab.cluster(args, folder, 1, ["--copies", "1"]) as (node,):
        parts = [bench_us(args, node, node.proxy, 10**5) / bench_us(args, node, node.resp, 10**5) for _ in range(5)]
        print(f"proxy: {statistics.median(parts):.2f}")


def give_back(args: argparse.Namespace, folder: pathlib.Path) -> None:
    """Nobody writes meanwhile."""
    with types_lab.cluster(args, folder, 1, ["--copies", "1"]) as (node,):
        empty_mb = node.rss_bytes() / 1e6
        bench_us(args, node, node.resp, 10**9, 2_000_000)
        for words, keys_mb in (("CONFIG SET maxmemory 150mb", 157), ("CONFIG SET maxmemory 50mb", 52), ("FLUSHALL", 0)):
            before_mb = node.rss_bytes() / 1e6
            ask(node.resp, *words.split())
            time.sleep(15)
            after_mb = node.rss_bytes() / 1e6
            print(f"give_back: {before_mb:.0f} MB, and {after_mb:.0f} MB 15 s after {words}")
            # Huge pages that are used in part, and what the policy has learned.
            if after_mb > empty_mb + keys_mb + 60:
                raise lab.Failed(f"an empty node takes {empty_mb:.0f} MB, and the keys {keys_mb} MB")
        # Linux makes huge pages of those that are used in part, some every ten seconds.
        time.sleep(30)
        if (later_mb := node.rss_bytes() / 1e6) > after_mb + 8:
            raise lab.Failed(f"{after_mb:.0f} MB have become {later_mb:.0f} MB within 30 s without a write")


def main() -> None:
    """Runs the parts."""
    parts = {part.__name__: part for part in (empty, slots, long_value, collection, full, proxy, give_back)}
    parser = types_lab.parser(__doc__, 13401, parts)
    parser.add_argument("--valkey-server", type=types_lab.existing)
    args = types_lab.arguments(parser)
    with lab.workplace("sizes") as folder:
        for part in args.parts:
            parts[part](args, folder)


if __name__ == "__main__":
    main()
