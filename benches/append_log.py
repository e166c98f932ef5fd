#!/usr/bin/env python3
"""Measures the append-only log of `predis standalone` beside Valkey's, with the same arguments and in alternating rounds.

usage: append_log.py PREDIS [PART ...] [--valkey-server PROGRAM] [--valkey-benchmark PROGRAM] [--dir DIRECTORY] [--json]

throughput  SETs of 64 bytes from 50 connections, at pipeline depths 1 and 16, for each appendfsync
latency     the p99.9 of SET while BGREWRITEAOF compacts 1 GB, at a fixed request rate
memory      the resident memory that such a compaction adds, including that of a forked child
load        the time from a start after kill -9 until 1 GB is served, before and after a compaction, from the page cache

The table shows the median and the range of the rounds. A missed target does not change the exit status. It takes about four
minutes, and needs Linux, 4 GB of memory, and 6 GB in --dir, which should be on the disk that you want to measure.
"""

import argparse
import concurrent.futures
import contextlib
import csv
import dataclasses
import json
import math
import os
import pathlib
import random
import re
import select
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

PARTS = ("throughput", "latency", "memory", "load")
POLICIES = ("always", "everysec", "no")
DEPTHS = (1, 16)
PREDIS = "Predis"
VALKEY = "Valkey"
TIMEOUT_S = 180
OK = b"+OK\r\n"

# With its key, this makes 1,000 bytes. It is random because Valkey compresses each value of a snapshot.
VALUE = random.Random(0).randbytes(984)
KEYS_PER_MB = 1000

# The load during a compaction is sent in one batch for each tick.
TICK_S = 0.001


class Failed(Exception):
    """A server or the load generator has failed, so there is no valid measurement."""


class ErrorReply(Failed):
    """A server has rejected a command."""


@dataclasses.dataclass(frozen=True)
class Metric:
    """A row of the table."""

    name: str
    unit: str
    decimals: int
    is_higher_better: bool = False
    # The most that Predis may reach in any round. Without it, the medians of the two servers are compared.
    limit: float | None = None


LATENCY = Metric("p99.9 during compaction", "ms", 2)
MEMORY = Metric("memory added by compaction", "%", 1, limit=10)
LOAD_CHANGES = Metric("load before compaction", "s", 2)
LOAD_COMPACTED = Metric("load after compaction", "s", 2)


class Results:
    """The value of each metric, for each server and round."""

    def __init__(self) -> None:
        self.rounds: dict[Metric, dict[str, list[float]]] = {}

    def add(self, metric: Metric, server: str, value: float) -> None:
        """Records one round, and shows it as progress."""
        self.rounds.setdefault(metric, {PREDIS: [], VALKEY: []})[server].append(value)
        print(f"{metric.name}, {server}: {value:,.{metric.decimals}f} {metric.unit}", file=sys.stderr)

    def is_met(self, metric: Metric) -> bool:
        """Returns whether Predis meets the target."""
        if metric.limit is not None:
            return max(self.rounds[metric][PREDIS]) <= metric.limit
        value = statistics.median(self.rounds[metric][PREDIS])
        target = statistics.median(self.rounds[metric][VALKEY])
        return value >= target if metric.is_higher_better else value <= target

    def as_json(self) -> list[dict[str, Any]]:
        """Returns one object for each metric."""
        return [
            {"name": metric.name, "unit": metric.unit, "is_target_met": self.is_met(metric)}
            | {server.lower(): {"median": statistics.median(values), "rounds": values} for server, values in servers.items()}
            for metric, servers in self.rounds.items()
        ]

    def as_table(self) -> str:
        """Returns a Markdown table."""
        lines = [f"| | {PREDIS} | {VALKEY} | target | met |", "|---|---:|---:|---|---|"]
        for metric, servers in self.rounds.items():
            style = f",.{metric.decimals}f"
            cells = [f"{metric.name} ({metric.unit})"]
            for values in servers.values():
                cells.append(f"{statistics.median(values):{style}} ({min(values):{style}} to {max(values):{style}})")
            target = "Valkey's" if metric.limit is None else f"{metric.limit} {metric.unit}"
            cells.append(f"at {'least' if metric.is_higher_better else 'most'} {target}")
            cells.append("yes" if self.is_met(metric) else "no")
            lines.append(f"| {' | '.join(cells)} |")
        return "\n".join(lines)


class Server:
    """A server with its log on and snapshots off."""

    def __init__(self, name: str, command: list[str], port: int, folder: pathlib.Path) -> None:
        self.name = name
        self.port = port
        self.output = folder / "output"
        self.command = [*command, "--bind", "127.0.0.1", "--port", str(port), "--dir", str(folder)]
        self.command += ["--save", "", "--appendonly", "yes"]
        self.process = self.spawn()

    def spawn(self) -> subprocess.Popen[bytes]:
        """Starts the program in a process group of its own, which also holds the children that it forks."""
        # A variable would replace a default unnoticed.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PREDIS_")}
        with self.output.open("ab") as output:
            return subprocess.Popen(self.command, stdout=output, stderr=output, env=environment, start_new_session=True)

    def kill(self) -> None:
        """Sends SIGKILL to the server and its children."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def connect(self) -> socket.socket:
        """Opens a connection."""
        connection = socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def call(self, command: str) -> str:
        """Sends an inline command whose reply is a status, an integer or a string."""
        with self.connect() as connection, connection.makefile("rb") as replies:
            connection.sendall(f"{command}\r\n".encode())
            line = replies.readline().decode().strip()
            if not line or line.startswith("-"):
                raise ErrorReply(f"{self.name}: {command}: {line or 'the connection was closed'}")
            return replies.read(int(line[1:])).decode() if line.startswith("$") else line[1:]

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        """Polls a condition, also while the server is starting or loading."""
        deadline = time.monotonic() + TIMEOUT_S
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(ConnectionError, ErrorReply):
                if condition():
                    return
            time.sleep(0.02)
        raise Failed(f"{self.name} failed to {what}: {self.output.read_text(errors='replace')[-600:]}")

    def is_idle(self) -> bool:
        """Returns whether the log is on and no compaction is running or due."""
        fields = set(self.call("INFO persistence").split())
        if "aof_last_bgrewrite_status:err" in fields:
            raise Failed(f"{self.name}: a compaction has failed")
        return {"aof_enabled:1", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"} <= fields

    def compact(self, on_poll: Callable[[], None] = lambda: None) -> None:
        """Runs BGREWRITEAOF to its end."""

        def is_done() -> bool:
            on_poll()
            return self.is_idle()

        self.call("BGREWRITEAOF")
        self.wait_until("compact", is_done)

    def resident_bytes(self) -> int:
        """Returns the proportional set size of the server and its children, in which a shared page counts once."""
        pid = self.process.pid
        children = pathlib.Path(f"/proc/{pid}/task/{pid}/children")

        def size_of(process: str) -> int:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                rollup = pathlib.Path(f"/proc/{process}/smaps_rollup").read_text()
                return 1024 * sum(map(int, re.findall(r"^Pss:\s*(\d+)", rollup, re.MULTILINE)))
            return 0

        # In this order, a child that starts or exits meanwhile makes the sum too low, which does not affect the peak.
        return sum(map(size_of, (str(pid), *children.read_text().split())))


@contextlib.contextmanager
def running(args: argparse.Namespace, name: str, *flags: str) -> Iterator[Server]:
    """Runs an empty server on a free port."""
    command = [args.predis, "standalone"] if name == PREDIS else [args.valkey_server]
    port = args.base_port + (name == VALKEY)
    # This fails if the port is taken, so that the load never reaches another server.
    socket.create_server(("127.0.0.1", port)).close()
    with tempfile.TemporaryDirectory(prefix="append-log-bench-", dir=args.dir) as folder:
        server = Server(name, [*command, *flags], port, pathlib.Path(folder).resolve())
        try:
            server.wait_until("start", lambda: server.call("DBSIZE") == "0" and server.is_idle())
            yield server
        finally:
            server.kill()


def turns(rounds: int) -> Iterator[str]:
    """Yields both servers for each round. They take turns at going first."""
    for number in range(rounds):
        yield from (VALKEY, PREDIS) if number % 2 else (PREDIS, VALKEY)


def set_rate(args: argparse.Namespace, server: Server, depth: int, requests: int) -> float:
    """Returns the SETs per second that valkey-benchmark reaches. It exits at the first error reply."""
    command = [args.valkey_benchmark, "-h", "127.0.0.1", "-p", str(server.port), "--csv", "-t", "set", "-c", "50"]
    command += ["-d", "64", "-r", "100000", "-P", str(depth), "-n", str(requests)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise Failed(f"valkey-benchmark on {server.name}: {done.stderr.strip()}")
    return float(next(csv.DictReader(done.stdout.splitlines()))["rps"])


def measure_throughput(args: argparse.Namespace, results: Results) -> None:
    """Automatic compaction is on, as by default. Each turn has a new server, so none compacts during the other's turn."""
    for policy in POLICIES:
        for name in turns(args.rounds):
            with running(args, name, "--appendfsync", policy) as server:
                for depth in DEPTHS:
                    warm_up_rate = set_rate(args, server, depth, 8000 * depth)
                    rate = set_rate(args, server, depth, math.ceil(warm_up_rate * args.seconds))
                    results.add(Metric(f"SET, {policy}, depth {depth}", "requests/s", 0, is_higher_better=True), name, rate)


def encode_sets(numbers: Sequence[int]) -> bytes:
    """Returns a SET for each of these keys of the dataset."""
    return b"".join(b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n" % (number, len(VALUE), VALUE) for number in numbers)


def fill(server: Server, key_count: int) -> None:
    """Writes the dataset, and waits until it is on disk."""
    with server.connect() as connection, connection.makefile("rb") as replies:
        for first in range(0, key_count, KEYS_PER_MB):
            connection.sendall(encode_sets(range(first, first + KEYS_PER_MB)))
            if replies.read(len(OK) * KEYS_PER_MB) != OK * KEYS_PER_MB:
                raise Failed(f"{server.name} rejected a SET")
        connection.sendall(b"WAITAOF 1 0 0\r\n")
        if (reply := replies.readline()) != b"*2\r\n":
            raise Failed(f"{server.name}: WAITAOF: {reply!r}")


def overwrite(server: Server, key_count: int, rate: int, stop: threading.Event) -> list[float]:
    """Overwrites random keys at a fixed rate until `stop` is set, and returns each latency in seconds.

    A latency counts from when the request was due, so a stall counts for every request that it delays.
    """
    batch = math.ceil(rate * TICK_S)
    due_times: list[float] = []
    latencies: list[float] = []
    unsent = bytearray()
    received = b""
    next_due = time.monotonic()
    with server.connect() as connection:
        connection.setblocking(False)
        while not (is_stopping := stop.is_set()) or len(latencies) < len(due_times):
            while not is_stopping and next_due <= time.monotonic():
                unsent += encode_sets(random.choices(range(key_count), k=batch))
                due_times += [next_due] * batch
                next_due += batch / rate
            timeout_s = TIMEOUT_S if is_stopping else max(0, next_due - time.monotonic())
            readable, writable, _ = select.select([connection], [connection] if unsent else [], [], timeout_s)
            if is_stopping and not readable and not writable:
                raise Failed(f"{server.name} has stopped replying")
            if writable:
                del unsent[: connection.send(unsent)]
            if readable:
                chunk = connection.recv(1 << 16)
                now = time.monotonic()
                *replies, received = (received + chunk).split(b"\r\n")
                if not chunk or set(replies) - {b"+OK"}:
                    raise Failed(f"{server.name}: SET: {set(replies) or 'the connection was closed'}")
                latencies += [now - due for due in due_times[len(latencies) : len(latencies) + len(replies)]]
    return latencies


def compact_under_writes(server: Server, key_count: int, rate: int, on_poll: Callable[[], None] = lambda: None) -> list[float]:
    """Returns the latencies of the SETs during one compaction."""
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(overwrite, server, key_count, rate, stop)
        try:
            server.compact(on_poll)
        finally:
            stop.set()
        return writer.result()


def added_memory_percent(server: Server, key_count: int, rate: int) -> float:
    """Returns the peak growth during one compaction. Reading the size stalls a process, so latency is measured apart."""
    sizes = [server.resident_bytes()]
    compact_under_writes(server, key_count, rate, lambda: sizes.append(server.resident_bytes()))
    return 100 * (max(sizes) / sizes[0] - 1)


def load_seconds(server: Server, key_count: int) -> float:
    """Kills the server, and returns the time from its start until it serves all keys."""
    server.kill()
    started_at = time.monotonic()
    server.process = server.spawn()
    server.wait_until("load", lambda: server.call(f"EXISTS key:{0:012}") == "1" and int(server.call("DBSIZE")) == key_count)
    elapsed_s = time.monotonic() - started_at
    server.wait_until("become idle", server.is_idle)
    return elapsed_s


def measure_dataset(args: argparse.Namespace, results: Results) -> None:
    """Runs the parts that need the large dataset, under `appendfsync everysec`."""
    key_count = args.megabytes * KEYS_PER_MB
    flags = ("--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0")
    with running(args, PREDIS, *flags) as predis, running(args, VALKEY, *flags) as valkey:
        servers = {PREDIS: predis, VALKEY: valkey}
        for server in servers.values():
            fill(server, key_count)
        if "load" in args.parts:
            for name in turns(args.rounds):
                results.add(LOAD_CHANGES, name, load_seconds(servers[name], key_count))
            for server in servers.values():
                server.compact()
            for name in turns(args.rounds):
                results.add(LOAD_COMPACTED, name, load_seconds(servers[name], key_count))
        if "memory" in args.parts:
            for name in turns(args.rounds):
                results.add(MEMORY, name, added_memory_percent(servers[name], key_count, args.rate))
        if "latency" in args.parts:
            for name in turns(args.rounds):
                latencies = sorted(compact_under_writes(servers[name], key_count, args.rate))
                if not latencies:
                    raise Failed(f"{name} compacted before the first SET; raise --megabytes")
                results.add(LATENCY, name, 1000 * latencies[math.ceil(0.999 * len(latencies)) - 1])


def program(name: str) -> str:
    """Finds a program by its path, or on the PATH."""
    if not (path := shutil.which(name)):
        raise argparse.ArgumentTypeError(f"there is no program {name}")
    return path


def parse_arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=program)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; all by default")
    parser.add_argument("--valkey-server", type=program, default="valkey-server", metavar="PROGRAM")
    parser.add_argument("--valkey-benchmark", type=program, default="valkey-benchmark", metavar="PROGRAM")
    parser.add_argument("--dir", type=pathlib.Path, help="where the logs are written; the temporary directory by default")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.5, help="the approximate length of one throughput measurement")
    parser.add_argument("--megabytes", type=int, default=1000, help="the size of the dataset's keys and values")
    parser.add_argument("--rate", type=int, default=20_000, help="SETs per second during a compaction")
    parser.add_argument("--base-port", type=int, default=15_990, help="the first of two ports on 127.0.0.1")
    parser.add_argument("--json", action="store_true", help="print JSON with every round, instead of the table")
    args = parser.parse_intermixed_args()
    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"there is no part {', '.join(sorted(unknown))}")
    if min(args.rounds, args.seconds, args.megabytes, args.rate) <= 0:
        parser.error("--rounds, --seconds, --megabytes and --rate must be positive")
    args.parts = args.parts or PARTS
    return args


def main() -> None:
    """Runs the selected parts, and prints the results."""
    args = parse_arguments()
    # SIGTERM then stops the servers too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = Results()
    try:
        if "throughput" in args.parts:
            measure_throughput(args, results)
        if set(args.parts) - {"throughput"}:
            measure_dataset(args, results)
    except (Failed, OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
    setup = {
        "predis": subprocess.check_output([args.predis, "--version"], text=True).strip(),
        "valkey": subprocess.check_output([args.valkey_server, "--version"], text=True).strip(),
        "cores": len(os.sched_getaffinity(0)),
    } | {name: getattr(args, name) for name in ("rounds", "seconds", "megabytes", "rate")}
    if args.json:
        print(json.dumps({"setup": setup, "results": results.as_json()}, indent=2))
    else:
        print("; ".join(f"{name}: {value}" for name, value in setup.items()), results.as_table(), sep="\n\n")


if __name__ == "__main__":
    main()
