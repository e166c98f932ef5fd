"""While some partitions or nodes are unavailable, load balancers and the trainer still reach the rest."""

import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from harness import fill, missing_keys, wait_until
from harness.keys import value_of
from harness.nodes import address

CHART = Path(__file__).parent.parent / "deploy/chart"


def is_serving(node):
    return node.http("/servingz")[0] == 200


def wait_for_probe(node):
    node.wait_while_running(lambda: is_serving(node), "passes /servingz")


def test_nodes_get_clients_while_partitions_wait_for_an_absent_node(lab):
    cluster = lab.cluster(bootstrap_flags=["--copies", "1"])
    cluster[0].ctl("config", "set", "lost-after", "1h")
    fill(cluster[0].client, 300)
    for node in reversed(cluster):
        node.stop()
    survivors = [node.spawn() for node in cluster[:2]]
    readable = 0
    for node in survivors:
        wait_for_probe(node)
        assert "has no primary" in node.http("/readyz")[1]
        assert node.ctl_json("cluster", "status")["waits"]
        with redis.Redis("127.0.0.1", node.cluster_port, decode_responses=True) as client:
            for key in (f"key:{i}" for i in range(300)):
                with suppress(redis.ResponseError):
                    readable += client.get(key) == value_of(key, 100)
    assert 150 < readable < 250
    cluster[2].start()
    assert missing_keys(cluster[2].client, 300) == 0


def test_a_node_without_a_lease_gets_no_clients(lab):
    node, *others = lab.cluster()
    wait_for_probe(node)
    for other in others:
        other.kill()
    wait_until(lambda: not is_serving(node), "the probe fails")
    assert "lease" in node.http("/servingz")[1]
    others[0].spawn()
    wait_for_probe(node)


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_node_gets_no_clients_until_it_has_loaded_its_keys(lab, appendonly):
    node = lab.node("server").start()
    node.ctl("config", "set", "appendonly", appendonly)
    fill(node.client, 100_000)
    node.stop()
    wait_for_probe(node.spawn())
    assert node.client.info("persistence")["loading"] == 0
    assert node.client.dbsize() == 100_000


def test_a_rolling_restart_by_the_probe_waits_for_replicas(lab):
    cluster = lab.cluster()
    fill(cluster[0].client, 10_000, size=1000)
    cluster[0].ctl("config", "set", "copy-rate", "1mb")
    for node in cluster:
        node.stop()
        wait_for_probe(node.spawn())
        assert "\npredis_partitions_under_replicated 0\n" in node.http("/metrics")[1]
    assert missing_keys(cluster[0].client, 10_000, size=1000) == 0


def test_the_trainer_starts_while_its_first_node_is_down(lab):
    cluster = lab.cluster()
    cluster[0].kill()
    command = [lab.binary, "trainer", "--addr", address(cluster[0].grpc_port)]
    environment = {"HOME": lab.directory, "PREDIS_SEEDS": ",".join(address(node.grpc_port) for node in cluster)}
    trainer = lab.cleanup.enter_context(subprocess.Popen(command, env=environment))
    lab.cleanup.callback(trainer.kill)
    wait_until(lambda: "\npredis_trainer_active 1\n" in cluster[1].http("/metrics")[1], "the trainer holds its lease")
    assert "must be HOST:PORT" in cluster[0].run(*command[1:], "--seeds", "127.0.0.1").stderr


def test_the_trainer_of_a_docker_deployment_is_given_every_node(predis, tmp_path):
    flags = ["--customer-id", "acme", "--deployment-type", "docker", "--cache-memory", "128mb", "--nodes", "4"]
    subprocess.run([predis, "deploy", *flags, "--no-start", "--out", tmp_path], env={"PATH": tmp_path}, check=True)
    compose = (tmp_path / "acme/docker-compose.yml").read_text()
    assert 'PREDIS_SEEDS: "blue-1:7379,blue-2:7379,blue-3:7379,blue-4:7379"\n' in compose


@pytest.mark.skipif(not shutil.which("helm"), reason="needs helm")
@pytest.mark.parametrize(
    ("value", "path"),
    [("readinessPath=", "/servingz"), ("readinessPath=/readyz", "/readyz"), ("groups.blue.image=predis:0.1.0", "/readyz")],
)
def test_the_chart_sets_the_probe_and_the_trainers_nodes(value, path):
    values = f"adminSha256={'a' * 64},groups.blue.nodes=5,{value}"
    manifests = subprocess.check_output(["helm", "template", "p", CHART, "--namespace", "ns", "--set", values], text=True)
    assert re.findall(r"readinessProbe: {httpGet: {path: (\S+), port: metrics", manifests) == [path]
    assert ",".join(f"p-blue-{number}.p-nodes.ns.svc:7379" for number in range(1, 6)) in manifests
