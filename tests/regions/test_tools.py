"""What `cluster status`, `cluster wait` and `cluster recover` report about regions."""

import pytest

from harness import assert_stays, fill, wait_until
from harness.regions import PAIR, PARTITIONS, Regions

from .clusters import KEYS, ONE_VOTER_EACH, filled


def region_rows(region):
    fields = ["is_home", "members", "members_up", "voters", "is_critical"]
    return {row["name"]: [row[field] for field in fields] for row in region.status()["regions"]}


def test_status_describes_the_regions_and_names_the_command_that_recovers(lab):
    regions = filled(lab)
    home, standby = regions["eu"], regions["us"]
    regions.configure("lost-after", "1s")
    home.wait_leading(ONE_VOTER_EACH)
    remote = [False, 1, 1, 1, False]
    assert region_rows(home) == {"eu": [True, 2, 2, 1, False], "us": remote, "witness": remote}
    assert "cluster recover" not in home[0].ctl("cluster", "status")

    def advises_recover():
        text = standby[0].ctl("cluster", "status")
        assert "accept-loss" not in text
        return "predis ctl cluster recover us --lost eu-1,eu-2" in text

    home.crash()
    wait_until(advises_recover, "the status advises a recovery")
    assert_stays(advises_recover, "the advice outlasts lost-after", 4)
    assert region_rows(standby)["eu"][:3] == [True, 2, 0]
    assert "quorum writes" not in standby[0].ctl("cluster", "recover", "us", "--lost", home.names())


@pytest.mark.parametrize(("standby_size", "is_rejected"), [(1, True), (2, False)])
def test_recover_says_beforehand_whether_quorum_writes_will_be_rejected(lab, standby_size, is_rejected):
    regions = filled(lab, {"eu": 2, "us": standby_size, "witness": 1})
    home, standby = regions["eu"], regions["us"]
    home[0].ctl("tenants", "update", "default", "--ack", "quorum")
    home.crash()
    standby.wait_sees(home, "down")

    command = ["cluster", "recover", "us", "--lost", home.names()]
    preview = wait_until(lambda: standby[0].ctl(*command), "the dry run succeeds")
    assert ("quorum writes" in preview) == is_rejected
    assert standby.status()["partitions_served"] == 0

    standby[0].ctl(*command, "--yes")
    if is_rejected:
        wait_until(lambda: "NOREPLICAS" in str(standby[0].execute_locally(("SET", "key", 1))[0]), "writes are rejected")
    else:
        standby.wait_serving()


def test_wait_includes_the_remote_replicas_of_members_that_are_up(lab):
    regions = Regions(lab, PAIR)
    home, standby = regions["eu"], regions["us"]
    fill(home[0].client, KEYS, size=40_000)
    standby.wait_for_keys(KEYS, size=40_000)
    standby.crash()
    home.wait_sees(standby, "down")
    home[0].ctl("cluster", "wait", "--timeout", "60s")

    # At this rate, the full syncs would take minutes.
    regions.configure("copy-rate", "64kb")
    standby[0].spawn()
    home.wait_sees(standby, "up")
    with pytest.raises(ChildProcessError, match="timed out"):
        home[0].ctl("cluster", "wait", "--timeout", "3s")

    regions.configure("copy-rate", "none")
    home[0].ctl("cluster", "wait", "--timeout", "90s")
    assert standby[0].connect(port=standby[0].cluster_port).info("replication")["replica_copies_readable"] == PARTITIONS


def test_the_tools_prefer_the_more_advanced_of_two_standbys(lab):
    regions = filled(lab, {"eu": 1, "us": 1, "ap": 1})
    home, stale, current = regions["eu"], regions["us"], regions["ap"]
    regions.network.cut("eu", "us")
    fill(home[0].client, KEYS, "later")
    current.wait_for_keys(KEYS, "later")
    home.crash()
    wait_until(lambda: "cluster recover ap --lost eu-1" in current[0].ctl("cluster", "status"), "the status names ap")
    preview = wait_until(lambda: stale[0].ctl_json("cluster", "recover", "us", "--lost", "eu-1"), "us could recover")
    assert "ap has more advanced replicas than us for 16 of the partitions" in preview["warnings"]
