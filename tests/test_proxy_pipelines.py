"""Pipelines at the proxy endpoint keep their order and lose no reply while their partitions move or stall."""

import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest


def count_up(node, seed, stop):
    """Sends pipelines of increments, reads and scripts, and checks each reply. Returns the number of increments."""
    client = node.connect()
    rng = random.Random(seed)
    counts = Counter()
    while not stop.is_set():
        pipeline = client.pipeline(transaction=False)
        expected = []
        for _ in range(rng.choice([1, 3, 16, 200])):
            key = f"{seed}:{rng.randrange(40)}"
            kind = rng.choices(["incr", "get", "script"], weights=[20, 10, 1])[0]
            counts[key] += kind != "get"
            expected.append(counts[key])
            if kind == "script":
                pipeline.eval("return redis.call('INCR', KEYS[1])", 1, key)
            else:
                pipeline.execute_command(kind.upper(), key)
        assert [int(reply or 0) for reply in pipeline.execute()] == expected
    return counts.total()


@pytest.mark.parametrize("ack", ["async", "quorum"])
def test_pipelines_keep_their_order_through_switchovers_and_a_stall(lab, ack):
    cluster = lab.cluster(bootstrap_flags=["--ack", ack])
    stop = threading.Event()
    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(count_up, cluster[seed % 3], seed, stop) for seed in range(6)]
        try:
            for node in cluster[:2]:
                cluster[2].ctl("cluster", "drain", node.name)
                cluster.activate().settle()
            with cluster[1].paused():
                time.sleep(2)
        finally:
            stop.set()
        assert all(client.result() > 0 for client in clients)


@pytest.mark.quick
def test_a_script_sees_the_forwarded_writes_before_it_and_none_after_it(cluster):
    local, remote, other = (cluster.keys_on(node)[0] for node in cluster)
    pipeline = cluster[0].connect().pipeline(transaction=False)
    expected = []
    for number, declared in enumerate([local, other] * 3, start=1):
        pipeline.incr(remote).eval("return redis.call('GET', ARGV[1])", 1, declared, remote)
        expected += [number, str(number)]
    assert pipeline.execute() == expected
