"""`cluster recover` finds the replicas of the surviving region, in memory and on disk."""

import pytest

from durability.logs import enable_log
from harness import missing_keys, wait_until

from .clusters import KEYS, filled


def assert_recovers(regions):
    regions["us"].recover(regions["eu"])
    assert missing_keys(regions["us"][0].client, KEYS) == 0


def test_after_the_standby_was_cut_off(lab):
    regions = filled(lab, {"eu": 2, "us": 2, "witness": 1})
    regions.network.cut("us", "eu", "witness")
    regions["eu"].wait_sees(regions["us"], "down")
    regions["eu"].crash()
    regions.network.heal()
    assert_recovers(regions)


@pytest.mark.parametrize("first_down", ["home", "standby"])
@pytest.mark.parametrize("storage", ["saved-keys", "append-only-log"])
def test_after_the_standby_has_restarted(lab, storage, first_down):
    regions = filled(lab)
    home, standby = regions["eu"], regions["us"]
    end_standby = standby.stop
    if storage == "append-only-log":
        enable_log(regions.cluster, "always")
        wait_until(lambda: any(standby[0].samples("predis_append_log_syncs_total")), "the standby has synced its log")
        end_standby = standby.crash

    if first_down == "home":
        home.crash()
        standby.wait_sees(home, "down")
        end_standby()
    else:
        end_standby()
        home.wait_sees(standby, "down")
        home.crash()
    # The node is not ready until the partitions have been recovered.
    standby[0].spawn()
    assert_recovers(regions)
