"""The steps of docs/start/replacing-sentinel.md under writes, with Redis, its Sentinels, TLS and an ACL file."""

import os
import re
import shutil
import subprocess
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from access.raw import Connection
from harness import assert_stays, wait_until
from harness.nodes import Cluster, address

from .peers import BOTH, Certificates, Server, follow, tool, wait_caught_up, wait_linked
from .sentinels import Sentinels

PAGE = (Path(__file__).parents[2] / "docs/start/replacing-sentinel.md").read_text()
CUTOVER = re.search(r"<!-- cutover -->\n```sh\n(.*?)```", PAGE, re.DOTALL)[1]
RECOMMENDED_USERS = re.search(r"```text\n(user .*?)```", PAGE, re.DOTALL)[1].replace("PASSWORD", "secret")
USERS = f"""user default off
user admin on >secret ~* &* +@all
user shop on >secret ~shop:* +@read +@write +@connection +role
{RECOMMENDED_USERS}"""
VISITOR = "user visitor on >secret ~* +@all\n"


class Shop:
    """An application that finds its primary through Sentinel addresses, and remembers what was acknowledged."""

    def __init__(self, ports, tls):
        options = tls | {"socket_timeout": 2, "retry": Retry(NoBackoff(), 0)}
        sentinel = Sentinel([("127.0.0.1", port) for port in ports], sentinel_kwargs=options)
        self.client = sentinel.master_for("mymaster", username="shop", password="secret", **options)
        self.attempts = 0

    @contextmanager
    def writing(self):
        """Yields the times at which keys were acknowledged. The writes begin before the block, and go on after it."""
        acknowledged, is_done = {}, threading.Event()

        def write():
            while not is_done.wait(0.002):
                self.attempts += 1
                with suppress(redis.RedisError):
                    self.client.set(key := f"shop:{self.attempts}", 1)
                    acknowledged[key] = time.monotonic()

        def wait_for_writes():
            count = len(acknowledged)
            wait_until(lambda: len(acknowledged) > count + 50, "the application writes")

        writer = threading.Thread(target=write)
        writer.start()
        try:
            wait_for_writes()
            yield acknowledged
            wait_for_writes()
        finally:
            is_done.set()
            writer.join()


def assert_nothing_lost(acknowledged, server):
    assert server.client.exists(*acknowledged) == len(acknowledged)
    times = list(acknowledged.values())
    print(f"{len(times)} writes, with a longest pause of {max(b - a for a, b in zip(times, times[1:], strict=False)):.2f} s")


def run_cutover(old, new, flavor="redis", login=""):
    variables = {"OLD": f"-p {old.port} {login}", "NEW": f"-p {new.port} {login}"} | (
        {"REDISCLI_AUTH": "secret"} if login else {}
    )
    script = CUTOVER.replace("redis-cli", str(tool(flavor, "cli")))
    return subprocess.run(["sh", "-c", script], env=os.environ | variables, check=False).returncode == 0


@pytest.mark.parametrize("password", [None, "secret"])
def test_a_failover_is_followed_although_the_node_that_sentinel_knows_has_failed_too(lab, password):
    first, second = Server(lab, "redis"), Server(lab, "redis")
    follow(second, first)
    sentinels = Sentinels(lab, "redis", first.port, password=password)
    nodes = lab.cluster(*(["--sentinel-requirepass", password] if password else []), mode="standalone")
    follow(nodes[0], first)
    sentinels.wait_for_replicas(second.port, nodes[0].port)
    nodes.wait_replicated()
    nodes[0].kill()
    first.kill()
    wait_until(lambda: nodes[1].client.info("replication")["master_port"] == second.port, "Predis follows the failover")
    wait_caught_up(nodes[1], second)


def test_an_operator_may_name_a_redis_that_the_sentinels_do_not_know(lab, standalone):
    first, second, other = (Server(lab, "redis") for _ in range(3))
    follow(second, first)
    sentinels = Sentinels(lab, "redis", first.port)
    follow(standalone, first)
    sentinels.wait_for_replicas(second.port, standalone.port)
    follow(standalone, other)
    for client in sentinels.clients:
        client.sentinel_reset("mymaster")
    sentinels.wait_for_replicas(second.port)
    sentinels.clients[0].sentinel_failover("mymaster")
    wait_until(
        lambda: all(one.sentinel_master("mymaster")["port"] == second.port for one in sentinels.clients), "the failover ends"
    )
    assert_stays(lambda: standalone.client.info("replication")["master_port"] == other.port, "Predis follows that Redis", 2)


def test_the_script_refuses_a_cutover_that_could_lose_writes(lab):
    primary, replica = Server(lab, "redis"), Server(lab, "redis")
    nodes = lab.cluster(mode="standalone")
    follow(replica, primary)
    follow(nodes[0], primary)
    assert not run_cutover(replica, nodes[0])
    with Connection(primary.port) as subscriber:
        subscriber("SUBSCRIBE news")
        assert run_cutover(primary, nodes[1])
        assert subscriber.is_closed()

    assert not run_cutover(nodes[0], primary)
    follow(primary, nodes[1])
    assert not any(run_cutover(node, primary) for node in nodes)
    assert nodes[0].client.set("key", 1)
    follow(primary, nodes[0])
    assert run_cutover(nodes[0], primary)
    assert primary.client.incr("key") == 2

    follow(nodes[0], primary)
    assert run_cutover(primary, nodes[0])
    assert nodes[0].client.incr("key") == 3


def test_clients_learn_that_a_redis_has_become_the_primary(lab):
    source, port = Server(lab, "redis"), lab.port()
    node = lab.standalone("--sentinel-port", port)
    events = redis.Redis("127.0.0.1", port, decode_responses=True).pubsub()
    events.subscribe("+slave")
    assert wait_until(events.get_message, "the subscription is confirmed")["type"] == "subscribe"
    with Connection(node.port) as application:
        assert application("SET key 1") == "OK"
        assert node.client.replicaof("127.0.0.1", source.port)
        message = wait_until(events.get_message, "the event arrives")["data"]
        assert message == f"slave 127.0.0.1:{node.port} 127.0.0.1 {node.port} @ mymaster 127.0.0.1 {source.port}"
        wait_until(application.is_closed, "the application is disconnected")


def test_the_pid_file_of_a_running_redis_is_left_alone(lab):
    pidfile = lab.directory / "redis.pid"
    source = Server(lab, "redis", "--pidfile", pidfile)
    lab.standalone("--pidfile", pidfile).stop()
    assert int(pidfile.read_text()) == source.process.pid


@BOTH
@pytest.mark.slow
def test_the_move_and_the_way_back(lab, flavor):
    certificates = Certificates(lab)
    files = {"ssl_ca_certs": certificates.ca, "ssl_certfile": certificates.certificate, "ssl_keyfile": certificates.key}
    tls = {"ssl": True} | {name: str(path) for name, path in files.items()}
    admin = tls | {"username": "admin", "password": "secret"}
    words = [str(word).removeprefix("--") for word in certificates.directives]
    secured = [f"{name} {path}" for name, path in zip(words[::2], words[1::2], strict=True)] + ["tls-replication yes"]

    def configuration(name, *lines):
        (lab.directory / f"{name}.acl").write_text(USERS)
        common = ["port 0", f"aclfile {lab.directory}/{name}.acl", "masteruser replica-user", "masterauth secret"]
        (path := lab.directory / f"{name}.conf").write_text("\n".join([*secured, *common, "replica-priority 100", *lines, ""]))
        return path

    def start_redis(name, *lines):
        port = lab.port()
        return Server(lab, flavor, "--port", 0, "--tls-port", port, conf=configuration(name, *lines), port=port, **admin)

    def cut_over(old, new):
        login = f"--tls --cacert {certificates.ca} --cert {certificates.certificate} --key {certificates.key} --user admin"
        assert run_cutover(old, new, flavor, login)

    first = start_redis("first")
    follows_first = f"replicaof 127.0.0.1 {first.port}"
    second = start_redis("second", follows_first)
    login = ["sentinel auth-user mymaster sentinel-user", "sentinel auth-pass mymaster secret"]
    sentinels = Sentinels(lab, flavor, first.port, *secured, *login, tls=tls)

    # Step 1.
    nodes = Cluster(lab.node("standalone") for _ in range(3))
    for node in nodes:
        node.conf = configuration(node.name, follows_first)
        node.sentinel_port = lab.port()
        peers = ["--bootstrap-node", nodes[0].name, "--join", ",".join(address(peer.port) for peer in nodes)]
        node.flags = ["--port", 0, "--tls-port", node.port, "--sentinel-port", node.sentinel_port, *peers]
        node.client = node.connect(**admin)
    nodes.start()
    nodes.wait_for_voters().settle()
    sentinels.wait_for_replicas(second.port, nodes[0].port)

    # Step 2, and a failover of Redis.
    shop = Shop([node.sentinel_port for node in nodes], tls)
    untouched = nodes[0].conf.read_text()
    with shop.writing():
        first.kill()
        wait_until(lambda: nodes[1].client.info("replication")["master_port"] == second.port, "Predis follows the failover")
        wait_linked(nodes[1])
    assert second.client.role()[0] == "master"
    assert nodes[0].conf.read_text() == untouched
    nodes.stop()
    nodes.start()
    wait_linked(nodes[1])
    assert nodes[1].client.info("replication")["master_port"] == second.port

    # Step 3.
    with shop.writing() as acknowledged:
        cut_over(second, nodes[0])
    assert_nothing_lost(acknowledged, nodes[0])

    # Step 4.
    nodes[0].wait_logged("refused REPLICAOF")
    assert_stays(lambda: nodes[0].client.exists(*acknowledged) == len(acknowledged), "the keys stay", 2)
    sentinels.stop()

    # The first node loses its disk, and still has the line of a Redis that runs.
    nodes.wait_replicated()
    nodes[0].kill()
    shutil.rmtree(nodes[0].directory)
    configuration(nodes[0].name, f"replicaof 127.0.0.1 {second.port}")
    nodes[0].start().wait_logged("the server was cut over from Redis")
    assert nodes[0].client.exists(*acknowledged) == len(acknowledged)

    # A temporary user is revoked by returning to the earlier file.
    aclfile = lab.directory / f"{nodes[1].name}.acl"
    aclfile.write_text(USERS + VISITOR)
    nodes[1].client.acl_load()
    assert "visitor" in nodes[2].client.acl_users()
    aclfile.write_text(USERS)
    nodes[1].stop()
    nodes[1].start()
    wait_until(lambda: "visitor" not in nodes[2].client.acl_users(), "the user is gone")

    # A restore.
    nodes[1].client.save()
    backup = shutil.copy(nodes[1].directory / "dump.rdb", lab.directory / "dump.restore")
    nodes[1].client.flushall()
    nodes[1].run("ctl", "--dir", nodes[1].directory, "import", "--replace", backup).check_returncode()
    assert nodes[2].client.exists(*acknowledged) == len(acknowledged)
    assert not [name for name in nodes[2].client.acl_users() if name.startswith("import")]

    # The way back.
    primary_port = nodes[1].client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]
    primary = next(node for node in nodes if node.port == int(primary_port))
    with shop.writing() as later:
        second.client.replicaof("127.0.0.1", primary.port)
        wait_linked(second)
        cut_over(primary, second)
        primary.client.replicaof("127.0.0.1", second.port)
    assert_nothing_lost(later, second)
    assert second.client.exists(*acknowledged) == len(acknowledged)
