"""Replication and the cluster bus use framed links on the gRPC port, and fall back to gRPC where only that gets through."""

import os
import socket
import struct
from contextlib import closing

import pytest

from durability.background import repeating
from harness import fill, missing_keys, wait_until
from harness.builds import METADATA_VERSION
from harness.nodes import Cluster, address
from harness.regions import Regions
from harness.tools import require_program
from harness.writer import Writer

PREFACE = b"#predis member link 1\r\n\r\n"
REPLY, ERROR, REPLICATE, DEFERRED_REPLICATE, RELAY = range(1, 6)
FALLBACK = "replicating over gRPC"


def frame(kind, payload=b""):
    return struct.pack("!IB", len(payload), kind) + payload


def converse(connection, frames=b"", generation=0):
    """Opens a link, sends frames, and returns all that arrives after the preface until the node closes the link."""
    with closing(connection):
        connection.sendall(PREFACE + struct.pack("!Q", generation) + frames)
        received = connection.makefile("rb").read()
    assert received.startswith(PREFACE)
    return received.removeprefix(PREFACE)


def dial(node):
    return socket.create_connection(("127.0.0.1", node.grpc_port), timeout=60)


def subscribe(node):
    subscriber = node.connect().pubsub()
    subscriber.subscribe("news")
    assert subscriber.get_message(timeout=60)["type"] == "subscribe"
    return subscriber


def assert_replicates_and_relays(cluster):
    """Checks that writes of all sizes survive their primary, and that messages reach every node."""
    subscribers = [subscribe(node) for node in cluster]
    cluster[0].client.publish("news", "hello")
    assert [subscriber.get_message(timeout=60)["data"] for subscriber in subscribers] == ["hello"] * len(cluster)
    values = {f"size:{size}": os.urandom(size) for size in (10, 3000, 30_000, 300_000, 1 << 20, 20 << 20)}
    primary = cluster.primary_of("any")
    for key, value in values.items():
        primary.client.set(key, value)
    together = {f"{{together}}:{size}": os.urandom(size) for size in (5000, 10, 30_000, 3 << 20)}
    primary.client.mset(together)
    values |= together
    cluster.wait_replicated()
    primary.kill()
    survivor = cluster.first_running().wait_writable().connect(decode_responses=False)
    assert [key for key, value in values.items() if survivor.get(key) != value] == []


@pytest.mark.quick
def test_members_use_links_by_default(lab):
    cluster = lab.cluster(mode="standalone")
    assert "replicating_over_grpc" not in cluster.status()
    assert_replicates_and_relays(cluster)
    assert not [node.name for node in cluster if FALLBACK in node.log() or "closing a member link" in node.log()]


@pytest.mark.quick
def test_deferred_acknowledgements_hold_back_neither_wait_nor_the_last_write(lab):
    cluster = lab.cluster(mode="standalone")
    primary = cluster.primary_of("count")
    client = primary.connect(single_connection_client=True)
    replicas = [node for node in cluster if node is not primary]
    for burst in range(1, 21):
        for _ in range(10 * burst):
            count = client.incr("count")
        if burst % 2:
            assert client.wait(2, 60_000) == 2
        for replica in replicas:
            wait_until(lambda replica=replica, count=count: replica.client.get("count") == str(count), "the write is read")
    assert not any(primary.samples("predis_replication_left_behind_total"))


@pytest.mark.quick
def test_a_bad_frame_closes_its_link_is_logged_and_changes_nothing(standalone):
    fill(standalone.client, 100)
    silent = dial(standalone)
    reasons = {
        frame(99): "unknown frame kind 99",
        struct.pack("!IB", 0xFFFFFFFF, REPLICATE): "a frame of 4294967295 bytes exceeds the limit",
        frame(REPLICATE, b"\xff" * 20): "malformed Replicate frame",
        frame(RELAY, b"\xff" * 20): "malformed Relay frame",
        frame(REPLICATE): "from: is required",
        frame(REPLY): "unexpected Reply frame",
        frame(DEFERRED_REPLICATE, b"\xff" * 20): "malformed DeferredReplicate frame",
    }
    for frames, reason in reasons.items():
        received = converse(dial(standalone), frames)
        assert received.startswith(frame(REPLY)) and received[9] == ERROR and reason.encode() in received
        standalone.wait_logged(reason)
    assert b"majority recovery" in converse(dial(standalone), frame(RELAY), generation=1 << 48)
    silent.close()
    assert missing_keys(standalone.client, 100) == 0
    assert standalone.client.dbsize() == 100


def test_with_tls_only_a_members_certificate_opens_a_link(lab):
    (node,) = Regions(lab, {"eu": 1}, tls=True).cluster
    connection = node.client_certificate.context().wrap_socket(dial(node), server_hostname="127.0.0.1")
    received = converse(connection, frame(RELAY))
    assert received[4] == ERROR and b"only for cluster members" in received
    node.wait_logged("closing a member link")


def test_members_fall_back_to_grpc_behind_a_proxy_that_speaks_only_http(lab):
    haproxy = require_program("haproxy")
    first = lab.node("standalone")
    cluster = Cluster([first, lab.node("standalone", join=first), lab.node("standalone", join=first)])
    config = "defaults\n mode http\n timeout connect 5s\n timeout client 5m\n timeout server 5m\n"
    for node in cluster:
        front = address(lab.port())
        node.flags += ["--advertise-grpc", front]
        config += f"listen {node.name}\n bind {front}\n server node {address(node.grpc_port)} proto h2\n"
    (lab.directory / "haproxy.cfg").write_text(config)
    lab.spawn("haproxy", haproxy, "-f", "haproxy.cfg")
    for node in cluster:
        node.start()
    cluster.wait_for_voters().settle()
    wait_until(lambda: "replicates over gRPC" in first.ctl("cluster", "status"), "the status shows the fallback")
    wait_until(lambda: cluster.status().get("replicating_over_grpc") == [1], "its JSON names the primary")
    assert_replicates_and_relays(cluster)
    assert FALLBACK in first.log()


def test_a_cluster_with_tls_is_upgraded_under_writes_and_messages(lab, old_predis):
    cluster = Regions(lab, {"eu": 3}, tls=True, binary=old_predis).cluster.wait_for_voters()
    writer = Writer(cluster, "live")
    for index, node in enumerate(cluster):
        # The two other nodes exchange messages in both directions, as old, mixed and new releases.
        others = [cluster[index - 1], cluster[index - 2]]
        subscribers = [subscribe(other) for other in others]
        sent = []

        def publish(others=others, sent=sent):
            for other in others:
                other.client.publish("news", f"{other.name}:{len(sent)}")
            sent.append(len(sent))

        with repeating(writer.write, publish, interval=0.005):
            node.stop()
            node.binary = lab.binary
            node.start()
            cluster.activate().settle()
            writer.wait_for_progress(100)
        for subscriber in subscribers:
            received = [subscriber.get_message(timeout=60)["data"].split(":") for _ in range(2 * len(sent))]
            for other in others:
                assert [int(number) for name, number in received if name == other.name] == sent

    assert cluster.status()["metadata_version"] == METADATA_VERSION
    assert FALLBACK in cluster[0].log()
    assert FALLBACK not in cluster[2].log()
    cluster.wait_replicated()
    cluster[0].kill()
    wait_until(lambda: missing_keys(cluster[1].client, writer.acknowledged, prefix="live") == 0, "the replicas have every write")
