"""What a node restores from its log, and what it fetches from its peers."""

import random
import time

import pytest

import types_lab
from harness import Cluster
from lab import encode

from . import logs
from .datasets import Strings, assert_everything_kept, assert_kept, full_sync_pages, read_everything
from .logs import MIB


def large_keys():
    """Yields commands that make a string and collections of several megabytes each."""
    yield ["SET", "huge:string", random.randbytes(20 * MIB)]
    for first in range(0, 40_000, 5000):
        members = [b"%0100d" % number for number in range(first, first + 5000)]
        numbered = [word for pair in enumerate(members, first) for word in pair]
        yield ["RPUSH", "huge:list", *members]
        yield ["SADD", "huge:set", *members]
        yield ["HSET", "huge:hash", *numbered]
        yield ["ZADD", "huge:zset", *numbered]
        yield ["XADD", "huge:stream", "*", *numbered]


def edits(number):
    """Returns commands whose records need the key's earlier value, remove data, or depend on time or chance."""
    return [
        ["APPEND", "huge:string", "end"],
        ["SETRANGE", "huge:string", number * MIB, "middle"],
        ["LPOP", "huge:list", 100],
        ["LSET", "huge:list", 20_000, "replaced"],
        ["SPOP", "huge:set", 100],
        ["HDEL", "huge:hash", number],
        ["HEXPIRE", "huge:hash", 3600, "FIELDS", 1, 100 + number],
        ["ZPOPMIN", "huge:zset", 100],
        ["XREADGROUP", "GROUP", "g", "three", "COUNT", 5, "STREAMS", "stream:large", ">"],
        ["XAUTOCLAIM", "stream:large", "g", "idle", 0, 0, "COUNT", 2],
        ["INCRBYFLOAT", "float", 0.1],
        ["DEL", f"string:{number + 5}"],
        ["SET", f"relative:{number}", "value", "EX", 3600],
        ["SELECT", 1],
        ["RPUSH", "list:small", number],
        ["SET", f"moved:{number}", "value", "EXAT", types_lab.FAR],
        ["MOVE", f"moved:{number}", 15],
        ["SELECT", 2],
        ["FLUSHDB"],
        ["SET", f"after-flush:{number}", "value"],
        ["SELECT", 0],
    ]


def assert_every_type_is_recovered(cluster):
    """Recovers from changes alone, from a compacted log, and from changes during and after a compaction."""
    node = cluster[0]

    def crash_and_compare():
        expected = read_everything(node)
        logs.crash_and_recover(cluster)
        assert_everything_kept(node, expected)
        assert node.client.fcall("answer", 0) == 42

    node.client.config_set("auto-aof-rewrite-percentage", 0)
    with types_lab.Client(node.port) as client:
        types_lab.populate(client, large=500)
        client.all_of([*large_keys(), *edits(1)])
    crash_and_compare()

    logs.compact(cluster)
    crash_and_compare()

    with types_lab.Client(node.port) as client:
        client.all_of([["BGREWRITEAOF"], *edits(2)])
        logs.wait_for_log(cluster)
        client.all_of(edits(3))
    crash_and_compare()


def test_a_standalone_server_with_a_redis_conf_recovers_every_type(lab):
    conf = lab.directory / "redis.conf"
    conf.write_text("appendonly yes\nappendfsync always\n")
    node = lab.standalone("--include", conf, "--save", "")
    logs.wait_for_log([node])
    node.client.set("original", "value")
    node.client.rename("original", "renamed")
    node.client.swapdb(0, 15)
    assert_every_type_is_recovered(Cluster([node]))


def test_a_cluster_recovers_every_type(lab):
    assert_every_type_is_recovered(logs.logging_cluster(lab, "always"))


def test_keys_and_fields_expire_during_downtime_unless_their_ttl_was_removed(lab):
    ttl_s = 2
    (node,) = logs.logging_cluster(lab, "always", size=1)
    pipeline = node.client.pipeline(transaction=False)
    for name in ["expired", "persisted"]:
        pipeline.set(name, "a", ex=ttl_s).append(name, "b")
        pipeline.hset("hash", name, "a").hexpire("hash", ttl_s, name)
    pipeline.persist("persisted").hpersist("hash", "persisted").execute()
    node.kill()
    time.sleep(ttl_s)
    assert node.start().client.mget("expired", "persisted") == [None, "ab"]
    assert node.client.hgetall("hash") == {"persisted": "a"}


def test_a_clean_stop_loses_nothing_without_syncs_or_snapshots(lab):
    cluster = logs.logging_cluster(lab, "no")
    cluster[0].ctl("config", "set", "save", "no")
    strings = Strings(5000).replicate(cluster)
    cluster.stop()
    logs.recover(cluster)
    assert_kept(cluster[0].client, strings)
    assert cluster.status()["partitions_lost"] == 0


def test_a_killed_node_fetches_only_what_it_missed_and_logs_that_too(lab):
    # With a replica of everything on each node, the others have nothing to copy while one is down.
    cluster = logs.logging_cluster(lab, "always", "--replication-factor", 3)
    client = cluster[0].client
    datasets = [Strings(20_000).replicate(cluster)]
    # The backlogs of a new cluster reach back to its first write, so even an empty node could catch up from them.
    logs.crash_and_recover(cluster)
    for appendfsync, victim in [("always", cluster[1]), ("everysec", cluster[2])]:
        logs.enable_log(cluster, appendfsync)
        datasets.append(Strings(2000, f"{appendfsync}:before").replicate(cluster))
        pages = full_sync_pages(*cluster) - full_sync_pages(victim)
        victim.kill()
        datasets.append(Strings(2000, f"{appendfsync}:missed").write(client))
        logs.recover(cluster)
        assert full_sync_pages(*cluster) == pages
        # The node is the primary of its share again, so these reads reach it.
        assert_kept(client, *datasets)
    logs.crash_and_recover(cluster)
    assert_kept(client, *datasets)


@pytest.mark.slow
def test_ten_times_the_keys_take_about_ten_times_the_memory_to_recover(lab):
    node = logs.logging_standalone(lab, "--auto-aof-rewrite-percentage", 0)
    # Encoding each key in Python would take longer than the rest of the test.
    template = encode("MSET", *(word for i in range(1000) for word in (f"key:########:{i:03}", "v" * 32)))
    peaks = []
    for batches in [range(1000), range(1000, 10_000)]:
        with types_lab.Client(node.port) as client:
            for batch in batches:
                client.send(template.replace(b"########", b"%08d" % batch))
                assert client.reply() == "OK"
        logs.sync_log(node)
        node.kill()
        assert node.start().client.dbsize() == batches.stop * 1000
        peaks.append(node.memory_bytes("VmHWM"))
    assert peaks[1] <= 13 * peaks[0]
    assert "loading the append-only log" in node.log()
    assert "loaded the append-only log" in node.log()
