"""Measures the CPU time of JSON commands, beside that of GET and SET with the same bytes, and optionally beside Redis.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/json_documents.py PREDIS [--module REJSON_SO]

It needs `redis-benchmark` on the PATH, and `redis-server` for --module.
"""

import argparse
import json
import statistics
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import Lab, cpu_time_ns  # type: ignore[import-not-found]
from harness.peers import Peer  # type: ignore[import-not-found]

ROUNDS = 3


def order(items: int) -> str:
    """Returns a document as redis-py sends it, with about 100 bytes for each item."""
    item = {"sku": "A-10482", "title": "Green tea, loose leaf, 250 grams", "count": 2, "price": 12.95, "gift": False}
    return json.dumps({"id": 48213, "customer": "c-77120", "items": [item] * items, "version": 1})


@dataclass
class Case:
    """A command, and the document that it runs on."""

    command: list[str]
    document: str
    depth: int
    requests: int


def cases() -> list[Case]:
    """Returns the rows of the table."""
    small = order(9)
    whole = [["GET", "text"], ["JSON.GET", "document"], ["SET", "text", small], ["JSON.SET", "document", "$", small]]
    edit = ["JSON.NUMINCRBY", "document", "$.version", "1"]
    rows = [Case(command, small, depth, requests) for depth, requests in ((1, 50_000), (16, 200_000)) for command in whole]
    return [*rows, Case(edit, small, 1, 50_000), Case(edit, order(940), 1, 5000), Case(edit, order(94_000), 1, 50)]


def cpu_us(server: Any, case: Case) -> float:
    """Returns the CPU time of all threads of a server for one request."""
    server.client.set("text", case.document)
    server.client.execute_command("JSON.SET", "document", "$", case.document)
    flags = ["-p", server.port, "-n", case.requests, "-P", case.depth, "-c", min(50, case.requests // 50)]
    before_ns = cpu_time_ns(server.process.pid)
    subprocess.run(["redis-benchmark", "-q", *map(str, flags), *case.command], check=True, capture_output=True)
    used_ns: int = cpu_time_ns(server.process.pid) - before_ns
    return used_ns / case.requests / 1e3


def main() -> None:
    """Prints the median of each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis", type=Path)
    parser.add_argument("--module", type=Path)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(args.predis.resolve(), Path(directory))
        with lab.cleanup:
            servers = {"Predis": lab.standalone("--save", "")}
            if args.module:
                servers["Redis"] = Peer(lab, "--loadmodule", args.module.resolve())
            print(f"| Command | Document | Pipeline depth | {' | '.join(servers)} |")
            print("|---|---:|---:|" + "---:|" * len(servers))
            for case in cases():
                rounds = [[cpu_us(server, case) for server in servers.values()] for _ in range(ROUNDS)]
                cells = " | ".join(f"{statistics.median(times):,.1f} µs" for times in zip(*rounds, strict=True))
                print(f"| {case.command[0]} | {len(case.document) / 1e3:,.0f} kB | {case.depth} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
