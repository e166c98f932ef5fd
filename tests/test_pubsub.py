"""PUBLISH does not wait for other nodes, yet its messages keep their order and survive a slow member or a clean stop."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

import pytest
import redis

from harness import wait_until
from harness.builds import METADATA_VERSION

SCRIPT = "return redis.call('PUBLISH', 'news', ARGV[1])"


def with_command(client, message):
    return client.publish("news", message)


def with_transaction(client, message):
    return client.pipeline().set("last", "x").publish("news", message).execute()[1]


def with_script(client, message):
    return client.eval(SCRIPT, 1, "last", message)


WAYS = [with_command, with_transaction, with_script]


@pytest.fixture
def replicated(lab):
    """A standalone primary, followed by its two replicas."""
    return with_primary_first(lab.cluster(mode="standalone"))


def with_primary_first(cluster):
    wait_until(lambda: all(node.status()["metadata_version"] == METADATA_VERSION for node in cluster), "the version is current")
    wait_until(lambda: len(cluster.status()["partitions"][0]["in_sync"]) == 3, "both replicas are in sync")
    primary = cluster.settle().primary_of("any")
    cluster.sort(key=lambda node: node is not primary)
    return cluster


def subscribe(node, cluster):
    """Returns a subscriber that all nodes count."""
    count = "return redis.call('PUBSUB', 'NUMSUB', 'news')[2]"
    before = node.client.eval(count, 0)
    subscriber = node.connect().pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=60)["type"] == "subscribe"
    wait_until(lambda: all(other.client.eval(count, 0) > before for other in cluster), "the subscription is announced")
    return subscriber


def receive(subscriber, count):
    return [subscriber.get_message(timeout=60)["data"] for _ in range(count)]


def receive_until(subscriber, last):
    return list(iter(lambda: receive(subscriber, 1)[0], last))


def publish_all(client, messages):
    pipeline = client.pipeline(transaction=False)
    for message in messages:
        pipeline.publish("news", message)
    return pipeline.execute()


@pytest.mark.quick
def test_a_message_that_is_published_after_the_reply_to_another_arrives_after_it(replicated):
    subscribers = [subscribe(node, replicated) for node in replicated]
    senders = list(itertools.product(WAYS, replicated))
    pairs = [sender for pair in itertools.product(senders, repeat=2) for sender in pair]
    messages = [str(number) for number in range(len(pairs))]
    assert {publish(node.client, message) for (publish, node), message in zip(pairs, messages, strict=True)} == {3}
    for subscriber in subscribers:
        assert receive(subscriber, len(messages)) == messages


def test_a_pipeline_through_a_replica_keeps_its_order_and_its_replies(replicated):
    subscribers = [subscribe(node, replicated) for node in replicated]
    pipeline = replicated[1].client.pipeline(transaction=False)
    for number in range(1000):
        pipeline.incr("count").publish("news", number).spublish("other", number).echo("x")
    assert pipeline.execute() == [reply for number in range(1000) for reply in (number + 1, 3, 0, "x")]
    for subscriber in subscribers:
        assert receive(subscriber, 1000) == [str(number) for number in range(1000)]


def test_an_aborted_transaction_publishes_nothing(replicated):
    subscriber = subscribe(replicated[2], replicated)
    with replicated[1].client.pipeline() as transaction:
        transaction.watch("key")
        replicated[0].client.set("key", 1)
        transaction.multi()
        with pytest.raises(redis.WatchError):
            transaction.publish("news", "aborted").execute()
    replicated[1].client.publish("news", "next")
    assert receive(subscriber, 1) == ["next"]


def test_the_order_holds_while_the_primary_stops_and_its_successor_is_drained(replicated):
    primary, *replicas = replicated
    subscribers = [subscribe(node, replicated) for node in replicas]
    is_over = threading.Event()

    def publish():
        sent = []
        for node in itertools.takewhile(lambda _: not is_over.is_set(), itertools.cycle(replicas)):
            messages = [str(len(sent) + offset) for offset in range(100)]
            publish_all(node.client, messages)
            sent += messages
        replicas[0].client.publish("news", "end")
        return sent

    with ThreadPoolExecutor() as pool:
        receivers = [pool.submit(receive_until, subscriber, "end") for subscriber in subscribers]
        publisher = pool.submit(publish)
        try:
            primary.stop()
            primary.start()
            successor = replicated.settle().primary_of("any")
            successor.ctl("cluster", "drain", successor.name, "--force")
            wait_until(lambda: replicated.primary_of("any") not in (successor, None), "another node is the primary")
        finally:
            is_over.set()
    for receiver in receivers:
        assert receiver.result() == publisher.result()


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_clean_stop_delivers_every_message_that_got_a_reply(lab, mode):
    cluster = lab.cluster(mode=mode)
    subscriber = subscribe(cluster[1], cluster)
    acknowledged = []

    def publish():
        client = cluster[0].connect()
        with suppress(redis.ConnectionError):
            while True:
                messages = [str(len(acknowledged) + offset) for offset in range(500)]
                publish_all(client, messages)
                acknowledged.extend(messages)

    with ThreadPoolExecutor() as pool:
        receiver = pool.submit(receive_until, subscriber, "end")
        publisher = pool.submit(publish)
        wait_until(lambda: acknowledged, "messages are published")
        cluster[0].stop()
        publisher.result()
        cluster[1].client.publish("news", "end")
    assert receiver.result()[: len(acknowledged)] == acknowledged


def assert_slows_down_and_loses_nothing(cluster, node, publish, other_key):
    stalled = cluster[2]
    node.ctl("config", "set", "node-timeout", "10m")
    # Together they exceed the limit of a member's queue.
    messages = [f"{number:0100000}" for number in range(400)]
    for other in cluster:
        other.client.config_set("client-output-buffer-limit", "pubsub 0 0 0")
    subscriber = subscribe(stalled, cluster)
    client = node.connect()
    with ThreadPoolExecutor() as pool:
        with stalled.paused():
            publisher = pool.submit(lambda: [publish(client, message) for message in messages])
            assert not wait([publisher], timeout=2).done
            assert node.client.incr(other_key) == 1, "other clients continue"
        assert receive(subscriber, len(messages)) == messages
    assert set(publisher.result()) == {1}


@pytest.mark.parametrize("publish", WAYS)
@pytest.mark.parametrize("entry", [0, 1], ids=["primary", "replica"])
def test_a_stalled_member_slows_publishers_down_and_loses_no_message(replicated, entry, publish):
    assert_slows_down_and_loses_nothing(replicated, replicated[entry], publish, "count")


def test_a_stalled_member_slows_scripts_across_slots_down(lab):
    cluster = lab.cluster()
    names = (f"key:{number}" for number in itertools.count())
    *keys, other_key = itertools.islice((name for name in names if cluster.primary_of(name) is cluster[0]), 3)
    script = f"redis.call('GET', KEYS[1]) redis.call('GET', KEYS[2]) {SCRIPT}"
    assert_slows_down_and_loses_nothing(
        cluster, cluster[0], lambda client, message: client.eval(script, 2, *keys, message), other_key
    )


def test_a_node_publishes_to_its_own_subscribers_without_a_majority(replicated):
    survivor = replicated[2]
    subscriber = subscribe(survivor, replicated)
    replicated[0].kill()
    replicated[1].kill()
    wait_until(lambda: not survivor.is_ready(), "the node has lost its lease")
    wait_until(lambda: survivor.client.publish("news", "alone"), "PUBLISH succeeds")
    assert receive(subscriber, 1) == ["alone"]


def test_a_publisher_keeps_its_order_while_the_other_nodes_are_upgraded(lab, old_predis):
    cluster = lab.cluster(mode="standalone", binary=old_predis)

    def upgrade(node):
        node.stop()
        node.binary = lab.binary
        node.start()
        cluster.activate().settle()

    entry = cluster[2]
    upgrade(entry)
    subscriber = subscribe(entry, cluster)
    is_over = threading.Event()

    def publish():
        client = entry.connect()
        sent = []
        while not is_over.wait(0.01):
            sent.append(str(len(sent)))
            [with_command, with_transaction][len(sent) % 2](client, sent[-1])
        client.publish("news", "end")
        return sent

    with ThreadPoolExecutor() as pool:
        publisher = pool.submit(publish)
        try:
            upgrade(cluster[0])
            upgrade(cluster[1])
            with_primary_first(cluster)
        finally:
            is_over.set()
    assert receive_until(subscriber, "end") == publisher.result()
