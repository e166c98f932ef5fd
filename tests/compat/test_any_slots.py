"""Commands, scripts and blocking commands whose keys are in several slots, at the proxy endpoint of a sharded cluster."""

import os
import socket
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from harness import wait_until
from harness.tools import REPOSITORY, require_program
from lab import encode
from types_lab import Client

from .test_cross_slot import one_key_per_node, transact

INCREMENT_ALL = "local counts = {} for i, key in ipairs(KEYS) do counts[i] = redis.call('INCR', key) end return counts"

# Writes its own key, and then one that it has not declared.
WRITE_THEN_LEAVE = "redis.call('INCR', KEYS[1]) return redis.call('INCR', ARGV[1])"


@pytest.fixture(scope="module")
def shared_cluster(module_lab):
    return module_lab.cluster()


@pytest.fixture
def nodes(shared_cluster):
    """An empty cluster, for tests that leave its nodes and settings alone."""
    shared_cluster[0].client.flushall()
    return shared_cluster


@pytest.fixture
def connection(nodes):
    with Client(nodes[0].port) as connection:
        yield connection


@pytest.fixture
def keys(nodes):
    return one_key_per_node(nodes)


def total(cluster, metric):
    return sum(value for node in cluster for value in node.samples(metric))


def hold_slot(node, key):
    """Locks a key's slot as a coordinator would, and returns the connection that holds it."""
    holder = Client(node.cluster_port)
    assert holder.call("PARTITION", "ACQUIRE", 100, "SLOTS", holder.call("CLUSTER", "KEYSLOT", key)) == 0
    return holder


def wait_until_blocked(node, count=1):
    wait_until(lambda: sum("b" in client["flags"] for client in node.client.client_list()) >= count, "the client is blocked")


@pytest.mark.quick
def test_commands_and_scripts_work_alone_and_in_a_transaction(connection, keys):
    a, b, c = keys
    replies = {
        ("SADD", a, 1, 2, 3): 3,
        ("SADD", b, 2, 3, 4): 3,
        ("SINTERSTORE", c, a, b): 2,
        ("SMOVE", a, c, 1): 1,
        ("PEXPIREAT", c, 4_000_000_000_123): 1,
        ("RENAME", c, a): "OK",
        ("PEXPIRETIME", a): 4_000_000_000_123,
        ("SORT", a, "BY", "absent:*", "DESC", "STORE", c): 3,
        ("LMOVE", c, b, "LEFT", "LEFT"): "WRONGTYPE Operation against a key holding the wrong kind of value",
        ("MSETNX", "new", 1, b, 1): 0,
        ("EVAL", "return redis.call('DEL', unpack(redis.call('KEYS', '*')))", 0): 3,
        ("EVAL", INCREMENT_ALL, 3, a, b, c): [1, 1, 1],
        ("EVAL", WRITE_THEN_LEAVE, 1, b, c): 2,
        ("DBSIZE",): 3,
        ("FLUSHDB",): "OK",
    }
    assert connection.pipeline(list(replies)) == list(replies.values())
    assert transact(connection, *replies) == list(replies.values())


@pytest.mark.quick
def test_an_empty_xpending_summary_ends_with_a_null_array_on_every_node(nodes, connection, keys):
    with socket.create_connection(("127.0.0.1", nodes[0].port)) as raw, raw.makefile("rb") as replies:
        for key in keys:
            connection.must("XGROUP", "CREATE", key, "group", 0, "MKSTREAM")
            raw.sendall(encode("XPENDING", key, "group"))
            assert [replies.readline().strip() for _ in range(5)] == [b"*4", b":0", b"$-1", b"$-1", b"*-1"]


@pytest.mark.slow
@pytest.mark.fixed_ports
@pytest.mark.timeout(1800)
def test_random_commands_get_the_replies_of_redis(predis):
    script = REPOSITORY / ".ci/acceptance/differential.py"
    subprocess.check_call([sys.executable, script, predis, "--any-slots", "--redis-server", require_program("redis-server")])


@pytest.mark.fixed_ports
def test_resp_compatibility_passes(nodes):
    if not (checkout := os.environ.get("RESP_COMPATIBILITY")):
        pytest.skip("needs a checkout of resp-compatibility in RESP_COMPATIBILITY")
    runner = [sys.executable, REPOSITORY / ".ci/acceptance/suites/compat.py", checkout, str(nodes[0].port), "standalone"]
    outcomes = [line for line in subprocess.check_output(runner, text=True).splitlines() if line.startswith('["')]
    failures = [line for line in outcomes if not line.endswith('""]')]
    print(f"{len(outcomes) - len(failures)} of {len(outcomes)} cases pass", *failures, sep="\n")
    assert len(outcomes) - len(failures) >= 345, failures


def test_keyspace_notifications_are_named_after_the_command(nodes, connection, keys):
    a, b, c = keys
    nodes[0].client.config_set("notify-keyspace-events", "EA")
    try:
        subscriber = nodes[0].client.pubsub(ignore_subscribe_messages=True)
        subscriber.psubscribe("__keyevent@0__:*")
        wait_until(
            lambda: all(node.client.config_get("notify-keyspace-events")["notify-keyspace-events"] for node in nodes), "set"
        )
        connection.pipeline([("SADD", a, 1), ("RENAME", a, b), ("SUNIONSTORE", c, a, b)])
        events = set()

        def has_all_events():
            if message := subscriber.get_message(timeout=0.1):
                events.add((message["channel"].rpartition(":")[2], message["data"]))
            return len(events) == 4

        wait_until(has_all_events, "all events have arrived")
        assert events == {("sadd", a), ("rename_from", a), ("rename_to", b), ("sunionstore", c)}
    finally:
        nodes[0].client.config_set("notify-keyspace-events", "")


def test_an_operand_above_the_limit_is_rejected_and_stays(connection, keys):
    a, b, _ = keys
    connection.must("SETRANGE", a, 65 << 20, "x")
    for command in (("RENAME", a, b), ("BITOP", "NOT", b, a)):
        assert "the limit is 67108864" in connection.call(*command)
    assert connection.pipeline([("STRLEN", a), ("EXISTS", b)]) == [(65 << 20) + 1, 0]


def test_the_keys_of_sort_patterns_are_limited(connection, keys):
    connection.must("RPUSH", keys[0], *range(1000))
    assert "the limit is" in connection.call("SORT_RO", keys[0], "GET", "x" * (1 << 20) + "*")
    assert "100000 keys at most" in connection.call("SORT_RO", keys[0], *["GET", "name:*"] * 101)


def test_a_tracking_client_gets_an_invalidation_for_an_undeclared_key(nodes, keys):
    a, b, c = keys
    with nodes[0].connect(protocol=3, single_connection_client=True) as client:
        invalidated = []
        client.client_tracking_on()
        client.connection._parser.set_invalidation_push_handler(lambda message: invalidated.extend(message[1]))
        client.eval("return redis.call('GET', ARGV[1])", 2, a, b, c)
        wait_until(lambda: client.ping() and c in invalidated, "the key is invalidated")


def test_a_blocked_pop_ignores_a_key_that_gets_another_type(nodes, connection, keys):
    connection.send(encode("BLPOP", *keys, 0))
    wait_until_blocked(nodes[0])
    nodes[0].client.set(keys[0], "text")
    nodes[0].client.rpush(keys[1], "job")
    assert connection.reply() == [keys[1].encode(), b"job"]


def test_a_move_does_not_copy_its_list(connection, keys):
    a, b, _ = keys
    connection.pipeline([("RPUSH", a, b"x" * (1 << 20))] * 70 + [("RPUSH", a, "last")])
    assert connection.pipeline([("RPOPLPUSH", a, b), ("LLEN", a), ("LLEN", b)]) == [b"last", 70, 1]


@pytest.mark.parametrize("entry", [0, 1])
def test_a_script_leaves_its_slot_on_any_node_and_in_any_database(nodes, keys, entry):
    a, _, c = keys
    with Client(nodes[entry].port) as connection:
        connection.must("SELECT", 3)
        assert [connection.call("EVAL", WRITE_THEN_LEAVE, 1, a, c) for _ in range(3)] == [1, 2, 3]
        assert transact(connection, ("GET", a), ("EVAL", WRITE_THEN_LEAVE, 1, a, c), ("GET", a)) == [b"3", 4, b"4"]
        connection.must("EVAL", "redis.call('SELECT', 0) return redis.call('SET', ARGV[1], 'first')", 1, a, c)
        assert connection.call("GET", c) == b"4"
    assert nodes[2].client.get(c) == "first"


def test_a_script_scans_all_keys(connection):
    connection.pipeline([("SET", f"key:{number}", 1) for number in range(3000)])
    script = """local cursor, count = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', 'key:1*', 'COUNT', 100)
            cursor = page[1]
            for _, key in ipairs(page[2]) do count = count + redis.call('DEL', key) end
        until cursor == '0'
        return {count, redis.call('DBSIZE'), redis.call('EXISTS', redis.call('RANDOMKEY'))}"""
    assert connection.call("EVAL", script, 0) == [1111, 1889, 1]


def test_a_function_works_across_slots(connection, keys):
    connection.must(
        "FUNCTION", "LOAD", "REPLACE", f"#!lua name=all\nredis.register_function('bump', function(KEYS) {INCREMENT_ALL} end)"
    )
    assert connection.call("FCALL", "bump", 3, *keys) == [1, 1, 1]
    assert "read-only" in connection.call("EVAL_RO", INCREMENT_ALL, 3, *keys)


def test_a_script_starts_again_if_it_has_not_written(nodes, connection, keys):
    a, _, c = keys
    restarts = total(nodes, "predis_crossslot_restarts_total")
    with hold_slot(nodes[2], c):
        assert connection.call("EVAL", "redis.call('GET', ARGV[1]) return redis.call('INCR', KEYS[1])", 1, a, c) == 1
    assert total(nodes, "predis_crossslot_restarts_total") == restarts + 1


def test_a_long_script_keeps_its_locks_and_can_be_killed(nodes, connection, keys):
    a, b, _ = keys
    connection.send(encode("EVAL", "redis.call('GET', KEYS[2]) while true do end", 2, a, b))
    with Client(nodes[0].port) as writer, ThreadPoolExecutor() as pool:
        wait_until(lambda: b"running_script" in (stats := writer.call("FUNCTION", "STATS")) and stats[1], "it runs")
        write = pool.submit(writer.call, "SET", b, 1)
        assert not wait([write], timeout=2.5).done
        assert nodes[2].client.script_kill()
        assert "killed" in connection.reply()
        assert write.result() == "OK"


def test_a_blocked_client_sees_no_intermediate_state(nodes, connection, keys):
    a, b, _ = keys
    with Client(nodes[1].port) as waiter:
        waiter.send(encode("BLPOP", b, 0))
        wait_until_blocked(nodes[1])
        script = "redis.call('RPUSH', KEYS[2], 'taken back', 'left') return redis.call('LPOP', KEYS[2])"
        assert connection.call("EVAL", script, 2, a, b) == b"taken back"
        assert waiter.reply() == [b.encode(), b"left"]


@pytest.mark.quick
@pytest.mark.parametrize("pushed", [0, 1, 2])
def test_a_blocked_command_is_served_from_any_node(nodes, connection, keys, pushed):
    key = keys[pushed]
    other = keys[pushed - 1]
    client = nodes[1].client
    entries = [[key.encode(), [[b"5-1", [b"field", b"value"]]]]]
    for prepare, command, write, expected in (
        ([], ("BRPOP", *keys, 0), ("RPUSH", key, "job"), [key.encode(), b"job"]),
        ([], ("BZMPOP", 0, 3, *keys, "MIN"), ("ZADD", key, 1, "job"), [key.encode(), [[b"job", b"1"]]]),
        ([], ("BLMOVE", key, other, "LEFT", "LEFT", 0), ("RPUSH", key, "job"), b"job"),
        (
            [("XADD", key, "1-1", "a", "b")],
            ("XREAD", "BLOCK", 0, "STREAMS", *keys, *"$$$"),
            ("XADD", key, "5-1", "field", "value"),
            entries,
        ),
        (
            [("XGROUP", "CREATE", stream, "group", 0, "MKSTREAM") for stream in keys],
            ("XREADGROUP", "GROUP", "group", "me", "BLOCK", 0, "STREAMS", *keys, *">>>"),
            ("XADD", key, "5-1", "field", "value"),
            entries,
        ),
    ):
        connection.pipeline([("DEL", *keys), *prepare])
        connection.send(encode(*command))
        wait_until_blocked(nodes[0])
        client.execute_command(*write)
        assert connection.reply() == expected


def test_keys_with_elements_are_served_in_their_order_and_a_wait_ends(nodes, connection, keys):
    a, b, c = keys
    connection.pipeline([("RPUSH", a, 1), ("RPUSH", b, 2)])
    assert connection.pipeline([("BLPOP", c, b, a, 0.05)] * 3) == [[b.encode(), b"2"], [a.encode(), b"1"], None]
    client_id = connection.call("CLIENT", "ID")
    connection.send(encode("BLPOP", *keys, 0))
    wait_until_blocked(nodes[0])
    assert nodes[0].client.client_unblock(client_id)
    assert connection.reply() is None


def test_a_client_that_has_left_takes_no_element(nodes, connection, keys):
    with Client(nodes[1].port) as waiter:
        waiter.send(encode("BLPOP", *keys, 0))
        wait_until_blocked(nodes[1])
    wait_until(lambda: all("b" not in client["flags"] for client in nodes[1].client.client_list()), "it is gone")
    connection.must("RPUSH", keys[2], "job")
    assert connection.call("BLPOP", *keys, 1) == [keys[2].encode(), b"job"]


def test_each_element_goes_to_one_client_during_a_drain(cluster):
    keys = one_key_per_node(cluster)
    count = 3000

    def consume(node):
        taken = []
        with Client(node.port, timeout_s=90) as connection:
            while (element := connection.call("BLPOP", *keys, 0)[1]) != b"stop":
                taken.append(int(element))
        return taken

    with ThreadPoolExecutor(9) as pool:
        consumers = [pool.submit(consume, cluster[index % 2]) for index in range(8)]
        drain = pool.submit(cluster[0].ctl, "cluster", "drain", cluster[2].name)
        for number in range(count):
            cluster[0].client.rpush(keys[number % 3], number)
        drain.result()
        cluster[0].client.rpush(keys[2], *["stop"] * 8)
    assert sorted(number for consumer in consumers for number in consumer.result()) == list(range(count))


def test_scripts_that_have_written_get_their_locks_during_a_drain(cluster):
    counters = [f"counter:{number}" for number in range(300)]
    with Client(cluster[0].port, timeout_s=90) as connection, ThreadPoolExecutor() as pool:
        drain = pool.submit(cluster[0].ctl, "cluster", "drain", cluster[2].name)
        rounds = 0
        while not drain.done():
            rounds += 1
            assert [connection.call("EVAL", WRITE_THEN_LEAVE, 1, "calls", key) for key in counters] == [rounds] * len(counters)
        drain.result()


def test_a_blocked_client_outlasts_a_failover(cluster):
    keys = one_key_per_node(cluster)
    with Client(cluster[0].port, timeout_s=90) as connection:
        connection.send(encode("BLPOP", *keys, 0))
        wait_until_blocked(cluster[0])
        cluster[2].kill()
        wait_until(lambda: cluster[1].client.rpush(keys[2], "job"), "the key has a new primary")
        assert connection.reply() == [keys[2].encode(), b"job"]


def test_a_move_waits_for_the_destinations_replica(cluster):
    source = cluster.keys_on(cluster[0], cluster[1])[0]
    destination = cluster.keys_on(cluster[1], cluster[2])[0]
    cluster[0].client.rpush(source, "job")
    with Client(cluster[0].port, timeout_s=90) as connection, ThreadPoolExecutor() as pool, cluster[2].paused():
        move = pool.submit(connection.call, "RPOPLPUSH", source, destination)
        assert not wait([move], timeout=0.3).done
        # This read would break the lock if that expired during the wait.
        assert cluster[1].client.llen(destination) == 1
        assert move.result() == b"job"
        assert connection.pipeline([("LLEN", source), ("LLEN", destination)]) == [0, 1]


def test_scripts_with_undeclared_keys_are_isolated(nodes):
    accounts = [f"account:{number}" for number in range(8)]
    transfer = "local to = redis.call('GET', ARGV[1]) or 0 redis.call('DECRBY', KEYS[1], 7) redis.call('SET', ARGV[1], to + 7)"
    audit = (
        "local sum = 0 for _, key in ipairs(redis.call('KEYS', 'account:*')) do sum = sum + redis.call('GET', key) end return sum"
    )
    stop = threading.Event()

    def run(index):
        with Client(nodes[index % 3].port, timeout_s=90) as connection:
            rounds = 0
            while not stop.is_set():
                rounds += 1
                assert connection.call("EVAL", transfer, 1, accounts[index], accounts[(index + 1 + rounds % 7) % 8]) is None
                if rounds % 20 == 0:
                    assert connection.call("EVAL", audit, 0) == 0
            return rounds

    with ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(run, index) for index in range(8)]
        wait(clients, timeout=5, return_when="FIRST_EXCEPTION")
        stop.set()
    assert all(client.result() for client in clients)
    assert sum(int(balance) for balance in nodes[0].client.mget(accounts)) == 0


def test_a_full_node_rejects_the_first_write_and_nothing_is_lost(lab):
    cluster = lab.cluster("--memory", "16mb", bootstrap_flags=("--policy", "noeviction", "--replication-factor", "1"))
    a, b, _ = one_key_per_node(cluster)
    with Client(cluster[0].port) as connection:
        connection.must("RPUSH", a, b"x" * (1 << 20))
        for size in (1 << 20, 1 << 12, 16):
            number = 0
            while connection.call("SET", f"{{{b}}}:{size}:{number}", b"x" * size) == "OK":
                number += 1
        assert connection.call("RENAME", a, b).startswith("OOM")
        assert connection.call("RPOPLPUSH", a, b).startswith("OOM")
        assert connection.call("EVAL", INCREMENT_ALL, 2, f"{{{a}}}:counter", b).startswith("OOM")
        assert connection.pipeline([("LLEN", a), ("EXISTS", b, f"{{{a}}}:counter")]) == [1, 0]


def test_acl_rules_apply_to_the_command_and_not_to_its_steps(cluster):
    admin = cluster[0].create_user("root", "--role", "admin")
    rules = ["on", ">secret", "~app:*", "+set", "+rename", "+eval", "+incr"]
    cluster[0].connect(**admin).execute_command("ACL", "SETUSER", "app", *rules)
    for node in cluster:
        with Client(node.port) as connection:
            wait_until(lambda: connection.call("AUTH", "app", "secret") == "OK", "the user exists")
            assert connection.pipeline([("SET", "app:1", 1), ("RENAME", "app:1", "app:2")]) == ["OK", "OK"]
            assert connection.call("RENAME", "app:2", "other").startswith("NOPERM")
            assert connection.call("EVAL", WRITE_THEN_LEAVE, 1, "app:1", "app:2") == 2
            for undeclared in ("redis.call('INCR', 'other')", "redis.call('KEYS', '*')"):
                assert "ACL failure" in connection.call("EVAL", f"redis.call('INCR', 'app:2') {undeclared}", 1, "app:1")
        with Client(node.port) as connection:
            connection.must("AUTH", admin["username"], admin["password"])
            assert connection.call("EVAL", WRITE_THEN_LEAVE, 1, "one", f"two:{node.name}") == 1


@pytest.mark.parametrize("flags", [("--cross-slot", "off"), ("--ack", "quorum")])
def test_a_tenant_setting_or_quorum_brings_crossslot_back(cluster, flags):
    a, b, _ = one_key_per_node(cluster)
    with Client(cluster[0].cluster_port) as connection:
        assert connection.call("RENAME", a, b).startswith("CROSSSLOT")
        assert "same slot" in connection.call("EVAL", WRITE_THEN_LEAVE, 1, a, b)
    cluster[0].ctl("tenants", "update", "default", *flags)
    with Client(cluster[0].port) as connection:
        wait_until(lambda: connection.call("SUNION", "x", "y") != [], "the setting applies")
        assert connection.call("RENAME", a, b).startswith("CROSSSLOT")
        assert "same slot" in connection.call("EVAL", WRITE_THEN_LEAVE, 1, a, b)


def test_migrate_moves_keys_of_several_slots(connection, keys, peer):
    connection.must("MSET", *(word for key in keys for word in (key, 1)))
    assert connection.call("MIGRATE", "127.0.0.1", peer.port, "", 0, 5000, "KEYS", *keys, "absent") == "OK"
    assert (connection.call("EXISTS", *keys), peer.client.exists(*keys)) == (0, 3)


def test_latency_of_a_script_in_one_slot_and_on_two_nodes(nodes, connection, keys):
    """Prints the figures of docs/concepts/cross-slot.md."""
    sha = connection.call("SCRIPT", "LOAD", INCREMENT_ALL)
    kinds = {f"one slot on {node.name}": (key, key) for node, key in zip(nodes, keys, strict=True)}
    kinds |= {f"on {nodes[first].name} and {nodes[first - 1].name}": (keys[first], keys[first - 1]) for first in range(3)}
    times = {kind: [] for kind in kinds}
    for _ in range(2000):
        for kind, names in kinds.items():
            began = time.perf_counter()
            assert len(connection.call("EVALSHA", sha, 2, *names)) == 2
            times[kind].append(time.perf_counter() - began)
    medians = [statistics.median(samples) for samples in times.values()]
    for kind, median in zip(kinds, medians, strict=True):
        print(f"{kind}: {median * 1e6:.0f} us")
    print(f"ratio of the means: {sum(medians[3:]) / sum(medians[:3]):.2f}")
