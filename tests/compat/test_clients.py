"""Client libraries and cache libraries work with their default settings."""

import pytest


@pytest.mark.quick
@pytest.mark.parametrize("library", ["redis-py", "ioredis", "node-redis"])
def test_a_client_works_with_a_standalone_server(program, standalone):
    program.start(standalone)
    assert standalone.client.dbsize() > 0


@pytest.mark.parametrize("library", ["django", "django-redis", "redis-py", "node-redis", "keyv", "cashews", "apscheduler"])
def test_a_library_with_transactions_across_slots_works_through_the_proxy(program, cluster):
    program.start(cluster[0])
    assert cluster[0].client.dbsize() > 0
    # Some libraries hide errors.
    for node in cluster:
        assert "errorstat_CROSSSLOT" not in node.client.info("errorstats")
