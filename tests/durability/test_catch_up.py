"""A paused node catches up from the replication backlog. With `-s`, this prints the figures for the manual."""

import random
import time
from contextlib import suppress

import pytest
import redis

from harness import wait_until
from harness.keys import value_of

from .background import repeating
from .datasets import Strings

STRINGS = Strings(1_000_000, size=1000)


def in_sync_count(status, node_id):
    return sum(node_id in partition["in_sync"] for partition in status["partitions"])


def pause_under_writes(cluster, node):
    """Returns the seconds from the end of the pause until the node is in sync."""
    observer = next(other for other in cluster if other is not node)
    node_id = cluster.member(node)["id"]
    count_before = in_sync_count(observer.status(), node_id)

    def overwrite():
        pipeline = observer.client.pipeline(transaction=False)
        for key in (f"key:{i}" for i in random.sample(range(STRINGS.count), 50)):
            pipeline.set(key, value_of(key, STRINGS.size))
        # The proxy closes the connection if the outcome of a write is unknown.
        with suppress(redis.ConnectionError):
            pipeline.execute(raise_on_error=False)

    def has_caught_up():
        status = observer.status()
        is_replicated = all(len(partition["in_sync"]) >= status["copies"] for partition in status["partitions"])
        # A new placement may give the node a few partitions less than it had.
        is_placed = status["partitions_in_place"] == status["partition_count"]
        count = in_sync_count(status, node_id)
        return is_replicated and (count >= count_before or (is_placed and count > 0))

    with repeating(overwrite, interval=0.05):
        with node.paused():
            time.sleep(3)
        resumed_at = time.monotonic()
        wait_until(has_caught_up, f"{node.name} is in sync")
        return time.monotonic() - resumed_at


@pytest.mark.slow
def test_each_node_of_a_cluster_with_a_gigabyte_catches_up_after_a_pause(cluster):
    STRINGS.replicate(cluster)
    cluster[0].ctl("config", "set", "node-timeout", "1s")
    for node in cluster:
        print(f"{node.name} is in sync {pause_under_writes(cluster, node):.2f} s after its pause")
        cluster.activate().settle()
    assert cluster.status()["partitions_lost"] == 0
