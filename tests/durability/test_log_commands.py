"""Operating the append-only log: CONFIG SET, WAITAOF and compaction."""

import time

import pytest
import redis

from harness import assert_stays, wait_until
from harness.keys import partition_keys, value_of

from . import logs
from .datasets import Strings, assert_kept, retry
from .faulty_disk import FaultyDisk
from .logs import MIB, PARTITIONS

# The log's size as a multiple of the data's. A compaction starts at two, and writes one more before it deletes anything.
MAX_IDLE_RATIO = 2.3
MAX_PEAK_RATIO = 3.8


@pytest.mark.parametrize(
    ("mode", "size", "flags"), [("standalone", 1, ["--save", ""]), ("server", 3, ["--partitions", PARTITIONS])]
)
def test_config_set_turns_the_log_on_and_off(lab, mode, size, flags):
    cluster = lab.cluster(*flags, mode=mode, size=size)
    client = cluster[0].client

    def setting(name):
        return {node.client.config_get(name)[name] for node in cluster}

    for name in ["appendonly", "appendfsync", "auto-aof-rewrite-percentage", "auto-aof-rewrite-min-size"]:
        with pytest.raises(redis.ResponseError, match="CONFIG SET failed"):
            client.config_set(name, "maybe")
    assert setting("appendonly") == {"no"}
    assert setting("appendfsync") == {"everysec"}
    client.set("stale", "value")
    before = Strings(5000, "before").replicate(cluster)
    assert not logs.segments(lab.directory)

    client.config_set("appendonly", "yes")
    logs.wait_for_log(cluster)
    assert setting("appendonly") == {"yes"}
    logs.crash_and_recover(cluster)
    assert_kept(client, before)

    client.config_set("appendonly", "no")
    wait_until(lambda: not logs.segments(lab.directory), "the log is deleted")
    assert not any(node.persistence("aof_enabled") for node in cluster)
    assert client.delete("stale") == 1
    while_off = Strings(5000, "off").replicate(cluster)

    client.config_set("appendfsync", "always")
    client.config_set("appendonly", "yes")
    logs.wait_for_log(cluster)
    while_on = Strings(5000, "on").replicate(cluster)
    logs.crash_and_recover(cluster)
    assert_kept(client, before, while_off, while_on)
    assert client.get("stale") is None


def test_waitaof_counts_the_nodes_that_have_synced(lab):
    primary, other, replica = cluster = lab.cluster("--partitions", PARTITIONS, "--replication-factor", 3)
    with pytest.raises(redis.ResponseError, match="appendonly is disabled"):
        primary.client.waitaof(1, 0, 100)
    logs.enable_log(cluster, "everysec")
    key = cluster.keys_on(primary)[0]
    direct = primary.connect(port=primary.cluster_port)

    def write_and_wait(client, replicas, timeout_ms):
        return client.pipeline(transaction=False).incr(key).waitaof(1, replicas, timeout_ms).execute()[1]

    for client in [direct, other.client]:
        assert write_and_wait(client, 2, 0) == [1, 2]
        assert write_and_wait(client, 3, 2000) == [1, 2]
    with replica.paused():
        assert write_and_wait(direct, 2, 2000) == [1, 1]


def test_what_waitaof_has_confirmed_survives_a_power_cut(lab):
    cluster = logs.unstarted_cluster(lab)
    disks = [FaultyDisk(node) for node in cluster]
    logs.enable_log(logs.recover(cluster), "no")
    client = cluster[0].client
    keys = partition_keys(PARTITIONS)
    for key in keys:
        client.set(key, "kept")
    assert client.waitaof(1, 1, 30_000) == [1, 1]
    cluster.crash()
    for disk in disks:
        disk.lose_unsynced_writes()
    logs.recover(cluster)
    assert retry(client.mget, keys) == ["kept"] * PARTITIONS


def log_bytes(node):
    # A compaction may delete a segment after it was listed.
    return retry(lambda: sum(segment.stat().st_size for segment in logs.segments(node.data_dir)))


def test_compaction_bounds_the_log_unless_it_is_turned_off(lab):
    (node,) = cluster = logs.logging_cluster(lab, "everysec", size=1)
    strings = Strings(10_000, size=1000)
    data_bytes = strings.count * strings.size
    node.client.config_set("auto-aof-rewrite-min-size", "1mb")
    pipeline = node.client.pipeline(transaction=False)
    peak_bytes = 0
    for key in strings.keys() * 8:
        pipeline.set(key, value_of(key, strings.size))
        if len(pipeline) == 100:
            pipeline.execute()
            peak_bytes = max(peak_bytes, log_bytes(node))
            # At full speed, so small a dataset would be overwritten several times during one compaction.
            time.sleep(0.01)
    assert data_bytes <= peak_bytes <= MAX_PEAK_RATIO * data_bytes
    wait_until(lambda: log_bytes(node) <= MAX_IDLE_RATIO * data_bytes, "the log is at most about twice the data")

    node.client.config_set("auto-aof-rewrite-percentage", 0)
    logs.compact(cluster)
    compactions = node.persistence("aof_rewrites")
    for _ in range(2):
        strings.write(node.client)
    assert_stays(lambda: node.persistence("aof_rewrites") == compactions, "no compaction runs", seconds=1.5)
    assert node.persistence("aof_current_size") == pytest.approx(log_bytes(node), abs=MIB)
    assert node.persistence("aof_last_bgrewrite_status") == "ok"

    node.client.flushall()
    logs.compact(cluster)
    assert log_bytes(node) < MIB
