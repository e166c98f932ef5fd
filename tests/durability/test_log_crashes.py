"""The log keeps its promise when all nodes crash under writes, and never applies a write twice or in part."""

import itertools
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import redis

from harness import Cluster, wait_until
from harness.keys import partition_keys

from . import logs
from .datasets import Strings, assert_kept, create_quorum_tenant, read_list, retry
from .faulty_disk import FaultyDisk

# Under everysec, writers wait once the oldest unsynced write is this old.
MAX_LOSS_S = 2

# Overwriting this value grows the log but not the data, which triggers compactions.
PADDING = "p" * 4096
SCRIPT = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCRBY', KEYS[2], ARGV[1])"


class Writer:
    """Appends rising numbers to a list, and never sends one twice.

    Multiples of three are plain commands. The others are transactions and scripts that also add the number to a sum, so
    one that is recovered in part makes the list and the sum disagree.
    """

    def __init__(self, client, tag):
        self.client = client
        self.list_key = f"{{{tag}}}:list"
        self.sum_key = f"{{{tag}}}:sum"
        self.padding_key = f"{{{tag}}}:padding"
        self.numbers = itertools.count(1)
        self.recovered = []
        # These two cover the time since the last recovery.
        self.sent_at = {}
        self.acknowledged_at = {}

    def write(self, number):
        if number % 3 == 0:
            self.client.rpush(self.list_key, number)
        elif number % 3 == 1:
            transaction = self.client.pipeline()
            transaction.rpush(self.list_key, number).set(self.padding_key, PADDING).incrby(self.sum_key, number).execute()
        else:
            self.client.eval(SCRIPT, 2, self.list_key, self.sum_key, number)

    def run(self):
        """Writes until the connection ends. A write that gets an error or no reply may or may not have happened."""
        for number in self.numbers:
            self.sent_at[number] = time.monotonic()
            try:
                self.write(number)
                self.acknowledged_at[number] = time.monotonic()
            except redis.ResponseError:
                time.sleep(0.02)
            except redis.ConnectionError:
                return

    def verify(self, appendfsync):
        found = [int(number) for number in read_list(self.client, self.list_key)]
        added = found[len(self.recovered) :]
        assert found[: len(self.recovered)] == self.recovered
        assert len(found) == len(set(found)), "a write was applied twice"
        assert set(added) <= set(self.sent_at), "a lost write has come back"
        assert int(retry(self.client.get, self.sum_key) or 0) == sum(number for number in found if number % 3)

        acknowledged = list(self.acknowledged_at)
        kept = [number for number in added if number in self.acknowledged_at]
        assert kept == acknowledged[: len(kept)], "the writes have a gap or are out of order"
        if lost := acknowledged[len(kept) :]:
            assert appendfsync != "always", f"{len(lost)} acknowledged writes are lost"
            assert self.sent_at[lost[-1]] - self.acknowledged_at[lost[0]] <= MAX_LOSS_S

        self.recovered = found
        self.sent_at.clear()
        self.acknowledged_at.clear()


def writers_of(cluster, **login):
    tags = partition_keys(logs.PARTITIONS)[::3]
    return [Writer(node.connect(**login), tag) for node, tag in zip(itertools.cycle(cluster), tags)]


@contextmanager
def writing_until_crash(cluster, writers):
    """Runs the writers during the block, and kills all nodes at its end."""
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(writer.run) for writer in writers]
        try:
            wait_until(lambda: all(writer.acknowledged_at for writer in writers), "every writer succeeds")
            yield
            assert all(node.is_running() for node in cluster)
        finally:
            cluster.crash()
    for future in running:
        future.result()


def compactions_begun(cluster):
    reports = [node.client.info("persistence") for node in cluster]
    return sum(report["aof_rewrites"] + report["aof_rewrite_in_progress"] for report in reports)


def crash_repeatedly(cluster, appendfsync, writers, crashes, disks=()):
    node = cluster[0]
    strings = Strings(20_000).replicate(cluster)
    node.ctl("config", "set", "auto-aof-rewrite-min-size", "256kb")
    logs.enable_log(cluster, appendfsync)
    compactions = 0
    for crash in range(crashes):
        # A missing sync shows only in a round that outlasts the bound and has no compaction, which syncs too.
        is_long = crash % 4 == 0
        node.ctl("config", "set", "auto-aof-rewrite-percentage", 0 if is_long else 100)
        compactions_before = compactions_begun(cluster)
        with writing_until_crash(cluster, writers):
            time.sleep(random.uniform(0.2, 1) + (MAX_LOSS_S if is_long else 0))
            if crash % 2:
                retry(node.client.bgrewriteaof)
                time.sleep(random.expovariate(30))
            compactions += compactions_begun(cluster) - compactions_before
        for disk in disks:
            disk.lose_unsynced_writes()
        logs.recover(cluster)
        for writer in writers:
            writer.verify(appendfsync)
        assert_kept(node.client, strings)
    assert (cluster.status()["partitions_lost"] == 0) == (appendfsync == "always")
    assert compactions > 0


@pytest.mark.quick
def test_a_killed_standalone_server_keeps_every_acknowledged_write(lab):
    node = logs.logging_standalone(lab, "--appendfsync", "always", "--auto-aof-rewrite-min-size", "256kb")
    writers = writers_of([node])
    for _ in range(3):
        with writing_until_crash(Cluster([node]), writers):
            wait_until(lambda: all(len(writer.acknowledged_at) >= 50 for writer in writers), "all have written")
        node.start()
        for writer in writers:
            writer.verify("always")


@pytest.mark.slow
@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
@pytest.mark.parametrize("size", [1, 3])
def test_async_and_quorum_tenants_survive_kills_of_all_nodes(lab, size, appendfsync):
    cluster = lab.cluster("--partitions", logs.PARTITIONS, size=size)
    writers = writers_of(cluster) + writers_of(cluster, **create_quorum_tenant(cluster))
    crash_repeatedly(cluster, appendfsync, writers, crashes=20)


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_writes_survive_power_cuts(lab, appendfsync):
    """The page cache survives kill -9, so only a power cut shows a missing sync."""
    cluster = logs.unstarted_cluster(lab)
    disks = [FaultyDisk(node) for node in cluster]
    crash_repeatedly(logs.recover(cluster), appendfsync, writers_of(cluster), crashes=4, disks=disks)
