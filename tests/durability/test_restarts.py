"""Without the log, SIGTERM and kills around a restart cost no saved keys."""

import time

import pytest
import redis

from harness import wait_until
from lab import Resp, encode

from .background import repeating
from .datasets import Strings, assert_kept, read_list


@pytest.mark.slow
def test_a_rolling_restart_only_has_to_wait_for_readyz(cluster):
    strings = Strings(100_000, size=1000).replicate(cluster)
    # The low rate makes a full sync as slow as that of a much larger dataset.
    cluster[0].ctl("config", "set", "copy-rate", "2mb")
    for node in reversed(cluster):
        node.stop()
        wait_until(node.spawn().is_ready, f"{node.name} is ready", timeout=240)
    assert_kept(cluster[0].client, strings)
    assert cluster.status()["partitions_lost"] == 0


class Counter:
    """Increments one key as a cluster client does, but repeats nothing after CLUSTERDOWN."""

    def __init__(self, cluster, key):
        self.clients = {node.cluster_port: node.connect(port=node.cluster_port) for node in cluster}
        self.port = cluster[0].cluster_port
        self.key = key
        self.value = 0

    def increment(self):
        try:
            assert self.clients[self.port].incr(self.key) == self.value + 1
            self.value += 1
        except redis.exceptions.MovedError as moved:
            self.port = moved.port
        except redis.exceptions.TryAgainError:
            pass
        except redis.ConnectionError:
            self.port = next(port for port in self.clients if port != self.port)


def test_a_rolling_restart_fails_loses_and_repeats_no_write(cluster):
    counters = [Counter(cluster, f"key-{number}") for number in range(16)]

    def wait_for_writes():
        targets = {counter: counter.value + 125 for counter in counters}
        wait_until(lambda: all(counter.value >= targets[counter] for counter in counters), "every client has written")

    with repeating(*(counter.increment for counter in counters), interval=0.001):
        for node in cluster:
            wait_for_writes()
            node.stop()
            wait_for_writes()
            node.start()
            cluster.settle()
        wait_for_writes()
    assert cluster.status()["partitions_lost"] == 0


def test_a_kill_during_the_start_of_a_stopped_cluster_loses_nothing(cluster):
    first, second, third = cluster
    strings = Strings(100_000).replicate(cluster)
    cluster.stop()

    # Two nodes are a Raft majority, so the second gets as far as serving while the third is still down.
    log_offset = len(second.log())
    first.spawn()
    second.spawn()
    wait_until(lambda: "serving" in second.log()[log_offset:], "the second node serves", interval=0.002)
    second.kill()
    second.spawn()
    third.spawn()
    for node in cluster:
        node.wait_ready()
    assert_kept(first.client, strings)


def test_loading_a_snapshot_does_not_remove_it(lab):
    node = lab.node("server").start()
    strings = Strings(100_000).write(node.client)
    node.client.save()
    node.stop()
    assert_kept(node.start().client, strings)
    # This gives background work the time to remove files, if it were to do so.
    time.sleep(2)
    node.kill()
    assert_kept(node.start().client, strings)


def test_a_node_that_cannot_save_at_its_stop_says_why_and_keeps_the_earlier_snapshot(lab):
    node = lab.node("server").start()
    saved = Strings(1000, "saved").write(node.client)
    node.client.save()
    Strings(100_000).write(node.client)
    node.limit_file_size(6 << 20)
    node.process.terminate()
    assert node.wait_exit() == 1
    errors = [line for line in node.log().splitlines() if "cannot be saved" in line]
    assert any(f"{node.data_dir}/" in line and "File too large" in line for line in errors)
    assert_kept(node.start().client, saved)


def test_a_stopping_node_does_not_rely_on_a_replica_that_has_just_crashed(lab):
    first, stopped, crashed = cluster = lab.cluster("--ack", "quorum")
    strings = Strings(5000).replicate(cluster)
    crashed.kill()
    stopped.stop()
    stopped.spawn()
    crashed.spawn()

    def is_served():
        # The save may have been a replica's, which needs an operator. It has every acknowledged write all the same.
        if any(wait["reason"] == "operator" for wait in cluster.status()["waits"]):
            first.ctl("cluster", "accept-loss", "--yes")
        return all(node.is_ready() for node in cluster)

    wait_until(is_served, "all partitions are served")
    assert_kept(first.client, strings)


def test_a_node_with_nothing_to_save_does_not_wait_for_a_lost_majority(cluster):
    *others, last = cluster
    last.ctl("cluster", "drain", last.name)
    cluster.wait_for_voters()
    for node in others:
        node.kill()
    last.stop()
    assert "cannot yet commit that this node has stopped" in last.log()
    assert "the switchover to other nodes timed out" not in last.log()


def test_a_stop_lets_a_script_that_has_written_finish(lab):
    move = """
        local job, start = redis.call('LPOP', KEYS[1]), redis.call('TIME')[1]
        repeat until redis.call('TIME')[1] - start > 12
        return redis.call('RPUSH', KEYS[2], job)
    """
    node = lab.node("server").start()
    node.client.rpush("{jobs}waiting", "job")
    with Resp(node.port) as connection:
        connection.send(encode("EVAL", move, 2, "{jobs}waiting", "{jobs}active"))
        time.sleep(1)
        node.stop()
    assert read_list(node.start().client, "{jobs}active") == ["job"]
