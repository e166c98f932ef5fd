"""Nodes measure what a miss costs, keep that with the key, and report it."""

import functools
import itertools
import json
import os
import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from django.core.cache.backends.redis import RedisCache
from dogpile.cache import make_region

from harness import fill, missing_keys, wait_until
from harness.browser import check_appearance, figure, visit
from harness.builds import from_releases
from harness.nodes import address
from harness.ops import Ops
from harness.tools import REPOSITORY
from ops.clusters import add_model, models

ORIGIN_MS = 80

# A read and a write for each type.
READ_THROUGH = [
    (["GET"], ["SET", "value", "EX", 600]),
    (["GET"], ["SETEX", 600, "value"]),
    (["GETEX", "EX", 600], ["SET", "value", "NX"]),
    (["GET"], ["GETSET", "value"]),
    (["HGETALL"], ["HSET", "field", "value"]),
    (["HGET", "field"], ["HSET", "field", "value"]),
    (["LRANGE", 0, -1], ["RPUSH", "a", "b"]),
    (["SMEMBERS"], ["SADD", "a", "b"]),
    (["ZRANGE", 0, -1], ["ZADD", 1, "a"]),
    (["XRANGE", "-", "+"], ["XADD", "*", "field", "value"]),
]


def cost_ms(client, key):
    reply = client.execute_command("PREDIS.COST", key)
    return None if reply is None else float(reply)


def spend(milliseconds):
    """Stands in for a database, and returns how long that really took."""
    began = time.perf_counter()
    time.sleep(milliseconds / 1e3)
    return 1e3 * (time.perf_counter() - began)


def is_close(measured_ms, true_ms):
    return measured_ms is not None and true_ms / 2 <= measured_ms <= 2 * true_ms


@pytest.fixture(params=["standalone", "proxy"])
def node(request):
    """A node whose `client` is a plain one, in each mode."""
    return request.getfixturevalue("standalone") if request.param == "standalone" else request.getfixturevalue("cluster")[0]


def test_the_misses_of_every_type_are_measured(node):
    for number, ((read, *read_args), (write, *write_args)) in enumerate(READ_THROUGH):
        key = f"{read}-{number}"
        assert not node.client.execute_command(read, key, *read_args)
        true_ms = spend(ORIGIN_MS)
        node.connect().execute_command(write, key, *write_args)
        assert is_close(cost_ms(node.client, key), true_ms), (read, write)


def test_a_write_without_a_miss_has_no_cost_and_keeps_an_earlier_one(node):
    node.client.set("session", "value")
    assert cost_ms(node.client, "session") is None
    assert node.client.execute_command("PREDIS.HINT", "session", "COST", "250.5") == "stored"
    node.client.set("session", "another value")
    assert cost_ms(node.client, "session") == pytest.approx(250.5, rel=0.07)
    node.client.rename("session", "{session}:old")
    assert cost_ms(node.client, "{session}:old") == pytest.approx(250.5, rel=0.07)
    assert node.client.execute_command("PREDIS.HINT", "absent", "COST", 1) == "missing"
    for text in ("-1", "nan", "soon", "1e9"):
        with pytest.raises(redis.ResponseError, match="number of milliseconds"):
            node.client.execute_command("PREDIS.HINT", "session", "COST", text)


def test_keys_that_are_missed_together_share_the_time(node):
    keys = [f"row:{number}" for number in range(20)]
    assert not any(node.client.mget(keys))
    true_ms = spend(400)
    node.client.mset(dict.fromkeys(keys, "value"))
    assert all(is_close(cost_ms(node.client, key), true_ms / len(keys)) for key in keys)


@pytest.fixture
def total(request, node):
    """Returns a function that adds up a metric over all nodes."""
    nodes = [node] if "standalone" in request.node.name else request.getfixturevalue("cluster")
    return lambda name: sum(sum(member.samples(name)) for member in nodes)


@pytest.mark.parametrize(("connections", "transaction", "db"), [(1, False, 0), (3, False, 0), (1, True, 0), (1, False, 2)])
def test_nested_and_pipelined_rebuilds_count_once(node, total, connections, transaction, db):
    clients = [node.connect(db=db) for _ in range(connections)]
    pool = itertools.cycle(clients)
    true_ms = 0
    for number in range(10):
        rows = [f"row:{number}:{row}" for row in range(10)]
        next(pool).get(f"page:{number}")
        with next(pool).pipeline(transaction=transaction) as pipeline:
            assert not any(functools.reduce(lambda commands, row: commands.get(row), rows, pipeline).execute())
        rows_ms = spend(200)
        with next(pool).pipeline(transaction=transaction) as pipeline:
            functools.reduce(lambda commands, row: commands.set(row, "value"), rows, pipeline).execute()
        next(pool).set(f"page:{number}", "value")
        true_ms += rows_ms
        assert all(is_close(cost_ms(clients[0], row), rows_ms / len(rows)) for row in rows)
        assert is_close(cost_ms(clients[0], f"page:{number}"), rows_ms)
    wait_until(lambda: total("predis_measured_misses_total") == 110, "the metrics are current")
    assert 1e3 * total("predis_origin_spent_seconds_total") == pytest.approx(true_ms, rel=0.2)


def test_a_script_that_writes_a_batch_counts_once(node, total):
    true_ms = 0
    for number in range(5):
        rows = [f"row:{number}:{row}" for row in range(6)]
        for row in rows:
            node.client.get(row)
        true_ms += spend(ORIGIN_MS)
        node.client.eval("for _, key in ipairs(KEYS) do redis.call('set', key, 'value') end", len(rows), *rows)
    wait_until(lambda: total("predis_measured_misses_total") == 30, "the metrics are current")
    assert 1e3 * total("predis_origin_spent_seconds_total") == pytest.approx(true_ms, rel=0.2)


def test_the_fragments_of_threads_that_share_a_pool_count_once_or_are_uncertain(node, total):
    client = node.connect()

    def request(number):
        rows = [f"row:{number}:{row}" for row in range(4)]
        client.get(f"page:{number}")
        client.mget(rows)
        true_ms = spend(100 + number % 90)
        client.mset(dict.fromkeys(rows, "value"))
        true_ms += spend(100 + number % 70)
        client.set(f"page:{number}", "value")
        return true_ms

    with ThreadPoolExecutor(8) as pool:
        true_s = sum(pool.map(request, range(0, 1400, 7))) / 1e3
    wait_until(lambda: total("predis_measured_misses_total") == 1000, "the metrics are current")
    spent_s, uncertain_s = (total(f"predis_origin_{name}_seconds_total") for name in ("spent", "uncertain"))
    print(f"{spent_s:.1f} s, of which {uncertain_s:.1f} s are uncertain, for {true_s:.1f} s")
    assert spent_s - uncertain_s < 1.1 * true_s and spent_s > 0.9 * true_s


def test_a_page_gets_the_cost_of_its_index_key(node, total):
    true_ms = 0
    for number in range(20):
        node.client.get(f"header:{number}")
        page_ms = spend(ORIGIN_MS)
        node.client.set(f"header:{number}", "[]")
        node.client.set(f"page:{number}", "p" * 10_000)
        true_ms += page_ms
        assert is_close(cost_ms(node.client, f"page:{number}"), page_ms)
    assert 1e3 * total("predis_origin_spent_seconds_total") == pytest.approx(true_ms, rel=0.2)


def test_the_proxy_measures_for_a_user_who_may_only_get_and_set(cluster):
    cluster[0].client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "+get", "+set")
    client = cluster[0].connect(username="app", password="secret", lib_name=None, lib_version=None)
    for number in range(10):
        client.get(f"header:{number}")
        true_ms = spend(ORIGIN_MS)
        client.set(f"header:{number}", "[]")
        client.set(f"page:{number}", "p" * 10_000)
        assert is_close(cost_ms(cluster[0].client, f"page:{number}"), true_ms)
    assert not any("partition" in entry["object"] for node in cluster for entry in node.client.acl_log())
    with pytest.raises(redis.ResponseError, match="syntax"):
        cluster[0].client.execute_command("PARTITION", "REBUILDS", "damaged")


def test_a_key_behind_the_lock_of_dogpile_has_its_whole_cost(node):
    arguments = {"port": node.port, "distributed_lock": True, "thread_local_lock": False, "lock_sleep": 0.02}
    region = make_region().configure("dogpile.cache.redis", arguments=arguments | {"host": "127.0.0.1"})

    def request(delay_ms, key):
        spend(delay_ms)
        region.get_or_create(key, lambda: spend(300))

    keys = [f"report:{number}" for number in range(5)]
    with ThreadPoolExecutor(6) as pool:
        for key in keys:
            list(pool.map(request, range(0, 300, 50), itertools.repeat(key)))
    assert all(is_close(cost_ms(node.client, key), 300) for key in keys)


def test_sessions_outlast_a_loop_that_the_policy_would_rather_keep(lab):
    """Sessions have hardly any hits for their size, but LRU keeps them for 1,500 requests."""
    client = lab.standalone("--maxmemory", "4mb", "--maxmemory-policy", "learned").client
    lost = 0
    for step in range(1500):
        keys = [f"row:{(20 * step + offset) % 3000}" for offset in range(20)]
        missed = [key for key, value in zip(keys, client.mget(keys), strict=True) if value is None]
        if missed:
            client.mset(dict.fromkeys(missed, "v" * 2000))
        client.set(f"session:{step}", "s" * 2000, nx=True)
        lost += step >= 50 and step % 10 == 0 and client.get(f"session:{step - 50}") is None
    assert lost == 0
    assert client.info("stats")["keyspace_hits"] > 3000, "LRU has no hit in this loop"


def test_polling_for_a_key_is_no_cost(standalone):
    for _ in range(100):
        standalone.client.get("result")
        spend(10)
    standalone.client.set("result", "done")
    assert (cost_ms(standalone.client, "result") or 0) < 100


def test_django_with_a_connection_pool_is_measured_within_a_factor_of_two(node):
    cache = RedisCache(f"redis://{address(node.port)}", {"OPTIONS": {"max_connections": 16}})
    chance = random.Random(1)
    wanted_ms = {f"view:{number}": 4 * 2 ** chance.uniform(0, 6) for number in range(300)}
    true_ms = {}

    def request(key):
        cache.get_or_set(key, lambda: true_ms.setdefault(key, spend(wanted_ms[key])))

    # Each key is requested three times, sometimes at once.
    requests = sorted(list(wanted_ms) * 3, key=lambda key: int(key[5:]) + chance.uniform(0, 30))
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(request, requests))
    close = sum(is_close(cost_ms(node.client, cache.make_key(key)), ms) for key, ms in true_ms.items())
    print(f"{close} of {len(true_ms)} costs are within a factor of two")
    assert close >= 0.9 * len(wanted_ms)


def test_costs_survive_a_failover_and_a_full_sync(lab, cluster):
    keys = [f"key:{number}" for number in range(200)]
    for number, key in enumerate(keys):
        cluster[0].client.set(key, "value") if number % 2 else cluster[0].client.hset(key, "field", "value")
        cluster[0].client.execute_command("PREDIS.HINT", key, "COST", number + 1)
    expected = [cost_ms(cluster[0].client, key) for key in keys]
    cluster.append(lab.node("server", join=cluster[0]).start())
    cluster.wait_for_voters().wait_replicated()
    cluster[1].kill()
    assert wait_until(lambda: [cost_ms(cluster[0].client, key) for key in keys], "every key has a primary") == expected


def test_a_tenant_can_optimize_hits(cluster):
    def objective():
        return next(tenant["objective"] for tenant in cluster.status()["tenants"] if tenant["name"] == "default")

    assert objective() == "origin-time"
    cluster[0].ctl("tenants", "update", "default", "--objective", "hits")
    assert objective() == "hits"


@from_releases("0.2.0")
def test_an_old_replica_accepts_keys_with_costs_and_its_models_still_load(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    model = add_model(old, 1)
    new = lab.node("server", join=old).start()
    wait_until(lambda: new.ctl("cluster", "wait") is not None, "the cluster has settled")
    assert missing_keys(new.client, 500) == 500
    fill(new.client, 500)
    for member in (old, new):
        refused = new.run("ctl", "--addr", address(member.grpc_port), "tenants", "update", "default", "--objective", "hits")
        assert refused.returncode and "upgrade" in refused.stderr

    new.stop()
    new.start()
    wait_until(lambda: new.ctl("cluster", "wait") is not None, "the cluster has settled")
    old.stop()
    old.binary = predis
    old.start()
    assert wait_until(lambda: missing_keys(old.client, 500) == 0, "every key is served")
    old.ctl("experiments", "start", model)
    old.ctl("experiments", "promote", model)
    assert models(old)[model]["status"] == "production"


@from_releases("0.2.1")
def test_the_models_and_the_costs_that_a_release_has_saved_load(lab, predis, old_predis):
    node = lab.node("server", binary=old_predis).start()
    model = add_model(node, 1)
    node.ctl("experiments", "start", model)
    node.ctl("experiments", "promote", model)
    fill(node.client, 500)
    node.client.get("report")
    true_ms = spend(ORIGIN_MS)
    node.client.set("report", "value")

    node.stop()
    node.binary = predis
    node.start()
    assert wait_until(lambda: missing_keys(node.client, 500) == 0, "every key is served")
    assert is_close(cost_ms(node.client, "report"), true_ms)
    assert models(node)[model]["status"] == "production"
    trace = node.log_path.with_name("trace-1.csv")
    node.run("replay", trace, "--cache-size", "10%", "--model", trace.with_suffix(".json")).check_returncode()


def test_the_console_and_the_metrics_show_where_the_time_goes(lab, browser):
    node = lab.node("server").start()
    ops = Ops(lab, node, "--cluster-name", "shop-prod").start()
    ops.wait_polls(2)
    true_s = 0
    for number in range(120):
        for key, milliseconds in ((f"report:{number}", 30), (f"user:{number}:name", 2)):
            node.client.get(key)
            true_s += spend(milliseconds) / 1e3
            node.client.set(key, "value")
            node.client.get(key)
    ops.wait_polls(3)

    assert node.samples("predis_measured_misses_total") == [240]
    for metric in ("predis_origin_spent_seconds_total", "predis_origin_saved_seconds_total"):
        assert 0.9 * true_s < sum(node.samples(metric)) < 2 * true_s
    origin = ops.api.json("/api/savings")["origin_time"]
    assert [pattern["pattern"] for pattern in origin["patterns"]] == ["report:*", "user:*:name"]
    assert sum(pattern["spent_s"] for pattern in origin["patterns"]) + origin["other_spent_s"] == pytest.approx(origin["spent_s"])
    visit(browser, f"{ops.url}/savings")
    assert figure(browser, "Misses of unknown cost") == pytest.approx(0, abs=0.01)
    assert figure(browser, "Origin time spent") == pytest.approx(sum(node.samples("predis_origin_spent_seconds_total")), rel=0.05)
    for text in ("Cluster shop-prod", "report:*", "Other keys", "command time, origin time.", "is extrapolated from the"):
        assert text in browser.inner_text("main")
    check_appearance(browser, "savings-origin")


def run_shop(port, *flags):
    command = [sys.executable, REPOSITORY / "examples/shop", "--addr", address(port), "--duration", "1", *flags]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"}
    return subprocess.run(command, capture_output=True, text=True, env=environment, check=False)


def test_the_example_shop_names_the_cause_of_a_wrong_address(lab, cluster):
    assert "cannot use the cache" in run_shop(lab.port()).stderr
    assert "pass --cluster" in run_shop(cluster[0].cluster_port).stderr
    assert '"cache_errors": 0' in run_shop(cluster[0].cluster_port, "--cluster", "--json").stdout
    assert cost_ms(cluster[0].client, "home:0") > 0


def test_the_example_shop_outlasts_its_duration_until_it_has_sent_enough_requests(standalone):
    flags = ["--json", "--rate", "100", "--every", "0.2", "--min-requests", "150"]
    requests = [json.loads(line)["requests"] for line in run_shop(standalone.port, *flags).stdout.splitlines()]
    assert sum(requests[:-1]) < 150 <= sum(requests)
