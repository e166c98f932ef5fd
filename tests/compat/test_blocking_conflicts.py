"""A pop across slots that waits for locks gets its turn, keeps its timeout, and takes nothing for a client that has left."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

import pytest

from harness import wait_until
from lab import encode
from types_lab import Client

from .test_any_slots import wait_until_blocked
from .test_cross_slot import one_key_per_node, transact
from .test_script_conflicts import holding

# Each takes a job from the second of two queues on different nodes, and returns its number.
POPS = {
    "blocking": lambda client, keys: client.must("BLPOP", *keys, 0)[1],
    "command": lambda client, keys: client.must("LMPOP", 2, *keys, "LEFT")[1][0],
    "transaction": lambda client, keys: transact(client, ("LPOP", keys[0]), ("LPOP", keys[1]))[1],
    "script": lambda client, keys: client.must("EVAL", "return redis.call('LPOP', KEYS[2])", 2, *keys),
}


def is_popping(node):
    return any(client["cmd"] == "blpop" for client in node.client.client_list())


def refused_locks(node):
    return node.client.info("errorstats").get("errorstat_TRYAGAIN", {}).get("count", 0)


@pytest.mark.parametrize("kinds", [["blocking"], list(POPS)], ids=["blocking pops", "all kinds"])
def test_no_worker_starves_while_many_pop_from_the_same_queues(cluster, kinds):
    workers, jobs = 60, 1500
    keys = one_key_per_node(cluster)[1:]
    cluster[0].client.rpush(keys[1], *range(1, jobs + workers))

    def work(number):
        """Returns the most jobs that have gone to others between two of this worker's."""
        pop = POPS[kinds[number % len(kinds)]]
        taken = [0]
        with Client(cluster[number % 3].port, timeout_s=90) as client:
            connected.wait()
            while taken[-1] < jobs:
                taken.append(int(pop(client, keys)))
        return max(later - earlier for earlier, later in pairwise(taken))

    connected = threading.Barrier(workers)
    with ThreadPoolExecutor(workers) as pool:
        longest_waits = sorted(pool.map(work, range(workers)))
    print(longest_waits)
    assert longest_waits[-1] <= 4 * workers


def test_a_pop_times_out_while_it_waits_for_a_lock(cluster):
    ready, locked, _ = one_key_per_node(cluster)
    with Client(cluster[2].port) as worker:
        worker.send(encode("BLPOP", ready, locked, 3))
        wait_until_blocked(cluster[2])
        with holding(cluster[1], locked):
            cluster[0].client.rpush(ready, "job")
            assert worker.reply() is None
    assert cluster[0].client.lrange(ready, 0, -1) == ["job"]


@pytest.mark.quick
def test_a_pop_times_out_if_it_never_gets_its_locks(cluster):
    ready, locked, _ = one_key_per_node(cluster)
    cluster[0].client.rpush(ready, "job")
    with holding(cluster[1], locked), Client(cluster[2].port) as worker:
        assert worker.call("BLPOP", ready, locked, 0.1) is None
    assert cluster[0].client.lrange(ready, 0, -1) == ["job"]


@pytest.mark.quick
@pytest.mark.parametrize("has_waited", [False, True], ids=["first try", "later try"])
@pytest.mark.parametrize("keeps_lock", [True, False], ids=["the lock stays", "the lock follows"])
def test_a_worker_that_leaves_while_it_waits_for_a_lock_takes_no_job(cluster, has_waited, keeps_lock):
    ready, locked, _ = one_key_per_node(cluster)
    pop = encode("BLPOP", ready, locked, 0)
    worker = Client(cluster[2].port)
    if has_waited:
        worker.send(pop)
        wait_until_blocked(cluster[2])
    with holding(cluster[1], locked):
        with worker:
            cluster[0].client.rpush(ready, "job")
            if not has_waited:
                worker.send(pop)
            # A second request shows that the worker's node has got the first refusal.
            wait_until(lambda: refused_locks(cluster[1]) >= 2, "the worker waits for the lock")
        if keeps_lock:
            wait_until(lambda: not is_popping(cluster[2]), "the worker has stopped waiting")
    wait_until(lambda: not is_popping(cluster[2]), "the worker is gone")
    assert cluster[0].client.lrange(ready, 0, -1) == ["job"]


def test_a_client_that_has_only_stopped_sending_gets_an_element_that_is_there(cluster):
    keys = one_key_per_node(cluster)
    cluster[0].client.rpush(keys[1], "job")
    with Client(cluster[0].port) as worker:
        worker.send(encode("BLPOP", *keys, 0))
        worker.socket.shutdown(socket.SHUT_WR)
        assert worker.reply() == [keys[1].encode(), b"job"]
