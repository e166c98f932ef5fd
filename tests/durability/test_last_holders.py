"""A partition without a replica waits for the last nodes that had it in sync."""

import itertools
import time

import pytest
import redis

from harness import Cluster, assert_stays, wait_until
from harness.keys import partition_keys, partition_of, value_of

from . import logs
from .datasets import Strings, assert_kept, retry

# Longer than the default `lost-after` of 10 s.
OBSERVATION_S = 13
STRINGS = Strings(20_000)


def ids_of(cluster, nodes):
    return {cluster.member(node)["id"] for node in nodes}


def held_only_by(cluster, nodes):
    ids = ids_of(cluster, nodes)
    return {partition["id"] for partition in cluster.status()["partitions"] if set(partition["in_sync"]) <= ids}


def without_primary(status):
    return {partition["id"] for partition in status["partitions"] if not partition["primary"]}


def waiting_for(cluster, reason):
    """Returns the partitions that wait. Fails if one has restarted instead."""
    status = cluster.status()
    assert status["partitions_lost"] == 0
    return {partition for wait in status["waits"] if wait["reason"] == reason for partition in wait["partitions"]}


def assert_only_lost(cluster, partitions):
    """Checks that these partitions have restarted empty and accept writes, and that all others have their keys."""
    client = cluster.first_running().client
    keys = STRINGS.keys()
    lost = {key for key, value in zip(keys, retry(client.mget, keys), strict=True) if value != value_of(key, STRINGS.size)}
    status = cluster.status()
    assert lost == {key for key in keys if partition_of(key, status["partition_count"]) in partitions}
    assert {partition["id"] for partition in status["partitions"] if partition["lost"]} == partitions
    assert status["waits"] == []
    assert retry(client.set, min(lost), "new")


def expendable_pair(cluster):
    """Returns two nodes that are the only holders of some partition, and without which Raft keeps its majority."""
    voters = {node for node in cluster if cluster.member(node)["role"] != "learner"}
    pairs = itertools.combinations(reversed(cluster), 2)
    return next(pair for pair in pairs if held_only_by(cluster, pair) and 2 * len(voters - set(pair)) > len(voters))


def test_quorum_partitions_wait_until_an_operator_accepts_their_loss(lab):
    cluster = lab.cluster("--ack", "quorum", size=5)
    cluster[0].ctl("config", "set", "proxy-disconnect", "no")
    STRINGS.replicate(cluster)
    holders = expendable_pair(cluster)
    orphans = held_only_by(cluster, holders)
    Cluster(holders).crash()
    wait_until(lambda: waiting_for(cluster, "holder") == orphans, "the partitions wait")
    assert_stays(lambda: waiting_for(cluster, "holder") >= orphans, "the partitions keep waiting", OBSERVATION_S)

    node = cluster.first_running()
    status = node.status()
    assert {holder for wait in status["waits"] for holder in wait["nodes"]} == ids_of(cluster, holders)
    assert {wait["remaining_ms"] for wait in status["waits"]} == {None}
    text = node.ctl("cluster", "status")
    waiting_lines = "\n".join(line for line in text.splitlines() if line.startswith("waiting"))
    assert all(holder.name in waiting_lines for holder in holders)
    assert "no time limit" in waiting_lines
    assert "predis ctl cluster accept-loss" in text
    with pytest.raises(redis.ResponseError):
        node.client.get(partition_keys(status["partition_count"])[min(orphans)])

    outcome = {"complete": 0, "outdated": 0, "empty": len(orphans)}
    assert node.ctl_json("cluster", "accept-loss") == outcome | {"done": False}
    assert waiting_for(cluster, "holder") == orphans
    assert node.ctl_json("cluster", "accept-loss", "--yes") == outcome | {"done": True}
    assert_only_lost(cluster, orphans)


def test_quorum_partitions_need_an_operator_to_resume_from_a_snapshot_after_a_crash(lab):
    (node,) = cluster = lab.cluster("--ack", "quorum", "--copies", 1, size=1)
    count = node.status()["partition_count"]
    STRINGS.write(node.client)
    node.client.save()
    node.client.set("unsaved", "value")
    node.kill()
    node.spawn()
    wait_until(lambda: len(waiting_for(cluster, "operator")) == count, "all partitions wait")
    assert_stays(lambda: len(waiting_for(cluster, "operator")) == count, "all partitions keep waiting", OBSERVATION_S)
    assert node.ctl_json("cluster", "accept-loss", "--yes") == {"complete": 0, "outdated": count, "empty": 0, "done": True}
    assert_kept(node.client, STRINGS)
    assert node.client.get("unsaved") is None


def only_these_wait(cluster, partitions):
    return without_primary(cluster.status()) == partitions == waiting_for(cluster, "holder")


def restart_without_the_last_node(lab):
    """Stops a cluster with logs cleanly, and starts two of its three nodes. Returns the cluster and the partitions that wait."""
    cluster = logs.logging_cluster(lab, "everysec", "--replication-factor", 3)
    STRINGS.replicate(cluster)
    majority, last = Cluster(cluster[:2]), cluster[2]
    last_id = cluster.member(last)["id"]
    owned = {partition["id"] for partition in cluster.status()["partitions"] if partition["primary"] == last_id}
    assert owned
    # The last node can neither hand over its partitions nor record its clean stop.
    with last.paused():
        majority.stop()
    last.stop()
    for node in majority:
        node.spawn()
    wait_until(lambda: only_these_wait(cluster, owned), "the other partitions have resumed", timeout=50)
    return cluster, owned


def test_a_cluster_with_logs_waits_for_the_primary_that_stopped_last(lab):
    cluster, owned = restart_without_the_last_node(lab)
    assert_stays(lambda: only_these_wait(cluster, owned), "the last node is awaited", OBSERVATION_S)
    last = cluster[2].spawn()
    cluster.settle()
    assert_kept(last.client, STRINGS)
    assert cluster.status()["partitions_lost"] == 0


def test_a_cleanly_closed_log_stays_complete_if_the_next_run_crashes_before_resuming(lab):
    cluster, waiting = restart_without_the_last_node(lab)
    majority = Cluster(cluster[:2])
    assert majority[0].ctl_json("cluster", "accept-loss")["complete"] == len(waiting)
    majority.crash()
    majority.start()
    wait_until(lambda: not without_primary(majority.status()), "all partitions have resumed")
    assert waiting.isdisjoint(partition["id"] for partition in majority.status()["partitions"] if partition["lost"])
    assert_kept(majority[0].client, STRINGS)


def test_a_primary_that_has_recorded_its_clean_stop_is_still_awaited_after_the_others_crash(lab):
    cluster = logs.logging_cluster(lab, "everysec")
    STRINGS.replicate(cluster)
    (leader,) = (node for node in cluster if cluster.member(node)["role"] == "leader")
    followers = [node for node in cluster if node is not leader]
    primary, replica = next(pair for pair in itertools.permutations(followers) if cluster.keys_on(*pair))
    owned = {partition_of(key, logs.PARTITIONS) for key in cluster.keys_on(primary, replica)}
    primary_id = cluster.member(primary)["id"]
    # The leader records the stop, but the paused replica cannot take over these partitions.
    with replica.paused():
        primary.stop()
        leader.stop()
    replica.stop()

    majority = Cluster([leader, replica])

    def only_the_primary_is_awaited():
        # The other partitions count as lost after the crash, because their logs may lack the last second.
        status = majority.status()
        waits = [(wait["reason"], wait["nodes"], set(wait["partitions"])) for wait in status["waits"]]
        return without_primary(status) == owned and waits == [("holder", [primary_id], owned)]

    for _ in range(2):
        for node in majority:
            node.spawn()
        wait_until(only_the_primary_is_awaited, "the other partitions have resumed", timeout=50)
        assert_stays(only_the_primary_is_awaited, "the primary is awaited", OBSERVATION_S)
        assert leader.ctl_json("cluster", "accept-loss")["complete"] == len(owned)
        majority.crash()


@pytest.fixture
def unreplicated(lab):
    cluster = lab.cluster("--copies", 1)
    STRINGS.write(cluster[0].client)
    return cluster


def test_async_partitions_wait_for_a_paused_holder(unreplicated):
    node, _, holder = unreplicated
    with holder.paused():
        wait_until(lambda: unreplicated.member(holder)["status"] != "up", "the holder is declared dead")
        time.sleep(2)
    assert_kept(node.client, STRINGS)
    assert node.status()["partitions_lost"] == 0


@pytest.mark.parametrize("lost_after_s", [0, 15])
def test_async_partitions_restart_empty_after_lost_after(unreplicated, lost_after_s):
    node, _, holder = cluster = unreplicated
    node.ctl("config", "set", "lost-after", f"{lost_after_s}s")
    orphans = held_only_by(cluster, [holder])
    killed_at = time.monotonic()
    holder.kill()
    if lost_after_s:
        wait_until(lambda: waiting_for(cluster, "holder") == orphans, "the partitions wait")
        for wait in node.status()["waits"]:
            assert wait["nodes"] == [cluster.member(holder)["id"]]
            assert 0 < wait["remaining_ms"] <= 1000 * lost_after_s
        assert " s left" in node.ctl("cluster", "status")

    def have_restarted():
        status = node.status()
        assert all(wait["remaining_ms"] <= 1000 * lost_after_s for wait in status["waits"])
        return status["partitions_lost"] == len(orphans)

    wait_until(have_restarted, "the partitions restart")
    assert time.monotonic() - killed_at >= lost_after_s
    assert_only_lost(cluster, orphans)
