"""Replication over a link with a round trip of 200 ms and limited bandwidth."""

import time

import pytest

from harness import fill, wait_until
from harness.keys import partition_keys, value_of
from harness.peers import Peer
from harness.regions import PAIR, PARTITIONS

from .clusters import KEYS, filled

MBIT = 125_000


@pytest.fixture
def regions(lab):
    return filled(lab, PAIR, round_trip_ms=200)


def disruptions(regions):
    """Returns what changes with a full sync, an election or a lost lease."""
    home = regions["eu"]
    return {
        "full sync pages": home[0].samples("predis_replication_pages_total"),
        "term": home.status()["term"],
        "incarnation": home.member(regions["us"][0])["incarnation"],
    }


def test_a_large_value_and_a_burst_cross_a_slow_link_once(regions):
    client = regions["eu"][0].client
    link = regions.network.links["eu", "us"]
    link.bytes_per_second = 10 * MBIT
    before = disruptions(regions)
    delivered_before = link.delivered_bytes
    large = value_of("large", 20 << 20)

    client.set("large", large)
    fill(client, KEYS, "later", size=10_000)
    regions["us"].wait_for_keys(KEYS, "later", size=10_000)

    is_intact = regions["us"][0].execute_locally(("GET", "large")) == [large]
    assert is_intact
    assert link.delivered_bytes - delivered_before < 1.25 * (len(large) + KEYS * 10_000)
    assert disruptions(regions) == before


@pytest.mark.exclusive
def test_replication_fills_the_link_as_the_replica_of_a_peer_does(peer, lab, regions):
    regions.network.links["eu", "us"].bytes_per_second = 100 * MBIT
    replica = Peer(lab)
    regions.network.add_process(replica.process.pid, "us")
    peer.client.config_set("repl-diskless-sync-delay", 0)
    replica.client.replicaof("127.0.0.1", regions.network.expose(peer.port, "eu"))
    for step in "full sync", "stream":
        peer.client.set(step, 1)
        wait_until(lambda step=step: replica.client.exists(step), f"the peer's {step} has arrived")

    markers = partition_keys(PARTITIONS)

    def replication_time(client, read_markers):
        started = time.monotonic()
        fill(client, 6000, "burst", size=10_000)
        client.mset(dict.fromkeys(markers, "done"))
        wait_until(lambda: read_markers() == ["done"] * PARTITIONS, "the burst has arrived")
        return time.monotonic() - started

    peer_s = replication_time(peer.client, lambda: replica.client.mget(markers))
    reads = [("GET", key) for key in markers]
    predis_s = replication_time(regions["eu"][0].client, lambda: regions["us"][0].execute_locally(*reads))
    # The link limits both, so they tie at best. The margin is for noise, and for the window to grow.
    assert predis_s < 1.25 * peer_s
