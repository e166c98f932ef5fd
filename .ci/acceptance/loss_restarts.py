"""Cases of loss.py about restarts: SIGTERM, saved keys, and kills around a restart."""

import resource
import time

import lab
from loss_lab import TIMEOUT_S, Case, Dataset, await_ready, process_of, restart


def rolling_restart_keeps_keys(case: Case) -> None:
    """Waiting for /readyz between restarts is enough, even if a full sync is slow."""
    with case.cluster(3) as cluster:
        dataset = cluster.fill(Dataset(value_bytes=1000))
        # The low rate makes a full sync as slow as that of a much larger dataset.
        cluster.ctl("config", "set", "copy-rate", "2mb")
        for node in reversed(cluster.nodes):
            restart(case.checks, node, limit_s=240)
        dataset.check(case.checks, cluster.client(), "after the rolling restart")
        case.expect("partitions lost", cluster.status()["partitions_lost"], 0)


def kill_during_start_keeps_saves(case: Case) -> None:
    """After a clean stop of all nodes, one is killed while it starts. The other two have saved every key."""
    with case.cluster(3) as cluster:
        first, second, third = cluster.nodes
        dataset = cluster.fill(Dataset())
        cluster.stop_all(case.checks)

        # Two nodes are a Raft majority, so the second gets as far as serving while the third is still down.
        log_offset = second.log.stat().st_size
        first.start()
        second.start()
        lab.until("the second node serves", TIMEOUT_S, lambda: b"serving" in second.log.read_bytes()[log_offset:], 0.002)
        second.kill()
        second.start()
        third.start()

        for node in cluster.nodes:
            await_ready(node)
        dataset.check(case.checks, cluster.client(), "after the kill")


def snapshot_survives_restart_and_crash(case: Case) -> None:
    """Loading saved keys does not remove them from the disk: SAVE, a clean restart, then kill -9."""
    with case.cluster(1) as cluster:
        node, client = cluster.nodes[0], cluster.client()
        dataset = cluster.fill(Dataset())
        case.expect("SAVE", client.call("SAVE"), "OK")
        restart(case.checks, node)
        dataset.check(case.checks, client, "after the clean restart")

        # This gives background work the time to remove files, if it were to do so.
        time.sleep(2)
        node.kill()
        node.start()
        await_ready(node)
        dataset.check(case.checks, client, "after the crash")


def failed_save_is_reported(case: Case) -> None:
    """A node that cannot save at SIGTERM exits with status 1, logs the file and the cause, and keeps the earlier save."""
    cluster = case.cluster(1)
    node = cluster.nodes[0]
    with cluster:
        saved = cluster.fill(Dataset(count=1000, prefix="saved"))
        case.expect("SAVE", cluster.client().call("SAVE"), "OK")
        cluster.fill(Dataset())
        # A file size limit simulates a full disk.
        resource.prlimit(process_of(node).pid, resource.RLIMIT_FSIZE, (6 << 20, 6 << 20))

        exit_status, _ = node.terminate(TIMEOUT_S)
        case.expect("exit status", exit_status, 1)
        lines = [line for line in node.tail().splitlines() if "cannot be saved" in line]
        is_explained = any(f"{node.data}/" in line and "File too large" in line for line in lines)
        case.checks.that(is_explained, f"no log line names both the file and the cause: {lines}")

        node.start()
        await_ready(node)
        saved.check(case.checks, cluster.client(), "the earlier save")


def stop_after_crash_saves_keys(case: Case) -> None:
    """A node that stops before its crashed replica is declared down must not rely on that replica."""
    with case.cluster(3, "--ack", "quorum") as cluster:
        _, stopped, crashed = cluster.nodes
        dataset = cluster.fill(Dataset(count=5000))
        crashed.kill()
        case.expect("exit status", stopped.terminate(TIMEOUT_S)[0], 0)
        stopped.start()
        crashed.start()

        def is_served() -> bool:
            # The save may have been a replica's, which needs an operator. It has every acknowledged write all the same.
            if any(wait["reason"] == "operator" for wait in cluster.status()["waits"]):
                cluster.ctl("cluster", "accept-loss", "--yes")
            return all(node.ready() for node in cluster.nodes)

        lab.until("all partitions are served", TIMEOUT_S, is_served, 0.2)
        dataset.check(case.checks, cluster.client(), "after the crash and the stop")


def stop_lets_script_finish(case: Case) -> None:
    """SIGTERM does not cut off a script that has written, so that the save has all of its writes."""
    move = """
        local job, start = redis.call('LPOP', KEYS[1]), redis.call('TIME')[1]
        repeat until redis.call('TIME')[1] - start > 12
        return redis.call('RPUSH', KEYS[2], job)
    """
    with case.cluster(1) as cluster:
        client = cluster.client()
        case.expect("RPUSH", client.call("RPUSH", "{jobs}waiting", "job"), 1)
        with client.connect() as connection:
            connection.send(lab.encode("EVAL", move, 2, "{jobs}waiting", "{jobs}active"))
            time.sleep(1)
            restart(case.checks, cluster.nodes[0])
        case.expect("the active jobs", client.read_list("{jobs}active"), [b"job"])


CASES = [
    rolling_restart_keeps_keys,
    kill_during_start_keeps_saves,
    snapshot_survives_restart_and_crash,
    failed_save_is_reported,
    stop_after_crash_saves_keys,
    stop_lets_script_finish,
]
