"""MULTI, EXEC and WATCH across slots at the proxy endpoint of a sharded cluster."""

import random
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from harness import wait_until
from harness.keys import partition_of
from types_lab import Client

ACCOUNTS = [f"account:{number}" for number in range(12)]


@pytest.fixture
def connection(cluster):
    with Client(cluster[0].port, timeout_s=90) as connection:
        yield connection


def transact(connection, *commands):
    """Sends a transaction in one write, and returns the reply to EXEC."""
    return connection.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


def one_key_per_node(cluster):
    return [cluster.keys_on(node)[0] for node in cluster]


def test_an_mset_without_its_last_value_writes_nothing(cluster, connection):
    a, b, c = one_key_per_node(cluster)
    error = "ERR wrong number of arguments for 'mset' command"
    assert connection.call("MSET", a, 1, b, 2, c) == error
    assert transact(connection, ("MSET", a, 1, b, 2, c), ("MGET", a, b, c)) == [error, [None] * 3]
    assert connection.call("MSETNX", a, 1, b, 2, c) == error.replace("mset", "msetnx")
    assert connection.call("EXISTS", a, b, c) == 0


def test_the_replies_are_those_of_redis(cluster, connection):
    a, b, c = one_key_per_node(cluster)
    large = b"x" * (1 << 20)
    replies = {
        ("MSET", a, large, b, large, c, 1): "OK",
        ("PING",): "PONG",
        ("EVAL", "return redis.call('INCR', KEYS[1])", 1, c): 2,
        ("MGET", c, a, "absent", b): [b"2", large, None, large],
        ("INCR", a): "ERR value is not an integer or out of range",
        ("SELECT", 1): "OK",
        ("EXISTS", a, b, c): 0,
        ("HSET", b, "field", "value"): 1,
        ("HGETALL", b): [b"field", b"value"],
        ("BLPOP", a, 1): None,
        ("EVAL", "return 7", 0): 7,
    }
    assert transact(connection, *replies.keys()) == list(replies.values())
    assert connection.call("TYPE", b) == "hash", "SELECT lasts beyond EXEC"
    assert connection.call("WAIT", 1, 30_000) == 1
    assert cluster[0].client.exists(a, b, c) == 3


def test_a_transaction_may_have_20000_keys(connection):
    keys = [f"many:{number}" for number in range(20_000)]
    assert transact(connection, *(("SET", key, 1) for key in keys)) == ["OK"] * len(keys)
    assert transact(connection, ("DEL", *keys)) == [len(keys)]


def test_a_change_to_a_watched_key_on_any_node_discards_the_transaction(cluster, connection):
    keys = one_key_per_node(cluster)
    writes = [("INCR", key) for key in keys]
    for changed in keys:
        assert connection.call("WATCH", *keys) == "OK"
        cluster[0].client.set(changed, 0)
        assert transact(connection, *writes) is None
    connection.must("WATCH", *keys)
    assert transact(connection, *writes) == [1, 1, 1]


def test_no_part_runs_if_one_node_lacks_memory(lab):
    cluster = lab.cluster("--memory", "16mb")
    a, b, c = one_key_per_node(cluster)
    with Client(cluster[0].port) as connection:
        assert "OOM" in transact(connection, ("SET", a, 1), ("SET", b, b"x" * (20 << 20)), ("SET", c, 1))
        assert connection.call("EXISTS", a, b, c) == 0


def test_a_quorum_tenant_gets_crossslot(cluster, connection):
    reads = [("GET", key) for key in one_key_per_node(cluster)]
    cluster[0].ctl("tenants", "update", "default", "--ack", "quorum")
    wait_until(lambda: str(transact(connection, *reads)).startswith("CROSSSLOT"), "the transaction is rejected")


def transfer_until(stop, node, seed):
    """Transfers between accounts and audits their total. Returns the number of transfers."""
    rng = random.Random(seed)
    count = 0
    with Client(node.port, timeout_s=90) as connection:
        while not stop.is_set():
            source, target = rng.sample(ACCOUNTS, 2)
            amount = rng.randrange(1, 1000)
            assert isinstance(transact(connection, ("DECRBY", source, amount), ("INCRBY", target, amount)), list)
            audit = transact(connection, ("MGET", *ACCOUNTS))
            assert isinstance(audit, list)
            assert sum(int(balance or 0) for balance in audit[0]) == 0
            count += 1
    return count


def test_transfers_are_isolated_and_never_fail_during_a_drain(cluster):
    stop = threading.Event()
    with ThreadPoolExecutor(12) as pool:
        clients = [pool.submit(transfer_until, stop, cluster[seed % 3], seed) for seed in range(12)]
        try:
            wait(clients, timeout=3)
            cluster[0].ctl("cluster", "drain", cluster[2].name)
            wait(clients, timeout=3)
        finally:
            stop.set()
    assert all(client.result() > 0 for client in clients)


def test_a_lock_ends_after_a_second_or_with_its_connection(cluster, connection):
    key = cluster.keys_on(cluster[1])[0]
    partition = partition_of(key, cluster.status()["partition_count"])
    lock = ("PARTITION", "LOCK", 0, 6, partition, 0, 3, "SET", key, "late")
    with Client(cluster[1].cluster_port) as coordinator:
        began = time.monotonic()
        assert coordinator.call(*lock) == "OK"
        assert connection.call("GET", key) is None
        assert time.monotonic() - began >= 1, "GET waits for the lock"
        assert coordinator.call("PARTITION", "COMMIT").startswith("TRYAGAIN")
        assert coordinator.call(*lock) == "OK"
    assert connection.call("GET", key) is None


def test_a_transaction_that_meets_a_paused_node_runs_once_after_the_failover(cluster, connection):
    writes = [("INCR", key) for key in one_key_per_node(cluster)]
    assert transact(connection, *writes) == [1, 1, 1]
    cluster.wait_replicated()
    with cluster[2].paused():
        assert transact(connection, *writes) == [2, 2, 2]
    cluster.activate().settle()
    assert transact(connection, *writes) == [3, 3, 3]


def test_latency_in_one_slot_and_on_three_nodes(cluster, connection):
    """Prints the figures of docs/concepts/transactions.md."""
    keys = one_key_per_node(cluster)
    kinds = {f"one slot on {node.name}": [key] * 3 for node, key in zip(cluster, keys, strict=True)} | {"three nodes": keys}
    times = {kind: [] for kind in kinds}
    for _ in range(5000):
        for kind, names in kinds.items():
            began = time.perf_counter()
            assert transact(connection, *(("SET", name, 1) for name in names)) == ["OK"] * 3
            times[kind].append(time.perf_counter() - began)
    *single, across = medians = [statistics.median(samples) for samples in times.values()]
    for kind, median in zip(kinds, medians, strict=True):
        print(f"{kind}: {median * 1e6:.0f} us")
    print(f"ratio to the mean of the single-slot medians: {across / statistics.mean(single):.2f}")
