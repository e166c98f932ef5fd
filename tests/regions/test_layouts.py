"""What each layout survives. `LAYOUTS` has one entry for each row of the table in docs/concepts/regions.md."""

import json
from dataclasses import dataclass

import pytest

from harness import assert_stays, missing_keys, wait_until
from harness.nodes import address

from .clusters import KEYS, ONE_VOTER_EACH, filled


@dataclass
class Layout:
    nodes: dict[str, int]
    voters: dict[str, int]
    survives_a_home_node: bool
    needs_recover_majority: bool

    def __str__(self):
        return "+".join(map(str, self.nodes.values()))


LAYOUTS = [
    Layout({"eu": 1, "us": 1}, {"eu": 1}, survives_a_home_node=False, needs_recover_majority=True),
    Layout({"eu": 2, "us": 2}, {"eu": 2, "us": 1}, survives_a_home_node=True, needs_recover_majority=True),
    Layout({"eu": 3, "us": 2}, {"eu": 3}, survives_a_home_node=True, needs_recover_majority=True),
    Layout({"eu": 2, "us": 1, "witness": 1}, ONE_VOTER_EACH, survives_a_home_node=True, needs_recover_majority=False),
    Layout(
        {"eu": 3, "us": 3, "witness": 1},
        {"eu": 2, "us": 2, "witness": 1},
        survives_a_home_node=True,
        needs_recover_majority=False,
    ),
]


def lose_remote_region(regions, name):
    home = regions["eu"]
    term = home.status()["term"]
    regions.network.cut(name, *regions.keys() - {name})
    home.wait_sees(regions[name], "down")
    home.wait_serving()
    assert_stays(lambda: home.leader_region() == "eu", "the leader stays while the region's election timers expire", 2)
    regions.network.heal()
    home.wait_sees(regions[name], "up")
    assert home.status()["term"] == term


def lose_leader(regions):
    home = regions["eu"]
    leader = next(node for node in home if home.member(node)["role"] == "leader")
    leader.kill()
    home.wait_serving()
    leader.start()


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS, ids=str)
def test_a_layout_survives_what_the_manual_says(lab, layout):
    regions = filled(lab, layout.nodes)
    home, standby = regions["eu"], regions["us"]

    def wait_healthy():
        regions.cluster.activate().settle()
        home.wait_leading(layout.voters)
        standby.wait_for_keys(KEYS)

    wait_healthy()
    critical = [region["name"] for region in home.status()["regions"] if region["is_critical"]]
    assert critical == (["eu"] if layout.needs_recover_majority else [])

    for name in sorted(regions.keys() - {"eu"}):
        lose_remote_region(regions, name)
        wait_healthy()
    if layout.survives_a_home_node:
        lose_leader(regions)
        wait_healthy()

    home.crash()
    if layout.needs_recover_majority:
        command = ["cluster", "recover-majority", "--lost", home.names(), "--yes"]
        wait_until(lambda: standby[0].ctl(*command), "the majority is restored")
    standby.recover(home)
    assert missing_keys(standby[0].client, KEYS) == 0


def test_the_majority_of_two_regions_moves_with_the_home(lab):
    regions = filled(lab, {"eu": 2, "us": 2})
    regions.configure("home-region", "us")
    regions["us"].settle().wait_leading({"us": 2, "eu": 1})
    regions["eu"].crash()
    regions["us"].wait_sees(regions["eu"], "down")
    regions["us"].wait_serving()
    regions["us"].wait_for_keys(KEYS)


def test_the_status_is_available_while_the_leadership_moves(lab):
    regions = filled(lab, round_trip_ms=100)
    regions["eu"].wait_leading(ONE_VOTER_EACH)
    leader = next(node for node in regions["eu"] if regions["eu"].member(node)["role"] == "leader")
    leader.ctl("config", "set", "home-region", "us")

    def has_moved():
        result = leader.run("ctl", "--addr", address(leader.grpc_port), "cluster", "status", "--json")
        assert result.returncode == 0, result.stderr
        return any((node["role"], node["region"]) == ("leader", "us") for node in json.loads(result.stdout)["nodes"])

    wait_until(has_moved, "the new home leads", interval=0)


@pytest.mark.parametrize("cut", ["both-ways", "to-the-leader", "from-the-leader"])
def test_the_home_serves_with_a_majority_that_excludes_the_leader(lab, cut):
    regions = filled(lab)
    home, standby = regions["eu"], regions["us"]
    regions.network.cut("eu", "us", "witness")
    standby.wait_sees(home, "down")
    leader = wait_until(standby.leader_region, "a remote node leads")
    (third,) = regions.keys() - {"eu", leader}

    regions.network.links["eu", leader].is_cut = cut != "from-the-leader"
    regions.network.links[leader, "eu"].is_cut = cut != "to-the-leader"
    regions.network.heal("eu", third)
    home.wait_leading(ONE_VOTER_EACH)
    home.wait_serving()
    home.wait_for_keys(KEYS)
    assert_stays(lambda: home.leader_region() == "eu", "the leader stays at home", 3)


def test_the_only_voter_at_home_can_stop_while_another_region_is_down(lab):
    regions = filled(lab, round_trip_ms=200)
    home = regions["eu"]
    home.wait_leading(ONE_VOTER_EACH)
    regions["us"].crash()
    home.wait_sees(regions["us"], "down")
    next(node for node in home if home.member(node)["role"] == "leader").stop()
    home.wait_leading(ONE_VOTER_EACH)
    home.wait_serving()
