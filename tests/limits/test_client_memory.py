"""Clients take little memory while they wait, and the default limit on their buffers spares ordinary workloads."""

import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wait_until
from types_lab import Client

MIB = 1 << 20


def send_and_never_read(lab, port, requests):
    lab.cleanup.enter_context(socket.create_connection(("127.0.0.1", port))).sendall(requests.encode())


def test_a_blocked_client_takes_less_than_10_kib(lab):
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    cluster = lab.cluster(size=2)
    local, remote = (cluster.keys_on(node)[0] for node in cluster)
    node = cluster[0]
    # The clients stay connected until the end, so that later ones cannot reuse their memory.
    for requests in [
        f"BLPOP {local} 0\r\n",
        f"BLPOP {local} 0\r\nPING\r\n",
        f"XREAD BLOCK 0 STREAMS {local} $\r\n",
        f"SET {{{local}}}written 1\r\nWAIT 5 0\r\n",
        f"BZPOPMIN {remote} 0\r\n",
    ]:
        before = node.memory_bytes("RssAnon")
        for _ in range(1000):
            send_and_never_read(lab, node.port, requests)
            # Clients that arrive all at once would each hold a buffer for a moment.
            time.sleep(0.001)
        # The node releases free memory twice a second.
        time.sleep(2)
        assert (node.memory_bytes("RssAnon") - before) / 1000 < 10 * 1024, requests


@pytest.mark.parametrize("message_bytes", [1000, 250_000])
def test_stalled_subscribers_share_one_copy_of_their_messages(lab, message_bytes):
    node = lab.node("server", "--copies", 1).start()
    for requests in ["SUBSCRIBE news\r\n", "HELLO 3\r\nPSUBSCRIBE n*\r\n"] * 50:
        send_and_never_read(lab, node.cluster_port, requests)
    published_bytes = 20 * MIB
    with Client(node.cluster_port) as publisher:
        wait_until(lambda: publisher.call("PUBLISH", "news", "") == 100, "all have subscribed")
        before = node.memory_bytes("RssAnon")
        receivers = publisher.all_of([["PUBLISH", "news", b"x" * message_bytes]] * (published_bytes // message_bytes))
    assert receivers[-1] == 100
    assert node.memory_bytes("RssAnon") - before < 4 * published_bytes


def test_values_in_transit_may_exceed_the_budget_and_their_memory_is_released(lab):
    node = lab.node("server", "--copies", 1, "--memory", "64mb").start()
    value = b"x" * (8 * MIB)
    before = node.memory_bytes("RssAnon")

    def write_and_read(_):
        with Client(node.cluster_port) as client:
            return all(client.must("SET", "large", value) and client.must("GET", "large") == value for _ in range(3))

    with ThreadPoolExecutor(50) as pool:
        assert all(pool.map(write_and_read, range(50)))
    assert node.client.info("stats")["evicted_clients"] == 0
    wait_until(lambda: node.memory_bytes("RssAnon") - before < 4 * len(value), "the idle node has released the memory")
