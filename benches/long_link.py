"""Compares replication to another region with that to a Valkey or Redis replica, over the same simulated link.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/long_link.py PREDIS

Throughput is the size of a burst of writes, divided by the time until the replica has its last key. Staleness is the largest
bound that the Predis replica reports while clients write at half of the peer's throughput.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import redis  # type: ignore[import-not-found]

from harness import wait_until  # type: ignore[import-not-found]
from harness.keys import partition_keys  # type: ignore[import-not-found]
from harness.nodes import Lab  # type: ignore[import-not-found]
from harness.peers import Peer  # type: ignore[import-not-found]
from harness.regions import PAIR, PARTITIONS, Regions  # type: ignore[import-not-found]

VALUE = b"v" * 10_000
MARKERS = partition_keys(PARTITIONS)
PEERS = ("valkey-server", "redis-server")
ROUNDS = 3
STEADY_S = 15


def write_megabyte(client: redis.Redis) -> None:
    """Writes 100 values of 10 kB in one pipeline."""
    pipeline = client.pipeline(transaction=False)
    for number in range(100):
        pipeline.set(f"key:{number}", VALUE)
    pipeline.execute()


def throughput(client: redis.Redis, read_markers: Callable[[], object], megabytes: int) -> float:
    """Returns the megabytes per second at which a burst reaches the replica."""
    started = time.monotonic()
    for _ in range(megabytes):
        write_megabyte(client)
    client.mset(dict.fromkeys(MARKERS, str(started)))
    wait_until(lambda: read_markers() == [str(started)] * PARTITIONS, "the burst has arrived", interval=0.01)
    return megabytes / (time.monotonic() - started)


def staleness_s(regions: Regions, megabytes_per_second: float) -> float:
    """Writes at a steady rate, and returns the largest staleness that the replica reports."""
    home, standby = regions.cluster
    started = time.monotonic()
    samples: list[float] = []
    for written in range(int(STEADY_S * megabytes_per_second)):
        time.sleep(max(0, started + written / megabytes_per_second - time.monotonic()))
        write_megabyte(home.client)
        samples += standby.samples("predis_replica_staleness_seconds")
    return max(samples)


def compare(lab: Lab, round_trip_ms: int, mbit: float, megabytes: int) -> None:
    """Measures both servers in alternating rounds, and prints the medians."""
    regions = Regions(lab, PAIR, round_trip_ms)
    regions.network.links["eu", "us"].bytes_per_second = mbit * 125_000
    home, standby = regions.cluster
    primary = Peer(lab, "--repl-diskless-sync-delay", 0, programs=PEERS)
    replica = Peer(lab, programs=PEERS)
    regions.network.add_process(replica.process.pid, "us")
    replica.client.replicaof("127.0.0.1", regions.network.expose(primary.port, "eu"))
    wait_until(lambda: primary.client.wait(1, 1000), "the peer's replica is online")

    peer_rates = []
    predis_rates = []
    for _ in range(ROUNDS):
        peer_rates.append(throughput(primary.client, lambda: replica.client.mget(MARKERS), megabytes))
        predis_rates.append(
            throughput(home.client, lambda: standby.execute_locally(*(("GET", key) for key in MARKERS)), megabytes)
        )
    peer_rate = statistics.median(peer_rates)
    predis_rate = statistics.median(predis_rates)
    peer_name = primary.client.info().get("server_name", "redis")
    print(
        f"{mbit:g} Mbit/s: Predis {predis_rate:.1f} MB/s, {peer_name} {peer_rate:.1f} MB/s, ratio {predis_rate / peer_rate:.2f}"
    )
    wait_until(lambda: max(standby.samples("predis_replica_staleness_seconds")) < 1, "the replica has caught up")
    print(f"staleness at {peer_rate / 2:.1f} MB/s: at most {staleness_s(regions, peer_rate / 2):.2f} s")


def main() -> None:
    """Runs the comparison for one link."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=Path)
    parser.add_argument("--round-trip-ms", type=int, default=200)
    parser.add_argument("--mbit", type=float, default=100, help="the link's bandwidth in Mbit/s, or inf")
    parser.add_argument("--megabytes", type=int, default=100, help="the size of a burst")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(args.predis.resolve(), Path(directory))
        with lab.cleanup:
            compare(lab, args.round_trip_ms, args.mbit, args.megabytes)


if __name__ == "__main__":
    main()
