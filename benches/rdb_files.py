"""Compares how `predis standalone` and Redis load and save the same RDB file.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/rdb_files.py PREDIS REDIS_SERVER

Redis writes each file. The servers take turns, and each figure is the median of the rounds. The file is in the kernel's cache.
"""

import argparse
import hashlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from harness.ports import reserve_port  # type: ignore[import-not-found]

MIB = 1 << 20


@dataclass(frozen=True)
class Dataset:
    """Keys that a script creates. It gets the first and the last number of a batch, and random text."""

    name: str
    count: int
    statement: str


def strings(size: int) -> str:
    """Returns a statement that sets a string which does not compress."""
    return f"redis.call('set', 'key:' .. i, ARGV[3]:sub(i % 60000 + 1, i % 60000 + {size}))"


HASH = "for f = 1, 10 do redis.call('hset', 'key:' .. i, 'field' .. f, ARGV[3]:sub(i % 999 + f * 60, i % 999 + f * 60 + 47)) end"
DATASETS = [
    Dataset("1M x 1 kB", 1_000_000, strings(1000)),
    Dataset("1M x 90 B", 1_000_000, strings(90)),
    Dataset("10M x 90 B", 10_000_000, strings(90)),
    Dataset("1.7M hashes", 1_700_000, HASH),
]


class Server:
    """A running server."""

    def __init__(self, process: subprocess.Popen[bytes], port: int) -> None:
        self.process = process
        self.port = port

    def ask(self, *words: str | int | bytes) -> bytes:
        """Returns the first line of a reply."""
        encoded = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        with socket.create_connection(("127.0.0.1", self.port)) as connection, connection.makefile("rb") as replies:
            connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded))
            return replies.readline().strip()

    def wait_loaded(self, count: int) -> None:
        """Waits until the server has this many keys."""
        while self.process.poll() is None:
            with suppress(OSError):
                if self.ask("DBSIZE") == b":%d" % count:
                    return
            time.sleep(0.01)
        raise SystemExit(f"{self.process.args!r} has exited")

    def resident_bytes(self) -> int:
        """Returns the resident memory."""
        return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) * 1024

    def cpu_seconds(self) -> float:
        """Returns the CPU time so far."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@contextmanager
def running(command: list[str], directory: Path) -> Iterator[Server]:
    """Runs a server with default settings, and kills it afterwards."""
    with ExitStack() as stack:
        port = reserve_port(stack)
        flags = ["--bind", "127.0.0.1", "--port", str(port), "--dir", str(directory)]
        process = stack.enter_context(subprocess.Popen([*command, *flags], stdout=subprocess.DEVNULL, start_new_session=True))
        stack.callback(process.kill)
        yield Server(process, port)


def create(redis: list[str], dataset: Dataset, directory: Path) -> None:
    """Makes Redis write the dataset to dump.rdb."""
    text = hashlib.shake_128(b"").digest(62_000)
    script = f"for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do {dataset.statement} end"
    with running([*redis, "--save", ""], directory) as server:
        server.wait_loaded(0)
        for first in range(0, dataset.count, 100_000):
            server.ask("EVAL", script, 0, first, first + 99_999, text)
        server.ask("SAVE")


def measure(command: list[str], dataset: Dataset, file: Path, directory: Path) -> dict[str, float]:
    """Loads a foreign file, saves it, and loads the server's own file."""
    directory.mkdir()
    os.link(file, directory / "dump.rdb")
    figures = {}
    began = time.monotonic()
    with running(command, directory) as server:
        server.wait_loaded(dataset.count)
        figures["first load, s"] = time.monotonic() - began
        figures["first load, CPU s"] = server.cpu_seconds()
        time.sleep(2)
        peak = before = server.resident_bytes()
        saving = threading.Thread(target=server.ask, args=["SAVE"])
        began = time.monotonic()
        saving.start()
        while saving.is_alive():
            peak = max(peak, server.resident_bytes())
            saving.join(0.02)
        figures["save, s"] = time.monotonic() - began
        figures["resident, MiB"] = before / MIB
        figures["added by the save, %"] = 100 * (peak - before) / before
    began = time.monotonic()
    with running(command, directory) as server:
        server.wait_loaded(dataset.count)
        figures["restart, s"] = time.monotonic() - began
    shutil.rmtree(directory)
    return figures


def main() -> None:
    """Prints a table for each dataset."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis")
    parser.add_argument("redis_server")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="run only the datasets whose names contain this text")
    args = parser.parse_args()
    commands = {"Predis": [args.predis, "standalone"], "Redis": [args.redis_server]}
    for dataset in (dataset for dataset in DATASETS if args.only in dataset.name):
        with tempfile.TemporaryDirectory() as name:
            file = Path(name) / "dump.rdb"
            create(commands["Redis"], dataset, file.parent)
            runs: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
            for server in [*commands] * args.rounds:
                for figure, value in measure(commands[server], dataset, file, file.with_name(server)).items():
                    runs[figure][server].append(value)
            print(f"\n{f'{dataset.name}, {file.stat().st_size // MIB} MiB':26} {'Predis':>8} {'Redis':>8} {'ratio':>6}")
            for figure, values in runs.items():
                ours, theirs = (statistics.median(values[server]) for server in commands)
                ratio = "" if figure.endswith("%") else f"{ours / theirs:6.2f}"
                print(f"{figure:26} {ours:8.2f} {theirs:8.2f} {ratio}", flush=True)


if __name__ == "__main__":
    main()
