"""An index counts against its tenant's budget, and what a search returns stays in the cache."""

import pytest
import redis

from harness import wait_until

from .catalog import add, create, info, numbers, product, stored

MIB = 1 << 20


def used_bytes(client):
    return client.info("memory")["used_memory"]


@pytest.mark.quick
def test_an_index_takes_memory_until_it_is_dropped(standalone):
    client = standalone.client
    add(client, range(500))
    without_index = used_bytes(client)
    create(client)
    assert len(numbers(client)) == 500
    index_bytes = info(client)["total_index_memory_sz_mb"] * MIB
    assert index_bytes > 500 * 256
    wait_until(lambda: used_bytes(client) >= without_index + index_bytes, "the index is charged")
    wait_until(lambda: standalone.samples("predis_search_memory_bytes") == [index_bytes], "the metric has its size")
    assert standalone.samples("predis_memory_used_bytes") == [used_bytes(client)]
    client.execute_command("FT.DROPINDEX products")
    wait_until(lambda: used_bytes(client) == without_index, "the memory is released")


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_documents_that_searches_return_are_not_evicted(lab, mode):
    if mode == "standalone":
        node = lab.standalone("--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru")
    else:
        node = lab.cluster("--memory", "2mb")[0]
    client = node.client
    create(client, "FLAT")
    for first in range(0, 12_000, 100):
        add(client, range(first, first + 100))
        assert numbers(client, "@n<20") == list(range(20))
    wait_until(lambda: numbers(client) == stored(client), "eviction has ended")
    assert 1000 < len(stored(client)) < 6000


def test_halving_the_budget_keeps_half_of_the_documents(lab):
    client = lab.standalone("--maxmemory-policy", "allkeys-lru").client
    create(client)
    add(client, range(2000))
    wait_until(lambda: info(client)["unlinked_vectors"] == info(client)["indexing"] == 0, "the index is complete")
    client.config_set("maxmemory", used_bytes(client) // 2)
    wait_until(lambda: client.dbsize() < 1050, "keys are evicted")
    assert len(numbers(client)) > 950


def test_an_index_that_does_not_fit_waits_for_memory(standalone):
    client = standalone.client
    add(client, range(5000))
    limit = used_bytes(client) + MIB
    client.config_set("maxmemory", limit)
    create(client, "FLAT")
    with pytest.raises(redis.exceptions.OutOfMemoryError, match="index does not fit"):
        numbers(client)
    assert used_bytes(client) < 1.25 * limit
    assert info(client)["indexing"] == 1
    assert info(client)["Index Errors"]["background indexing status"] == "OOM failure"
    client.config_set("maxmemory", 10 * limit)
    assert len(wait_until(lambda: numbers(client), "the build has continued")) == 5000


def test_an_index_that_has_never_fitted_also_waits_after_a_restart(lab):
    node = lab.standalone("--maxmemory", "8mb")
    pipeline = node.client.pipeline(transaction=False)
    for number in range(5000):
        pipeline.hset(f"product:{number}", "title", " ".join(f"w{number}x{at}" for at in range(60)))
    pipeline.execute()
    create(node.client)
    for _ in range(2):
        with pytest.raises(redis.exceptions.OutOfMemoryError, match="index does not fit"):
            numbers(node.client)
        assert used_bytes(node.client) < 1.75 * 8 * MIB
        node.stop()
        node.start()


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_all_documents_that_a_full_server_has_accepted_are_searchable(lab, mode):
    node = lab.standalone("--maxmemory", "16mb") if mode == "standalone" else lab.cluster("--memory", "8mb")[0]
    if mode == "cluster":
        node.ctl("tenants", "update", "default", "--policy", "noeviction")
    create(node.client)
    pipeline = node.client.pipeline(transaction=False)
    for number in range(40_000):
        pipeline.hset(f"product:{number}", mapping=product(number) | {"title": " ".join(f"w{number}x{at}" for at in range(20))})
    accepted = [number for number, reply in enumerate(pipeline.execute(raise_on_error=False)) if not isinstance(reply, Exception)]
    assert 1000 < len(accepted) < 40_000
    assert numbers(node.client) == accepted
    if mode == "standalone":
        assert used_bytes(node.client) < 1.25 * 16 * MIB
        node.stop()
        assert numbers(node.start().client) == accepted
