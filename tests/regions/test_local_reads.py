"""The proxy endpoint serves reads from the replicas in its own region. A cut link shows that a read stays there."""

import pytest
import redis

from durability.background import repeating
from harness import fill, missing_keys, wait_until
from harness.keys import value_of

from .clusters import KEYS, filled


@pytest.fixture
def regions(lab):
    """Each node in `us` has only some of the replicas, so its proxy also needs the other."""
    return filled(lab, {"eu": 1, "us": 2})


def connect(regions, *commands):
    client = regions["us"][0].connect(single_connection_client=True)
    for command in commands:
        client.execute_command(command)
    return client


@pytest.mark.parametrize("enabled_by", ["READONLY", "setting"])
def test_a_region_serves_reads_while_it_is_cut_off_and_while_it_rejoins(regions, enabled_by):
    home, standby = regions["eu"], regions["us"]
    if enabled_by == "setting":
        regions.configure("proxy-replica-reads", "remote")
        wait_until(
            lambda: standby[0].ctl("config", "get", "proxy-replica-reads").strip() == "remote", "the standby has the setting"
        )
        client = connect(regions)
    else:
        client = connect(regions, "READONLY")
    assert client.set("written", "remotely")
    assert home[0].client.get("written") == "remotely"

    def read():
        assert client.get("key:0") == value_of("key:0", 100)
        assert missing_keys(client, KEYS) == 0

    with repeating(read, interval=0.02):
        regions.network.cut("eu", "us")
        home.wait_sees(standby, "down")
        fill(home[0].client, KEYS, "later")
        assert connect(regions, "READONLY").get("later:0") is None
        regions.network.heal()
        standby.wait_for_keys(KEYS, "later")
    # A neighbour may have received them first, while this node still serves the replicas that it has retained.
    wait_until(lambda: missing_keys(client, KEYS, "later") == 0, "the proxy serves the later keys")


def test_reads_go_to_the_primary_by_default_and_beyond_the_staleness_limit(regions):
    home = regions["eu"][0].client
    clients = [connect(regions), connect(regions, "READONLY", "READWRITE")]
    for client in clients * 10:
        latest = home.incr("counter")
        assert int(client.get("counter")) == latest

    # No replica can be this fresh, because the link's delay is longer.
    regions.configure("max-staleness-ms", 1)
    wait_until(lambda: not any(node.local_keys(KEYS) for node in regions["us"]), "the replicas are too stale")
    client = connect(regions, "READONLY")
    latest = home.incr("counter")
    assert int(client.get("counter")) == latest
    regions.network.cut("eu", "us")
    with pytest.raises(redis.RedisError):
        client.get("counter")
