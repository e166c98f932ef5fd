"""Aliases, many indexes, and the ways in which definitions travel with the keys."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import redis

from harness import wait_until
from harness.peers import Peer
from moving.importing import LiveImport

from .catalog import add, create, info, numbers


def found(client, index):
    return [result["id"] for result in client.execute_command("FT.SEARCH", index, "*", "NOCONTENT")["results"]]


@pytest.mark.quick
def test_an_alias_switches_between_indexes(node):
    client = node.client
    for name in "ab":
        client.execute_command(f"FT.CREATE {name} PREFIX 1 {name} SCHEMA n NUMERIC")
        client.hset(name, "n", 1)
    client.execute_command("FT.ALIASADD live a")
    assert found(client, "live") == ["a"]
    for command, error in [
        ("FT.ALIASADD live b", "Alias already exists"),
        ("FT.ALIASADD a b", "conflicts with an existing index"),
        ("FT.ALIASADD other nothing", "Unknown index name"),
        ("FT.ALIASDEL a", "Alias does not exist"),
    ]:
        with pytest.raises(redis.ResponseError, match=error):
            client.execute_command(command)
    client.execute_command("FT.ALIASUPDATE live b")
    assert found(client, "live") == ["b"]
    assert client.execute_command("FT.INFO live")["index_name"] == "b"
    assert set(client.execute_command("FT._LIST")) == {"a", "b"}
    client.execute_command("FT.DROPINDEX b")
    with pytest.raises(redis.ResponseError, match="No such index"):
        found(client, "live")


def add_a_field(client, number):
    client.execute_command(f"FT.ALTER live SCHEMA ADD field{number} TAG")


def replace_the_index(client, number):
    client.execute_command(f"FT.CREATE index{number} SCHEMA n NUMERIC field{number} TAG")
    client.execute_command(f"FT.ALIASUPDATE live index{number}")
    client.execute_command(f"FT.DROPINDEX index{number - 1}")


@pytest.mark.parametrize("change", [add_a_field, replace_the_index])
def test_queries_continue_on_every_node_while_their_index_changes(cluster, change):
    client = cluster[0].client
    client.hset("note", "n", 1)
    client.execute_command("FT.CREATE index0 SCHEMA n NUMERIC")
    client.execute_command("FT.ALIASADD live index0")
    done = threading.Event()

    def query(reader):
        while not done.is_set():
            assert found(reader, "live") == ["note"]
            assert len(reader.execute_command("FT.AGGREGATE live * LOAD 1 @n")["results"]) == 1
            assert reader.execute_command("FT.INFO live")["index_name"].startswith("index")

    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(query, node.connect()) for node in cluster]
        try:
            for number in range(1, 60):
                change(client, number)
        finally:
            done.set()
        for reader in readers:
            reader.result()


def test_one_of_several_concurrent_drops_succeeds(node):
    with ThreadPoolExecutor(6) as pool:
        for _ in range(5):
            node.client.execute_command("FT.CREATE notes SCHEMA n NUMERIC")
            drops = [pool.submit(node.client.execute_command, "FT.DROPINDEX notes") for _ in range(6)]
            assert sorted(str(drop.exception() or "") for drop in drops) == ["", *["Unknown Index name"] * 5]


def test_a_drop_spares_the_documents_of_another_index_that_takes_its_name(standalone):
    client = standalone.client
    # DD deletes 100,000 documents after each search, so it has to search again.
    documents = 200_000
    client.execute_command("FT.CREATE notes PREFIX 1 old: SCHEMA n NUMERIC")
    for first in range(0, documents, 10_000):
        client.eval("for i = ARGV[1], ARGV[1] + 9999 do redis.call('HSET', 'old:' .. i, 'n', i) end", 0, first)
    client.hset("new:1", "n", 1)
    with ThreadPoolExecutor() as pool:
        drop = pool.submit(standalone.connect().execute_command, "FT.DROPINDEX notes DD")
        while client.dbsize() > documents and not drop.done():
            pass
        # The other drop may have ended already.
        with suppress(redis.ResponseError):
            client.execute_command("FT.DROPINDEX notes")
        client.execute_command("FT.CREATE notes PREFIX 1 new: SCHEMA n NUMERIC")
    assert client.exists("new:1")
    assert str(drop.exception() or "") in ("", "Unknown Index name")


def test_a_node_that_resumes_does_not_deny_a_new_index(cluster):
    connections = [cluster[2].connect().connection_pool.get_connection() for _ in range(2)]
    with cluster[2].paused():
        cluster[0].client.execute_command("FT.CREATE notes SCHEMA n NUMERIC")
        connections[0].send_command("FT._LIST")
        connections[1].send_command("FT.SEARCH", "notes", "*")
    # A node that was declared dead meanwhile may reply as it does for keys, which makes clients try again.
    with suppress(redis.ConnectionError, redis.exceptions.ClusterDownError):
        assert list(connections[0].read_response()) == ["notes"]
    with suppress(redis.ConnectionError, redis.exceptions.ClusterDownError):
        assert connections[1].read_response()["total_results"] == 0


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_tenant_has_ten_thousand_indexes(node):
    pipeline = node.client.pipeline(transaction=False)
    for number in range(10_000):
        pipeline.execute_command(f"FT.CREATE user{number} PREFIX 1 {number}: SCHEMA title TEXT n NUMERIC")
        pipeline.hset(f"{number}:note", "n", number)
        if number % 100 == 99:
            pipeline.execute()
    for number in range(0, 10_000, 99):
        assert found(node.client, f"user{number}") == [f"{number}:note"]
    node.client.flushall()
    assert not node.client.execute_command("FT._LIST")


@pytest.fixture
def dump(lab):
    """Returns a dump.rdb with products, their index and its alias."""
    source = lab.standalone()
    create(source.client)
    source.client.execute_command("FT.ALIASADD shop products")
    add(source.client, range(3))
    source.client.save()
    return source.directory / "dump.rdb"


def assert_complete(client):
    assert numbers(client) == [0, 1, 2]
    assert len(found(client, "shop")) == 3


def test_a_copied_dump_has_the_definitions(lab, dump):
    node = lab.node("standalone")
    node.directory.mkdir(parents=True, exist_ok=True)
    shutil.copy(dump, node.directory)
    assert_complete(node.start().client)


def test_an_import_has_the_definitions(cluster, dump):
    cluster[0].ctl("import", dump)
    assert_complete(cluster[1].client)


def test_a_live_import_follows_the_definitions(lab, standalone, cluster):
    source = standalone.client
    for command in ["CREATE kept SCHEMA n NUMERIC", "CREATE gone SCHEMA n NUMERIC", "ALIASADD stays kept", "ALIASADD moves gone"]:
        source.execute_command(f"FT.{command}")
    importer = LiveImport(lab, cluster[0], f"redis://127.0.0.1:{standalone.port}").wait_copied()
    replica = Peer(lab, "--replicaof", "127.0.0.1", standalone.port, "--propagation-error-behavior", "panic")
    wait_until(lambda: replica.client.info("replication")["master_link_status"] == "up", "a Redis without the module follows too")
    for command in ["CREATE new SCHEMA t TEXT", "ALTER kept SCHEMA ADD g TAG", "ALIASUPDATE moves new", "DROPINDEX gone"]:
        source.execute_command(f"FT.{command}")
    source.hset("a", "g", "red")
    assert "not imported" not in importer.finish()
    target = cluster[1].client
    assert set(target.execute_command("FT._LIST")) == {"kept", "new"}
    assert target.execute_command("FT.INFO moves")["index_name"] == "new"
    assert target.execute_command("FT.SEARCH stays @g:{red}")["total_results"] == 1
    wait_until(lambda: replica.client.exists("a"), "the Redis has skipped the changes")


def test_clients_cannot_change_the_indexes_of_a_follower(lab, standalone):
    client = standalone.client
    create(client)
    client.execute_command("FT.ALIASADD shop products")
    # The primary is down, so no full sync replaces the indexes.
    client.replicaof("127.0.0.1", lab.port())
    for command in ["CREATE new SCHEMA t TEXT", "ALTER products SCHEMA ADD g TAG", "ALIASDEL shop", "DROPINDEX products"]:
        with pytest.raises(redis.ReadOnlyError):
            client.execute_command(f"FT.{command}")


def test_a_redis_without_the_module_loads_the_keys(lab, dump):
    assert Peer(lab, "--dir", dump.parent).client.dbsize() == 3


def test_the_old_fields_stay_searchable_while_a_new_one_is_indexed(standalone):
    client = standalone.client
    create(client)
    client.eval("for n = 1, 100000 do redis.call('HSET', 'product:' .. n, 'n', n, 'colour', 'c' .. n) end", 0)
    wait_until(lambda: info(client)["indexing"] == 0, "the index is complete")
    pipeline = client.pipeline(transaction=False)
    pipeline.execute_command("FT.ALTER products SCHEMA ADD colour TAG")
    for query in ("@n:[7]", "@colour:{c7}"):
        pipeline.execute_command("FT.SEARCH", "products", query, "NOCONTENT", "TIMEOUT", 1, "DIALECT", 2)
    _, old, new = pipeline.execute(raise_on_error=False)
    assert old["total_results"] == 1
    assert "while the index is being built" in str(new)
    assert numbers(client, "@colour:{c7}") == [7]
