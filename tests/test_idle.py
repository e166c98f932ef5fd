"""A node without requests sleeps, and still does the work that falls due."""

import time
from pathlib import Path

import pytest

from durability import logs
from harness import Cluster, assert_stays, wait_until
from regions.clusters import filled

# A node counts as idle after about two seconds.
UNTIL_IDLE_S = 3
WINDOW_S = 3


def data_plane_total(node, file, field):
    """Sums a counter of the kernel over the threads of the data plane. Reading it does not wake the node."""
    total = 0
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        if (thread / "comm").read_text().strip() == "predis":
            total += int(dict(line.split(":", 1) for line in (thread / file).read_text().splitlines())[field])
    return total


def wakeups(node):
    return data_plane_total(node, "status", "voluntary_ctxt_switches")


def wakeups_during(node, action):
    before = wakeups(node)
    for _ in range(WINDOW_S):
        action()
        time.sleep(1)
    return wakeups(node) - before


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_an_idle_node_wakes_less_than_one_with_a_request_each_second(lab, appendonly):
    node = lab.standalone("--appendonly", appendonly)
    node.client.set("key", "value", ex=3600)
    time.sleep(UNTIL_IDLE_S)
    active = wakeups_during(node, node.client.ping)
    wait_until(lambda: 0 <= wakeups_during(node, lambda: None) < active / 2, "the node sleeps", timeout=20)


def test_keys_expire_on_an_idle_node(lab):
    node = lab.standalone("--notify-keyspace-events", "Ex")
    with node.client.pubsub() as events:
        events.subscribe("__keyevent@0__:expired")
        assert events.get_message(timeout=30)["type"] == "subscribe"
        node.client.set("key", "value", ex=2 * UNTIL_IDLE_S)
        assert events.get_message(timeout=30)["data"] == "key"


def test_an_idle_sole_member_survives_a_pause_and_lets_a_node_join(lab):
    first = lab.node("server").start()
    first.client.set("key", "value")
    time.sleep(UNTIL_IDLE_S)
    with first.paused():
        time.sleep(2)
    wait_until(lambda: first.client.get("key") == "value", "the node serves again")
    time.sleep(UNTIL_IDLE_S)
    assert "declaring the node dead" not in first.log()
    cluster = Cluster([first, lab.node("server", join=first).start()]).settle()
    assert cluster.keys_on(cluster[1])


def sent_bytes(node):
    """Returns what the data plane has written with `writev` and `write`. Replies to clients use `send`, and do not count."""
    return data_plane_total(node, "io", "wchar")


def sent_during(node, action=lambda: None):
    before = sent_bytes(node)
    for _ in range(10 * WINDOW_S):
        action()
        time.sleep(0.1)
    return sent_bytes(node) - before


def wait_for_keepalives(primary, heartbeat_bytes):
    wait_until(lambda: 0 < sent_during(primary) < heartbeat_bytes / 4, "the primary sends keepalives", timeout=30)


def assert_uses_keepalives(primary, replica):
    # With a change in each interval, every partition gets its own heartbeats.
    wait_for_keepalives(primary, sent_during(primary, lambda: primary.client.incr("counter")))

    def is_fresh():
        return max(replica.samples("predis_replica_staleness_seconds")) < 2

    assert_stays(is_fresh, "keepalives bound the staleness", seconds=6)
    with primary.paused():
        wait_until(lambda: not is_fresh(), "the replica is stale without them")


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_an_idle_replica_gets_keepalives(lab, appendonly):
    primary, replica = lab.cluster("--appendonly", appendonly, mode="standalone", size=2)
    assert_uses_keepalives(primary, replica)


def test_keepalives_begin_only_when_the_replica_has_synced_its_log(lab):
    """A keepalive has no acknowledgements, so WAITAOF would not learn of a later sync."""
    primary, _ = cluster = logs.enable_log(lab.cluster(size=2), "no")
    client, key = primary.connect(port=primary.cluster_port), cluster.keys_on(primary)[0]
    # After this sync, `appendfsync no` leaves the next write unsynced for 30 s.
    client.set(key, "synced")
    assert client.waitaof(1, 1, 30_000) == [1, 1]
    client.set(key, "unsynced")
    time.sleep(UNTIL_IDLE_S)
    # The smallest of several windows leaves out the full round that is sent every 5 s in any case.
    heartbeat_bytes = min(sent_during(primary) for _ in range(3))
    assert client.waitaof(1, 1, 30_000) == [1, 1]
    wait_for_keepalives(primary, heartbeat_bytes)


def test_an_idle_replica_in_another_region_gets_keepalives(lab):
    regions = filled(lab, {"eu": 1, "us": 1})
    assert_uses_keepalives(regions["eu"][0], regions["us"][0])
