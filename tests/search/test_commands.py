"""The FT commands, in standalone mode and at the proxy of three nodes."""

import time

import numpy as np
import pytest
import redis

from durability.background import repeating

from .catalog import add, create, info, nearest, numbers, search, vector


@pytest.mark.quick
def test_every_kind_of_change_is_visible_to_the_next_search(node):
    client = node.client
    add(client, range(5))
    create(client)
    add(client, range(5, 10))
    assert numbers(client) == list(range(10))
    for command, expected in [
        ("DEL product:0", [1, 2, 3, 4, 5]),
        ("SET product:1 text", [2, 3, 4, 5]),
        ("HINCRBY product:2 n 100", [3, 4, 5]),
        ("RENAME product:3 other:3", [4, 5]),
        ("COPY other:3 product:33", [33, 4, 5]),
        ("MOVE product:4 1", [33, 5]),
        ("HSET product:5 v short", [33]),
        ("EVAL redis.call('HDEL',KEYS[1],'v') 1 product:5", [33, 5]),
        ("PEXPIRE product:33 1", [5]),
        ("HPEXPIRE product:5 1 FIELDS 1 n", []),
    ]:
        client.execute_command(command)
        if "EXPIRE" in command:
            time.sleep(0.01)
        assert numbers(client, "@n:[0 5]") == expected, command
    assert info(client)["Index Errors"]["last indexing error key"] == "product:5"


@pytest.mark.quick
def test_an_index_is_altered_and_dropped(node):
    client = node.client
    create(client)
    add(client, range(30))
    client.hset("product:7", "colour", "blue")
    client.set("product:note", "no document")
    with pytest.raises(redis.ResponseError, match=r"^Index already exists$"):
        create(client)
    with pytest.raises(redis.ResponseError, match="Duplicate field"):
        client.execute_command("FT.ALTER products SCHEMA ADD kind TAG")
    client.execute_command("FT.ALTER products SCHEMA ADD colour TAG")
    assert numbers(client, "@colour:{blue}") == [7]
    assert list(client.execute_command("FT._LIST")) == ["products"]

    client.execute_command("FT.DROPINDEX products")
    with pytest.raises(redis.ResponseError, match="Unknown index name"):
        info(client)
    create(client)
    client.execute_command("FT.DROPINDEX products DD")
    assert client.keys() == ["product:note"]

    create(client)
    client.flushall()
    assert not client.execute_command("FT._LIST")


@pytest.mark.parametrize("algorithm", ["FLAT", "HNSW"])
def test_the_nearest_neighbours_satisfy_the_filter(node, algorithm):
    create(node.client, algorithm)
    add(node.client, range(600))
    expected = sorted(range(1, 600, 3), key=lambda number: np.linalg.norm(vector(number) - vector(1000)))
    assert nearest(node.client, 1000, 10, "@kind:{1}") == expected[:10]


def test_resp2_has_the_flat_reply_of_redis(node):
    client = node.connect(protocol=2)
    client.execute_command("FT.CREATE products ON JSON SCHEMA $.n AS n NUMERIC SORTABLE")
    client.json().set("a", "$", {"n": 1})
    assert search(client, "*", "WITHSCORES") == [1, "a", "1", ["$", '{"n":1}']]
    assert [["identifier", "$.n", "attribute", "n", "type", "NUMERIC", "SORTABLE", "UNF"]] in info(client)


def test_a_flush_in_a_transaction_empties_the_index(node):
    create(node.client)
    add(node.client, range(20))
    assert len(numbers(node.client)) == 20
    node.client.pipeline().flushall().hset("product:7", "n", 7).execute()
    assert numbers(node.client) == [7]


def test_returned_fields_satisfy_the_query_while_they_change(node):
    create(node.client)
    add(node.client, range(2))
    writer = node.connect()

    def change():
        pipeline = writer.pipeline(transaction=False)
        for number in range(100):
            pipeline.hset("product:0", "n", number).hset("product:1", "kind", number % 2)
        pipeline.execute()

    with repeating(change):
        for _ in range(300):
            results = search(node.client, "@kind:{0}", "RETURN", 1, "kind")["results"]
            assert results[0]["id"] == "product:0"
            assert {result["extra_attributes"]["kind"] for result in results} == {"0"}


def test_a_user_needs_access_to_all_keys_of_an_index(cluster):
    admin = cluster[0].client
    create(admin)
    add(admin, range(30))

    def log_in(name, keys, port):
        admin.execute_command("ACL SETUSER", name, "on", ">password", keys, "+@search")
        return cluster[1].connect(username=name, password="password", port=port)

    for port in (cluster[1].port, cluster[1].cluster_port):
        reader = log_in("reader", "%R~product:*", port)
        assert len(numbers(reader)) == 30
        with pytest.raises(redis.exceptions.NoPermissionError):
            reader.execute_command("FT.DROPINDEX products DD")
        outsider = log_in("outsider", "~product:1*", port)
        assert not outsider.execute_command("FT._LIST")
        for command in ("FT.SEARCH products *", "FT.INFO products", "FT.CREATE all SCHEMA n TAG"):
            with pytest.raises(redis.exceptions.NoPermissionError):
                outsider.execute_command(command)
