"""Measures how soon a standalone server has its first model, and what its built-in trainer costs.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/first_model.py PREDIS [--maxmemory SIZE] ...

Two servers with `maxmemory-policy learned` get the same requests at the same time, one of them with `built-in-trainer no`. The
requests are generated: keys follow Zipf's law, and a miss really waits for its key's cost before it writes the key. Times count
from the first eviction.
"""

import argparse
import itertools
import queue
import random
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import Lab, cpu_time_ns  # type: ignore[import-not-found]

# The mean cost of a key in milliseconds, and the share of the keys that have it. This is the mix `web` of miss_costs.py.
COSTS_MS = {20: 0.8, 150: 0.15, 400: 0.05}
NOISE = 0.5

ZIPF_EXPONENT = 0.8

# The application has this many times as many keys as fit into the cache.
KEYS_PER_ENTRY = 10

# There are enough clients that a request rarely waits for one that is busy with a miss.
CLIENTS = 64

STAGES = ["candidate", "trial", "production"]
MIB = 1 << 20


@dataclass
class Server:
    """A server under test, with what was measured since its cache became full."""

    name: str
    node: Any
    requests: "queue.SimpleQueue[tuple[str, float] | None]" = field(default_factory=queue.SimpleQueue)
    latencies_s: list[float] = field(default_factory=list)
    cpu_at_start_ns: int = 0

    def serve(self, value: str) -> None:
        """Executes requests as one thread of an application does."""
        client = self.node.connect()
        while request := self.requests.get():
            key, cost_s = request
            began = time.perf_counter()
            found = client.get(key)
            self.latencies_s.append(time.perf_counter() - began)
            if found is None:
                time.sleep(cost_s)
                client.set(key, value)

    def start_measuring(self) -> None:
        """Discards what was measured so far."""
        self.latencies_s.clear()
        self.cpu_at_start_ns = cpu_time_ns(self.node.process.pid)

    def row(self, elapsed_s: float) -> str:
        """Returns its row of the table."""
        cpu = (cpu_time_ns(self.node.process.pid) - self.cpu_at_start_ns) / 1e9 / elapsed_s
        p99_s = sorted(self.latencies_s)[len(self.latencies_s) * 99 // 100]
        return f"| {self.name} | {100 * cpu:.2f} | {self.node.memory_bytes('VmHWM') / MIB:.1f} | {1e3 * p99_s:.2f} |"


def generate(keys: int, seed: int) -> Iterator[tuple[str, float]]:
    """Yields keys, each with the time that this miss of it would take."""
    chance = random.Random(seed)
    weights = list(itertools.accumulate(1 / rank**ZIPF_EXPONENT for rank in range(1, keys + 1)))
    costs_ms = chance.choices(list(COSTS_MS), list(COSTS_MS.values()), k=keys)
    while True:
        for number in chance.choices(range(keys), cum_weights=weights, k=100):
            yield f"item:{number}", costs_ms[number] * chance.lognormvariate(0, NOISE) / 1e3


def send(servers: list[Server], requests: Iterator[tuple[str, float]], rate: int, done: threading.Event) -> None:
    """Hands each request to all servers on schedule, whether or not earlier ones have been answered."""
    began = time.monotonic()
    for number, request in enumerate(requests):
        if done.wait(max(0, began + number / rate - time.monotonic())):
            break
        # Neither server is always the first to be woken.
        for server in servers[:: 1 if number % 2 else -1]:
            server.requests.put(request)
    for server, _ in itertools.product(servers, range(CLIENTS)):
        server.requests.put(None)


def watch(servers: list[Server], args: argparse.Namespace) -> None:
    """Prints when the first model reaches each stage, and then the table."""
    client = servers[0].node.client
    while not client.info("stats")["evicted_keys"]:
        time.sleep(0.5)
    full_at = time.monotonic()
    for server in servers:
        server.start_measuring()
    print(f"The cache is full, with {client.dbsize()} keys.", flush=True)
    stages = list(STAGES)
    while (elapsed_s := time.monotonic() - full_at) < (args.timeout if stages else args.seconds):
        if stages and client.info("learning")[f"model_{stages[0]}"] != "none":
            print(f"{elapsed_s:4.0f} s: a model has the status {stages.pop(0)}", flush=True)
        time.sleep(1)
    if stages:
        print(f"No model had the status {stages[0]} within {args.timeout} s.")
    print(f"\nOver {elapsed_s:.0f} s, at {len(servers[0].latencies_s) / elapsed_s:.0f} requests a second:\n")
    print("| Trainer | CPU, % of a core | Peak resident memory, MiB | p99 of GET, ms |\n|---|---:|---:|---:|")
    print("\n".join(server.row(elapsed_s) for server in servers))


def main() -> None:
    """Runs the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=Path)
    parser.add_argument("--maxmemory", type=int, default=64, metavar="MIB")
    parser.add_argument("--value-bytes", type=int, default=4000)
    parser.add_argument("--rate", type=int, default=500, help="requests a second")
    parser.add_argument("--seconds", type=int, default=300, help="the least time to measure for")
    parser.add_argument("--timeout", type=int, default=1200, help="the seconds after which to give up on a promotion")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only-trainer", action="store_true", help="leave out the server without a trainer")
    parser.add_argument("--log", action="store_true", help="also print the log of the server with the trainer")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(args.predis.resolve(), Path(directory))
        with lab.cleanup:
            flags = ["--maxmemory", f"{args.maxmemory}mb", "--maxmemory-policy", "learned", "--save", ""]
            servers = [Server("on", lab.standalone(*flags))]
            if not args.only_trainer:
                servers.append(Server("off", lab.standalone(*flags, "--built-in-trainer", "no")))
            requests = generate(KEYS_PER_ENTRY * args.maxmemory * MIB // args.value_bytes, args.seed)
            done = threading.Event()
            threads = [threading.Thread(target=send, args=(servers, requests, args.rate, done))]
            value = "v" * args.value_bytes
            threads += [threading.Thread(target=server.serve, args=(value,)) for server in servers for _ in range(CLIENTS)]
            for thread in threads:
                thread.start()
                lab.cleanup.callback(thread.join)
            lab.cleanup.callback(done.set)
            watch(servers, args)
            if args.log:
                print(servers[0].node.log())


if __name__ == "__main__":
    main()
