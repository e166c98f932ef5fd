"""A cluster of the previous release is upgraded one node at a time, under writes."""

import pytest

from durability.background import repeating
from harness import fill, missing_keys, wait_until
from harness.writer import Writer
from ops.clusters import add_model, models

OLD_VERSION = 7
NEW_VERSION = 8
KEYS = 5000


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_rolling_upgrade_keeps_every_write_and_can_be_undone_until_the_last_node(lab, predis, old_predis, appendonly):
    cluster = lab.cluster(binary=old_predis)
    first, second, last = cluster
    first.ctl("config", "set", "appendonly", appendonly)
    fill(first.client, KEYS)
    writer = Writer(cluster, "live")

    def restart(node, binary, expected_version):
        node.stop()
        node.binary = binary
        node.start()
        cluster.settle()
        writer.wait_for_progress(200)
        assert {member.ctl_json("cluster", "status")["metadata_version"] for member in cluster} == {expected_version}

    with repeating(writer.write, interval=0.002):
        restart(first, predis, OLD_VERSION)
        restart(second, predis, OLD_VERSION)
        restart(first, old_predis, OLD_VERSION)
        restart(first, predis, OLD_VERSION)
        restart(last, predis, NEW_VERSION)

    assert missing_keys(first.client, KEYS) == 0
    assert missing_keys(first.client, writer.acknowledged, prefix="live") == 0

    last.stop()
    last.binary = old_predis
    assert "upgrade" in last.failed_start()
    last.binary = predis
    last.start()
    assert missing_keys(last.client, KEYS) == 0


def test_a_rejected_model_keeps_its_source_once_all_nodes_are_upgraded(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    new = lab.node("server", join=old).start()
    earlier = add_model(new, 1)
    assert "trace-1.csv" in models(old)[earlier]["source"]
    assert "trace-1.csv" in models(new)[earlier]["source"]

    old.stop()
    old.binary = predis
    old.start()
    wait_until(lambda: new.status()["metadata_version"] == NEW_VERSION, "the cluster is upgraded")
    later = add_model(new, 2)
    new.ctl("experiments", "start", later)
    new.ctl("experiments", "stop", later)
    assert models(new)[later]["status"] == "refused"
    assert "trace-2.csv" in models(new)[later]["source"]
    assert "trace-2.csv" in new.ctl("models", "list")
