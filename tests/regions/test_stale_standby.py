"""Without an operator, a standby that was declared down neither takes over nor loses its replicas."""

import pytest

from harness import assert_stays, fill, wait_until

from .clusters import KEYS, filled

# Several times `lost-after`.
WATCH_S = 6


@pytest.fixture
def regions(lab):
    """A cluster whose standby is cut off from the home, and lacks the keys named `later`."""
    regions = filled(lab)
    regions.configure("lost-after", "1s")
    regions.network.cut("eu", "us")
    regions["eu"].wait_sees(regions["us"], "down")
    regions["eu"].wait_serving()
    fill(regions["eu"][0].client, KEYS, "later")
    return regions


def test_the_standby_waits_for_a_home_that_is_cut_off(regions):
    home, standby = regions["eu"], regions["us"]
    regions.network.cut("eu", "witness")
    standby.wait_sees(home, "down")
    standby.wait_sees(standby, "up")
    assert_stays(lambda: not standby.writable_partitions(), "the standby accepts no writes", WATCH_S)

    regions.network.heal()
    home.wait_serving()
    for region in home, standby:
        region.wait_for_keys(KEYS)
        region.wait_for_keys(KEYS, "later")


def test_a_home_that_returns_empty_does_not_erase_the_standby(regions):
    home, standby = regions["eu"], regions["us"]
    regions.network.cut("us", "witness")
    before = {node: home.member(node)["incarnation"] for node in home}
    home.crash()
    for node in home:
        node.spawn()
    wait_until(lambda: all(home.member(node)["incarnation"] > before[node] for node in home), "the home has rejoined")
    home.wait_sees(home, "up")
    assert_stays(lambda: not home.writable_partitions(), "no partition restarts empty", WATCH_S)

    home.crash()
    regions.network.heal()
    standby.recover(home)
    standby.wait_for_keys(KEYS)
