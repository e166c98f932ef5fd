#!/usr/bin/env python3
"""Prints the accuracy tables of docs/guides/savings.md for some traces.

    .ci/baselines.py target/release/predis TRACE...
    .ci/baselines.py target/release/predis --redis redis-server TRACE...

The first form compares the memory that LRU is estimated to need with exact LRU replays. The second compares the
simulation of `allkeys-lfu` with a real Redis. A trace is a CSV file with the columns time,key,size, compressed by zstd.
"""

import argparse
import json
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import mean, median
from typing import Any

CACHE_SHARES = (0.01, 0.1)
# Each step halves the logarithm of the interval, which begins as a factor of 128. Ten leave 0.5%.
BISECTION_STEPS = 10
PIPELINE_DEPTH = 50
VALUE_BYTES = 1000
REPLY_BYTES = len(b"+OK\r\n")


def replay(predis: str, trace: Path, size: str, *flags: str) -> Any:
    """Returns the JSON report of `predis replay`."""
    command = [predis, "replay", str(trace), "--cache-size", size, "--json", *flags]
    return json.loads(subprocess.check_output(command))


def read_column(trace: Path, column: int) -> list[bytes]:
    """Returns one field of every request."""
    lines = subprocess.check_output(["zstd", "-dc", str(trace)]).splitlines()
    return [line.split(b",")[column] for line in lines[1:]]


def name_of(trace: Path) -> str:
    """Returns the file's name without its extensions."""
    return trace.name.split(".")[0]


def lru_hit_ratio(predis: str, trace: Path, unit: str, size: float) -> float:
    """Returns the hit ratio of an exact LRU cache."""
    report = replay(predis, trace, str(round(size)), "--by", unit, "--policy", "lru")
    return float(report["policies"][0]["hit_ratio"])


def exact_multiple(predis: str, trace: Path, unit: str, size: int, hit_ratio: float) -> float:
    """Returns the multiple of `size` at which LRU reaches `hit_ratio`."""
    low, high = 0.125, 16.0
    for _ in range(BISECTION_STEPS):
        middle = (low * high) ** 0.5
        if lru_hit_ratio(predis, trace, unit, size * middle) < hit_ratio:
            low = middle
        else:
            high = middle
    return float((low * high) ** 0.5)


def check_lru(predis: str, traces: list[Path]) -> None:
    """Prints the estimates for LRU beside the results of exact replays."""
    print("| Trace | Cache | Hit ratio | LRU | LRU, estimated | Memory for LRU | Estimated | Error |")
    print("|---|---:|---:|---:|---:|---:|---:|---:|")
    errors = []
    for trace in traces:
        unit = "objects" if set(read_column(trace, 2)) == {b"1"} else "bytes"
        for share in CACHE_SHARES:
            report = replay(predis, trace, f"{share:.0%}", "--by", unit, "--policy", "learned", "--shadows")
            size = report["cache_size"]
            hit_ratio = report["policies"][0]["hit_ratio"]
            baselines = report["policies"][0]["shadows"]["baselines"]
            exact = exact_multiple(predis, trace, unit, size, hit_ratio)
            estimate = f"{baselines['lru_size_ratio']:.2f}"
            if baselines["lru_size_bound"] == "about":
                errors.append(baselines["lru_size_ratio"] / exact - 1)
                verdict = f"{estimate} | {errors[-1]:+.1%}"
            else:
                verdict = f"{baselines['lru_size_bound']} {estimate} |"
            print(
                f"| `{name_of(trace)}` | {share:.0%} of {unit} | {hit_ratio:.1%} "
                f"| {lru_hit_ratio(predis, trace, unit, size):.1%} | {baselines['lru_hit_ratio']:.1%} "
                f"| {exact:.2f} | {verdict} |",
                flush=True,
            )
    sizes = [abs(error) for error in errors]
    print(f"\nError of the memory: median {median(sizes):.1%}, largest {max(sizes):.1%}")


class Redis:
    """A connection to a Redis that has `allkeys-lfu`."""

    def __init__(self, path: Path) -> None:
        while not path.exists():
            time.sleep(0.05)
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(str(path))
        self.replies = self.socket.makefile("rb")

    def call(self, command: str) -> bytes:
        """Sends an inline command, and returns its reply."""
        self.socket.sendall(command.encode() + b"\r\n")
        line = self.replies.readline()
        return self.replies.read(int(line[1:]) + 2) if line.startswith(b"$") else line[1:]

    def count_hits(self, keys: list[bytes]) -> int:
        """Uses each key once, and stores it if it is missing."""
        value = b"v" * VALUE_BYTES
        template = b"*4\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n$2\r\nNX\r\n"
        self.socket.sendall(b"".join(template % (len(key), key, len(value), value) for key in keys))
        return self.replies.read(REPLY_BYTES * len(keys)).count(b"$-1")

    def limit_to(self, key_count: int) -> None:
        """Sets `maxmemory` to what about this many keys take."""
        for first in range(0, key_count, PIPELINE_DEPTH):
            self.count_hits([b"fill%d" % index for index in range(first, first + PIPELINE_DEPTH)])
        used = self.call("INFO memory").split(b"used_memory:")[1].split()[0]
        self.call("FLUSHALL")
        self.call(f"CONFIG SET maxmemory {used.decode()}")


def run_redis(server: str, folder: Path, keys: list[bytes], key_count: int) -> tuple[float, int]:
    """Returns the hit ratio of a real Redis, and the mean number of keys that it held when it was full."""
    path = folder / "redis.sock"
    flags = ["--port", "0", "--unixsocket", str(path), "--save", "", "--maxmemory-policy", "allkeys-lfu"]
    with subprocess.Popen([server, *flags], cwd=folder, stdout=subprocess.DEVNULL) as process:
        try:
            redis = Redis(path)
            redis.limit_to(key_count)
            hits = 0
            sizes = []
            for first in range(0, len(keys), PIPELINE_DEPTH):
                hits += redis.count_hits(keys[first : first + PIPELINE_DEPTH])
                if first % (100 * PIPELINE_DEPTH) == 0 and first - hits > 2 * key_count:
                    sizes.append(int(redis.call("DBSIZE")))
        finally:
            process.terminate()
    return hits / len(keys), round(mean(sizes))


def check_lfu(predis: str, server: str, traces: list[Path]) -> None:
    """Prints the hit ratios of a real Redis beside the simulated ones."""
    print("| Trace | Keys in the cache | Redis | Simulated | The policy `lfu` |\n|---|---:|---:|---:|---:|")
    for trace in traces:
        keys = read_column(trace, 1)
        for share in CACHE_SHARES:
            with tempfile.TemporaryDirectory() as name:
                folder = Path(name)
                began = time.time()
                hit_ratio, size = run_redis(server, folder, keys, round(share * len(set(keys))))
                # Counters decay at each full minute, so the replay gets the times at which Redis saw the requests.
                step = (time.time() - began) / len(keys)
                lines = (b"%.3f,%s,1\n" % (began % 60 + index * step, key) for index, key in enumerate(keys))
                timed = folder / "trace.csv"
                timed.write_bytes(b"time,key,size\n" + b"".join(lines))
                report = replay(predis, timed, str(size), "--policy", "lru", "--shadows")
            shadows = report["policies"][0]["shadows"]
            print(
                f"| `{name_of(trace)}` | {size:,} | {hit_ratio:.1%} "
                f"| {shadows['baselines']['redis_lfu_hit_ratio']:.1%} | {shadows['hit_ratios']['lfu']:.1%} |",
                flush=True,
            )


def main() -> None:
    """Prints the table that the arguments select."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis")
    parser.add_argument("--redis", metavar="REDIS_SERVER")
    parser.add_argument("traces", nargs="+", type=Path)
    args = parser.parse_intermixed_args()
    if args.redis:
        check_lfu(args.predis, args.redis, args.traces)
    else:
        check_lru(args.predis, args.traces)


if __name__ == "__main__":
    main()
