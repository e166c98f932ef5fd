"""A cluster whose memory is full restarts promptly, and shrinks without leaving slots unserved."""

import pytest

from harness import Cluster, wait_until
from harness.keys import fill, missing_keys

MEMORY = ("--memory", "16mb")
# A node that waited this long would fail its test.
DRAIN = ("--drain-timeout", 600)
VALUE_BYTES = 4000


def start(lab, size, *flags, policy="lru"):
    cluster = lab.cluster(*MEMORY, *flags, size=size, bootstrap_flags=["--partitions", 32])
    cluster[0].ctl("tenants", "update", "default", "--policy", policy)
    return cluster


def start_full(lab, size, *flags):
    cluster = start(lab, size, *flags)
    fill(cluster[0].client, 3000 * size, size=VALUE_BYTES)
    wait_until(lambda: cluster[0].samples("predis_full_cache") == [1], "the cache counts as full")
    cluster.wait_replicated()
    return cluster


def names(cluster):
    return sorted(member["name"] for member in cluster.status()["nodes"])


def shrink(cluster, size):
    return cluster[0].ctl_json("cluster", "shrink", "--keep", ",".join(node.name for node in cluster[:size]))["left"]


def test_a_rolling_restart_of_a_full_cache_does_not_wait_for_drains(lab):
    cluster = start_full(lab, 3, *DRAIN)
    keys = cluster[0].client.dbsize()
    for node in cluster:
        node.stop()
        node.start()
        cluster.wait_replicated()
    assert "the replicas do not fit on the other nodes" in cluster[0].log()
    assert wait_until(cluster[0].client.dbsize, "all slots are served") == keys


def test_nor_does_a_node_whose_keys_may_not_be_evicted(lab):
    cluster = start(lab, 3, *DRAIN, policy="noeviction")
    fill(cluster[0].client, 4600, size=VALUE_BYTES)
    cluster.wait_replicated()
    cluster[2].stop()
    assert "the replicas do not fit on the other nodes" in cluster[2].log()
    assert wait_until(cluster[0].client.dbsize, "all slots are served") == 4600


def test_a_full_cache_evicts_so_that_nodes_can_leave(lab):
    cluster = start_full(lab, 5)
    keys = cluster[0].client.dbsize()
    with pytest.raises(ChildProcessError, match='no node is called "N3"'):
        cluster[0].ctl("cluster", "shrink", "--keep", "n1, n2,N3")
    assert shrink(cluster, 3) == [node.name for node in cluster[3:]]
    assert [node.wait_exit() for node in cluster[3:]] == [0, 0]
    assert 0.5 * keys < cluster[0].client.dbsize() < 0.7 * keys
    assert shrink(cluster, 3) == []


@pytest.mark.parametrize("policy", ["noeviction", "lru"])
def test_no_node_leaves_if_keys_that_may_not_be_evicted_would_not_fit(lab, policy):
    cluster = start(lab, 5, policy=policy)
    # These fit on four nodes but not on three, and the cache has never evicted a key.
    fill(cluster[0].client, 6500, size=VALUE_BYTES)
    cluster.wait_replicated()
    with pytest.raises(ChildProcessError, match=r"cannot leave: [0-9.]+ MiB of tenant default would have to move"):
        shrink(cluster, 3)
    assert cluster[0].samples("predis_leaves_refused_total") == [1]
    assert {member["mode"] for member in cluster.status()["nodes"]} == {"active"}
    assert missing_keys(cluster.settle()[0].client, 6500, size=VALUE_BYTES) == 0


@pytest.mark.slow
def test_of_two_full_nodes_that_stop_together_one_stays_until_it_is_not_the_last_holder(lab):
    cluster = start_full(lab, 5, *DRAIN)
    assert cluster.keys_on(cluster[3], cluster[4]) + cluster.keys_on(cluster[4], cluster[3])
    Cluster(cluster[3:]).stop()
    assert sum("has the last replicas" in node.log() for node in cluster[3:]) == 1
    assert wait_until(cluster[0].client.dbsize, "all slots are served") > 0
    assert cluster[0].samples("predis_partitions_lost_total") == [0]


def test_a_node_that_was_scaled_away_is_forgotten_and_returns_as_a_new_one(lab):
    cluster = start(lab, 5, *DRAIN, "--forget-stopped-after", 1)
    fill(cluster[0].client, 1000)
    everyone = names(cluster)
    Cluster(cluster[3:]).stop()
    wait_until(lambda: names(cluster) == everyone[:3], "both nodes have been forgotten")
    Cluster(cluster[3:]).start()
    assert names(cluster.settle()) == everyone

    assert shrink(cluster, 4) == [cluster[4].name]
    cluster[4].wait_logged("waiting to be stopped").stop()
    cluster[4].start()
    assert names(cluster.settle()) == everyone
    assert missing_keys(cluster[0].client, 1000) == 0


def test_a_last_holder_is_not_forgotten(lab):
    cluster = lab.cluster("--forget-stopped-after", 1, size=4, bootstrap_flags=["--replication-factor", 1, "--partitions", 16])
    fill(cluster[0].client, 1000)
    cluster[3].stop()
    wait_until(lambda: cluster.member(cluster[3])["status"] == "down", "the node is down")
    with pytest.raises(AssertionError):
        wait_until(lambda: len(names(cluster)) == 3, "the node has been forgotten", 5)
    cluster[3].start()
    assert missing_keys(cluster.settle()[0].client, 1000) == 0


def test_a_shrink_may_precede_the_installation(lab):
    node = lab.node("server")
    assert node.ctl_json("cluster", "shrink", "--keep", "a", "--skip-if-unreachable") == {"left": []}
    with pytest.raises(ChildProcessError):
        node.ctl("cluster", "shrink", "--keep", "a")
    with pytest.raises(ChildProcessError, match="names none of the nodes"):
        node.start().ctl("cluster", "shrink", "--keep", "a")
