"""What may and may not make a standalone server follow a Redis, and what it serves of a snapshot that was cut off."""

import shutil
from contextlib import suppress

import pytest
import redis

from access.raw import Connection
from harness import assert_stays, fill, wait_until

from .peers import BOTH, Server, follow, wait_caught_up, wait_linked
from .test_files import rdb, strings
from .test_replication import replication, serve_snapshots, sized

SNAPSHOT_KEYS = 300_000


def as_sentinel(node, target):
    """Sends the transaction with which Sentinel reconfigures a server, and returns the reply to EXEC."""
    commands = ["MULTI", f"SLAVEOF {target}", "CONFIG REWRITE", "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub", "EXEC"]
    with Connection(node.port) as call:
        return [call(command) for command in commands][-1]


@pytest.mark.quick
def test_a_sentinel_may_only_point_a_follower_at_another_redis(lab):
    first, second = (serve_snapshots(lab, sized(rdb(source=name))) for name in ("first", "second"))
    node = lab.standalone("--replicaof", "127.0.0.1", first, "--replica-priority", 100)
    wait_until(lambda: node.client.get("source") == "first", "the node follows")
    assert replication(node)["slave_priority"] == 0
    assert "may not promote" in as_sentinel(node, "NO ONE")
    with Connection(node.port) as bystander:
        assert as_sentinel(node, f"127.0.0.1 {second}") == ["OK", "OK", 0, 0]
        assert not bystander.is_closed()
    wait_until(lambda: node.client.get("source") == "second", "the node follows the new primary")

    node.client.replicaof("NO", "ONE")
    assert "no longer follows a Redis" in as_sentinel(node, f"127.0.0.1 {first}")
    with pytest.raises(redis.ResponseError, match="no longer follows a Redis"):
        node.connect(client_name="sentinel-1a2b3c4d-cmd").replicaof("127.0.0.1", first)
    assert node.log().count("refused REPLICAOF") == 1
    assert node.client.set("source", "own")
    node.client.replicaof("127.0.0.1", first)
    wait_until(lambda: node.client.get("source") == "first", "an operator's command still works")


@pytest.mark.quick
def test_a_restart_applies_only_edits_of_the_line_and_none_after_the_cutover(lab):
    first, second, third = (serve_snapshots(lab, sized(rdb(source="redis"))) for _ in range(3))
    node = lab.node("standalone")

    def followed_after_start(port=None):
        if node.is_running():
            node.stop()
        return replication(node.start(*(["--replicaof", "127.0.0.1", port] if port else []))).get("master_port")

    assert followed_after_start(first) == first
    node.client.replicaof("127.0.0.1", second)
    assert [followed_after_start(first), followed_after_start(third)] == [second, third]
    wait_until(lambda: node.client.get("source"), "the node has the keys")
    assert followed_after_start() is None
    node.client.set("source", "own")
    assert [followed_after_start(first), followed_after_start(second)] == [None, None]
    assert strings(node) == {"source": "own"}
    node.client.replicaof("127.0.0.1", third)
    assert followed_after_start(second) == third


@pytest.mark.quick
def test_a_server_that_is_rebuilt_from_its_rdb_file_stays_cut_over(lab):
    node = lab.standalone("--replicaof", "127.0.0.1", serve_snapshots(lab, sized(rdb(source="redis"))))
    wait_until(lambda: node.client.get("source"), "the node has the keys")
    node.client.replicaof("NO", "ONE")
    node.client.set("source", "own")
    node.stop()
    saved = (node.directory / "dump.rdb").read_bytes()
    shutil.rmtree(node.directory)
    node.directory.mkdir()
    (node.directory / "dump.rdb").write_bytes(saved)
    assert "was cut over from Redis" in node.start().log()
    assert (replication(node)["role"], strings(node)) == ("master", {"source": "own"})


@pytest.mark.quick
def test_the_line_of_a_node_that_joins_has_no_effect(lab, standalone):
    standalone.client.set("source", "own")
    node = lab.standalone("--replicaof", "127.0.0.1", serve_snapshots(lab, sized(rdb(source="redis"))), join=standalone)
    node.stop()
    assert "ignoring `replicaof" in node.start().log()
    assert (replication(standalone)["role"], strings(standalone)) == ("master", {"source": "own"})


@BOTH
def test_redis_stays_the_primary_after_failover_to_predis_and_its_successor_needs_no_full_sync(lab, standalone, flavor):
    source, successor = Server(lab, flavor), Server(lab, flavor)
    follow(successor, source)
    follow(standalone, source)
    wait_caught_up(standalone, source)
    source.client.execute_command("FAILOVER", "TO", "127.0.0.1", standalone.port)
    wait_until(lambda: replication(source)["master_failover_state"] == "no-failover", "the failover has ended")
    assert replication(source)["role"] == "master"
    wait_caught_up(standalone, source)
    wait_caught_up(successor, source)
    source.kill()
    successor.client.replicaof("NO", "ONE")
    as_sentinel(standalone, f"127.0.0.1 {successor.port}")
    wait_caught_up(standalone, successor)
    assert (successor.client.info()["sync_full"], successor.client.info()["sync_partial_ok"]) == (0, 1)


@pytest.mark.upgrade
def test_a_follower_with_an_acl_file_is_upgraded_one_node_at_a_time(lab, old_predis):
    source = Server(lab, "redis")
    (aclfile := lab.directory / "users.acl").write_text("user ann on >secret ~* +get\n")
    flags = ["--replicaof", "127.0.0.1", source.port, "--aclfile", aclfile]
    nodes = lab.cluster(*flags, mode="standalone", binary=old_predis)
    for node in nodes:
        node.stop()
        node.binary = lab.binary
        node.start()
        nodes.settle()
        wait_caught_up(node, source)
        assert node.connect(username="ann", password="secret").get("marker")
    nodes[0].client.replicaof("NO", "ONE")
    nodes[0].client.set("source", "own")
    aclfile.write_text("user bob on >secret ~* +get\n")
    nodes.stop()
    nodes.start()
    assert nodes[1].connect(username="bob", password="secret").get("source") == "own"
    assert "ann" not in nodes[1].client.acl_users()


def sizes_served(nodes):
    """Returns the numbers of keys that the nodes report."""
    sizes = set()
    for node in filter(lambda node: node.is_running(), nodes):
        with suppress(redis.RedisError):
            sizes.add(node.connect(socket_timeout=1).dbsize())
    return sizes


@pytest.mark.parametrize(("size", "victims", "appendonly"), [(3, 1, "no"), (3, 3, "yes"), (1, 1, "yes"), (1, 1, "no")])
@pytest.mark.parametrize("ending", ["resync", "cutover"])
def test_no_node_serves_a_part_of_a_snapshot(lab, size, victims, appendonly, ending):
    source = Server(lab, "redis", "--enable-debug-command", "yes")
    source.client.execute_command("DEBUG", "POPULATE", SNAPSHOT_KEYS, "key", 200)
    source.client.save()
    nodes = lab.cluster("--appendonly", appendonly, mode="standalone", size=size)
    fill(nodes[0].client, 10, "own")
    nodes[0].client.save()
    nodes[0].client.replicaof("127.0.0.1", source.port)
    whole = {0, 10, SNAPSHOT_KEYS}

    def is_loading():
        return 1000 < nodes[0].client.info("keyspace").get("db0", {}).get("keys", 0) < SNAPSHOT_KEYS

    wait_until(is_loading, "a part of the snapshot is loaded", interval=0.002)
    for node in nodes[:victims]:
        node.process.kill()
    source.kill()
    for node in nodes[:victims]:
        node.wait_exit()
        node.spawn()
    assert_stays(lambda: sizes_served(nodes) <= whole, "no part is served", 8)

    if ending == "resync":
        Server(lab, "redis", directory=source.directory, port=source.port)
        wait_linked(nodes[-1])
        wait_until(lambda: sizes_served(nodes) == {SNAPSHOT_KEYS}, "all keys are served")
    else:
        wait_until(lambda: nodes[-1].client.replicaof("NO", "ONE"), "the cutover is accepted")
        nodes[-1].wait_writable()
        assert nodes[-1].client.keys("key:*") == []
