"""FT.AGGREGATE and its cursors, through redis-py's builders."""

import time
from collections import Counter

import pytest
import redis
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest, Desc

from durability.background import repeating

from .catalog import add, create, nearest, product, vector


def rows(reply):
    return [result["extra_attributes"] for result in reply["results"]]


def aggregate(client, steps):
    return client.execute_command(f"FT.AGGREGATE products * {steps}")


@pytest.mark.quick
def test_groups_cover_all_nodes(node):
    create(node.client)
    add(node.client, range(900))
    request = (
        AggregateRequest("@n:[0 (600]")
        .group_by("@title", reducers.count().alias("count"), reducers.max("@n").alias("last"))
        .apply(double="@count * 2")
        .filter("@count > 5")
        .sort_by(Desc("@count"), Desc("@last"), max=3)
    )
    counts = Counter(product(number)["title"] for number in range(600))
    last = {product(number)["title"]: number for number in range(600)}
    best = sorted(counts, key=lambda title: (-counts[title], -last[title]))[:3]
    reply = node.connect(protocol=2).execute_command("FT.AGGREGATE", "products", *request.build_args())
    assert reply[1:] == [
        ["title", title, "count", str(counts[title]), "last", str(last[title]), "double", str(2 * counts[title])]
        for title in best
    ]


def test_the_rows_of_a_vector_query_are_the_nearest_of_all_nodes(node):
    create(node.client)
    add(node.client, range(300))
    options = ["LOAD", 1, "__key", "PARAMS", 2, "v", vector(7).tobytes(), "DIALECT", 2]
    found = rows(node.client.execute_command("FT.AGGREGATE", "products", "*=>[KNN 5 @v $v AS d]", *options))
    assert [row["__key"] for row in found] == [f"product:{number}" for number in nearest(node.client, 7, 5)]
    assert found[0]["d"] == "0"


@pytest.mark.parametrize("protocol", [2, 3])
def test_any_node_continues_a_cursor(cluster, protocol):
    clients = [node.connect(protocol=protocol) for node in cluster]
    create(clients[0])
    add(clients[0], range(250))
    page, cursor = aggregate(clients[0], "SORTBY 1 @n MAX 1000 WITHCURSOR COUNT 40")
    pages = [page]
    while cursor:
        last_cursor = cursor
        page, cursor = clients[len(pages) % 3].execute_command("FT.CURSOR READ products", cursor)
        pages.append(page)
    found = [row["n"] if protocol == 3 else row[1] for page in pages for row in (rows(page) if protocol == 3 else page[1:])]
    assert (len(pages), found) == (7, [str(number) for number in range(250)])
    with pytest.raises(redis.ResponseError, match="Cursor not found"):
        clients[1].execute_command("FT.CURSOR READ products", last_cursor)


def test_a_cursor_ends_when_it_is_deleted_or_idle(node):
    client = node.client
    create(client)
    add(client, range(10))
    deleted, idle = (aggregate(client, f"LOAD 1 n WITHCURSOR COUNT 1 MAXIDLE {idle_ms}")[1] for idle_ms in (60_000, 1))
    assert client.execute_command("FT.CURSOR DEL products", deleted)
    time.sleep(0.01)
    for cursor in (deleted, idle):
        with pytest.raises(redis.ResponseError, match="Cursor not found"):
            client.execute_command("FT.CURSOR READ products", cursor)


def test_a_cursor_of_a_lost_node_fails(cluster):
    create(cluster[0].client)
    add(cluster[0].client, range(10))
    cluster.wait_for_voters().wait_replicated()
    _, cursor = aggregate(cluster[1].client, "LOAD 1 n WITHCURSOR COUNT 1")
    with repeating(lambda: check_count(cluster[0].client, 10), interval=0.02):
        cluster[1].kill()
        check_count(cluster[2].client, 10)
    with pytest.raises(redis.ResponseError, match="Cursor not found"):
        cluster[2].client.execute_command("FT.CURSOR READ products", cursor)


def check_count(client, count):
    assert rows(aggregate(client, "GROUPBY 0 REDUCE COUNT 0 AS count")) == [{"count": str(count)}]


def test_an_aggregation_fails_beyond_its_memory_limit(lab):
    client = lab.standalone("--maxmemory", "128mb").client
    create(client)
    client.eval("for n = 1, 2000 do redis.call('HSET', 'product:' .. n, 'n', n, 'body', string.rep('x', 10000)) end", 0)
    with pytest.raises(redis.ResponseError, match="its limit of 16 MiB"):
        aggregate(client, "LOAD 1 body")
    reply = aggregate(client, "LOAD 1 body APPLY strlen(@body) AS size GROUPBY 0 REDUCE SUM 1 @size AS total")
    assert rows(reply) == [{"total": "20000000"}]


def test_dialect_3_returns_all_matches_of_a_path_and_computes_with_the_first(node):
    client = node.client
    client.execute_command("FT.CREATE products ON JSON SCHEMA $.n[*] AS n NUMERIC")
    for key, values in {"a": [10, 1], "b": [9, 20], "c": [9, 20]}.items():
        client.json().set(key, "$", {"n": values})
    assert rows(aggregate(client, "APPLY @n+1 AS m SORTBY 2 @n DESC MAX 1 DIALECT 3")) == [{"n": "[10,1]", "m": "11"}]
    groups = rows(aggregate(client, "GROUPBY 1 @n REDUCE SUM 1 @n AS sum SORTBY 1 @n DIALECT 3"))
    assert groups == [{"n": "[9,20]", "sum": "18"}, {"n": "[10,1]", "sum": "10"}]
    assert rows(aggregate(client, "SORTBY 2 @n DESC MAX 1 DIALECT 2")) == [{"n": "10"}]
