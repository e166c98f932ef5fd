"""The keys of an async and a quorum tenant survive every way of upgrading from the previous release."""

import pytest

from . import logs
from .datasets import Strings, assert_kept, create_quorum_tenant, retry


class Tenant:
    """Writes keys of every type, and remembers them."""

    def __init__(self, name, client):
        self.name = name
        self.client = client
        self.datasets = []
        self.write("old", 50_000)
        client.rpush("list", "a", "b")
        client.hset("hash", "field", "value")
        client.sadd("set", "member")
        client.zadd("zset", {"b": 2, "a": 1})
        client.xadd("stream", {"field": "value"}, "1-0")
        client.set("expiring", "value", ex=3600)

    def write(self, prefix, count):
        self.datasets.append(Strings(count, f"{self.name}:{prefix}").write(self.client))

    def verify(self):
        client = self.client
        assert_kept(client, *self.datasets)
        assert client.lrange("list", 0, -1) == ["a", "b"]
        assert client.hgetall("hash") == {"field": "value"}
        assert client.smembers("set") == {"member"}
        assert client.zrange("zset", 0, -1, withscores=True) == [("a", 1), ("b", 2)]
        assert client.xrange("stream") == [("1-0", {"field": "value"})]
        assert 0 < client.ttl("expiring") <= 3600
        assert retry(client.dbsize) == sum(strings.count for strings in self.datasets) + 6


def old_cluster(lab, old_predis, size=3):
    """Returns a cluster of the previous release, and its tenants."""
    cluster = lab.cluster(binary=old_predis, size=size)
    login = create_quorum_tenant(cluster)
    tenants = [Tenant("default", cluster[0].client), Tenant("durable", cluster[0].connect(**login))]
    cluster.wait_replicated()
    return cluster, tenants


def verify(cluster, tenants):
    for tenant in tenants:
        tenant.verify()
    status = cluster.status()
    assert {tenant["name"]: tenant["ack"] for tenant in status["tenants"]} == {"default": "async", "durable": "quorum"}
    assert status["partitions_lost"] == 0


def restart_all(cluster, binary):
    cluster.stop()
    for node in cluster:
        node.binary = binary
    cluster.start()


def test_a_rolling_upgrade_keeps_what_each_mixed_cluster_was_given(lab, old_predis):
    cluster, tenants = old_cluster(lab, old_predis)
    for node in reversed(cluster):
        node.stop()
        node.binary = lab.binary
        node.start()
        cluster.settle()
        for tenant in tenants:
            tenant.write(node.name, 5000)
        verify(cluster, tenants)


@pytest.mark.parametrize("size", [1, 3])
def test_a_stopped_cluster_is_upgraded_and_restarts_again(lab, old_predis, size):
    cluster, tenants = old_cluster(lab, old_predis, size)
    for _ in range(2):
        restart_all(cluster, lab.binary)
        verify(cluster, tenants)
    newest = max(member["metadata_version"] for member in cluster.status()["nodes"])
    assert {node.status()["metadata_version"] for node in cluster} == {newest}


def test_saved_keys_enter_the_log(lab, old_predis):
    cluster, tenants = old_cluster(lab, old_predis)
    restart_all(cluster, lab.binary)
    logs.enable_log(cluster.settle(), "always")
    for tenant in tenants:
        tenant.write("new", 2000)
    cluster.crash()
    # The saved keys stay on disk, so reading the keys back would not show that the log has them.
    for node in cluster:
        assert any(b"default:old:" in segment.read_bytes() for segment in logs.segments(node.data_dir))
    verify(logs.recover(cluster), tenants)


def test_a_backup_is_restored_into_a_new_cluster(lab, old_predis):
    backup = lab.directory / "backup"
    source, (default, durable) = old_cluster(lab, old_predis)
    source[0].ctl("backup", "create", "--to", backup)
    source.crash()

    node, *_ = target = lab.cluster()
    node.ctl("backup", "verify", backup)
    node.ctl("backup", "restore", "--from", backup, "--other-cluster")
    default.client = node.client
    # Users are not part of a backup.
    durable.client = node.connect(**node.create_user("app", "--tenant", "durable"))
    verify(target, [default, durable])
