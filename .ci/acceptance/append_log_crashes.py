"""Cases of append_log.py in which everything crashes under load: kill -9, power cuts, and a Celery queue."""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import sys
import time
from collections.abc import Sequence

import lab
import types_lab
from append_log_lab import PARTITIONS, Fsync, LogCase, LogCluster, compactions, persistence, sync_standalone
from loss_lab import TIMEOUT_S, Client, Dataset
from outside_disk import Disk
from upgrade_keys import QUORUM_TENANT, create_user

# Under everysec, writers wait once the oldest unsynced write is this old.
MAX_LOSS_S = 2.0
POWER_CUTS = 4

# Overwriting this value grows the log but not the data, which triggers compactions.
PADDING = b"p" * 4096
SCRIPT = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCRBY', KEYS[2], ARGV[1])"


class Writer:
    """Appends rising numbers to a list, and never sends one twice.

    Multiples of three are plain commands. The others are transactions and scripts that also add the number to a sum, so
    one that is recovered in part makes the list and the sum disagree.
    """

    def __init__(self, client: Client, tag: str) -> None:
        self.client = client
        self.name = f"{'quorum' if client.credentials else 'async'} writer {tag}"
        self.list_key = f"{{{tag}}}:list"
        self.sum_key = f"{{{tag}}}:sum"
        self.padding_key = f"{{{tag}}}:padding"
        self.last_sent = 0
        self.recovered: list[int] = []
        # These two cover the time since the last recovery.
        self.sent: set[int] = set()
        self.acknowledged_at: dict[int, float] = {}

    def commands(self, number: int) -> list[types_lab.Words]:
        """The commands that write one number."""
        push = ["RPUSH", self.list_key, number]
        if number % 3 == 0:
            return [push]
        if number % 3 == 1:
            return [["MULTI"], push, ["SET", self.padding_key, PADDING], ["INCRBY", self.sum_key, number], ["EXEC"]]
        return [["EVAL", SCRIPT, 2, self.list_key, self.sum_key, number]]

    def run(self) -> None:
        """Writes until the connection ends. A write that gets an error or no reply may or may not have happened."""
        with contextlib.suppress(ConnectionError, lab.Gone), self.client.connect() as connection:
            while True:
                self.last_sent += 1
                self.sent.add(self.last_sent)
                if isinstance(connection.pipeline(self.commands(self.last_sent))[-1], int | list):
                    self.acknowledged_at[self.last_sent] = time.monotonic()
                else:
                    time.sleep(0.02)

    def verify(self, case: LogCase, fsync: Fsync, killed_at: float, when: str) -> float:
        """Checks what was recovered. Returns how long before the crash the first lost write was acknowledged, in seconds."""
        what = f"{when}, {self.name}"
        found = [int(number) for number in self.client.read_list(self.list_key)]
        added = found[len(self.recovered) :]
        case.checks.that(found[: len(self.recovered)] == self.recovered, f"{what}: what an earlier start recovered has changed")
        case.expect(f"{what}: writes applied twice", len(found) - len(set(found)), 0)
        case.expect(f"{what}: lost writes that came back", sorted(set(added) - self.sent), [])
        total = int(self.client.retry("GET", self.sum_key) or 0)
        case.expect(f"{what}: the sum of transactions and scripts", total, sum(number for number in found if number % 3))

        acknowledged = list(self.acknowledged_at)
        kept = [number for number in added if number in self.acknowledged_at]
        case.checks.that(kept == acknowledged[: len(kept)], f"{what}: the recovered writes have a gap or are out of order")
        lost = sorted(set(acknowledged) - set(kept))
        loss_s = killed_at - self.acknowledged_at[lost[0]] if lost else 0.0
        is_allowed = not lost if fsync == Fsync.ALWAYS else loss_s <= MAX_LOSS_S
        case.checks.that(is_allowed, f"{what}: {len(lost)} acknowledged writes are lost, up to {loss_s:.3f} s old")

        self.recovered = found
        self.sent.clear()
        self.acknowledged_at.clear()
        return loss_s


def writers_of(cluster: LogCluster, credentials: tuple[str, ...] = ()) -> list[Writer]:
    """Writers on different partitions, which take the nodes' proxy endpoints in turn."""
    tags = lab.partition_keys(PARTITIONS)[::3]
    return [Writer(Client(cluster.nodes[at % len(cluster.nodes)].proxy, credentials), tag) for at, tag in enumerate(tags)]


def crash_under_writes(
    case: LogCase, cluster: LogCluster, fsync: Fsync, writers: list[Writer], crashes: int, disks: Sequence[Disk] = ()
) -> None:
    """Kills all nodes again and again. Each of `disks` then loses what was not synced."""
    dataset = cluster.fill(Dataset(count=20_000))
    cluster.ctl("config", "set", "auto-aof-rewrite-min-size", "256kb")
    cluster.enable_log(fsync)
    worst_loss_s = 0.0
    compaction_count = 0
    crashes_in_compaction = 0
    for crash in range(1, crashes + 1):
        # A missing sync shows only in a round that outlasts the bound and has no compaction, which syncs too.
        is_long = crash % 4 == 1
        cluster.ctl("config", "set", "auto-aof-rewrite-percentage", "0" if is_long else "100")
        compactions_before = sum(map(compactions, cluster.nodes))
        with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool, lab.running(cluster.nodes):
            running = [pool.submit(writer.run) for writer in writers]
            lab.until("every writer succeeds", TIMEOUT_S, lambda: all(writer.acknowledged_at for writer in writers))
            time.sleep(random.uniform(0.2, 1.0) + (MAX_LOSS_S if is_long else 0))
            if crash % 2 == 0:
                # It is rejected if a compaction is in progress, which serves as well.
                cluster.client().call("BGREWRITEAOF")
                time.sleep(random.expovariate(30))
            reports = [persistence(node) for node in cluster.nodes]
            killed_at = time.monotonic()
            cluster.kill_all()
            for future in running:
                future.result()
        compaction_count += sum(int(report["aof_rewrites"]) for report in reports) - compactions_before
        crashes_in_compaction += any(report["aof_rewrite_in_progress"] == "1" for report in reports)
        for disk in disks:
            disk.lose()
        cluster.start_all()
        for writer in writers:
            worst_loss_s = max(worst_loss_s, writer.verify(case, fsync, killed_at, f"crash {crash}"))
        dataset.check(case.checks, cluster.client(), f"crash {crash}")
    case.expect("partitions are reported as lost", cluster.status()["partitions_lost"] > 0, fsync != Fsync.ALWAYS)
    case.checks.that(crashes < 2 or compaction_count + crashes_in_compaction > 0, "no compaction ran under the writes")
    print(
        f"{crashes} crashes ({crashes_in_compaction} during a compaction), {compaction_count} compactions, "
        f"{sum(len(writer.recovered) for writer in writers)} writes recovered, longest loss {worst_loss_s:.3f} s",
        flush=True,
    )


def check_kills(case: LogCase, node_count: int, fsync: Fsync) -> None:
    """Kills all nodes while an async tenant and a quorum tenant write."""
    with case.cluster(node_count) as cluster:
        if node_count == 1:
            cluster.ctl("config", "set", "min-in-sync", "1")
        cluster.ctl("tenants", "create", QUORUM_TENANT, "--ack", "quorum")
        writers = writers_of(cluster) + writers_of(cluster, create_user(cluster))
        crash_under_writes(case, cluster, fsync, writers, case.args.kills)


def kills_node_always(case: LogCase) -> None:
    """One node loses nothing, and applies nothing twice."""
    check_kills(case, 1, Fsync.ALWAYS)


def kills_node_everysec(case: LogCase) -> None:
    """One node loses only its latest writes."""
    check_kills(case, 1, Fsync.EVERYSEC)


def kills_cluster_always(case: LogCase) -> None:
    """Three nodes lose nothing, and apply nothing twice."""
    check_kills(case, 3, Fsync.ALWAYS)


def kills_cluster_everysec(case: LogCase) -> None:
    """Three nodes lose only their latest writes."""
    check_kills(case, 3, Fsync.EVERYSEC)


def check_power_cuts(case: LogCase, fsync: Fsync) -> None:
    """The page cache survives kill -9, so only a power cut shows a missing sync."""
    cluster = case.cluster(3)
    disks = case.faulty_disks(cluster)
    with cluster:
        crash_under_writes(case, cluster, fsync, writers_of(cluster), min(POWER_CUTS, case.args.kills), disks)


def power_cuts_always(case: LogCase) -> None:
    """Every acknowledged write was synced."""
    check_power_cuts(case, Fsync.ALWAYS)


def power_cuts_everysec(case: LogCase) -> None:
    """All but the latest writes were synced."""
    check_power_cuts(case, Fsync.EVERYSEC)


def celery_queue(case: LogCase) -> None:
    """Every job runs, although the server is killed with a full queue, and again with the worker in the middle of a job."""
    job_count = case.args.jobs
    record = case.folder / "finished"
    record.touch()
    worker = [sys.executable, "-m", "celery", "-A", "celery_queue", "worker", "--pool", "solo", "--without-mingle"]

    def unfinished() -> set[int]:
        return set(range(job_count)) - set(map(int, record.read_text(encoding="ascii").split()))

    with case.standalone("--appendonly", "yes", "--auto-aof-rewrite-min-size", "1mb") as cluster:
        environment = os.environ | {
            "APP_URL": f"redis://127.0.0.1:{cluster.client().port}",
            "APP_RECORD": str(record),
            "PYTHONPATH": str(pathlib.Path(__file__).resolve().parent / "applications"),
        }
        producer = [sys.executable, "-m", "celery_queue", job_count]
        exit_status, output = types_lab.run(producer, case.folder / "producer.log", 300, env=environment)
        if exit_status != 0:
            raise lab.Failed(f"the producer failed: {output[-400:]}")
        sync_standalone(cluster)
        cluster.crash()
        if not case.expect("queued jobs after the crash", cluster.client().call("LLEN", "celery"), job_count):
            return

        # Celery loses a job if it dies between popping and recording it, also with Redis. So it is killed within a job.
        with types_lab.family(worker, case.folder / "worker-1.log", env=environment | {"APP_HANG_AT": str(job_count // 2)}):
            lab.until("the worker is half done", 300, record.with_suffix(".hanging").exists)
            sync_standalone(cluster)
            cluster.kill_all()
        cluster.start_all()
        with types_lab.family(worker, case.folder / "worker-2.log", env=environment), contextlib.suppress(lab.Failed):
            lab.until("every job runs", 300, lambda: not unfinished(), 0.2)
        case.expect("jobs that never ran", sorted(unfinished()), [])


CASES = [
    kills_node_always,
    kills_node_everysec,
    kills_cluster_always,
    kills_cluster_everysec,
    power_cuts_always,
    power_cuts_everysec,
    celery_queue,
]
