"""After a crash of all nodes, replicas never make things worse than one node."""

import socket
import time
from contextlib import contextmanager

import pytest

from harness import Cluster, fill, missing_keys, wait_until
from harness.snapshots import cut_in_half, snapshot_bytes, snapshot_files

LOG = ["--appendonly", "yes"]


def wait_for_keys(node, count, **options):
    node.wait_while_running(lambda: missing_keys(node.client, count, **options) == 0, "serves all keys")


def crash_with_logs(lab, mode, appendfsync, **options):
    nodes = lab.cluster(mode=mode, **options)
    client = nodes[0].client
    client.config_set("appendfsync", appendfsync, "appendonly", "yes")
    wait_until(lambda: all(node.persistence("aof_rewrites") for node in nodes), "all logs have begun")
    fill(client, 1000)
    if appendfsync != "always":
        client.execute_command("WAITAOF", 1, 2 if mode == "standalone" else 1, 0)
    # The first node is the primary in standalone mode. The others must not need this delay under `always`.
    nodes[0].ctl("config", "set", "lost-after", "1h" if appendfsync == "always" else "2s")
    nodes.settle().crash()
    return nodes


@pytest.mark.slow
def test_replicas_write_snapshots_that_serve_without_the_primary(lab):
    nodes = lab.cluster("--save", "1 1", mode="standalone")
    fill(nodes[0].client, 1000)
    wait_until(
        lambda: all(snapshot_bytes(node) > 100_000 and not node.persistence("rdb_changes_since_last_save") for node in nodes),
        "all nodes have saved",
    )
    nodes.crash()
    assert missing_keys(Cluster(nodes[1:]).start()[0].client, 1000) == 0
    assert missing_keys(nodes[0].start().client, 1000) == 0


@pytest.mark.quick
def test_a_replica_saves_after_its_full_sync(lab):
    primary = lab.standalone()
    fill(primary.client, 1000)
    replica = lab.standalone(join=primary)
    wait_until(lambda: snapshot_bytes(replica) > 50_000, "the replica has saved")


def test_a_replicas_snapshot_under_writes_is_a_state_that_existed(lab):
    primary, replica = nodes = lab.cluster(mode="standalone", size=2)
    fill(primary.client, 3000, size=10_000)
    lists = [f"list:{i}" for i in range(100)]

    def push():
        primary.client.eval("for _, key in ipairs(KEYS) do redis.call('rpush', key, 1) end", len(lists), *lists)

    push()
    primary.client.wait(1, 0)
    replica.client.bgsave()
    while any(node.persistence("rdb_bgsave_in_progress") for node in nodes):
        push()
    nodes.crash()
    for path in snapshot_files(primary):
        path.unlink()
    nodes.start()
    lengths = {replica.client.llen(key) for key in lists}
    assert len(lengths) == 1 and lengths != {0}


@pytest.mark.parametrize("absent", [0, 2])
@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_majority_resumes_from_its_logs(lab, mode, appendfsync, absent):
    nodes = crash_with_logs(lab, mode, appendfsync)
    late = nodes.pop(absent)
    assert missing_keys(nodes.start()[0].client, 1000) == 0
    fill(nodes[0].client, 1000, prefix="later")
    assert missing_keys(late.start().client, 1000, prefix="later") == 0


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_majority_resumes_from_its_logs_while_the_primarys_machine_is_silent(lab, mode):
    nodes = crash_with_logs(lab, mode, "always")
    with socket.create_server(("127.0.0.1", nodes.pop(0).grpc_port)):
        assert missing_keys(nodes.start()[0].client, 1000) == 0


def test_a_primary_with_a_damaged_log_takes_the_keys_from_the_others(lab):
    nodes = crash_with_logs(lab, "standalone", "always")
    cut_in_half(nodes[0].data_dir / "append-log/manifest")
    assert missing_keys(nodes.start()[0].client, 1000) == 0


def test_quorum_keys_wait_for_their_primary_under_everysec(lab):
    nodes = crash_with_logs(lab, "standalone", "everysec", bootstrap_flags=["--ack", "quorum"])
    for node in nodes[1:]:
        node.spawn()
    wait_until(lambda: any("wait for nodes that may still have" in node.log() for node in nodes), "the partition waits")
    time.sleep(6)
    assert not nodes[1].is_ready()
    wait_for_keys(nodes[0].start(), 1000)


@contextmanager
def unreadable(paths):
    """Replaces files by directories for a while, because permissions do not stop root."""
    moved = {path: path.rename(path.parent.with_name("moved")) for path in paths}
    for path in paths:
        path.mkdir()
    yield
    for path, original in moved.items():
        path.rmdir()
        original.rename(path)


@pytest.mark.parametrize("then", ["nothing", "compaction", "read error", "crash"])
def test_a_replica_keeps_its_old_keys_until_its_full_sync_is_complete(lab, then):
    nodes = lab.cluster(*LOG, "--save", "", mode="standalone")
    client = nodes[0].client
    fill(client, 4000, size=10_000)
    nodes.settle()
    client.execute_command("WAITAOF", 1, 2, 0)
    nodes[0].ctl("config", "set", "copy-rate", "1mb")
    nodes.crash()
    for node in nodes:
        node.spawn()
    nodes[0].wait_serving()
    primary = nodes.pop(int(nodes[0].ctl("partitions").splitlines()[1].split()[3]) - 1)
    for node in nodes:
        wait_until(
            lambda node=node: node.persistence("aof_current_size") > node.persistence("aof_base_size") + 100_000,
            "the full sync has begun",
        )
    if then == "compaction":
        primary.client.bgrewriteaof()
        wait_until(lambda: primary.persistence("aof_rewrites"), "the primary has compacted its log")
    if then == "read error":
        with unreadable([min(node.data_dir.glob("append-log/*.log")) for node in nodes]):
            primary.kill()
            for node in nodes:
                node.wait_logged("cannot read the append-only log")
    primary.kill()
    if then == "crash":
        nodes.crash()
        for node in nodes:
            node.spawn()
    survivor = nodes[0]
    wait_until(lambda: survivor.ctl("cluster", "accept-loss", "--yes") and survivor.client.dbsize() >= 0, "the partition resumes")
    assert missing_keys(survivor.client, 4000, size=10_000) == 0

    survivor.ctl("config", "set", "copy-rate", "1gb")
    nodes.settle()
    survivor.client.set("after", 1)
    survivor.client.execute_command("WAITAOF", 1, 1, 0)
    nodes.crash()
    assert nodes.start()[0].client.dbsize() == 4001


@pytest.mark.quick
def test_a_node_that_joins_can_only_strengthen_appendfsync(lab):
    # With the default timeouts, a debug build on a busy machine keeps losing its Raft majority.
    first = lab.standalone(*LOG, "--round-trip-ms", 300)
    for given, expected in [("no", "everysec"), ("always", "always"), ("everysec", "always")]:
        node = lab.standalone(*LOG, "--appendfsync", given, join=first)
        assert node.client.config_get("appendfsync") == {"appendfsync": expected}
