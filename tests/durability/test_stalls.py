"""Paused nodes and long commands cost no data."""

import heapq
import time

import pytest

from harness import wait_until
from lab import Resp, RespError, encode

from .datasets import Strings, assert_kept, push_all, read_list, retry, unsorted_elements

ELEMENTS = 2_000_000


def incarnations(cluster):
    """A node's incarnation grows when it is declared dead and returns."""
    return [member["incarnation"] for member in cluster.status()["nodes"]]


def test_two_nodes_can_lose_their_leases_faster_than_a_full_sync_takes(lab):
    cluster = lab.cluster("--ack", "quorum")
    strings = Strings(100_000, size=1000).replicate(cluster)
    # The low rate makes a full sync as slow as that of a much larger dataset.
    cluster[0].ctl("config", "set", "copy-rate", "2mb")
    cluster[0].ctl("config", "set", "node-timeout", "1s")
    for node in cluster[1:]:
        with node.paused():
            time.sleep(2.5)
        time.sleep(2)
    assert_kept(cluster[0].client, strings)
    assert cluster.status()["partitions_lost"] == 0
    assert all(node.is_running() for node in cluster)


def test_no_node_is_declared_dead_for_a_long_sort(lab, monkeypatch):
    # With more worker threads, a spare one could renew the lease by luck.
    monkeypatch.setenv("TOKIO_WORKER_THREADS", "2")
    cluster = lab.cluster()
    client = cluster[0].client
    elements = unsorted_elements(ELEMENTS)
    push_all(client, "big", elements)
    strings = Strings(100_000).replicate(cluster)
    before = incarnations(cluster)
    for _ in range(5):
        assert client.execute_command("SORT_RO", "big", "ALPHA", "LIMIT", 0, 10) == heapq.nsmallest(10, elements)
    assert incarnations(cluster.activate().settle()) == before
    assert read_list(client, "big") == elements
    assert_kept(client, strings)


@pytest.mark.slow
def test_a_long_stream_read_gets_its_reply_through_the_proxy(cluster):
    client = cluster[0].client
    key = cluster.keys_on(cluster[1])[0]
    for _ in range(20):
        client.eval("for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'f', i) end", 1, key, ELEMENTS // 20)
    client.xgroup_create(key, "group", 0)
    with Resp(cluster[0].port, 90) as reader:
        for command in [
            ["XREAD", "STREAMS", key, 0],
            ["XREAD", "BLOCK", 100, "STREAMS", key, 0],
            ["XREADGROUP", "GROUP", "group", "worker", "BLOCK", 100, "NOACK", "STREAMS", key, ">"],
        ]:
            reply = reader.call(*command)
            assert not isinstance(reply, RespError)
            assert len(reply[0][1]) == ELEMENTS


def assert_fails_over_once(cluster, key, command, timeout_s):
    """Sends a command that occupies the partition of `key` for longer than `busy-timeout`."""
    node = cluster[0]
    strings = Strings(20_000).replicate(cluster)
    node.client.set(key, "committed")
    node.ctl("config", "set", "busy-timeout", f"{timeout_s}s")
    node.ctl("config", "set", "proxy-disconnect", "no")
    before = incarnations(cluster)
    primary = cluster.primary_of(key)

    with Resp(node.port, 90) as connection:
        began = time.monotonic()
        connection.send(encode(*command))
        # A script is aborted after 30 s, which would free the partition without a failover.
        wait_until(lambda: cluster.primary_of(key) not in (primary, None), "the partition fails over", timeout=20)
        assert time.monotonic() - began >= timeout_s
        assert retry(node.client.get, key) == "committed"
        assert isinstance(connection.reply(), RespError)

    # If the proxy had replayed the command, the new primary would have exceeded the timeout too.
    assert sum(member.log().count("exceeded busy-timeout") for member in cluster) == 1
    assert incarnations(cluster) == before
    assert cluster.status()["partitions_lost"] == 0
    assert_kept(node.client, strings)


def test_a_command_beyond_the_busy_timeout_moves_its_partition_to_the_replica(lab):
    cluster = lab.cluster("--ack", "quorum")
    key = cluster.keys_on(cluster[2])[0]
    big = f"{{{key}}}big"
    # The common prefix slows every comparison down, so that the sort takes seconds on a fast machine too.
    elements = [element.rjust(100, ".") for element in unsorted_elements(ELEMENTS)]
    push_all(cluster[0].client, big, elements)
    assert_fails_over_once(cluster, key, ["SORT_RO", big, "ALPHA", "LIMIT", 0, 10], timeout_s=1)
    assert read_list(cluster[0].client, big) == elements


def test_the_failover_discards_the_writes_of_an_endless_script(lab):
    cluster = lab.cluster("--ack", "quorum")
    key = cluster.keys_on(cluster[2])[0]
    script = "redis.call('SET', KEYS[1], 'unfinished') while true do end"
    assert_fails_over_once(cluster, key, ["EVAL", script, 1, key], timeout_s=3)
