"""Lua scripts in a sharded cluster: they see the subscribers of all nodes, and loaded ones survive the loss of any node."""

import re
import time
from contextlib import ExitStack

import pytest
import redis

from harness import Cluster, wait_until
from harness.keys import partition_keys
from lab import encode
from types_lab import Client

CALL = "return redis.call(unpack(ARGV))"
PARTITIONS = 16
KEYS = partition_keys(PARTITIONS)


@pytest.fixture
def cluster(lab):
    return lab.cluster(bootstrap_flags=["--partitions", PARTITIONS])


def in_scripts(node, command):
    """Returns the distinct replies that scripts on all partitions get to a command."""
    replies = [node.client.eval(CALL, 1, key, *command.split()) for key in KEYS]
    return [reply for index, reply in enumerate(replies) if reply not in replies[:index]]


def subscribe(node, name, command="SUBSCRIBE"):
    subscriber = Client(node.port)
    subscriber.must(command, name)
    return subscriber


def cached_scripts(node):
    """Counts the scripts of one node, without making it fetch any."""
    return node.connect(port=node.cluster_port).info("memory")["number_of_cached_scripts"]


def large_script(number):
    return f"return {number} --" + "x" * 1_000_000


def test_a_script_counts_the_subscribers_of_all_nodes(cluster):
    first, second, third = cluster
    with ExitStack() as stack:
        subscribers = [stack.enter_context(subscribe(node, "news")) for node in cluster]
        stack.enter_context(subscribe(second, "n*", "PSUBSCRIBE"))
        stack.enter_context(subscribe(third, "n*", "PSUBSCRIBE"))
        stack.enter_context(subscribe(third, "news", "SSUBSCRIBE"))
        assert in_scripts(first, "PUBSUB NUMSUB news other") == [["news", 3, "other", 0]]
        assert in_scripts(first, "PUBSUB SHARDNUMSUB news") == [["news", 1]]
        assert in_scripts(first, "PUBSUB CHANNELS") == [["news"]]
        assert in_scripts(first, "PUBSUB SHARDCHANNELS x*") == [[]]
        assert in_scripts(first, "PUBSUB NUMPAT") == [1]
        assert in_scripts(first, "PUBLISH news hello") == [5]
        assert in_scripts(first, "SPUBLISH news hello") == [1]
        for subscriber in subscribers:
            assert [subscriber.reply()[2] for _ in KEYS] == [b"hello"] * len(KEYS)
    wait_until(lambda: in_scripts(first, "PUBLISH news hello") == [0], "closed connections no longer count")


def test_a_subscription_counts_on_every_node_once_it_is_confirmed(cluster):
    with Client(cluster[1].port) as subscriber:
        for key in KEYS * 10:
            for command, count in [("SUBSCRIBE", 1), ("UNSUBSCRIBE", 0)]:
                subscriber.must(command, "news")
                assert cluster[0].client.eval(CALL, 1, key, "PUBSUB", "NUMSUB", "news") == ["news", count]


def test_nodes_that_join_learn_of_earlier_subscribers(lab):
    first = lab.node("server", "--partitions", PARTITIONS).start()
    with subscribe(first, "early"):
        joined = Cluster(lab.node("server", join=first) for _ in range(2)).start().settle()
        wait_until(lambda: in_scripts(joined[0], "PUBLISH early hello") == [1], "all nodes count the subscriber")


def test_a_script_that_publishes_does_not_wait_for_a_hung_node(lab):
    # The long round trip keeps the node from being declared down, after which its subscriber would no longer count.
    first, _, hung = lab.cluster(bootstrap_flags=["--partitions", PARTITIONS, "--round-trip-ms", 500])
    with subscribe(hung, "news"), hung.paused(), Client(first.port) as hasty:
        assert [first.client.eval(CALL, 0, "PUBLISH", "news", "hello") for _ in range(10)] == [1] * 10

        # The first confirmation waits 100 ms for the hung node, which must not delay the second subscription.
        hasty.must("PING")
        for channel in ("first", "second"):
            hasty.send(encode("SUBSCRIBE", channel))
            time.sleep(0.025)
        assert first.client.eval(CALL, 0, "PUBLISH", "second", "hello") == 1

        hung.kill()
        wait_until(lambda: in_scripts(first, "PUBLISH news hello") == [0], "the dead node's subscriber no longer counts")


def test_info_in_a_script_describes_the_node_that_runs_it(cluster):
    client = cluster[0].client
    script = "redis.call('set', KEYS[1], 1) return redis.call('info', 'everything'):match('redis_mode:(%a+)')"
    assert {client.eval(script, 1, key) for key in KEYS} == {"standalone"}

    infos = in_scripts(cluster[0], "INFO server keyspace")
    sizes = {re.search(r"node_id:(\d+)", info)[1]: int(re.search(r"db0:keys=(\d+)", info)[1]) for info in infos}
    assert len(sizes) == 3
    assert sum(sizes.values()) == client.dbsize()


def test_a_loaded_script_survives_the_loss_of_every_node_and_is_never_evicted(cluster):
    digest = cluster[0].client.script_load("return 'loaded'")
    assert [cached_scripts(node) for node in cluster] == [1, 1, 1]
    for node in cluster:
        node.kill()
        node.start()
        cluster.activate().settle()
        wait_until(lambda node=node: cached_scripts(node) == 1, "the restarted node has the script")
    for node in cluster:
        for number in range(40):
            node.client.eval(large_script(number), 0)
        assert cached_scripts(node) < 36
    assert {cluster[1].client.evalsha(digest, 1, key) for key in KEYS} == {"loaded"}


def test_script_load_fails_at_the_limit_and_loses_no_script(cluster):
    first, second, _ = (node.client for node in cluster)
    digests = [first.script_load(large_script(number)) for number in range(67)]
    with pytest.raises(redis.ResponseError, match="^the loaded scripts would exceed the limit"):
        second.script_load(large_script(67))
    assert second.script_load(large_script(0)) == digests[0]
    assert [second.evalsha(digest, 0) for digest in digests] == list(range(67))
    first.script_flush()
    assert second.script_load(large_script(67))


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_allow_oom_admits_a_write_that_exceeds_the_whole_budget(lab, mode):
    client = lab.cluster(size=1, mode=mode)[0].client
    client.config_set("maxmemory-policy", "noeviction")
    client.config_set("maxmemory", "1mb")
    value = "v" * 2_000_000
    for shebang in ("", "#!lua\n"):
        with pytest.raises(redis.OutOfMemoryError):
            client.eval(shebang + CALL, 1, "key", "SET", "key", value)
    client.eval("#!lua flags=allow-oom\n" + CALL, 1, "key", "SET", "key", value)
    assert client.strlen("key") == len(value)
