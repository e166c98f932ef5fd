"""Cases of append_log.py about disks: torn and damaged logs, a separate directory, and full or failing disks."""

import contextlib
import dataclasses
import errno
import json
import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Iterator

import lab
import types_lab
from append_log_lab import MIB, Fsync, LogCase, LogCluster, Skipped, persistence, segments, sync_standalone
from loss_lab import TIMEOUT_S, Client, Dataset, process_of

TORN = "cutting a torn write off the end of the append-only log"
DAMAGED = "the append-only log is damaged"
MISCONF = "MISCONF Errors writing to the AOF file"

# Searching for this value finds its record, so the cases need not know the format.
MARKER = b"the value whose record gets damaged"
BEFORE = Dataset(count=4000, prefix="before")
AFTER = Dataset(count=4000, prefix="after")


@dataclasses.dataclass(frozen=True)
class Position:
    """A byte of a segment."""

    segment: pathlib.Path
    offset: int


def find_marker(node: lab.Server) -> Position:
    """The middle of MARKER in a node's log."""
    for segment in reversed(segments(node.data)):
        if (offset := segment.read_bytes().find(MARKER)) >= 0:
            return Position(segment, offset + len(MARKER) // 2)
    raise lab.Failed(f"the marker is not in the log of node {node.number}")


def run_tool(case: LogCase, *words: object, exit_status: int = 0) -> str:
    """Runs `predis append-log`, checks its exit status, and returns its output."""
    actual, output = lab.refused(case.predis, "append-log", *words)
    case.checks.that(actual == exit_status, f"append-log {words} exited with {actual}, not {exit_status}: {output:.400}")
    return str(output)


def torn_tail(case: LogCase) -> None:
    """A transaction whose record is cut short is dropped as a whole, and the log remains usable."""
    with case.standalone("--appendonly", "yes", "--appendfsync", "no") as cluster:
        (node,) = cluster.nodes
        cluster.await_log()
        BEFORE.write(cluster.client())
        sync_standalone(cluster)
        with cluster.connect() as client:
            client.all_of([["MULTI"], ["SET", "first", "value"], ["SET", "second", MARKER], ["EXEC"]])
        position = lab.until("the transaction is written", TIMEOUT_S, lambda: find_marker(node))
        cluster.kill_all()
        os.truncate(position.segment, position.offset)
        run_tool(case, "check", node.data)

        cluster.start_all()
        case.expect_text("the node's output", types_lab.text(node.log), TORN)
        case.expect("keys of the torn transaction", cluster.client().call("EXISTS", "first", "second"), 0)
        AFTER.write(cluster.client())
        sync_standalone(cluster)
        cluster.crash()
        for dataset in (BEFORE, AFTER):
            dataset.check(case.checks, cluster.client(), "after the next crash")


def kill_and_damage(cluster: LogCluster, node: lab.Server, key: str) -> Position:
    """Writes BEFORE, a key and AFTER. Then kills the node, and flips one bit in its record of that key."""
    BEFORE.write(cluster.client())
    cluster.client().retry("SET", key, MARKER)
    AFTER.write(cluster.client())
    node.kill()
    position = find_marker(node)
    content = bytearray(position.segment.read_bytes())
    content[position.offset] ^= 1
    position.segment.write_bytes(content)
    return position


def expect_position(case: LogCase, what: str, output: str, position: Position) -> None:
    """Checks that an output names the damaged file, and an offset shortly before the damaged byte."""
    offsets = re.findall(rf"{re.escape(position.segment.name)}, offset (\d+)", output)
    is_named = any(0 <= position.offset - int(offset) < 4096 for offset in offsets)
    case.checks.that(is_named, f"{what} does not name {position}: {output[-400:]}")


def damage_stops_node(case: LogCase) -> None:
    """A node without replicas does not serve a damaged log. `repair` cuts the log at the damage."""
    with case.logging_cluster(1, Fsync.ALWAYS) as cluster:
        (node,) = cluster.nodes
        position = kill_and_damage(cluster, node, "damaged")
        content = position.segment.read_bytes()
        node.start()
        case.checks.that(process_of(node).wait(TIMEOUT_S) > 0, "the node did not exit with an error")
        case.expect_text("the node's output", node.tail(), DAMAGED)
        expect_position(case, "the node's output", node.tail(), position)
        for directory in (node.data, position.segment.parent):
            expect_position(case, "check", run_tool(case, "check", directory, exit_status=1), position)

        command = [case.predis, "append-log", "check", str(node.data), "--json"]
        report = subprocess.run(command, capture_output=True, timeout=TIMEOUT_S, check=False)
        case.expect("exit status of check --json", report.returncode, 1)
        case.expect_text("check --json", json.loads(report.stdout or "null"), position.segment.name)
        exit_status, _ = types_lab.run([case.predis, "append-log", "repair", node.data], case.folder / "repair.log", TIMEOUT_S)
        case.checks.that(exit_status, "repair did not fail without --yes")
        case.checks.that(position.segment.read_bytes() == content, "the damaged segment was changed before the repair")

        run_tool(case, "repair", node.data, "--yes")
        run_tool(case, "check", node.data)
        cluster.start_all()
        BEFORE.check(case.checks, cluster.client(), "after the repair")
        case.expect("DBSIZE after the repair", cluster.client().call("DBSIZE"), BEFORE.count)
        case.checks.that(cluster.status()["partitions_lost"] > 0, "the repair lost writes, but no partition is reported as lost")


def repair_skips_damage(case: LogCase) -> None:
    """`repair --skip-damaged` loses only the damaged write."""
    with case.logging_cluster(1, Fsync.ALWAYS) as cluster:
        (node,) = cluster.nodes
        kill_and_damage(cluster, node, "damaged")
        run_tool(case, "repair", node.data, "--yes", "--skip-damaged")
        run_tool(case, "check", node.data)
        cluster.start_all()
        BEFORE.check(case.checks, cluster.client(), "after the repair")
        case.expect("the damaged key", cluster.client().call("GET", "damaged"), None)
        AFTER.check(case.checks, cluster.client(), "after the repair")


def damage_is_resynced(case: LogCase) -> None:
    """A node with a damaged log takes its partitions from the others, and has a sound log afterwards."""
    with case.logging_cluster(3, Fsync.ALWAYS) as cluster:
        node = cluster.nodes[-1]
        key = cluster.keys_on(node)[0]

        def check_keys(when: str) -> None:
            for dataset in (BEFORE, AFTER):
                dataset.check(case.checks, cluster.client(), when)
            case.expect(f"{when}: the damaged key", cluster.client().retry("GET", key), MARKER)
            case.expect(f"{when}: partitions lost", cluster.status()["partitions_lost"], 0)

        position = kill_and_damage(cluster, node, key)
        cluster.start_all()
        case.expect_text("the node's output", types_lab.text(node.log), DAMAGED)
        expect_position(case, "the node's output", types_lab.text(node.log), position)
        check_keys("after the resync")
        cluster.kill_all()
        run_tool(case, "check", node.data)
        cluster.start_all()
        check_keys("after a crash of all nodes")


def own_directory(case: LogCase) -> None:
    """With --append-log-dir, no segment is in the data directory."""
    directory = case.folder / "elsewhere"
    with case.logging_cluster(1, Fsync.ALWAYS, "--append-log-dir", str(directory)) as cluster:
        BEFORE.write(cluster.client())
        cluster.kill_all()
        case.expect("directories with segments", {segment.parent for segment in segments(case.folder)}, {directory})
        run_tool(case, "check", directory)
        cluster.start_all()
        BEFORE.check(case.checks, cluster.client(), "after the crash")


@contextlib.contextmanager
def small_disk(case: LogCase) -> Iterator[pathlib.Path]:
    """Mounts a tmpfs of 128 MiB in the case's folder."""
    disk = case.folder / "disk"
    disk.mkdir()
    try:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", str(disk)], capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise Skipped(f"a tmpfs cannot be mounted: {error}") from error
    try:
        yield disk
    finally:
        subprocess.run(["umount", str(disk)], check=True)


@contextlib.contextmanager
def nearly_full(disk: pathlib.Path) -> Iterator[None]:
    """Leaves 16 MiB free, which is less than what the log reserves on a small disk."""
    filler = disk / "filler"
    with filler.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - 16 * MIB)
    try:
        yield
    finally:
        filler.unlink()


def full_disk_rejects_writes(case: LogCase) -> None:
    """On a nearly full disk, writes are rejected while reads and Raft go on. The node recovers when there is space."""
    with small_disk(case) as disk:
        cluster = case.cluster(1)
        (node,) = cluster.nodes
        node.data = disk / "data"
        with cluster:
            cluster.enable_log(Fsync.ALWAYS)
            client = cluster.client()
            BEFORE.write(client)
            with nearly_full(disk):
                lab.until("writes are rejected", 30, lambda: MISCONF in str(client.call("SET", "probe", 1)), 0.1)
                case.expect_text("the reply to SET", client.call("SET", "rejected", 1), MISCONF)
                case.expect("aof_last_write_status", persistence(node)["aof_last_write_status"], "err")
                BEFORE.check(case.checks, client, "on the full disk")
                cluster.ctl("config", "set", "copy-rate", "100mb")
            AFTER.write(client)
            case.expect("aof_last_write_status with space", persistence(node)["aof_last_write_status"], "ok")
            cluster.crash()
            for dataset in (BEFORE, AFTER):
                dataset.check(case.checks, client, "after the crash")
            case.expect("the rejected key", client.call("GET", "rejected"), None)


def full_replica_leaves_sync(case: LogCase) -> None:
    """A replica whose disk is nearly full does not block its primary, and is in sync again when there is space."""
    with small_disk(case) as disk:
        cluster = case.cluster(3, "--replication-factor", "3")
        primary, _, replica = cluster.nodes
        replica.more += ["--append-log-dir", str(disk / "log")]
        with cluster:
            cluster.enable_log(Fsync.ALWAYS)
            client = Client(primary.resp)
            key = cluster.keys_on(primary, replica)[0]
            with nearly_full(disk):

                def has_left() -> bool:
                    client.call("SET", key, "probe")
                    return key not in cluster.keys_on(primary, replica)

                lab.until("the replica leaves the in-sync set", 30, has_left, 0.2)
                case.expect("SET on the primary", client.call("SET", key, "kept"), "OK")
            cluster.settle()
            cluster.crash()
            case.expect("the key after a crash", cluster.client().retry("GET", key), b"kept")


def failed_sync_stops_node(case: LogCase) -> None:
    """After a failed sync the kernel may have dropped the data, so the node acknowledges nothing more and exits."""
    cluster = case.cluster(1)
    (disk,) = case.faulty_disks(cluster)
    (node,) = cluster.nodes
    with cluster:
        cluster.enable_log(Fsync.ALWAYS)
        client = cluster.client()
        BEFORE.write(client)
        disk.set(writes=0, syncs=errno.EIO)
        with contextlib.suppress(ConnectionError, lab.Gone):
            case.checks.that(client.call("SET", "unsynced", 1) != "OK", "a write was acknowledged without a sync")
        case.checks.that(process_of(node).wait(TIMEOUT_S) > 0, "the node did not exit with an error")
        case.expect_text("the node's output", node.tail(), "append-only log: ")
        disk.set(writes=0, syncs=0)
        disk.lose()
        cluster.start_all()
        BEFORE.check(case.checks, client, "after the restart")


CASES = [
    torn_tail,
    damage_stops_node,
    repair_skips_damage,
    damage_is_resynced,
    own_directory,
    full_disk_rejects_writes,
    full_replica_leaves_sync,
    failed_sync_stops_node,
]
