"""Searches stay complete through joins, failovers and restarts, or fail."""

import itertools

import pytest
import redis

from durability.background import repeating
from harness import wait_until

from .catalog import add, create, info, nearest, numbers, search

PRODUCTS = list(range(1500))


def stock(node):
    create(node.client)
    add(node.client, PRODUCTS)


def test_every_port_of_a_cluster_gives_the_results_of_one_node(standalone, cluster):
    stock(standalone)
    stock(cluster[0])
    clients = [cluster[1].client, cluster[2].connect(port=cluster[2].cluster_port)]
    for query, options in [
        ("run | red tea", "WITHSCORES LIMIT 20 10"),
        ("-@kind:{1}", "SORTBY title DESC LIMIT 100 10"),
        ("cup=>[KNN 30 @v $v]", "SORTBY n LIMIT 5 10"),
    ]:
        arguments = [query, *options.split(), "RETURN", 1, "title", "PARAMS", 2, "v", bytes(256)]
        expected = search(standalone.client, *arguments)
        assert len(expected["results"]) == 10
        assert [search(client, *arguments) for client in clients] == [expected] * 2


def test_no_search_misses_a_document_during_a_join_and_a_failover(lab, cluster):
    stock(cluster[0])
    client = cluster[0].connect()
    added = itertools.count(len(PRODUCTS))

    def check():
        assert numbers(client, f"@n<{len(PRODUCTS)}") == PRODUCTS

    def write_and_find():
        number = next(added)
        add(client, [number])
        assert numbers(client, f"@n:[{number}]") == [number]

    with repeating(check, write_and_find, interval=0.02):
        cluster.append(lab.node("server", join=cluster[0]).start())
        cluster.settle()
    cluster.wait_for_voters().wait_replicated()
    with repeating(check, interval=0.02):
        cluster[1].kill()
        assert nearest(cluster[3].client, 77) == [77]
    assert info(cluster[2].client)["num_docs"] == client.dbsize()


def test_a_search_fails_while_a_partition_has_no_primary(cluster):
    cluster[0].ctl("config", "set", "proxy-disconnect", "no")
    stock(cluster[0])
    cluster.wait_for_voters()
    cluster[1].kill()
    cluster[2].kill()
    with pytest.raises(redis.exceptions.ClusterDownError):
        numbers(cluster[0].client)


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_the_first_search_after_a_restart_is_complete(lab, appendonly):
    node = lab.standalone("--appendonly", appendonly, "--appendfsync", "always")
    stock(node)
    node.kill() if appendonly == "yes" else node.stop()
    assert numbers(node.start().client) == PRODUCTS
    wait_until(lambda: info(node.client)["unlinked_vectors"] == 0, "the graph is complete")
    assert nearest(node.client, 77) == [77]


def test_a_backup_has_the_definitions(lab, standalone, cluster):
    stock(standalone)
    standalone.ctl("backup", "create", "--to", lab.directory / "backup")
    cluster[0].ctl("backup", "restore", "--from", lab.directory / "backup", "--other-cluster", "--overwrite")
    assert numbers(cluster[0].client) == PRODUCTS


def test_a_search_reports_an_index_that_is_still_being_built(standalone):
    client = standalone.client
    client.eval("for n = 1, 100000 do redis.call('HSET', 'product:' .. n, 'n', n, 'title', 'word' .. n) end", 0)
    create(client)
    with pytest.raises(redis.ResponseError, match="while the index is being built"):
        search(client, "*", "TIMEOUT", 1)
    assert search(client, "*", "LIMIT", 0, 0, "TIMEOUT", 0)["total_results"] == 100_000
    with pytest.raises(redis.ResponseError, match=r"Timeout limit was reached$"):
        search(client, " | ".join(["%%%word1234%%%"] * 1000), "TIMEOUT", 50)
