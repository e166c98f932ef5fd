"""Commands on all keys: a node executes them on its own partitions, and forwards only the others."""

import pytest

KEYS = {f"key:{number}" for number in range(3000)}


def check_commands_on_all_keys(client):
    for flush in [client.flushall, client.flushdb]:
        client.mset(dict.fromkeys(KEYS, "value"))
        client.hset("hash", "field", "value")
        assert client.dbsize() == len(KEYS) + 1
        assert set(client.keys("key:*")) == KEYS
        assert sorted(client.scan_iter(match="key:*", count=100)) == sorted(KEYS)
        assert list(client.scan_iter(_type="hash", count=1000)) == ["hash"]
        assert client.randomkey() in {*KEYS, "hash"}
        flush()
        assert (client.dbsize(), client.keys(), client.randomkey()) == (0, [], None)


def proxy_connections(node):
    return [client for client in node.client.client_list() if client["lib-name"].startswith("predis-proxy")]


@pytest.mark.quick
def test_a_standalone_server_does_not_connect_to_itself(lab):
    node = lab.standalone()
    check_commands_on_all_keys(node.client)
    assert node.client.transaction(lambda pipeline: pipeline.multi() or pipeline.incr("counter"), "counter") == [1]
    assert proxy_connections(node) == []


def test_a_lone_cluster_node_does_not_connect_to_itself(lab):
    node = lab.node("server").start()
    node.client.ping()
    with node.connect().monitor() as monitor:
        node.client.mset({"bar": 1, "foo": 2})
        assert [monitor.next_command()["command"] for _ in range(2)] == ["MSET bar 1", "MSET foo 2"]
    assert node.client.mget("foo", "missing", "bar") == ["2", None, "1"]
    assert node.client.delete("foo", "missing", "bar") == 2
    check_commands_on_all_keys(node.client)
    node.client.execute_command("FT.CREATE", "index", "SCHEMA", "name", "TAG")
    assert all(node.client.hset(key, "name", key) for key in ("foo", "bar"))
    node.client.execute_command("FT.DROPINDEX", "index", "DD")
    assert node.client.execute_command("PARTITION", "LEN", 3) == 0
    assert not node.client.xread({"foo": "$", "bar": "$"}, block=10)
    assert (node.client.dbsize(), proxy_connections(node)) == (0, [])


def test_a_replica_forwards_them_to_its_primary(lab):
    for node in lab.cluster(mode="standalone"):
        check_commands_on_all_keys(node.client)


def test_the_proxy_endpoint_covers_every_node(lab):
    cluster = lab.cluster()
    assert cluster[0].client.dbsize() == 0
    assert [bool(proxy_connections(node)) for node in cluster] == [False, True, True]
    check_commands_on_all_keys(cluster[0].client)
    cluster[0].client.mset(dict.fromkeys(KEYS, "value"))
    assert sum(cluster[0].client.execute_command("PARTITION", "LEN", partition) for partition in range(256)) == len(KEYS)
    assert proxy_connections(cluster[0]) == []
