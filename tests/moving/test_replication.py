"""Redis replicas of a standalone server, a standalone server as the replica of a Redis, and MIGRATE."""

import socket
import subprocess
import threading
from contextlib import suppress

import pytest
import redis

from harness import assert_stays, fill, missing_keys, wait_until
from lab import encode

from .peers import BOTH, Certificates, Server, check_rdb, follow, tool, wait_caught_up, wait_linked
from .test_files import rdb, strings
from .workload import Workload, assert_same, contents


def replication(server):
    return server.client.info("replication")


@BOTH
@pytest.mark.parametrize("option", ["--rdb", "--functions-rdb"])
def test_the_command_line_client_downloads_a_valid_file(lab, flavor, option):
    node = lab.standalone("--requirepass", "hush", "--rdb-dialect", flavor)
    node.client = node.connect(password="hush")
    fill(node.client, 1000)
    node.client.function_load("#!lua name=lib\nredis.register_function('f', function() return 7 end)")
    (volume := lab.directory / "volume").mkdir()
    command = [tool(flavor, "cli"), "-p", str(node.port), "-a", "hush", option, volume / "dump.rdb"]
    subprocess.run(command, check=True, capture_output=True)
    check_rdb(flavor, volume / "dump.rdb")
    peer = Server(lab, flavor, directory=volume)
    assert (peer.client.dbsize(), peer.client.fcall("f", 0)) == (1000 if option == "--rdb" else 0, 7)


@pytest.mark.quick
def test_a_replica_that_does_not_read_is_dropped_and_delays_no_writer(lab):
    node = lab.standalone("--client-output-buffer-limit", "replica 4mb 0 0")
    with socket.create_connection(("127.0.0.1", node.port)) as stalled:
        stalled.sendall(encode("PSYNC", "?", "-1"))
        wait_until(lambda: replication(node)["connected_slaves"] == 1, "the replica is listed")
        for _ in range(10):
            fill(node.client, 400, size=10_000)
        wait_until(lambda: replication(node)["connected_slaves"] == 0, "the replica is dropped")
    assert node.client.wait(1, 10) == 0


def test_a_redis_replica_follows_flushes_and_swaps_and_returns_after_a_restart(lab, standalone):
    replica = Server(lab, "redis")
    follow(replica, standalone)
    for command in ["SWAPDB 0 3", "FLUSHDB", "FLUSHALL", "FUNCTION FLUSH"]:
        Workload().write(standalone)
        standalone.client.execute_command(*command.split())
        Workload(2).write(standalone)
        wait_caught_up(replica, standalone)
        assert_same(contents(standalone), contents(replica))
    standalone.stop()
    wait_caught_up(replica, standalone.start())
    assert_same(contents(standalone), contents(replica))


def test_a_redis_follows_a_predis_replica_through_a_failover(lab):
    primary, second, third = nodes = lab.cluster(mode="standalone")
    replica = Server(lab, "redis")
    workload = Workload()
    with workload.running(primary):
        follow(replica, third)
    nodes.wait_replicated()
    primary.kill()
    second.wait_writable()
    workload.write(second)
    wait_caught_up(replica, second)
    assert_same(contents(second), contents(replica))


@pytest.mark.quick
def test_only_admins_may_replicate_or_migrate_and_only_their_own_tenant(standalone):
    standalone.client.set("secret", 1)
    standalone.ctl("tenants", "create", "shop", "--placement", "colocated")
    writer = standalone.connect(**standalone.create_user("ann", "--role", "read_write"))
    for command in ["SYNC", "PSYNC ? -1", "REPLICAOF NO ONE", f"MIGRATE 127.0.0.1 {standalone.port} secret 1 100"]:
        with pytest.raises(redis.exceptions.NoPermissionError):
            writer.execute_command(*command.split())
    login = standalone.create_user("bob", "--tenant", "shop", "--role", "admin")
    standalone.connect(**login).set("cart", 1)
    with pytest.raises(redis.exceptions.NoPermissionError):
        standalone.connect(**login).replicaof("NO", "ONE")
    with socket.create_connection(("127.0.0.1", standalone.port), 60) as connection, connection.makefile("rb") as replies:
        connection.sendall(encode("AUTH", *login.values()) + encode("SYNC"))
        size = next(int(line[1:]) for line in replies if line.startswith(b"$"))
        snapshot = replies.read(size)
    assert b"cart" in snapshot and b"secret" not in snapshot


def test_a_follower_is_read_only_reconnects_and_can_be_promoted(lab):
    source = Server(lab, "redis", "--requirepass", "hush", password="hush")
    fill(source.client, 1000)
    node = lab.standalone("--replicaof", "127.0.0.1", source.port)
    wait_until(lambda: "masterauth" in replication(node).get("master_link_error", ""), "INFO names the cause")
    node.client.config_set("masterauth", "hush")
    wait_caught_up(node, source)
    assert node.client.role()[:4] == ["slave", "127.0.0.1", source.port, "connected"]
    assert replication(source)["slave0"]["port"] == node.port
    for write in [lambda: node.client.set("a", 1), node.client.flushall, lambda: node.client.eval("redis.call('del','a')", 0)]:
        with pytest.raises(redis.ResponseError, match="read only replica"):
            write()

    source.client.client_kill_filter(_type="replica")
    wait_caught_up(node, source)
    assert (source.client.info()["sync_full"], source.client.info()["sync_partial_ok"]) == (1, 1)
    source.client.set("a", 1)
    assert source.client.wait(1, 10_000) == 1 and node.client.get("a") == "1"

    source.stop()
    wait_until(lambda: replication(node)["master_link_status"] == "down", "the link is down")
    assert missing_keys(node.client, 1000) == 0
    source = Server(lab, "redis", "--requirepass", "hush", directory=source.directory, port=source.port, password="hush")
    wait_caught_up(node, source)
    assert node.client.replicaof("NO", "ONE")
    assert node.client.set("a", "own") and node.client.role()[0] == "master"
    source.client.set("a", "late")
    assert_stays(lambda: node.client.get("a") == "own", "the link has ended", 1)
    assert "hush" not in node.log()


def test_a_key_that_the_source_keeps_alive_survives_a_lag(lab, standalone):
    source = Server(lab, "redis")
    follow(standalone, source)
    source.client.set("a", 1, px=1500)
    wait_caught_up(standalone, source)
    with standalone.paused():
        source.client.persist("a")
        source.client.incr("a")
        assert_stays(lambda: source.client.exists("a"), "the key stays", 2)
    wait_caught_up(standalone, source)
    assert standalone.client.get("a") == "2"


def test_a_new_primary_resumes_following(lab):
    source = Server(lab, "redis")
    primary, second, third = lab.cluster(mode="standalone")
    with Workload().running(source):
        follow(third, source)
        primary.kill()
        wait_until(lambda: source.client.info()["sync_full"] == 2, "another node has connected")
    wait_caught_up(second, source)
    assert_same(contents(source), contents(third))


def test_both_directions_work_over_tls(lab):
    certificates = Certificates(lab)
    source_port, own_port = lab.port(), lab.port()
    source = Server(lab, "redis", "--tls-port", source_port, *certificates.directives)
    secured = ["--tls-replication", "yes", *certificates.directives]
    node = lab.standalone("--replicaof", "127.0.0.1", source_port, "--tls-port", own_port, *secured)
    wait_caught_up(Server(lab, "redis", "--replicaof", "127.0.0.1", own_port, *secured), source)
    node.stop()
    node.start("--tls-ca-cert-file", Certificates(lab, "other").ca)
    wait_until(lambda: "TLS handshake failed" in replication(node).get("master_link_error", ""), "INFO names the cause")


@pytest.mark.quick
def test_following_a_predis_recommends_join(lab, standalone):
    node = lab.node("standalone")
    assert f"--join 127.0.0.1:{standalone.port}" in node.failed_start("--replicaof", "127.0.0.1", standalone.port)
    with pytest.raises(redis.ResponseError, match="--join"):
        node.start().client.replicaof("127.0.0.1", standalone.port)
    assert node.client.set("a", 1)


def serve_snapshots(lab, transfer):
    """Starts a source that answers every PSYNC with these bytes, and returns its port."""
    listener = lab.cleanup.enter_context(socket.create_server(("127.0.0.1", lab.port())))
    lab.cleanup.callback(listener.shutdown, socket.SHUT_RDWR)

    def serve():
        with suppress(OSError):
            while True:
                connection, _ = listener.accept()
                with connection, suppress(OSError):
                    while (request := connection.recv(4096)) and b"\nPSYNC" not in request:
                        connection.sendall(b"+OK\r\n")
                    connection.sendall(b"+FULLRESYNC id 0\r\n" + transfer)

    threading.Thread(target=serve, daemon=True).start()
    return listener.getsockname()[1]


def sized(snapshot):
    return b"$%d\r\n%s" % (len(snapshot), snapshot)


@pytest.mark.quick
@pytest.mark.parametrize(
    ("transfer", "cause"),
    [
        (sized(rdb(b="1"))[:-4], "closed the connection"),
        (sized(rdb(b="1")[:-8] + b"checksum"), "checksum"),
        (sized(b"REDIS0009\xfe\0\0\1k\x81" + b"\x7f" * 8), "cannot be loaded"),
        (sized(b"REDIS0011\xf5\x0f#!lua name=x\n((\xff" + bytes(8)), "cannot be loaded"),
        (b"$999999999999999999999\r\n", "did not send a snapshot"),
    ],
    ids=["cut", "checksum", "huge string", "bad library", "bad size"],
)
def test_a_damaged_snapshot_leaves_the_keys_alone(lab, standalone, transfer, cause):
    standalone.client.set("a", "own")
    standalone.client.replicaof("127.0.0.1", serve_snapshots(lab, transfer))
    wait_until(lambda: cause in str(replication(standalone).get("master_link_error")), "INFO names the cause", timeout=20)
    assert strings(standalone) == {"a": "own"}


@pytest.mark.quick
def test_a_source_cannot_run_administrative_commands(lab, standalone):
    commands = encode("SET", "b", "2") + encode("CONFIG", "SET", "requirepass", "x") + encode("SHUTDOWN")
    standalone.client.replicaof("127.0.0.1", serve_snapshots(lab, sized(rdb(b="1")) + commands))
    standalone.wait_logged("CONFIG has failed here")
    assert standalone.connect().ping()


def test_a_snapshot_that_cannot_fit_leaves_the_keys_alone(lab):
    source = Server(lab, "redis")
    fill(source.client, 3000, size=10_000)
    node = lab.standalone("--maxmemory", "8mb")
    node.client.set("a", "own")
    node.client.replicaof("127.0.0.1", source.port)
    node.wait_logged("maxmemory is")
    assert strings(node) == {"a": "own"}
    node.client.config_set("maxmemory", "100mb")
    wait_linked(node)
    assert missing_keys(node.client, 3000, size=10_000) == 0


@BOTH
@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_migrate_moves_every_type_out_and_back(lab, flavor, mode):
    node = lab.cluster(mode=mode, size=2)[1]
    peer = Server(lab, flavor, "--requirepass", "hush", password="hush")
    Workload().write(node)

    def values(server):
        """MIGRATE sends relative expiry times, so those are left out."""
        return {key: value[0] for key, value in contents(server, [0]).items() if key[0] == 0}

    expected = values(node)
    for _, key in expected:
        assert node.client.migrate("127.0.0.1", peer.port, key, 0, 5000, auth="hush") == "OK"
    assert_same(expected, values(peer))
    assert values(node) == {}
    for _, key in expected:
        peer.client.migrate("127.0.0.1", node.port, key, 0, 5000)
    assert_same(expected, values(node))


def test_migrate_replies_as_redis_does(lab, standalone):
    closed_port = lab.port()

    def replies(source):
        target = Server(lab, "redis")
        source.client.mset({"a": 1, "b": 2, "taken": 3})
        source.client.expire("b", 1000)
        target.client.set("taken", "there")
        found = []
        for port, rest in [
            (target.port, ["missing", 0, 1000]),
            (target.port, ["a", 2, 1000, "COPY"]),
            (target.port, ["", 0, 1000, "KEYS", "a", "taken", "missing", "b"]),
            (target.port, ["taken", 99, 1000]),
            (target.port, ["taken", 0, 1000, "KEYS", "a"]),
            (target.port, ["taken", 0, "soon"]),
            (target.port, ["taken", 0, 1000, "AUTH"]),
            (closed_port, ["taken", 0, 1000]),
            (target.port, ["taken", 0, 1000, "REPLACE"]),
        ]:
            try:
                found.append(source.client.execute_command("MIGRATE", "127.0.0.1", port, *rest))
            except redis.ResponseError as error:
                found.append(str(error).split(" to ")[0].replace("writing", "connecting"))
            found.append(sorted(source.client.keys()))
        return found, target.client.get("taken"), target.client.ttl("b") > 900

    assert replies(standalone) == replies(Server(lab, "redis"))


@pytest.mark.quick
def test_passwords_for_other_servers_stay_out_of_the_diagnostics(standalone):
    client = standalone.client
    client.config_set("slowlog-log-slower-than", 0)
    with standalone.connect().monitor() as monitor:
        client.config_set("masterauth", "hush")
        for option in [["AUTH", "hush"], ["AUTH2", "ann", "hush"]]:
            assert client.execute_command("MIGRATE", "127.0.0.1", standalone.port, "", 0, 100, *option, "KEYS", "a") == "NOKEY"
        client.echo("done")
        seen = list(iter(lambda: monitor.next_command()["command"], "ECHO done"))
    assert "MIGRATE" in str(client.slowlog_get(20))
    assert "hush" not in f"{seen} {client.slowlog_get(20)} {standalone.log()} {standalone.ctl('audit')}"


@pytest.mark.quick
def test_a_transaction_executes_or_rejects_the_commands_of_a_migration(standalone):
    client = standalone.connect(single_connection_client=True)
    client.response_callbacks.clear()
    for command in ["SYNC", "PSYNC ? -1", "REPLICAOF NO ONE", f"MIGRATE 127.0.0.1 {standalone.port} a 1 1000"]:
        client.set("a", 1)
        client.execute_command("MULTI")
        try:
            client.execute_command(*command.split())
        except redis.ResponseError:
            with pytest.raises(redis.exceptions.ExecAbortError):
                client.execute_command("EXEC")
        else:
            assert len(client.execute_command("EXEC")) == 1
        assert client.echo("in step") == "in step"
