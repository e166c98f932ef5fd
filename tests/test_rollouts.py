"""Rollouts between real nodes: what the health gate concludes, and how a rollout ends when a group is lost."""

import itertools
from collections import Counter
from contextlib import suppress

import pytest
import redis

from durability.background import repeating
from harness import Cluster, fill, missing_keys, wait_until
from harness.keys import partition_keys
from harness.nodes import address
from harness.regions import tls_flags
from secured import Authority
from types_lab import Client

KEYS = 1000
START = ("rollouts", "start", "--from", "blue", "--to", "green")


def add_green(lab, blue, *flags, size=3):
    green = Cluster(lab.node("server", "--group", "green", *flags, join=blue[0]).start() for _ in range(size))
    blue.settle()
    return green


def behind_mapped_port(lab):
    """Returns the flags of a node that members reach at its own port, and whose client address does not work on this machine."""
    return ["--advertise", "127.0.0.1", "--advertise-listen", address(lab.port())]


def exhaust_connections(lab, node):
    """Makes a node reject new connections. Those of other nodes' proxies have a limit of their own, which is filled too."""
    node.client.config_set("maxclients", 1)
    handshake = ("CLIENT", "SETINFO", "LIB-NAME", "predis-proxy-exclusive")
    while lab.cleanup.enter_context(Client(node.cluster_port)).call(*handshake) == "OK":
        pass


def run_rollout(node, *flags):
    """Runs a rollout until it pauses or ends, and returns its status."""
    node.run("ctl", "--addr", address(node.grpc_port), *START, *flags)
    return node.ctl_json("rollouts", "status")


def last(node):
    return node.ctl_json("rollouts", "status")["last"]


def history(status):
    return "\n".join(event["what"] for event in status["history"])


def reader(client, outcomes):
    """Returns a step that reads the next key, and counts its outcome."""
    numbers = itertools.count()

    def read():
        try:
            client.get(f"key:{next(numbers) % KEYS}")
            outcomes["ok"] += 1
        except (redis.RedisError, redis.RedisClusterException) as error:
            outcomes[f"{type(error).__name__}: {error}"] += 1

    return read


@pytest.mark.quick
@pytest.mark.parametrize(("target", "reason"), [("nothing", "Connection refused"), ("blue", "another server replies there")])
def test_a_wrong_client_address_is_found_before_anything_moves(lab, target, reason):
    blue = lab.cluster(size=1)
    port = lab.port() if target == "nothing" else blue[0].cluster_port
    add_green(lab, blue, "--advertise-listen", f"localhost:{port}", size=1)
    status = run_rollout(blue[0], "--every", "1s")
    assert status["last"]["phase"] == "returned"
    assert f"node 2 does not serve clients at localhost:{port}" in status["last"]["reason"]
    assert reason in status["last"]["reason"]
    assert "moves" not in history(status)


def test_an_idle_rollout_behind_mapped_ports_says_what_it_could_not_check(lab):
    blue = Cluster([lab.node("server", *behind_mapped_port(lab)).start()])
    add_green(lab, blue, *behind_mapped_port(lab), size=1)
    status = run_rollout(blue[0], "--step", "50%", "--every", "1s")
    assert status["last"]["phase"] == "done"
    assert "client addresses are not checked" in history(status)
    assert history(status).endswith("the gate saw no traffic")


def test_the_probe_logs_in_to_a_closed_cluster(lab):
    authority = Authority(lab.binary, lab.directory / "certs")
    secure = [[*tls_flags(authority.issue("member", name)), "--tls-clients", "required"] for name in ("n1", "n2")]
    blue = lab.node("server", *secure[0], "--require-auth").spawn()
    green = lab.node("server", *secure[1], "--group", "green", join=blue).spawn()
    as_admin = [*tls_flags(authority.issue("client", "operator")), "--token-file", blue.data_dir / "admin.token"]
    wait_until(lambda: blue.ctl(*START, "--step", "50%", "--every", "2s", *as_admin), "the rollout is done")
    status = blue.ctl_json("rollouts", "status", *as_admin)
    assert (status["serving_group"], status["last"]["number"]) == ("green", 1)
    assert "not checked" not in history(status)
    # Without its token, the probe would be denied, and would accept that as it does from an older release.
    metrics = green.ctl("metrics", *as_admin)
    assert "object|encoding" in metrics
    assert "NOAUTH" not in metrics


def test_a_librarys_probe_for_an_optional_feature_does_not_count(lab):
    blue = lab.cluster(size=1)
    (green,) = add_green(lab, blue, size=1)
    fill(blue[0].client, KEYS)

    def probe():
        with pytest.raises(redis.ResponseError, match="unknown subcommand"):
            green.client.execute_command("client", "maint_notifications", "on")

    with repeating(reader(blue[0].client, Counter()), probe, interval=0.005):
        status = run_rollout(blue[0], "--step", "50%", "--every", "3s")
    assert status["last"]["phase"] == "done", status["last"]["reason"]


def test_errors_that_the_application_had_before_do_not_count(lab, cluster):
    add_green(lab, cluster)
    fill(cluster[0].client, KEYS)
    counter = partition_keys(256)[0]
    cluster[0].client.set(counter, "not a number")
    client = redis.RedisCluster("127.0.0.1", cluster[0].cluster_port)

    def fail():
        with pytest.raises(redis.ResponseError):
            client.incr(counter)

    with repeating(reader(client, Counter()), fail, interval=0.002):
        status = run_rollout(cluster[0], "--every", "10s", "--until", "10%")
    assert status["last"]["phase"] == "paused", status["last"]["reason"]
    errors = next(check for check in status["gate"]["evaluations"][1]["checks"] if check["name"] == "errors")
    assert errors["new_ratio"] > 0.5


def test_failures_at_blues_proxy_count_against_the_green_node(lab):
    # The leader cannot probe these addresses, so only the proxy's errors reveal the fault.
    first = lab.node("server", *behind_mapped_port(lab)).start()
    blue = Cluster([first, lab.node("server", *behind_mapped_port(lab), join=first).start()])
    green = [lab.node("server", "--group", "green", *behind_mapped_port(lab), join=first).start() for _ in range(2)]
    blue.settle()
    fill(first.client, KEYS)
    exhaust_connections(lab, green[1])
    outcomes = Counter()
    with repeating(*(reader(first.connect(), outcomes) for _ in range(40)), interval=0.05):
        status = run_rollout(first, "--step", "50%", "--every", "20s")
    assert status["last"]["phase"] == "returned"
    assert "calls failed because they were not served" in status["last"]["reason"]
    assert "moves 100%" not in history(status)


def test_rejected_transactions_fail_the_gate(lab):
    blue = lab.cluster(size=1, bootstrap_flags=["--policy", "noeviction", "--partitions", "32"])
    add_green(lab, blue, "--memory", "256kb", size=1)
    numbers = itertools.count()
    value = "small"

    def transact():
        key = f"key:{next(numbers) % KEYS}"
        transaction = blue[0].client.pipeline()
        for _ in range(10):
            transaction.set(key, value)
        with suppress(redis.ResponseError):
            transaction.execute()

    with repeating(transact):
        blue[0].ctl(*START, "--step", "50%", "--until", "50%", "--every", "5s")
        value = "large" * 400
        wait_until(lambda: last(blue[0])["phase"] != "paused", "the gate has failed")
    assert "calls failed" in last(blue[0])["reason"]


def test_traffic_that_cannot_follow_its_partitions_fails_the_gate(lab, cluster):
    add_green(lab, cluster)
    fill(cluster[0].client, KEYS)
    # These clients know only blue, as if a firewall kept them from green.
    clients = [node.connect(port=node.cluster_port) for node in cluster]
    with repeating(*(reader(client, Counter()) for client in clients)):
        status = run_rollout(cluster[0], "--step", "25%", "--every", "10s")
    assert "traffic stopped when it moved" in status["last"]["reason"]
    assert "moves 50%" not in history(status)


@pytest.mark.parametrize("ending", ["finish", "forget"])
def test_a_rollout_ends_after_the_old_group_is_lost(lab, ending):
    blue = lab.cluster(size=1)
    green = add_green(lab, blue).wait_for_voters()
    fill(blue[0].client, KEYS)
    blue[0].ctl(*START, "--step", "100%", "--no-wait")
    wait_until(lambda: last(green[0])["moved"] == 256, "green has every partition")
    green.settle()
    blue[0].stop()
    wait_until(lambda: "rollouts finish" in green[0].ctl("rollouts", "status"), "the status names the command")
    newcomer = lab.node("server", join=green[0]).start()

    if ending == "finish":
        green[0].ctl("rollouts", "finish")
    else:
        wait_until(lambda: green[0].ctl("cluster", "forget", blue[0].name), "blue is forgotten")
    wait_until(lambda: last(green[0])["phase"] == "done", "the rollout has ended")
    assert green.settle().member(newcomer)["seats"] == 0
    assert missing_keys(green[0].client, KEYS) == 0


def test_a_rollout_from_the_previous_release_fails_no_request(lab, old_predis):
    blue = lab.cluster(binary=old_predis)
    green = add_green(lab, blue)
    fill(blue[0].client, KEYS)
    outcomes = Counter()
    direct = redis.RedisCluster("127.0.0.1", blue[0].cluster_port)
    counter = blue[1].connect()
    increments = []
    steps = [reader(client, outcomes) for client in (direct, blue[0].connect(), green[0].connect())]
    with repeating(*steps, lambda: increments.append(counter.incr("counter"))):
        green[0].ctl(*START, "--step", "25%", "--every", "3s")
        green.settle()
    assert list(outcomes) == ["ok"], outcomes
    assert increments == list(range(1, len(increments) + 1))
    assert green[0].ctl_json("rollouts", "status")["serving_group"] == "green"
    assert missing_keys(green[0].client, KEYS) == 0
