"""Measures how fast a cluster recovers, beside an earlier release if one is given. It sets no limit.

usage: recovery.py PREDIS [--old OLD_PREDIS] [--only failover|catch-up] [--rounds 3] [--kills 10] [--copies 3]
                   [--megabytes 1000] [--pause 3] [--base-port 14001]

failover  from kill -9 until every partition accepts writes again, as failover.py measures it: --kills in each round,
          with a replication factor of --copies
catch-up  three nodes store --megabytes of values, on a primary and one replica. One node is paused for --pause seconds
          while a client overwrites about 1000 keys a second. The time is from SIGCONT until that node is an in-sync
          replica of as many partitions as before, and no partition lacks one. Each round pauses each node once

The releases alternate in each round, so that a change in the machine's load affects both. Use release builds on an idle
machine with free memory of three times --megabytes. Needs only the standard library.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import json
import pathlib
import random
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import lab
from loss_lab import Client, Cluster, Dataset, Json, free_base_port, name_of, paused

VALUE_BYTES = 1000


def measure_failover(predis: str, args: argparse.Namespace, seed: int) -> list[float]:
    """The seconds that each of --kills failovers takes."""
    command = [sys.executable, str(pathlib.Path(__file__).with_name("failover.py")), predis, "--json", "--limit", "inf"]
    options = {"--kills": args.kills, "--copies": args.copies, "--seed": seed, "--base-port": free_base_port(args.base_port)}
    command += [f"{name}={value}" for name, value in options.items()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise lab.Failed(f"failover.py: {done.stdout}{done.stderr}")
    report = next(json.loads(line) for line in done.stdout.splitlines() if line.startswith("{"))
    return [kill["seconds"] for kill in report["each"]]


@contextlib.contextmanager
def overwriting(client: Client, dataset: Dataset) -> Iterator[None]:
    """Overwrites random keys during the block, so that a paused node has changes to catch up on."""
    stopping = threading.Event()

    def write() -> None:
        with client.connect() as connection:
            while not stopping.wait(0.05):
                keys = [f"{dataset.prefix}:{random.randrange(dataset.count)}" for _ in range(50)]
                connection.pipeline([("SET", key, dataset.value(key)) for key in keys])

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stopping.set()
        writer.result()


def in_sync_count(status: Json, node_id: int) -> int:
    """How many partitions have this node in sync."""
    return sum(node_id in partition["in_sync"] for partition in status["partitions"])


def time_catch_up(cluster: Cluster, dataset: Dataset, node: lab.Server, pause_s: float) -> float:
    """Pauses a node, and returns the seconds from SIGCONT until it is in sync again."""
    observer = next(other for other in cluster.nodes if other is not node)
    before = cluster.status()
    node_id = cluster.member(node, before)["id"]

    def has_caught_up() -> bool:
        status = lab.status(cluster.predis, observer.grpc)
        is_replicated = all(len(partition["in_sync"]) >= status["copies"] for partition in status["partitions"])
        # A new placement may give the node a few partitions less than it had.
        is_placed = status["partitions_in_place"] == status["partition_count"]
        count = in_sync_count(status, node_id)
        return is_replicated and (count >= in_sync_count(before, node_id) or (is_placed and count > 0))

    with overwriting(Client(observer.proxy), dataset):
        with paused(node):
            time.sleep(pause_s)
        resumed_at = time.monotonic()
        lab.until(f"{name_of(node)} is in sync", 600, has_caught_up, 0.05)
        return time.monotonic() - resumed_at


def measure_catch_up(predis: str, args: argparse.Namespace) -> list[float]:
    """The seconds that each node of a new cluster takes to catch up."""
    seconds = []
    with lab.workplace("recovery") as folder, Cluster(predis, args.base_port, folder, 3) as cluster:
        dataset = cluster.fill(Dataset(args.megabytes * 1_000_000 // VALUE_BYTES, VALUE_BYTES))
        for node in cluster.nodes:
            seconds.append(time_catch_up(cluster, dataset, node, args.pause))
            cluster.settle()
        if lost := cluster.status()["partitions_lost"]:
            print(f"{lost} partitions restarted empty, so these times are too short", flush=True)
    return seconds


def main() -> None:
    """Prints each round, then a table."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--old", type=lab.binary)
    parser.add_argument("--only", choices=("failover", "catch-up"))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--kills", type=int, default=10)
    parser.add_argument("--copies", type=int, default=3, choices=(2, 3))
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--pause", type=float, default=3)
    parser.add_argument("--base-port", type=int, default=14001)
    args = parser.parse_args()
    releases = {"old": args.old, "new": args.predis} if args.old else {"new": args.predis}

    samples: dict[tuple[str, str], list[float]] = collections.defaultdict(list)
    for measurement in [args.only] if args.only else ["failover", "catch-up"]:
        for number in range(1, args.rounds + 1):
            for release, predis in releases.items():
                is_failover = measurement == "failover"
                seconds = measure_failover(predis, args, number) if is_failover else measure_catch_up(predis, args)
                samples[measurement, release] += seconds
                print(f"  {measurement}, round {number}, {release} (min/median/max): {lab.extremes(seconds)}", flush=True)

    print("| measurement | release | samples | min s | median s | max s |\n|---|---|---:|---:|---:|---:|")
    for (measurement, release), seconds in samples.items():
        figures = " | ".join(f"{figure:.2f}" for figure in (min(seconds), statistics.median(seconds), max(seconds)))
        print(f"| {measurement} | {release} | {len(seconds)} | {figures} |")


if __name__ == "__main__":
    main()
