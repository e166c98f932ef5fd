"""Cases of loss.py in which a partition has no replica left, and waits for the last nodes that had it in sync."""

import itertools
import json
import time

import lab
from loss_lab import Case, Cluster, Dataset, Json, holds_for, name_of, partition_of, paused

DEFAULT_LOST_AFTER_S = 10


def held_only_by(status: Json, node_ids: set[int]) -> set[int]:
    """The partitions that have no in-sync replica on any other node."""
    return {partition["id"] for partition in status["partitions"] if set(partition["in_sync"]) <= node_ids}


def waiting_partitions(status: Json) -> set[int]:
    """The partitions that wait for a holder."""
    return {partition for wait in status.get("waits", []) if wait["reason"] == "holder" for partition in wait["partitions"]}


def await_waiting(cluster: Cluster, partitions: set[int]) -> Json:
    """Returns the first status in which exactly these partitions wait. Fails if one restarts empty instead."""
    lost = cluster.status()["partitions_lost"]

    def poll() -> Json | None:
        status = cluster.status()
        return status if waiting_partitions(status) == partitions or status["partitions_lost"] > lost else None

    status: Json = lab.until(f"{len(partitions)} partitions wait for their holders", 30, poll, 0.1)
    if status["partitions_lost"] > lost:
        raise lab.Failed(f"{status['partitions_lost'] - lost} partitions restarted empty without waiting")
    return status


def check_only_lost(case: Case, cluster: Cluster, dataset: Dataset, partitions: set[int]) -> None:
    """Checks that these partitions have restarted empty and accept writes, and that all others have their keys."""
    client = cluster.client()
    lost_keys = set(dataset.lost_keys(client))
    status = cluster.status()
    expected = {key for key in dataset.keys() if partition_of(status, key)["id"] in partitions}
    case.expect("keys lost in other partitions", len(lost_keys - expected), 0)
    case.expect("keys left in partitions that had no replica", len(expected - lost_keys), 0)
    case.expect("partitions reported as lost", {entry["id"] for entry in status["partitions"] if entry["lost"]}, partitions)
    case.expect("waits", status["waits"], [])
    case.expect("SET in a restarted partition", client.retry("SET", min(expected), "new"), "OK")


def expendable_pair(cluster: Cluster, status: Json) -> tuple[lab.Server, lab.Server]:
    """Two nodes that are the only holders of some partition, and without which Raft keeps its majority."""
    voters = {member["id"] for member in status["nodes"] if member["role"] != "learner"}
    for first, second in itertools.combinations(reversed(cluster.nodes), 2):
        ids = {cluster.member(node, status)["id"] for node in (first, second)}
        if held_only_by(status, ids) and 2 * len(voters - ids) > len(voters):
            return first, second
    raise lab.Failed("no two nodes can be killed without losing the Raft majority")


def quorum_waits_until_accept_loss(case: Case) -> None:
    """Partitions of a quorum tenant wait without a time limit. `ctl` shows the wait, and `accept-loss --yes` ends it."""
    with case.cluster(5, "--ack", "quorum") as cluster:
        dataset = cluster.fill(Dataset(count=20_000))
        before = cluster.status()
        holders = expendable_pair(cluster, before)
        holder_ids = {cluster.member(node, before)["id"] for node in holders}
        orphans = held_only_by(before, holder_ids)
        for node in holders:
            node.kill()

        await_waiting(cluster, orphans)
        keeps_waiting = holds_for(DEFAULT_LOST_AFTER_S + 3, lambda: cluster.status()["partitions_lost"] == 0)
        case.checks.that(keeps_waiting, "partitions of a quorum tenant restarted empty without an operator")
        waits = cluster.status()["waits"]
        case.expect("nodes waited for", {node for wait in waits for node in wait["nodes"]}, holder_ids)
        case.expect("time limits", {wait["remaining_ms"] for wait in waits}, {None})
        text = cluster.ctl("cluster", "status")
        shown = "\n".join(line for line in text.splitlines() if line.startswith("waiting"))
        for words in (*map(name_of, holders), "no time limit"):
            case.checks.that(words in shown, f"the wait in ctl cluster status lacks {words!r}:\n{text}")
        case.checks.that("predis ctl cluster accept-loss" in text, f"the status does not show how to end the wait:\n{text}")
        reply = cluster.client().call("GET", next(key for key in dataset.keys() if partition_of(before, key)["id"] in orphans))
        case.checks.that(isinstance(reply, lab.RespError), f"GET in a waiting partition: {reply!r}, expected an error")

        outcome = {"complete": 0, "outdated": 0, "empty": len(orphans)}
        case.expect("the dry run", json.loads(cluster.ctl("--json", "cluster", "accept-loss")), {**outcome, "done": False})
        case.expect("waiting partitions after the dry run", waiting_partitions(cluster.status()), orphans)
        accepted = json.loads(cluster.ctl("--json", "cluster", "accept-loss", "--yes"))
        case.expect("accept-loss --yes", accepted, {**outcome, "done": True})
        check_only_lost(case, cluster, dataset, orphans)


def quorum_snapshot_waits_for_operator(case: Case) -> None:
    """After a crash, a snapshot may lack acknowledged writes. A quorum tenant resumes from it only on `accept-loss`."""
    with case.cluster(1, "--ack", "quorum", "--copies", "1") as cluster:
        node, client = cluster.nodes[0], cluster.client()
        saved = cluster.fill(Dataset(count=20_000))
        case.expect("SAVE", client.call("SAVE"), "OK")
        case.expect("SET", client.call("SET", "unsaved", "value"), "OK")
        node.kill()
        node.start()

        def waits_for_operator() -> bool:
            status = cluster.status()
            if status["partitions_lost"]:
                raise lab.Ended(f"{status['partitions_lost']} partitions restarted without an operator")
            waiting = sum(len(wait["partitions"]) for wait in status.get("waits", []) if wait["reason"] == "operator")
            return bool(waiting == status["partition_count"])

        lab.until("all partitions wait for an operator", 30, waits_for_operator, 0.1)
        case.checks.that(holds_for(DEFAULT_LOST_AFTER_S + 3, waits_for_operator), "the wait ended without an operator")
        accepted = json.loads(cluster.ctl("--json", "cluster", "accept-loss", "--yes"))
        partition_count = cluster.status()["partition_count"]
        case.expect("accept-loss --yes", accepted, {"complete": 0, "outdated": partition_count, "empty": 0, "done": True})
        saved.check(case.checks, client, "after accept-loss")
        case.expect("the key that was written after SAVE", client.retry("GET", "unsaved"), None)


def async_waits_for_paused_holder(case: Case) -> None:
    """The only holder of some partitions loses its lease, and returns with its keys within the default `lost-after`."""
    with case.cluster(3, "--copies", "1") as cluster:
        dataset = cluster.fill(Dataset(count=20_000))
        holder = cluster.nodes[2]
        with paused(holder):
            lab.until("the holder is declared dead", 30, lambda: cluster.member(holder)["status"] != "up", 0.1)
            time.sleep(2)
        dataset.check(case.checks, cluster.client(), "after the pause")
        case.expect("partitions lost", cluster.status()["partitions_lost"], 0)


def check_lost_after(case: Case, lost_after_s: int) -> None:
    """Kills the only holder of some partitions, and checks when they restart empty."""
    with case.cluster(3, "--copies", "1") as cluster:
        dataset = cluster.fill(Dataset(count=20_000))
        cluster.ctl("config", "set", "lost-after", f"{lost_after_s}s")
        holder = cluster.nodes[2]
        holder_id = cluster.member(holder)["id"]
        orphans = held_only_by(cluster.status(), {holder_id})
        killed_at = time.monotonic()
        holder.kill()

        if lost_after_s > 0:
            for wait in await_waiting(cluster, orphans)["waits"]:
                case.expect("nodes waited for", wait["nodes"], [holder_id])
                case.checks.that(0 < (wait["remaining_ms"] or 0) <= 1000 * lost_after_s, f"wrong time limit: {wait}")
            text = cluster.ctl("cluster", "status")
            case.checks.that(" s left" in text, f"ctl cluster status does not show the time that is left:\n{text}")

        lab.until("the partitions restart", 60, lambda: cluster.status()["partitions_lost"] == len(orphans), 0.1)
        took_s = time.monotonic() - killed_at
        # The margin is for failure detection and an election. It is too small for the default to pass as 0.
        is_on_time = lost_after_s <= took_s < lost_after_s + DEFAULT_LOST_AFTER_S - 2
        case.checks.that(is_on_time, f"with lost-after {lost_after_s}s, the partitions restarted after {took_s:.1f} s")
        check_only_lost(case, cluster, dataset, orphans)


def async_restarts_after_lost_after(case: Case) -> None:
    """Partitions of async tenants wait as long as `lost-after` says, here longer than the default."""
    check_lost_after(case, DEFAULT_LOST_AFTER_S + 5)


def lost_after_zero_does_not_wait(case: Case) -> None:
    """With `lost-after` 0, partitions of async tenants restart empty as soon as their holder is declared dead."""
    check_lost_after(case, 0)


CASES = [
    quorum_waits_until_accept_loss,
    quorum_snapshot_waits_for_operator,
    async_waits_for_paused_holder,
    async_restarts_after_lost_after,
    lost_after_zero_does_not_wait,
]
