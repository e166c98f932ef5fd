"""Replication over a link with a round trip of 200 ms and limited bandwidth."""

import pytest

from durability.background import repeating
from harness import assert_stays, fill, wait_until
from harness.keys import value_of
from harness.regions import PAIR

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
    counted = sum(regions["eu"][0].samples('predis_cross_region_bytes_total{from="eu",to="us"}'))
    assert counted == pytest.approx(link.delivered_bytes, rel=0.05)


def test_a_region_that_was_cut_off_catches_up_without_a_full_sync(regions):
    home, standby = regions["eu"], regions["us"]
    pages = disruptions(regions)["full sync pages"]
    regions.network.cut("eu", "us")
    fill(home[0].client, KEYS, "before it is down", size=20_000)
    home.wait_sees(standby, "down")
    fill(home[0].client, KEYS, "later", size=20_000)
    regions.network.heal()
    standby.wait_for_keys(KEYS, "later", size=20_000)
    assert disruptions(regions)["full sync pages"] == pages


def test_a_link_that_is_too_slow_is_reported_and_leaves_the_replicas_intact(lab):
    regions = filled(lab, PAIR, round_trip_ms=200, flags=["--memory", "64mb"])
    home, standby = regions.cluster
    link = regions.network.links["eu", "us"]
    link.bytes_per_second = 2 * MBIT
    before = disruptions(regions)

    with repeating(lambda: fill(home.client, 50, "load", size=10_000), interval=0.1):
        wait_until(lambda: "postponing full syncs" in home.log(), "a log has overflowed")
        assert home.samples("predis_replication_overloaded_links") == [1]
        assert_stays(lambda: len(standby.local_keys(KEYS)) == KEYS, "the standby keeps its keys", 10)
        assert disruptions(regions) == before

        # After a cut, the primary has to measure the link again before it may erase a replica.
        regions.network.cut("eu", "us")
        regions["eu"].wait_sees(regions["us"], "down")
        regions.network.heal()
        wait_until(lambda: home.log().count("postponing full syncs") == 2, "the replica has reported its position")
        pages = before["full sync pages"]
        assert_stays(lambda: disruptions(regions)["full sync pages"] == pages, "no full sync begins", 6)
        link.bytes_per_second = float("inf")
    fill(home.client, KEYS, "later")
    regions["us"].wait_for_keys(KEYS, "later")
    wait_until(lambda: home.samples("predis_replication_overloaded_links") == [0], "the overload has ended")
