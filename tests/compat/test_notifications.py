"""Commands have the keyspace notifications that they have in Redis."""

import pytest

from harness.peers import Peer


def events_of(client, commands):
    """Returns the notifications of `commands`, in a server whose database 1 has a key."""
    client.config_set("notify-keyspace-events", "EAn")
    client.mset({"a": 1, "b": 2, "elsewhere": 3})
    client.move("elsewhere", 1)
    client.sadd("set", 1)
    subscriber = client.pubsub()
    subscriber.psubscribe("*")
    assert subscriber.get_message(timeout=10)["type"] == "psubscribe"
    for command in commands:
        client.execute_command(*command.split())
    client.publish("end", "")
    events = []
    while (message := subscriber.get_message(timeout=10))["channel"] != "end":
        events.append((message["channel"], message["data"]))
    return events


@pytest.mark.parametrize(
    "commands",
    [
        ["FLUSHDB", "SET a 1"],
        ["MULTI", "DEL a", "FLUSHDB", "SET b 1", "EXEC"],
        ["SUNIONSTORE new set new"],
        ["COPY a b REPLACE", "COPY a b DB 1", "COPY a b"],
        ["RENAME a b", "MOVE b 1", "SWAPDB 0 1", "DEL b"],
    ],
    ids=" ".join,
)
def test_the_events_are_those_of_redis(lab, commands):
    peer = Peer(lab, programs=("redis-server",))
    assert events_of(lab.standalone().client, commands) == events_of(peer.client, commands)
