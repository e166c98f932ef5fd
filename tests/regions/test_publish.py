"""PUBLISH does not wait for another region, and its subscribers there get each publisher's messages in order."""

from concurrent.futures import ThreadPoolExecutor

from harness import wait_until
from harness.regions import PAIR, Regions

MESSAGES = 200


def subscribe(node):
    subscriber = node.client.pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=60)["type"] == "subscribe"
    return subscriber


def publish(node):
    pipeline = node.client.pipeline(transaction=False)
    for message in messages_of(node):
        pipeline.publish("news", message)
    pipeline.execute()


def messages_of(node):
    return [f"{node.name} {number}" for number in range(MESSAGES)]


def receive(subscriber, count):
    return [subscriber.get_message(timeout=60)["data"] for _ in range(count)]


def test_subscribers_in_all_regions_get_the_messages_of_each_publisher_in_order(lab):
    nodes = Regions(lab, {"eu": 2, "us": 1}, round_trip_ms=200).cluster
    subscribers = [subscribe(node) for node in nodes]
    with ThreadPoolExecutor() as threads:
        list(threads.map(publish, nodes))
    for subscriber in subscribers:
        received = receive(subscriber, len(nodes) * MESSAGES)
        for node in nodes:
            assert [message for message in received if message.startswith(node.name)] == messages_of(node)


def test_publish_replies_before_its_messages_have_crossed_the_link(lab):
    regions = Regions(lab, PAIR, round_trip_ms=500)
    home, standby = regions.cluster
    subscriber = subscribe(standby)
    regions.network.cut("eu", "us")
    publish(home)
    assert subscriber.get_message() is None
    # A PUBLISH that waited would have returned only after giving the standby up.
    assert regions["eu"].member(standby)["status"] == "up"
    regions.network.heal()
    assert receive(subscriber, MESSAGES) == messages_of(home)


def subscribe_as_rust_client(node, *commands):
    """Returns a connection that has sent `commands` and then subscribed."""
    connection = node.connect(port=node.cluster_port, protocol=3).connection_pool.get_connection()
    for command in ["CLIENT SETINFO LIB-NAME predis-client", *commands]:
        connection.send_command(command)
        assert connection.read_response() == "OK"
    connection.send_command("SUBSCRIBE news")
    assert next_push(connection) == ["subscribe", "news", 1]
    return connection


def next_push(connection):
    return connection.read_response(push_request=True)


def test_a_subscriber_that_moves_gets_a_gap_in_place_of_a_late_message_that_it_may_have_received(lab):
    regions = Regions(lab, PAIR, round_trip_ms=500)
    home, standby = regions.cluster
    at_home = subscribe_as_rust_client(home)
    regions.network.cut("eu", "us")
    home.client.publish("news", "late")
    assert next_push(at_home) == ["message", "news", "late"]
    at_home.disconnect()
    moved = subscribe_as_rust_client(standby, "PARTITION RESUBSCRIBE")
    new = subscribe_as_rust_client(standby)

    regions.network.heal()
    wait_until(lambda: home.client.pubsub_numsub("news") == [("news", 2)], "the home region knows both subscribers")
    home.client.publish("news", "next")
    assert [next_push(moved) for _ in range(2)] == [["predis.gap"], ["message", "news", "next"]]
    assert [next_push(new)[-1] for _ in range(2)] == ["late", "next"]
