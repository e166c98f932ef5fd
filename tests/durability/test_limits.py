"""Reaching a memory budget or the old element limit costs no data."""

import pytest
import redis

from harness import assert_stays, wait_until
from harness.streams import assert_stream_can_be_consumed, fill_stream

from .datasets import push_all, read_list, retry


def jobs(count):
    return [f"job-{i}".ljust(1000, ".") for i in range(count)]


def assert_not_evicted(client, keys, elements, seconds):
    assert_stays(lambda: all(retry(client.llen, key) == len(elements) for key in keys), "no list is evicted", seconds)
    for key in keys:
        assert read_list(client, key) == elements


def test_a_large_list_survives_the_drain_of_its_primary(lab):
    node, _, drained = cluster = lab.cluster("--memory", "64mb")
    # The last partition moves last, when the node holds little else.
    key = cluster.keys_on(drained)[-1]
    elements = jobs(20_000)
    push_all(node.client, key, elements, batch=100)
    assert_not_evicted(node.client, [key], elements, seconds=3)
    node.ctl("cluster", "drain", drained.name, "--timeout", "90s")
    assert cluster.member(drained)["seats"] == 0
    assert_not_evicted(node.client, [key], elements, seconds=2)


def test_large_lists_whose_replicas_share_a_node_are_not_evicted(lab):
    cluster = lab.cluster("--memory", "64mb")
    keys = [cluster.keys_on(primary, replica=cluster[2])[0] for primary in cluster[:2]]
    elements = jobs(17_000)
    for key in keys:
        push_all(cluster[0].client, key, elements, batch=100)
    assert_not_evicted(cluster[0].client, keys, elements, seconds=6)


def is_over_budget(client):
    try:
        return not client.set("{queue}probe", "x")
    except redis.OutOfMemoryError:
        return True


def test_over_budget_a_script_or_transaction_runs_completely_or_not_at_all(lab):
    client = lab.node("server", "--memory", "64mb", "--policy", "noeviction").start().client
    waiting, active = "{queue}waiting", "{queue}active"
    elements = jobs(10_000)
    push_all(client, waiting, elements, batch=100)
    client.config_set("maxmemory", "5mb")
    wait_until(lambda: is_over_budget(client), "writes are rejected")

    # The first write frees memory, so the script is admitted, and its second write must succeed too.
    assert client.eval("return redis.call('RPUSH', KEYS[2], redis.call('LPOP', KEYS[1]))", 2, waiting, active) == 1
    with pytest.raises(redis.OutOfMemoryError):
        client.eval("redis.call('RPUSH', KEYS[2], 'job') return redis.call('LPOP', KEYS[1])", 2, waiting, active)
    with pytest.raises(redis.ResponseError):
        client.pipeline().lpop(waiting).rpush(active, "job").execute(raise_on_error=False)

    assert client.rpop(waiting) == elements[-1]
    assert read_list(client, active) == elements[:1]
    assert read_list(client, waiting) == elements[1:-1]


def test_a_write_that_can_never_fit_is_rejected_and_evicts_nothing(lab):
    client = lab.node("server", "--memory", "32mb").start().client
    length = (20 << 20) + 1
    assert client.setrange("large", length - 1, "x") == length
    with pytest.raises(redis.OutOfMemoryError):
        client.copy("large", "{large}copy")
    with pytest.raises(redis.OutOfMemoryError):
        client.eval("#!lua\nreturn redis.call('SETRANGE', KEYS[1], 40 * 2 ^ 20, 'x')", 1, "large")
    chunk = "x" * (8 << 20)
    with pytest.raises(redis.ResponseError):
        client.pipeline().append("large", chunk).append("large", chunk).execute(raise_on_error=False)

    in_place = client.pipeline()
    for bit in range(10):
        in_place.setbit("large", 2**27 + bit, 1)
    assert in_place.execute() == [0] * 10
    assert client.strlen("large") == length


def test_a_stream_beyond_the_old_element_limit_can_be_consumed(lab):
    client = lab.node("server", "--policy", "noeviction").start().client
    fill_stream(client, "queue")
    assert_stream_can_be_consumed(client, "queue")
