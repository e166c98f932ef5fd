"""A full cache evicts what it needs to regain its replicas or to be upgraded, and nothing else evicts for a sync."""

import subprocess
import time

import pytest

from harness import Cluster, fill, missing_keys, wait_until
from harness.builds import from_releases
from harness.nodes import address

MEMORY = ("--memory", "16mb")
VALUE_BYTES = 1000
# Three nodes hold about 21,500 keys, and two hold about 14,300.
TOO_MANY_FOR_THREE = 30_000
TOO_MANY_FOR_TWO = 18_000
# A test that expects no eviction watches for longer than the 10 s after which it would begin.
OBSERVATION_S = 14


def metric(node, name):
    (value,) = node.samples(name)
    return value


def is_full_cache(node):
    return node.ctl_json("tenants", "list")["tenants"][0]["full_cache"]


def under_replicated(node):
    return metric(node, "predis_partitions_under_replicated")


def stable_key_count(node):
    """Waits for the evictions by which the nodes balance their budgets."""

    def unchanged_count():
        before = node.client.dbsize()
        time.sleep(2)
        return node.client.dbsize() == before and before

    return wait_until(unchanged_count, "evictions have ended")


def full_cache(lab, *flags, binary=None):
    """Returns three nodes whose writes have caused evictions, and the number of their keys."""
    cluster = lab.cluster(*MEMORY, *flags, binary=binary)
    fill(cluster[0].client, TOO_MANY_FOR_THREE, size=VALUE_BYTES)
    if binary is None:
        wait_until(lambda: is_full_cache(cluster[0]), "the tenant is a full cache")
    return cluster, stable_key_count(cluster[0])


def kill(victim, survivor):
    victim.kill()
    wait_until(lambda: under_replicated(survivor) > 0, "partitions lack a replica")
    survivor.wait_ready()


def upgrade(lab, cluster):
    for node in cluster:
        node.stop()
        node.binary = lab.binary
        node.start()
        cluster.settle()


def assert_heals(node, keys):
    wait_until(lambda: under_replicated(node) == 0, "all partitions have their replicas")
    assert 0.62 * keys < stable_key_count(node) < 0.70 * keys, "two nodes hold two thirds of the keys"


def assert_blocked(node, keys):
    wait_until(lambda: "not enough free memory" in node.ctl("cluster", "status"), "syncs are blocked")
    time.sleep(OBSERVATION_S)
    assert "not enough free memory" in node.ctl("cluster", "status")
    assert node.client.dbsize() == keys


def test_an_idle_full_cache_heals_although_no_process_remembers_an_eviction(lab):
    cluster, keys = full_cache(lab)
    for node in cluster:
        node.stop()
        node.start()
        cluster.settle()
    assert [metric(node, "predis_full_cache") for node in cluster] == [1, 1, 1]
    assert stable_key_count(cluster[0]) > 0.97 * keys
    kill(cluster[2], cluster[0])
    assert_heals(cluster[0], keys)


def test_a_cache_heals_again_after_the_dead_node_has_returned(lab):
    cluster, keys = full_cache(lab)
    kill(cluster[0], cluster[1])
    assert_heals(cluster[1], keys)
    cluster[0].start()
    cluster.settle()
    kill(cluster[2], cluster[1])
    assert_heals(cluster[1], keys)


def test_an_incident_reports_the_eviction(lab):
    cluster, _ = full_cache(lab)
    log = lab.directory / "ops.log"
    flags = ["--addr", address(cluster[0].grpc_port), "--listen", address(lab.port()), "--state", lab.directory / "ops"]
    with log.open("w") as output:
        ops = lab.cleanup.enter_context(subprocess.Popen([lab.binary, "ops", *flags], stderr=output))
    lab.cleanup.callback(ops.kill)
    wait_until(lambda: "the console is at" in log.read_text(), "the console runs")
    cluster[2].kill()
    wait_until(lambda: "sync-eviction" in log.read_text(), "the incident is logged")
    assert "keys of tenant default are evicted to make room for new replicas" in log.read_text()


def test_a_tenant_that_was_emptied_is_no_longer_a_full_cache(lab):
    (node, _, victim), _ = full_cache(lab)
    node.client.flushall()
    wait_until(lambda: not is_full_cache(node), "the flag is cleared")
    fill(node.client, TOO_MANY_FOR_TWO, size=VALUE_BYTES)
    stable_key_count(node)
    kill(victim, node)
    assert_blocked(node, TOO_MANY_FOR_TWO)
    assert missing_keys(node.client, TOO_MANY_FOR_TWO, size=VALUE_BYTES) == 0


@pytest.mark.parametrize("command", ["config set evict-for-moves no", "tenants update default --policy noeviction"])
def test_nothing_is_evicted_where_that_is_forbidden(lab, command):
    (node, _, victim), _ = full_cache(lab)
    node.ctl(*command.split())
    keys = stable_key_count(node)
    kill(victim, node)
    assert_blocked(node, keys)
    assert under_replicated(node) > 0


@pytest.mark.parametrize("command", ["cluster drain n3 --no-wait", "cluster weight n3 10"])
def test_an_operators_move_evicts_nothing(lab, command):
    cluster, keys = full_cache(lab)
    cluster[0].ctl(*command.split())
    assert_blocked(cluster[0], keys)
    assert under_replicated(cluster[0]) == 0


def test_nothing_is_evicted_to_replace_a_running_node_in_its_first_quarantine(lab):
    cluster, keys = full_cache(lab)
    for _ in range(2):
        cluster.settle()
        kill(cluster[2], cluster[0])
        cluster[2].spawn().wait_serving()
    assert "quarantined" in cluster[0].ctl("cluster", "status")
    wait_until(lambda: under_replicated(cluster[0]) == 0, "all partitions have their replicas")
    assert stable_key_count(cluster[0]) > 0.97 * keys


def test_nothing_is_evicted_for_a_quarantine_after_a_crash_of_all_nodes(lab):
    cluster, _ = full_cache(lab)
    cluster[0].ctl("config", "set", "appendonly", "yes")
    kill(cluster[0], cluster[1])
    cluster[0].start()
    cluster.settle()
    keys = stable_key_count(cluster[0])
    cluster.crash()
    for node in cluster:
        node.spawn()
    wait_until(lambda: "quarantined" in cluster[1].ctl("cluster", "status"), "the first node is quarantined")
    cluster[0].wait_ready()
    cluster.settle()
    assert stable_key_count(cluster[0]) > 0.97 * keys


def test_a_full_cache_regains_its_replicas_after_a_crash_of_all_nodes_without_eviction(lab):
    cluster, _ = full_cache(lab)
    cluster[0].ctl("config", "set", "appendonly", "yes")
    cluster[0].ctl("config", "set", "evict-for-moves", "no")
    keys = stable_key_count(cluster[0])
    cluster.crash()
    cluster.start().settle()
    assert under_replicated(cluster[0]) == 0
    assert stable_key_count(cluster[0]) > 0.97 * keys


def test_a_cleanly_stopped_node_gets_time_to_restart(lab):
    cluster, keys = full_cache(lab)
    cluster[2].stop()
    assert_blocked(cluster[0], keys)
    cluster[2].start()
    cluster.settle()
    assert stable_key_count(cluster[0]) > 0.97 * keys


@pytest.mark.parametrize("release", ["current", pytest.param("previous", marks=pytest.mark.upgrade)])
def test_an_idle_full_cache_passes_an_image_upgrade(lab, request, release):
    """These are the steps of `predis deploy --image`. The new nodes are slightly smaller, so the keys never fit by luck."""
    binary = request.getfixturevalue("old_predis") if release == "previous" else None
    blue, keys = full_cache(lab, "--group", "blue", binary=binary)
    green = Cluster(lab.node("server", "--memory", "16000kb", "--group", "green", join=blue[0]).start() for _ in blue)

    def roll_out(source, target):
        green[0].ctl("rollouts", "start", "--from", source, "--to", target, "--step", "50%", "--every", "1s")
        assert green[0].ctl_json("rollouts", "status")["serving_group"] == target
        green.settle()

    roll_out("blue", "green")
    for node in blue:
        node.stop()
        node.binary = lab.binary
        node.start()
    wait_until(lambda: is_full_cache(green[0]), "the metadata records the full cache")
    roll_out("green", "blue")
    assert stable_key_count(blue[0]) > 0.90 * keys


@from_releases("0.2.0", "0.2.1")
def test_an_idle_full_cache_heals_after_a_rolling_upgrade(lab, old_predis):
    cluster, keys = full_cache(lab, binary=old_predis)
    upgrade(lab, cluster)
    wait_until(lambda: is_full_cache(cluster[0]), "the metadata records the full cache")
    kill(cluster[2], cluster[0])
    assert_heals(cluster[0], keys)


@from_releases("0.2.0")
def test_a_cache_that_shrank_before_an_upgrade_is_still_a_full_cache(lab, old_predis):
    cluster, keys = full_cache(lab, binary=old_predis)
    client = cluster[0].client
    # The previous release sometimes evicts this much when the first node stops.
    client.delete(*client.keys()[: keys // 3])
    upgrade(lab, cluster)
    wait_until(lambda: is_full_cache(cluster[0]), "the metadata records the full cache")
