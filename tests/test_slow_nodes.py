"""A stall below node-timeout costs a delay and nothing else, while a crash fails over without waiting for it."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis

from harness import wait_until

STALL_S = 2.5


def epochs(cluster):
    return [partition["epoch"] for partition in cluster.status()["partitions"]]


def total(cluster, metric):
    return sum(sum(node.samples(metric)) for node in cluster)


@pytest.mark.parametrize("victims", [[0], [2], [0, 1], [0, 1, 2]], ids=["leader", "follower", "majority", "all"])
@pytest.mark.parametrize("ack", ["async", "quorum"])
def test_no_kind_of_command_fails_in_a_stall(lab, ack, victims):
    cluster = lab.cluster(bootstrap_flags=["--ack", ack])
    keys = [cluster.keys_on(node)[0] for node in cluster]
    before = epochs(cluster)
    subscriber = cluster[2].connect().pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=30)["type"] == "subscribe"
    script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end"
    increments = [lambda client: [client.incr(key) for key in keys]]
    # A quorum tenant cannot combine keys of different slots.
    if ack == "async":
        increments += [
            lambda client: client.pipeline().incr(keys[0]).incr(keys[1]).incr(keys[2]).execute(),
            lambda client: client.eval(script, len(keys), *keys),
        ]
    others = [lambda client: client.dbsize(), lambda client: client.blpop("empty", 1)]
    end = time.monotonic() + STALL_S + 2.5

    def repeat(node, call):
        client = node.connect()
        count = 0
        while time.monotonic() < end:
            call(client)
            count += 1
            time.sleep(0.01)
        return count

    with ThreadPoolExecutor(32) as pool:
        writers = [pool.submit(repeat, node, call) for node in cluster for call in increments]
        readers = [pool.submit(repeat, node, call) for node in cluster for call in others]
        publishers = [pool.submit(repeat, node, lambda client: client.publish("news", "x")) for node in cluster]
        time.sleep(0.5)
        with ExitStack() as pauses:
            for index in victims:
                pauses.enter_context(cluster[index].paused())
            time.sleep(STALL_S)

    assert all(reader.result() for reader in readers)
    assert cluster[0].client.mget(keys) == [str(sum(writer.result() for writer in writers))] * 3
    assert all(subscriber.get_message(timeout=30) for publisher in publishers for _ in range(publisher.result()))
    assert epochs(cluster.settle()) == before


def test_a_proxy_does_not_count_its_own_stall_against_a_primary(cluster):
    _, proxy, primary = cluster
    key = cluster.keys_on(primary)[0]
    single, pipeline = proxy.connect(), proxy.connect().pipeline(transaction=False)
    assert single.incr(key) == 1
    with ThreadPoolExecutor() as pool:
        with primary.paused():
            calls = [pool.submit(single.incr, key), pool.submit(pipeline.incr(key).incr(key).execute)]
            time.sleep(4.2)
        with proxy.paused():
            time.sleep(4.2)
    assert all(call.result() for call in calls)
    assert single.get(key) == "4"


def test_a_crash_does_not_wait_for_the_timeout(cluster):
    cluster[0].ctl("config", "set", "node-timeout", "10m")
    cluster[0].kill()
    wait_until(lambda: cluster.member(cluster[0])["status"] == "down", "the node is declared dead")


def test_the_timeout_changes_at_run_time_also_for_open_proxy_connections(cluster):
    first, _, silent = cluster
    key = cluster.keys_on(silent)[0]
    first.client.incr(key)
    first.client.config_set("cluster-node-timeout", 60_000)
    with ThreadPoolExecutor() as pool, silent.paused():
        reply = pool.submit(first.client.incr, key)
        time.sleep(10)
    assert reply.result() == 2
    with silent.paused():
        first.ctl("config", "set", "node-timeout", "1s")
        assert first.client.config_get("cluster-node-timeout") == {"cluster-node-timeout": "1000"}
        wait_until(lambda: cluster.member(silent)["status"] == "down", "the node is declared dead", timeout=45)


@pytest.mark.quick
def test_the_directive_of_redis_sets_the_timeout(lab):
    node = lab.standalone("--cluster-node-timeout", 15000)
    assert node.ctl("config", "get", "node-timeout").strip() == "15000"
    with pytest.raises(ChildProcessError, match="a plain number is in milliseconds"):
        node.ctl("config", "set", "cluster-node-timeout", "5")
    node.client.config_set("cluster-node-timeout", 5)
    node.wait_logged("out of range: using 1000 ms")


def test_an_isolated_node_ends_the_wait_with_an_error_and_later_resumes(cluster):
    alone = cluster[2]
    key = cluster.keys_on(alone)[0]
    client = alone.connect(port=alone.cluster_port)
    client.set(key, "kept")
    with cluster[0].paused(), cluster[1].paused():
        wait_until(lambda: alone.samples("predis_lease_valid") == [0], "the lease has expired")
        with pytest.raises(redis.exceptions.ClusterDownError):
            client.get(key)
        assert alone.http("/servingz")[0] == 503
    wait_until(lambda: client.get(key) == "kept", "the node serves again")


def test_a_silent_replica_is_reported_and_catches_up_without_a_full_sync(cluster):
    primary, _, replica = cluster
    primary.ctl("config", "set", "node-timeout", "10m")
    key = cluster.keys_on(primary, replica)[0]
    pages = total(cluster, "predis_replication_pages_total")
    with replica.paused():
        primary.client.set(key, "value")
        primary.wait_logged("replicas were left behind")
        assert primary.samples("predis_replication_left_behind_total")[0] >= 1
    cluster.wait_replicated()
    assert total(cluster, "predis_replication_pages_total") == pages


def test_publishers_do_not_wait_for_a_silent_node_whose_subscribers_get_the_messages_later(cluster):
    first, _, silent = cluster
    first.ctl("config", "set", "node-timeout", "10m")
    subscriber = silent.connect().pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=30)["type"] == "subscribe"
    messages = [str(number) for number in range(200)]
    with silent.paused():
        assert {first.client.publish("news", message) for message in messages} == {1}
    assert [subscriber.get_message(timeout=30)["data"] for _ in messages] == messages
