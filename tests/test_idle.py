"""A node without requests sleeps, and still does the work that falls due."""

import time
from pathlib import Path

import pytest

from harness import Cluster, wait_until

# A node counts as idle after about two seconds.
UNTIL_IDLE_S = 3
WINDOW_S = 3


def wakeups(node):
    """Returns how often the threads of the data plane have gone to sleep. Reading that does not wake the node."""
    total = 0
    for path in Path(f"/proc/{node.process.pid}/task").glob("*/status"):
        status = dict(line.split(":", 1) for line in path.read_text().splitlines())
        if status["Name"].strip() == "predis":
            total += int(status["voluntary_ctxt_switches"])
    return total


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
