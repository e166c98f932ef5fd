"""Redis's LFU behaves as in Redis, and what a policy knows about its keys survives restarts, failovers and RDB files."""

import shutil
import time

import pytest
import redis

from harness import wait_until
from harness.peers import Peer

VALUE = "v" * 2000
HOT = [f"key:{number}" for number in range(0, 4000, 10)]


def write(client, prefix, count):
    for first in range(0, count, 50):
        with client.pipeline(transaction=False) as pipeline:
            for number in range(first, first + 50):
                pipeline.set(f"{prefix}:{number}", VALUE)
            pipeline.execute()


def read_hot_keys(client, rounds=20):
    for _ in range(rounds):
        with client.pipeline(transaction=False) as pipeline:
            for key in HOT:
                pipeline.strlen(key)
            pipeline.execute()


def warm_up(client):
    """Fills half of 16 MB, and reads a tenth of the keys. Redis keeps idle times in whole seconds."""
    write(client, "key", 4000)
    time.sleep(2.2)
    read_hot_keys(client)


def hot_keys_after_eviction(client):
    write(client, "new", 5500)
    assert client.dbsize() < 8500, "at least 1000 keys have been evicted"
    return client.exists(*HOT)


def limit(policy):
    return "--maxmemory", "16mb", "--maxmemory-policy", policy


@pytest.mark.quick
def test_the_lfu_counter_and_its_settings_are_those_of_redis(lab):
    client = lab.standalone(*limit("volatile-lfu"), "--lfu-log-factor", "0").client
    assert client.config_get("lfu-*", "maxmemory-samples") == {
        "lfu-log-factor": "0",
        "lfu-decay-time": "1",
        "maxmemory-samples": "5",
    }
    # A minute that begins during the test must not lower the counters.
    client.config_set("lfu-decay-time", 0)
    client.set("key", "value")
    assert client.object("freq", "key") == 5
    for _ in range(30):
        client.get("key")
    client.config_set("maxmemory-policy", "allkeys-lfu")
    assert client.object("freq", "key") == 35
    client.set("lock", "holder")
    assert not any([client.set("lock", "waiter", nx=True), client.setnx("lock", "waiter"), client.msetnx({"lock": "waiter"})])
    assert client.object("freq", "lock") == 8
    for _ in range(4):
        client.sadd("seen", "member")
        client.hsetnx("owners", "field", "holder")
    assert [client.object("freq", key) for key in ("seen", "owners")] == [8, 8]
    client.rpush("queue", "job")
    client.linsert("queue", "before", "absent", "other")
    client.lrem("queue", 0, "absent")
    client.expire("queue", 100, xx=True)
    assert client.object("freq", "queue") == 8
    client.config_set("lfu-log-factor", 1_000_000_000)
    for _ in range(30):
        client.get("key")
    assert client.object("freq", "key") == 35
    with pytest.raises(redis.ResponseError, match="between 1 and 64"):
        client.config_set("maxmemory-samples", 0)


@pytest.mark.quick
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_existing_keys_get_the_initial_counter_when_the_policy_becomes_lfu(lab, policy):
    client = lab.standalone(*limit(policy), "--lfu-decay-time", "0").client
    client.set("earlier", "value")
    client.config_set("maxmemory-policy", "allkeys-lfu")
    wait_until(lambda: client.object("freq", "earlier") == 5, "the key has the initial counter")


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "s3fifo", pytest.param("learned", marks=pytest.mark.quick)])
@pytest.mark.parametrize("source", ["rdb", "log", "closed log"])
def test_hot_keys_and_costs_survive_a_restart(lab, policy, source):
    node = lab.standalone(*limit(policy), "--appendonly", "no" if source == "rdb" else "yes")
    warm_up(node.client)
    node.client.execute_command("PREDIS.HINT", HOT[0], "COST", 250)
    if source == "log":
        node.client.bgrewriteaof()
        wait_until(
            lambda: node.persistence("aof_rewrites") and not node.persistence("aof_rewrite_in_progress"), "it is compacted"
        )
    elif source == "rdb":
        node.client.save()
    if source == "closed log":
        node.stop()
    else:
        node.kill()
    node.start()
    assert float(node.client.execute_command("PREDIS.COST", HOT[0])) == pytest.approx(250, rel=0.07)
    assert hot_keys_after_eviction(node.client) >= 0.97 * len(HOT)


@pytest.mark.parametrize("redis_policy", ["allkeys-lru", "allkeys-lfu"])
@pytest.mark.parametrize("is_learned", [False, True])
def test_hot_keys_survive_a_move_from_redis_and_back(lab, tmp_path, redis_policy, is_learned):
    (tmp_path / "from").mkdir()
    source = Peer(lab, *limit(redis_policy), "--dir", tmp_path / "from")
    warm_up(source.client)
    source.client.save()
    node = lab.standalone(*limit("learned" if is_learned else redis_policy), directory=tmp_path / "from")
    assert hot_keys_after_eviction(node.client) >= 0.97 * len(HOT)

    node.client.flushall()
    warm_up(node.client)
    node.client.save()
    (tmp_path / "back").mkdir()
    shutil.copy(tmp_path / "from/dump.rdb", tmp_path / "back")
    target = Peer(lab, *limit(redis_policy), "--dir", tmp_path / "back").client
    wait_until(lambda: target.dbsize() == 4000, "Redis has loaded the file")
    if redis_policy == "allkeys-lru":
        assert target.object("idletime", "key:0") < target.object("idletime", "key:1")
    else:
        assert target.object("freq", "key:0") > target.object("freq", "key:1")


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "learned"])
@pytest.mark.parametrize("joins_late", [False, True])
def test_hot_keys_survive_a_failover(lab, policy, joins_late):
    primary = lab.standalone(*limit(policy))
    if joins_late:
        warm_up(primary.client)
    replicas = [lab.standalone(*limit(policy), join=primary) for _ in range(2)]
    wait_until(lambda: primary.ctl("cluster", "wait") is not None, "the cluster has settled")
    if not joins_late:
        warm_up(primary.client)
        # The primary sends what it knows about reads once a second.
        time.sleep(3)
    primary.kill()
    promoted = wait_until(lambda: next((node for node in replicas if node.client.role()[0] == "master"), None), "it fails over")
    promoted.wait_writable()
    assert hot_keys_after_eviction(promoted.client) >= 0.97 * len(HOT)


def counts_accesses(client):
    try:
        return client.object("freq", "key:1") is not None
    except redis.ResponseError:
        return False


def test_a_damaged_access_history_loses_no_key(lab):
    node = lab.standalone(*limit("allkeys-lru"), "--appendonly", "yes")
    node.client.set("key", "value")
    node.stop()
    (history,) = node.directory.rglob("access-profiles")
    history.write_bytes(history.read_bytes()[:-7])
    node.start()
    assert node.client.get("key") == "value"
    assert not history.exists()


def test_hot_keys_survive_a_change_of_policy(lab):
    client = lab.standalone(*limit("allkeys-lru")).client
    warm_up(client)
    for policy, counts in (("learned", True), ("noeviction", False), ("lfu", True)):
        client.config_set("maxmemory-policy", policy)
        wait_until(lambda counts=counts: counts_accesses(client) == counts, "the keys have moved to the new policy")
    assert hot_keys_after_eviction(client) >= 0.97 * len(HOT)
