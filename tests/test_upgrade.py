"""A cluster of the previous release is upgraded one node at a time, under writes."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import cycle

import pytest
import redis

from harness import fill, missing_keys, wait_until
from harness.keys import value_of
from ops.clusters import add_model, models

OLD_VERSION = 7
NEW_VERSION = 8
KEYS = 5000


class Writer:
    """Writes numbered keys through all nodes in turn, and repeats each write until it is acknowledged."""

    def __init__(self, cluster):
        self.clients = [redis.Redis("127.0.0.1", node.port, socket_timeout=5, retry=node.client.get_retry()) for node in cluster]
        self.acknowledged = 0
        self.stopping = threading.Event()

    def run(self):
        clients = cycle(self.clients)
        while not self.stopping.wait(0.002):
            key = f"live:{self.acknowledged}"
            with suppress(redis.RedisError):
                next(clients).set(key, value_of(key, 100))
                self.acknowledged += 1

    def wait_for_progress(self):
        target = self.acknowledged + 200
        wait_until(lambda: self.acknowledged >= target, "more writes are acknowledged")


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_rolling_upgrade_keeps_every_write_and_can_be_undone_until_the_last_node(lab, predis, old_predis, appendonly):
    cluster = lab.cluster(binary=old_predis)
    first, second, last = cluster
    first.ctl("config", "set", "appendonly", appendonly)
    fill(first.client, KEYS)
    writer = Writer(cluster)

    def restart(node, binary, expected_version):
        node.stop()
        node.binary = binary
        node.start()
        cluster.settle()
        writer.wait_for_progress()
        assert {member.ctl_json("cluster", "status")["metadata_version"] for member in cluster} == {expected_version}

    with ThreadPoolExecutor() as threads:
        writing = threads.submit(writer.run)
        try:
            restart(first, predis, OLD_VERSION)
            restart(second, predis, OLD_VERSION)
            restart(first, old_predis, OLD_VERSION)
            restart(first, predis, OLD_VERSION)
            restart(last, predis, NEW_VERSION)
        finally:
            writer.stopping.set()
        writing.result()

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
