"""Compares the response times of the example shop on Predis, with and without a trainer, and on Redis with LRU and LFU.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/shop.py PREDIS REDIS_SERVER [--runs N]

The four shops of a run get the same requests at the same time, so they share the machine's noise. Each Redis is continuously
given as much resident memory as the node and its trainer use together.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import redis  # type: ignore[import-not-found]

from harness import Lab, wait_until  # type: ignore[import-not-found]

SHOP = Path(__file__).resolve().parent.parent / "examples/shop"
MEMORY = "128mb"
EARLY_S = 360
LAST_S = 60
MIB = 1 << 20


@dataclass
class Cache:
    """A server under test."""

    name: str
    port: int
    pids: list[int]

    def resident_bytes(self) -> int:
        """Returns the resident memory of its processes."""
        pages = [Path(f"/proc/{pid}/status").read_text() for pid in self.pids]
        return sum(1024 * int(re.findall(r"VmRSS:\s*(\d+)", page)[0]) for page in pages)


def start_predis(lab: Any, has_trainer: bool, memory: str = MEMORY) -> Cache:
    """Starts a cluster of one node, with default settings apart from its memory."""
    node = lab.node("server", "--memory", memory).start()
    cache = Cache("Predis with the trainer" if has_trainer else "Predis without it", node.port, [node.process.pid])
    if has_trainer:
        flags = ["--addr", f"127.0.0.1:{node.grpc_port}", "--key", lab.directory / "signing.key"]
        cache.pids.append(lab.spawn("trainer", lab.binary, "trainer", *flags).pid)
    return cache


def start_redis(lab: Any, program: Path, policy: str, memory: str = MEMORY) -> Cache:
    """Starts a Redis without persistence."""
    port = lab.port()
    flags = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--maxmemory", memory, "--maxmemory-policy", policy]
    process = lab.spawn(policy, program, *flags)
    wait_until(redis.Redis("127.0.0.1", port).ping, "Redis has started")
    return Cache(f"Redis, {policy}", port, [process.pid])


def match_memory(peer: Cache, resident_bytes: int) -> None:
    """Sets the memory limit at which a Redis has this much resident memory."""
    with redis.Redis("127.0.0.1", peer.port) as client:
        overhead_bytes = peer.resident_bytes() - client.info("memory")["used_memory"]
        # Memory that Redis has freed stays resident for a while, and must not lower its limit further.
        client.config_set("maxmemory", max(resident_bytes - overhead_bytes, int(client.config_get("maxmemory")["maxmemory"])))


def per_request(intervals: list[dict[str, float]], field: str) -> float:
    """Returns the mean of a total over all requests."""
    return sum(interval[field] for interval in intervals) / sum(interval["requests"] for interval in intervals)


def run(args: argparse.Namespace, seed: int, directory: Path, stack: ExitStack) -> None:
    """Runs the shop on each cache, and prints a row for each."""
    lab = Lab(args.predis.resolve(), directory)
    stack.enter_context(lab.cleanup)
    trained, untrained = (start_predis(lab, has_trainer) for has_trainer in (True, False))
    peers = [start_redis(lab, args.redis_server, policy) for policy in ("allkeys-lru", "allkeys-lfu")]
    caches = [trained, untrained, *peers]
    flags = ["--json", "--seed", seed, "--duration", args.duration]
    shops = [
        lab.spawn("shop", sys.executable, "-B", SHOP, "--addr", f"127.0.0.1:{cache.port}", *flags, stdout=subprocess.PIPE)
        for cache in caches
    ]
    while any(shop.poll() is None for shop in shops):
        time.sleep(2)
        for peer in peers:
            match_memory(peer, trained.resident_bytes())
    for cache, shop in zip(caches, shops, strict=True):
        if shop.returncode:
            sys.exit((directory / "shop.log").read_text())
        whole = [json.loads(line) for line in shop.stdout]
        last = [interval for interval in whole if interval["at_s"] > args.duration - LAST_S + 1]
        early = [interval for interval in whole if interval["at_s"] < EARLY_S + 1]
        times = " | ".join(f"{1e3 * per_request(period, 'response_s'):.3f} ms" for period in (whole, early, last))
        print(
            f"| {seed} | {cache.name} | {cache.resident_bytes() / MIB:.0f} MiB | {times} | {per_request(last, 'hits'):.1%} |",
            flush=True,
        )
    print((directory / "trainer.log").read_text(), file=sys.stderr)


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis", type=Path)
    parser.add_argument("redis_server", type=Path)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--duration", type=int, default=480, metavar="SECONDS")
    args = parser.parse_args()
    print(
        "| Run | Cache | Resident memory | Mean response time | In the first six minutes | In the last minute | Hit ratio then |"
    )
    print("|---|---|---:|---:|---:|---:|---:|")
    for seed in range(1, args.runs + 1):
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            run(args, seed, Path(directory), stack)


if __name__ == "__main__":
    main()
