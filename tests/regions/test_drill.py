"""The disaster drill, with TLS and long links: lose the home region under load, recover, and fail back."""

import pytest

from durability.background import repeating
from harness import missing_keys
from harness.writer import Writer

from .clusters import KEYS, filled


@pytest.mark.slow
def test_a_recovery_keeps_what_the_standby_had_and_a_fail_back_keeps_everything(lab):
    regions = filled(lab, {"eu": 2, "us": 2, "witness": 1}, round_trip_ms=200, tls=True)
    home, standby = regions["eu"], regions["us"]

    before = Writer(home, "before")
    with repeating(before.write, interval=0.005):
        before.wait_for_progress(200)
        standby.wait_for_keys(200, "before")
        home.crash()
    standby.wait_sees(home, "down")
    assert not standby.writable_partitions()
    replicated = {key for node in standby for key in node.local_keys(before.acknowledged, "before")}
    assert len(replicated) >= 200

    standby.recover(home)
    assert standby[0].ctl("config", "get", "home-region").strip() == "us"
    standby.wait_leading({"us": 2, "witness": 1})

    after = Writer(standby, "after")
    with repeating(after.write, interval=0.02):
        after.wait_for_progress()
        home.start()
        regions.cluster.activate().settle()
        assert not home.writable_partitions()
        regions.configure("home-region", "eu")
        home.wait_serving()
        home.wait_leading({"eu": 2, "us": 2, "witness": 1})
        after.wait_for_progress(5)

    regions.cluster.settle()
    assert missing_keys(home[0].client, KEYS) == 0
    assert replicated <= {key for node in home for key in node.local_keys(before.acknowledged, "before")}
    assert missing_keys(home[0].client, after.acknowledged, "after") == 0
    standby.wait_for_keys(after.acknowledged, "after")
