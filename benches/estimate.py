"""Compares `predis estimate` with what real servers show, on the applications of `benches/frameworks.py`.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/estimate.py PREDIS REDIS_SERVER TRACE

Each framework's application runs on Redis and on `predis standalone` with `learned`, with the same requests and the same
maxmemory. Once the caches are warm, `predis estimate` watches the Redis. Its figures are for the second half of its recording,
and the applications' own counts for the same requests stand beside them.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from frameworks import COMMANDS, argument_parser, write_requests
from miss_costs import read_keys
from shop import start_redis

from harness import Lab  # type: ignore[import-not-found]


def measure(results: Path, first_request: int) -> tuple[float, float]:
    """Returns an application's hit ratio, and its origin time in milliseconds."""
    requests = json.loads(results.read_text())[first_request:]
    origin_ms, _, _, reads, misses = (sum(column) for column in zip(*requests, strict=True))
    return 1 - misses / reads, origin_ms


def run(args: argparse.Namespace, framework: str, lab: Any) -> str:
    """Runs one framework's application on both servers, and returns its row."""
    write_requests(lab.directory / "requests", read_keys(args.trace)[: args.rate * args.duration])
    predis = lab.standalone("--save", "", "--maxmemory", args.memory, "--maxmemory-policy", "learned")
    ports = [start_redis(lab, args.redis_server, args.policy, args.memory).port, predis.port]
    results = [lab.directory / f"{port}.json" for port in ports]
    apps = [
        lab.spawn(f"app-{port}", *COMMANDS[framework], port, args.rate, lab.directory / "requests", result)
        for port, result in zip(ports, results, strict=True)
    ]
    time.sleep(args.warm_up)
    command = [lab.binary, "estimate", f"127.0.0.1:{ports[0]}", "--duration", f"{args.duration - args.warm_up}s", "--json"]
    report = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    print(json.dumps(report), predis.log(), sep="\n", file=sys.stderr)
    for name, port, app in zip(("Redis", "Predis"), ports, apps, strict=True):
        if app.wait():
            sys.exit(f"the application on {name} has failed:\n{(lab.directory / f'app-{port}.log').read_text()}")

    first_request = args.rate * (args.duration + args.warm_up) // 2
    (redis_hits, redis_ms), (predis_hits, predis_ms) = (measure(result, first_request) for result in results)
    row = next(row for row in report["sizes"] if row["memory_bytes"] == report["memory_bytes"])
    load = report["server"]["monitor"]
    cells = [
        framework,
        f"{row['server']['hit_ratio']:.1%} / {redis_hits:.1%}",
        f"{row['predis']['hit_ratio']:.1%} / {predis_hits:.1%}",
        f"{row['predis']['origin_s'] / row['server']['origin_s'] - 1:+.1%} / {predis_ms / redis_ms - 1:+.1%}",
        f"{load['cpu_percent_before']:.1f}% / {load['cpu_percent_during']:.1f}%",
    ]
    return f"| {' | '.join(cells)} |"


def main() -> None:
    """Prints the table."""
    parser = argument_parser(__doc__, duration_s=1200)
    parser.add_argument("--policy", default="allkeys-lru", help="Redis's policy")
    parser.add_argument("--warm-up", type=int, default=600, metavar="SECONDS", help="the time before the recording")
    args = parser.parse_args()
    print("| Framework | Redis's hits, estimated / real | Predis's hits | Change in origin time | Redis's CPU, before / during |")
    print("|---|---:|---:|---:|---:|")
    for framework in args.frameworks:
        with tempfile.TemporaryDirectory() as directory:
            lab = Lab(args.predis.resolve(), Path(directory))
            with lab.cleanup:
                print(run(args, framework, lab), flush=True)


if __name__ == "__main__":
    main()
