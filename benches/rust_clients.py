"""Compares the Rust client with redis-rs's cluster client and with fred, on one cluster of three nodes.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/rust_clients.py PREDIS

The clients take turns, and each figure is the median of the rounds. For the failover, a node is killed while 64 tasks work.
"""

import argparse
import json
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from harness.nodes import Cluster, Lab, address  # type: ignore[import-not-found]
from harness.rust_client import build_program  # type: ignore[import-not-found]

CLIENTS = ["predis", "predis-redis-rs", "redis-rs", "fred"]
FAILOVER_SECONDS = 12


def start(program: Path, cluster: Cluster, client: str, tasks: int, seconds: int) -> subprocess.Popen[bytes]:
    """Starts one measurement of one client."""
    seeds = [address(cluster[0].cluster_port), address(cluster[0].grpc_port)]
    return subprocess.Popen([str(program), client, *seeds, str(tasks), str(seconds)], stdout=subprocess.PIPE)


def result(process: subprocess.Popen[bytes]) -> dict[str, float]:
    """Waits for a measurement, and returns its figures."""
    figures: dict[str, float] = json.loads(process.communicate()[0])
    return figures


def compare_throughput(program: Path, cluster: Cluster, rounds: int, seconds: int) -> None:
    """Prints each client's throughput and CPU time at several numbers of tasks."""
    print(f"{'tasks':>5}  {'client':16} {'commands/s':>10} {'CPU us/command':>15}")
    for tasks in (1, 64, 512):
        runs: dict[str, list[dict[str, float]]] = {client: [] for client in CLIENTS}
        for client in CLIENTS * rounds:
            runs[client].append(result(start(program, cluster, client, tasks, seconds)))
        for client, figures in runs.items():
            rate = statistics.median(run["per_second"] for run in figures)
            cpu_us = statistics.median(run["cpu_us"] for run in figures)
            print(f"{tasks:5}  {client:16} {rate:10.0f} {cpu_us:15.2f}", flush=True)


def compare_failover(program: Path, cluster: Cluster) -> None:
    """Prints each client's errors and longest pause. They run at the same time, so that they see the same failover."""
    processes = {client: start(program, cluster, client, 64, FAILOVER_SECONDS) for client in CLIENTS}
    time.sleep(2)
    cluster[2].kill()
    print(f"\n{'client':16} {'errors':>8} {'longest pause':>14}")
    for client, process in processes.items():
        figures = result(process)
        print(f"{client:16} {figures['errors']:8.0f} {figures['longest_pause_s']:12.2f} s")


def main() -> None:
    """Runs both comparisons on a new cluster."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis", type=Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=2)
    args = parser.parse_args()
    program = build_program("versus")
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(args.predis.resolve(), Path(directory))
        with lab.cleanup:
            cluster = lab.cluster()
            compare_throughput(program, cluster, args.rounds, args.seconds)
            compare_failover(program, cluster)


if __name__ == "__main__":
    main()
