"""A script across slots that has started finishes: through conflicts, stops and upgrades, and without stopping other clients."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from itertools import pairwise

import pytest
import redis

from durability.background import repeating
from harness import wait_until
from harness.keys import partition_of
from lab import encode
from types_lab import Client

from .test_any_slots import WRITE_THEN_LEAVE, total, wait_until_blocked
from .test_cross_slot import one_key_per_node, transact

OPERATIONS = "predis_crossslot_operations_total"
RESTARTS = "predis_crossslot_restarts_total"
INCREMENT_UNDECLARED = "for _, key in ipairs(ARGV) do redis.call('INCR', key) end"
# Keeps a script running until another client subscribes to `go`. It makes no call on keys meanwhile.
UNTIL_GO = "while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end"


@contextmanager
def holding(node, key):
    """Holds a key's lock as the oldest transaction would, and yields its connection."""
    with Client(node.cluster_port) as holder:
        holder.must("PARTITION", "ACQUIRE", 100, "AGE", 1, "KEY", key)
        yield holder


@contextmanager
def running(node, script, *arguments, **credentials):
    """Keeps a script at its UNTIL_GO for the duration of the block, and yields its future."""
    with ThreadPoolExecutor() as pool, Client(node.port) as signal:
        signal.must("PING")
        reply = pool.submit(node.connect(**credentials).eval, script, *arguments)
        wait_until(lambda: "cmdstat_pubsub|numsub" in node.client.info("commandstats"), "the script runs")
        try:
            yield reply
        finally:
            signal.call("SUBSCRIBE", "go")
            reply.result()


@pytest.mark.quick
@pytest.mark.parametrize("declared", [1, 2], ids=["begins in one slot", "begins across slots"])
def test_a_transaction_that_gives_way_leaves_no_trace_and_then_runs_once(cluster, declared):
    a, b, c = one_key_per_node(cluster)
    client = cluster[1].client
    client.config_set("notify-keyspace-events", "El")
    script = """local receivers = redis.call('PUBLISH', 'news', redis.call('INCR', KEYS[1]))
        return {receivers, redis.call('RPUSH', ARGV[1], 'job'), redis.call('INCR', ARGV[2])}"""
    with ExitStack() as stack:
        connection, waiter, subscriber = (stack.enter_context(Client(node.port)) for node in cluster)
        pool = stack.enter_context(ThreadPoolExecutor())
        subscriber.call("PSUBSCRIBE", "*")
        waiter.send(encode("BLPOP", b, 0))
        wait_until_blocked(cluster[1])
        connection.must("WATCH", a)
        with holding(cluster[2], c):
            reply = pool.submit(transact, connection, ("INCR", a), ("EVAL", script, declared, *[a, b][:declared], b, c))
            wait_until(lambda: "cmdstat_rpush" in cluster[0].client.info("commandstats"), "the script has written")
            assert (client.get(a), client.llen(b), reply.done()) == (None, 0, False)
            client.publish("news", "nothing yet")
            assert subscriber.reply()[3] == b"nothing yet"
        assert reply.result() == [1, [1, 1, 1]]
        assert waiter.reply() == [b.encode(), b"job"]
        assert sorted(subscriber.reply()[2] for _ in range(3)) == [b"__keyevent@0__:lpop", b"__keyevent@0__:rpush", b"news"]
    assert (client.mget(a, c), total(cluster, RESTARTS)) == (["2", "1"], 1)


@pytest.mark.parametrize("shares_keys", [False, True])
def test_scripts_that_lock_in_any_order_all_run_once(cluster, shares_keys):
    def run(index):
        keys = [f"{{{slot}}}{'' if shares_keys else index}" for slot in range(12)]
        client = cluster[index % 3].connect()
        rng = random.Random(index)
        for _ in range(100):
            rng.shuffle(keys)
            client.eval(INCREMENT_UNDECLARED, 1, keys[0], *keys)
        return keys

    with ThreadPoolExecutor(6) as pool:
        keys = [key for own in pool.map(run, range(6)) for key in own]
    assert (total(cluster, RESTARTS) > 0) == shares_keys
    counts = cluster[0].client.mget(keys)
    assert set(counts) == {"600" if shares_keys else "100"}
    cluster.wait_replicated()
    cluster[2].kill()
    assert wait_until(lambda: cluster[0].client.mget(keys), "the replicas serve the keys") == counts


@pytest.mark.parametrize(
    ("endpoint", "command"),
    [
        ("port", ("EVAL", WRITE_THEN_LEAVE, 1, "{a}count", "{a}1")),
        ("cluster_port", ("EVAL", WRITE_THEN_LEAVE, 1, "{a}count", "{a}1")),
        ("port", ("SORT", "{a}list", "GET", "{a}*")),
    ],
)
def test_what_reaches_an_undeclared_key_of_its_slot_waits_for_that_key(cluster, endpoint, command):
    node = cluster.primary_of("a")
    node.client.rpush("{a}list", 1)
    with Client(getattr(node, endpoint)) as connection, ThreadPoolExecutor() as pool, holding(node, "{a}1") as holder:
        reply = pool.submit(connection.call, *command)
        assert node.client.eval(WRITE_THEN_LEAVE, 1, "{a}2", "{a}3") == 1
        assert not wait([reply], timeout=0.5).done
        holder.must("PARTITION", "UNLOCK")
        assert reply.result() in (1, [None])


@pytest.mark.parametrize("declares_all_keys", [False, True])
def test_no_script_starves_while_many_compete_for_one_key(cluster, declares_all_keys):
    """As in a job queue, all scripts declare the same key. If it is the only one, they are forwarded to its primary."""
    clients, total_runs = 32, 800
    keys = one_key_per_node(cluster)
    script = "for i = 1, 60 do redis.call('GET', ARGV[i % #ARGV + 1]) end return redis.call('INCR', KEYS[1])"
    declared = ["runs", *keys] if declares_all_keys else ["runs"]

    def compete(number):
        """Returns the most scripts that have run between two of this client's."""
        client = cluster[number % 3].connect()
        runs = [0]
        while runs[-1] < total_runs:
            runs.append(client.eval(script, len(declared), *declared, *keys))
        return max(later - earlier for earlier, later in pairwise(runs))

    operations = total(cluster, OPERATIONS)
    with ThreadPoolExecutor(clients) as pool:
        longest_waits = sorted(pool.map(compete, range(clients)))
    print(longest_waits)
    assert longest_waits[-1] <= 4 * clients
    # A script that is sent again on a connection of its own counts once.
    assert total(cluster, OPERATIONS) - operations == int(cluster[0].connect().get("runs"))


def test_a_woken_move_waits_for_its_destination(cluster):
    node = cluster.primary_of("a")
    with ThreadPoolExecutor() as pool:
        move = pool.submit(node.connect().blmove, "{a}from", "{a}to", 30)
        wait_until_blocked(node)
        with holding(node, "{a}to"):
            node.client.rpush("{a}from", "job")
            assert node.client.llen("{a}from") == 1
        assert move.result() == "job"


@pytest.mark.parametrize(
    "find",
    [
        "cursor, keys = unpack(redis.call('SCAN', cursor, 'MATCH', '*:old:*'))",
        "keys = redis.call('KEYS', 'site:old:*')",
    ],
    ids=["SCAN", "KEYS"],
)
def test_a_script_that_deletes_by_pattern_leaves_other_keys_free(cluster, find):
    client = cluster[1].client
    client.mset({f"site:old:{number}": 1 for number in range(5000)})
    script = f"""local cursor, keys = '0', nil
        repeat {find} for _, key in ipairs(keys) do redis.call('DEL', key) end until cursor == '0' {UNTIL_GO}"""
    with running(cluster[0], script, 0) as reply:
        for number in range(100):
            assert client.incr(f"site:new:{number}") == 1
            assert client.eval("return redis.call('INCR', KEYS[1])", 1, f"site:new:{number}") == 2
        assert not reply.done()
    assert client.dbsize() == 100


def test_a_script_sees_its_own_batched_deletions_and_keeps_them_after_its_error(cluster):
    client = cluster[0].client
    client.mset({f"key:{number}": 1 for number in range(1000)})
    delete = "local keys, sum = redis.call('KEYS', 'key:*'), 0 for i = 1, 300 do sum = sum + redis.call('DEL', keys[i]) end"
    assert client.eval(f"{delete} return {{sum, redis.call('DEL', keys[300]), redis.call('DBSIZE')}}", 0) == [300, 0, 700]
    assert client.eval(f"{delete} redis.call('SELECT', 1) return redis.call('DEL', keys[301])", 0) == 0
    with pytest.raises(redis.ResponseError, match="its own"):
        client.eval(f"{delete} error('its own')", 0)
    assert client.dbsize() == 100


def test_a_script_that_rewrites_one_key_evicts_nothing(lab):
    cluster = lab.cluster("--memory", "16mb")
    client = cluster[0].client
    client.mset({f"other:{number}": "x" * 4000 for number in range(1000)})
    client.eval("for _ = 1, 300 do redis.call('SET', 'scratch', ARGV[1]) end", 0, "x" * 200_000)
    assert client.dbsize() == 1001


@pytest.mark.parametrize("victims", [[0], [1], [0, 1, 2]], ids=["coordinator", "participant", "all"])
def test_a_stop_waits_for_a_script_that_outlasts_its_time_limits(cluster, victims):
    keys = one_key_per_node(cluster)
    with running(cluster[0], f"{INCREMENT_UNDECLARED} {UNTIL_GO} {INCREMENT_UNDECLARED}", 0, *keys):
        for index in victims:
            cluster[index].process.terminate()
        time.sleep(13)
    for index in victims:
        assert cluster[index].process.wait(60) == 0
    for index in victims:
        cluster[index].spawn()
    assert wait_until(lambda: cluster[2].client.mget(keys), "the keys are served") == ["2"] * 3


def test_a_drain_waits_for_a_script_and_moves_the_keys_that_it_needs_later(cluster):
    early, late = cluster.keys_on(cluster[1])[0], [f"late:{number}" for number in range(50)]
    script = f"redis.call('INCR', KEYS[1]) {UNTIL_GO} {INCREMENT_UNDECLARED}"
    with ThreadPoolExecutor() as pool, running(cluster[0], script, 2, early, "unused", early, *late):
        drain = pool.submit(cluster[0].ctl, "cluster", "drain", cluster[1].name)
        assert not wait([drain], timeout=8).done
    drain.result()
    assert cluster[0].client.mget(early, *late) == ["2"] + ["1"] * 50


def test_killing_and_pausing_the_clients_of_another_node_lets_a_script_finish(cluster):
    keys = one_key_per_node(cluster)
    with running(cluster[0], f"{INCREMENT_UNDECLARED} {UNTIL_GO} {INCREMENT_UNDECLARED}", 0, *keys):
        cluster[1].client.client_kill_filter(_type="normal")
        cluster[2].connect(port=cluster[2].cluster_port).client_pause(10_000)
    assert wait_until(lambda: cluster[0].client.mget(keys), "the pause is over") == ["2"] * 3


def test_the_idle_timeout_closes_no_connection_between_nodes(cluster):
    keys = one_key_per_node(cluster)
    cluster[0].client.eval(INCREMENT_UNDECLARED, 0, *keys)

    def proxy_connections():
        return {client["id"] for client in cluster[1].client.client_list() if client["lib-name"].startswith("predis-proxy")}

    pooled = proxy_connections()
    with Client(cluster[1].cluster_port) as idle:
        idle_id = idle.call("CLIENT", "ID")
        cluster[1].client.config_set("timeout", 1)
        wait_until(lambda: not cluster[1].client.client_list(client_id=[str(idle_id)]), "an idle client is closed")
    assert pooled and pooled <= proxy_connections()


@pytest.mark.parametrize(
    ("change", "expected"),
    [(("SETUSER", "app", "-incr"), "2"), (("SETUSER", "app", "resetkeys", "off"), "2"), (("DELUSER", "app"), None)],
    ids=["command", "keys", "user"],
)
@pytest.mark.parametrize(
    "rest", [INCREMENT_UNDECLARED, "redis.call('MSET', ARGV[1], 2, ARGV[2], 2, ARGV[3], 2)"], ids=["INCR", "MSET"]
)
def test_changing_its_user_leaves_no_script_half_done(cluster, change, expected, rest):
    keys = one_key_per_node(cluster)
    cluster[0].client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-flushall")
    script = f"{INCREMENT_UNDECLARED} {UNTIL_GO} {rest}"
    with suppress(redis.ConnectionError), running(cluster[0], script, 0, *keys, username="app", password="secret"):
        cluster[0].client.execute_command("ACL", *change)
    assert cluster[0].client.mget(keys) == [expected] * 3


def test_a_script_in_standalone_mode_keeps_its_permissions(lab):
    node = lab.standalone()
    node.client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-flushall")
    with running(
        node, f"{INCREMENT_UNDECLARED} {UNTIL_GO} {INCREMENT_UNDECLARED}", 1, "key", "key", username="app", password="secret"
    ):
        node.client.execute_command("ACL", "SETUSER", "app", "-incr")
    assert node.client.get("key") == "2"


def test_a_removed_user_can_only_release_its_locks(cluster):
    node = cluster.primary_of("a")
    node.client.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all")
    partition = partition_of("a", cluster.status()["partition_count"])
    read = ("PARTITION", "CALL", 0, "FORCE", "", 5, partition, 0, 2, "STRLEN", "a")
    with Client(node.cluster_port) as holder:
        holder.must("AUTH", "app", "secret")
        holder.must("CLIENT", "SETINFO", "LIB-NAME", "predis-proxy-exclusive")
        holder.must("PARTITION", "ACQUIRE", 100, "AGE", 1, "KEY", "a")
        assert holder.call(*read) == [0]
        node.client.execute_command("ACL", "DELUSER", "app")
        for command in [read, ("GET", "{a}b"), ("PARTITION", "ACQUIRE", 100, "AGE", 1, "KEY", "{a}b")]:
            assert "NOPERM" in str(holder.call(*command))
        holder.must("PARTITION", "UNLOCK", "UNDO")
        wait_until(lambda: all(client["user"] != "app" for client in node.client.client_list()), "the connection is closed")


def test_a_stopping_proxy_hands_out_no_job_that_its_worker_cannot_record(cluster):
    cluster[0].client.rpush("jobs", *range(5000))
    worker = cluster[1].connect()
    with suppress(redis.ConnectionError):
        while True:
            popped = worker.blpop(["urgent", "jobs"], 0.01)
            assert popped, "a pop that is held must not look like an empty queue"
            if popped[1] == "10":
                cluster[1].process.terminate()
            time.sleep(0.05)
            worker.rpush("taken", popped[1])
    assert cluster[0].client.llen("jobs") + cluster[0].client.llen("taken") == 5000


def restart_under_scripts(cluster, binary):
    """Restarts each node with a binary. The clients reconnect as soon as its port is open."""
    stop = threading.Event()

    def run(index):
        keys = [f"client{index}:{number}" for number in range(8)]
        client = cluster[index % 3].connect()
        acknowledged = 0
        while not stop.wait(0.002):
            with suppress(redis.RedisError):
                client.eval(INCREMENT_UNDECLARED, index % 2 + 1, *keys[: index % 2 + 1], *keys)
                acknowledged += 1
        return acknowledged, keys

    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(run, index) for index in range(6)]
        try:
            for node in reversed(cluster):
                node.stop()
                node.binary = binary
                node.start()
                cluster.settle()
        finally:
            stop.set()
    for acknowledged, keys in (client.result() for client in clients):
        assert acknowledged and cluster[0].client.mget(keys) == [str(acknowledged)] * len(keys)


def test_a_rolling_restart_cuts_no_script_short(cluster, predis):
    restart_under_scripts(cluster, predis)


def test_a_clean_stop_fails_no_script_at_another_nodes_proxy(cluster):
    errors = []

    def caller(index):
        client = cluster[0].connect()

        def call():
            try:
                client.eval(INCREMENT_UNDECLARED, 1, f"client{index}:0", *(f"client{index}:{number}" for number in range(6)))
            except redis.RedisError as error:
                errors.append(error)

        return call

    with repeating(*map(caller, range(24)), interval=0):
        for node in cluster[1:] * 3:
            node.stop()
            node.start()
            cluster.settle()
    assert not errors


@pytest.mark.parametrize("departure", ["stop", "drain"])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_script_that_waits_for_a_lock_follows_its_partition(cluster, in_transaction, departure):
    locked, declared, other = one_key_per_node(cluster)
    commands = cluster[0].connect().pipeline(transaction=in_transaction)
    commands.incr(declared).eval(INCREMENT_UNDECLARED, 1, declared, locked)
    with ThreadPoolExecutor() as pool:
        with running(cluster[0], UNTIL_GO, 2, locked, other):
            reply = pool.submit(commands.execute)
            # A proxy abandons only those calls to a node that is down that have lasted for a second.
            assert not wait([reply], timeout=1).done
            if departure == "stop":
                cluster[1].stop()
            else:
                cluster[0].ctl("cluster", "drain", cluster[1].name)
                wait_until(lambda: cluster.primary_of(declared) is not cluster[1], "the partition has moved")
                # It abandons its calls to a former primary within two seconds.
                assert not wait([reply], timeout=2.5).done
        assert reply.result() == [1, None]
    assert cluster[0].client.mget(locked, declared) == ["1", "1"]


@pytest.mark.upgrade
def test_a_cluster_is_upgraded_while_scripts_run(lab, old_predis, predis):
    restart_under_scripts(lab.cluster(binary=old_predis), predis)


@pytest.mark.parametrize("limit", ["node", "tenant"])
def test_internal_connections_leave_the_limit_to_clients(lab, limit):
    cluster = lab.cluster(*(["--max-clients", 50] if limit == "node" else []))
    if limit == "tenant":
        cluster[0].ctl("tenants", "update", "default", "--max-connections", 50)
    keys = one_key_per_node(cluster)
    with ExitStack() as stack:
        workers = [stack.enter_context(Client(node.port)) for node in cluster for _ in range(40)]
        for worker in workers:
            worker.send(encode("BLPOP", *keys, 0))
        for node in cluster:
            wait_until_blocked(node, 40)
            replies = [stack.enter_context(Client(node.cluster_port)).call("PING") for _ in range(11)]
            assert replies[:5] == ["PONG"] * 5 and replies[-1] != "PONG"
        cluster[0].client.rpush(keys[2], *range(len(workers)))
        assert sorted(int(worker.reply()[1]) for worker in workers) == list(range(len(workers)))


def test_the_log_names_a_costly_script_and_its_hash_tag(cluster):
    node = cluster[0]
    sha = node.client.script_load(INCREMENT_UNDECLARED)
    keys = [f"bull:mail:{number}" for number in range(500)]
    advice = "Change the key prefix bull:mail: to the hash tag {bull:mail}:"
    wait_until(lambda: node.client.evalsha(sha, 0, *keys) or advice in node.log(), "the script is reported", interval=0)
    assert sha in node.log() and node.samples("predis_crossslot_costly_scripts") == [1]
