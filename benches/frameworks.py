"""Compares applications that cache through real frameworks on Predis with its trainer, and on Redis with LRU and LFU.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/frameworks.py PREDIS REDIS_SERVER TRACE

TRACE is a NAME.csv.zst file with the columns time,key,size. The order of the requests is the trace's, and their costs are
generated. The three applications of a framework get the same requests at the same time. Each Redis is continuously given as much
resident memory as the node and its trainer use together. "Savings" is what the console's page shows for the whole run.
Rails needs Ruby with the gems activesupport, redis and connection_pool.
"""

import argparse
import json
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import fmean
from typing import Any

from miss_costs import MIXES, NOISE, read_keys
from shop import MIB, Cache, match_memory, start_predis, start_redis

from harness import Lab  # type: ignore[import-not-found]
from harness.ops import Ops  # type: ignore[import-not-found]

APPS = Path(__file__).resolve().parent / "framework_apps"
COMMANDS = {
    "django": [sys.executable, "-B", APPS / "python_app.py", "django"],
    "dogpile": [sys.executable, "-B", APPS / "python_app.py", "dogpile"],
    "rails": ["ruby", APPS / "rails_app.rb"],
}

# A user logs in with one request in this many, and returns once, at most this many requests later.
REQUESTS_PER_LOGIN = 25
MAX_ABSENCE_REQUESTS = 10_000


def write_requests(path: Path, keys: list[str]) -> None:
    """Writes a line for each request: its key, its cost in seconds, and the users who log in and who return, or -1."""
    chance = random.Random(1)
    distinct = list(dict.fromkeys(keys))
    mix = MIXES["web"]
    means_ms = dict(zip(distinct, chance.choices(list(mix), list(mix.values()), k=len(distinct)), strict=True))
    logins = range(0, len(keys), REQUESTS_PER_LOGIN)
    returns = {user + chance.randrange(MAX_ABSENCE_REQUESTS // 10, MAX_ABSENCE_REQUESTS): user for user in logins}
    with path.open("w") as file:
        for number, key in enumerate(keys):
            cost_s = means_ms[key] * chance.lognormvariate(0, NOISE) / 1e3
            file.write(f"{key} {cost_s:.5f} {number if number in logins else -1} {returns.get(number, -1)}\n")


def claims(ops: Any, requests: int) -> list[str]:
    """Returns the origin time of a request that Savings reports for Predis, for LRU and for LFU, in milliseconds."""
    reports = [ops.api.json("/api/savings", baseline=baseline)["origin_time"] for baseline in ("lru", "lfu")]
    cells = [f"{1e3 * reports[0]['spent_s'] / requests:.1f}"]
    for report in reports:
        times_s = [report["baseline_spent_s"], *report["baseline_spent_range_s"]]
        cells.append("{:.1f} ({:.1f} to {:.1f})".format(*(1e3 * time_s / requests for time_s in times_s)))
    return cells


def describe(cache: Cache, requests: list[list[float]], promoted_at: int | None, claim: str) -> str:
    """Returns the cells of a cache's row. Each request has its origin time, its response time and a flag for a lost key."""
    origin_ms, response_ms, lost = ([request[column] for request in requests] for column in range(3))
    later = f"{fmean(origin_ms[promoted_at:]):.1f}" if promoted_at and origin_ms[promoted_at:] else "no model"
    cells = [cache.name, f"{cache.resident_bytes() / MIB:.0f}", f"{fmean(response_ms):.1f}", f"{fmean(origin_ms):.1f}", claim]
    return " | ".join([*cells, later, f"{sum(lost):.0f}"])


def run(args: argparse.Namespace, framework: str, keys: list[str], lab: Any) -> None:
    """Runs one framework's application on each cache, and prints a row for each."""
    write_requests(lab.directory / "requests", keys)
    predis = start_predis(lab, has_trainer=True, memory=args.memory)
    peers = [start_redis(lab, args.redis_server, policy, args.memory) for policy in ("allkeys-lru", "allkeys-lfu")]
    ops = Ops(lab, lab.nodes[0]).start()
    ops.wait_polls(2)
    for _ in range(args.busy):
        lab.spawn("busy", sys.executable, "-c", "while True: pass")
    caches = [predis, *peers]
    results = [lab.directory / f"{cache.port}.json" for cache in caches]
    apps = [
        lab.spawn(
            "app", *COMMANDS[framework], cache.port, args.rate, lab.directory / "requests", result, stdin=subprocess.DEVNULL
        )
        for cache, result in zip(caches, results, strict=True)
    ]
    began = time.monotonic()
    promoted_at = None
    while any(app.poll() is None for app in apps):
        time.sleep(2)
        if promoted_at is None and "was promoted" in (lab.directory / "trainer.log").read_text():
            promoted_at = round(args.rate * (time.monotonic() - began))
        for peer in peers if not args.equal_budget else []:
            match_memory(peer, predis.resident_bytes())
    if any(app.returncode for app in apps):
        sys.exit((lab.directory / "app.log").read_text())
    ops.wait_polls(2)
    for cache, result, claim in zip(caches, results, claims(ops, len(keys)), strict=True):
        print(f"| {framework} | {describe(cache, json.loads(result.read_text()), promoted_at, claim)} |", flush=True)
    print((lab.directory / "trainer.log").read_text(), file=sys.stderr)


def argument_parser(description: str, duration_s: int) -> argparse.ArgumentParser:
    """Returns a parser for the programs, the trace and the load."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("predis", type=Path)
    parser.add_argument("redis_server", type=Path)
    parser.add_argument("trace", type=Path)
    parser.add_argument("--frameworks", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--memory", default="256mb")
    parser.add_argument("--rate", type=int, default=300, help="requests per second")
    parser.add_argument("--duration", type=int, default=duration_s, metavar="SECONDS")
    return parser


def main() -> None:
    """Prints the table."""
    parser = argument_parser(__doc__, duration_s=900)
    parser.add_argument("--equal-budget", action="store_true", help="give Redis the same maxmemory instead")
    parser.add_argument("--busy", type=int, default=0, metavar="N", help="run N processes that compete for the CPUs")
    args = parser.parse_args()
    keys = read_keys(args.trace)[: args.rate * args.duration]
    print("| Framework | Cache | Resident, MiB | Response, ms | Origin, ms | Savings | After promotion | Sessions, locks lost |")
    print("|---|---|---:|---:|---:|---:|---:|---:|")
    for framework in args.frameworks:
        with tempfile.TemporaryDirectory() as directory:
            lab = Lab(args.predis.resolve(), Path(directory))
            with lab.cleanup:
                run(args, framework, keys, lab)


if __name__ == "__main__":
    main()
