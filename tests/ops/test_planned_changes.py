"""A warm-up, a rolling restart and a healthy rollout open no incident, but the faults that resemble them do."""

import random
import time
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from harness import wait_until
from harness.ops import Ops
from incidents_lab import WARM_LOOKS, Application
from rollouts import repeating

from .clusters import START_ROLLOUT, small_cluster

pytestmark = pytest.mark.slow

# A drop of the hit ratio must be detected in a cluster of this age.
YOUNG_S = 120
# How long a node may stay away after a clean stop.
GRACE_S = 120
# A planned change excuses symptoms for 30 s, and they would then need a few polls to open an incident.
SETTLE_POLLS = 35


def missing_half(application):
    """Returns a context in which half of an application's reads go to keys that it never reads again."""
    pick = application.pick
    chance = application.chance
    return patch.object(application, "pick", lambda: pick() if chance.random() < 0.5 else f"once:{chance.getrandbits(48)}")


def wait_for_incidents(ops, since=0):
    return wait_until(lambda: [one for one in ops.incidents() if one["began"] >= since], "an incident opens", GRACE_S + 60, 1)


def wait_for_resolution(ops):
    wait_until(lambda: ops.incidents()[0]["ended"], "the incident has ended", interval=1)


def restart(node, away_s):
    node.stop()
    time.sleep(away_s)
    node.start()


@pytest.fixture
def cluster(lab):
    return small_cluster(lab, partitions=32)


@pytest.fixture
def applications(cluster):
    """Steady traffic in the tenants `shop` and `default`."""
    cluster[0].ctl("tenants", "create", "shop", "--memory", "16mb")
    token = cluster[0].create_user("shop", "--tenant", "shop", "--role", "admin")["password"]
    cluster.settle()
    ports = [SimpleNamespace(resp=node.cluster_port, proxy=node.port) for node in cluster]
    shop = Application(ports, random.Random(1), rate=800, keys=15_000, auth=("shop", token))
    other = Application(ports, random.Random(2), rate=200, keys=2_000)
    with repeating(shop.step), repeating(other.step):
        yield shop, other


@pytest.fixture
def ops(lab, cluster, applications):
    """Its detectors have learned what is usual."""
    ops = Ops(lab, cluster[0]).start()
    ops.wait_polls(WARM_LOOKS)
    return ops


def test_a_warm_up_is_no_incident_but_a_halved_hit_ratio_soon_after_it_is(lab, cluster, applications):
    shop, other = applications
    for application in applications:
        application.keys = [f"cold:{key}" for key in application.keys]
    ops = Ops(lab, cluster[0], every=None).spawn()
    cold = shop.sample()["hits"]
    time.sleep(max(0, cluster.status()["created_at_ms"] / 1000 + YOUNG_S - 3 - time.time()))
    assert shop.sample(seconds=3)["hits"] > 2 * cold
    assert ops.incidents() == []

    halved_at = time.time()
    with missing_half(shop), missing_half(other):
        (incident,) = wait_for_incidents(ops)
    assert incident["cause"] == "new-keys" and "hit_ratio" in incident["series"]
    # Three polls must be bad, and the change falls into the middle of one.
    assert sum(halved_at < at <= incident["began"] for at in ops.polls()) <= 5
    wait_for_resolution(ops)
    assert len(ops.incidents()) == 1


def test_a_rolling_restart_is_no_incident_but_a_long_absence_and_a_crash_are(cluster, ops):
    first, second, third = cluster
    restart(first, away_s=15)
    restart(second, away_s=0)
    first.ctl("cluster", "drain", third.name)
    restart(third, away_s=5)
    first.ctl("cluster", "activate", third.name)
    cluster.settle()
    ops.wait_polls(SETTLE_POLLS)
    assert ops.incidents() == []

    stopped_at = time.time()
    third.stop()
    (incident,) = wait_for_incidents(ops)
    assert (incident["cause"], incident["subject"]) == ("node-down", third.name)
    assert incident["began"] - stopped_at >= GRACE_S
    third.start()
    wait_for_resolution(ops)

    killed_at = time.time()
    second.kill()
    second.spawn()
    incident, *_ = wait_for_incidents(ops, killed_at)
    assert (incident["cause"], incident["subject"]) == ("node-down", second.name)


def test_neither_a_reversed_canary_nor_a_complete_rollout_is_an_incident(lab, cluster, ops):
    node = cluster[0]
    for _ in range(2):
        lab.node("server", "--group", "green", join=node).start()

    def wait_for_phase(phase):
        wait_until(lambda: node.ctl_json("rollouts", "status")["last"]["phase"] == phase, f"the rollout is {phase}", 180, 1)

    start = [*START_ROLLOUT, "--step", "50%", "--every", "10s"]
    node.ctl(*start, "--until", "50%")
    wait_for_phase("paused")
    node.ctl("rollouts", "back")
    wait_for_phase("returned")
    node.ctl(*start)
    wait_for_phase("done")
    ops.wait_polls(SETTLE_POLLS)
    assert ops.incidents() == []
