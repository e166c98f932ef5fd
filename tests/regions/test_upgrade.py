"""A cluster of the previous release in three regions is upgraded one node at a time, under writes."""

import pytest

from durability.background import repeating
from harness import missing_keys, wait_until
from harness.builds import METADATA_VERSION, from_releases
from harness.writer import Writer

from .clusters import KEYS, ONE_VOTER_EACH, filled


@pytest.mark.slow
@from_releases("0.2.0", "0.2.1")
def test_three_regions_upgrade_without_losing_a_write_and_can_then_recover(lab, predis, old_predis):
    regions = filled(lab, round_trip_ms=200, binary=old_predis)
    home, standby = regions["eu"], regions["us"]
    old_version = home.status()["metadata_version"]
    writer = Writer(home, "live")

    with repeating(writer.write, interval=0.02):
        # In this order, a new primary replicates to an old standby, and then an old primary to a new one.
        for node in home[0], standby[0], regions["witness"][0], home[1]:
            assert home.status()["metadata_version"] == old_version
            node.stop()
            node.binary = predis
            node.start()
            regions.cluster.settle()
            writer.wait_for_progress()
            standby.wait_for_keys(writer.acknowledged, "live")

    wait_until(lambda: home.status()["metadata_version"] == METADATA_VERSION, "the cluster is upgraded")
    home.wait_leading(ONE_VOTER_EACH)
    standby.wait_for_keys(writer.acknowledged, "live")
    home.crash()
    standby.recover(home)
    assert missing_keys(standby[0].client, KEYS) == 0
    assert missing_keys(standby[0].client, writer.acknowledged, "live") == 0
