"""The log on a disk that is separate, nearly full, or unable to sync."""

import errno
import os
import shutil

import pytest
import redis

from harness import wait_until
from harness.tools import require_program
from outside_clock import preload

from . import logs
from .datasets import Strings, assert_kept, retry
from .faulty_disk import FaultyDisk


def test_the_log_can_have_its_own_directory(lab):
    directory = lab.directory / "elsewhere"
    (node,) = logs.logging_cluster(lab, "always", "--append-log-dir", directory, size=1)
    strings = Strings(4000).write(node.client)
    node.kill()
    assert {segment.parent for segment in logs.segments(lab.directory)} == {directory}
    assert node.run("append-log", "check", directory).returncode == 0
    assert_kept(node.start().client, strings)


def fill_nearly(disk):
    """Leaves 16 MiB free, which is less than what the log reserves."""
    with (disk.path / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk.path).free - 16 * logs.MIB)


def rejects_write(client, key):
    try:
        return not client.set(key, 1)
    except redis.ResponseError as error:
        return "MISCONF Errors writing to the AOF file" in str(error)


@pytest.mark.root
def test_a_nearly_full_disk_stops_writes_but_not_reads_or_raft(lab):
    disk = lab.small_disk(128)
    (node,) = cluster = lab.cluster("--partitions", logs.PARTITIONS, size=1, first_directory=disk.path / "data")
    logs.enable_log(cluster, "always")
    before = Strings(4000, "before").write(node.client)
    fill_nearly(disk)
    wait_until(lambda: rejects_write(node.client, "probe"), "writes are rejected")
    assert rejects_write(node.client, "rejected")
    assert node.persistence("aof_last_write_status") == "err"
    assert_kept(node.client, before)
    node.ctl("config", "set", "copy-rate", "100mb")

    disk.free()
    after = Strings(4000, "after").write(node.client)
    assert node.persistence("aof_last_write_status") == "ok"
    logs.crash_and_recover(cluster)
    assert_kept(node.client, before, after)
    assert node.client.get("rejected") is None


@pytest.mark.root
def test_a_replica_with_a_nearly_full_disk_does_not_block_its_primary(lab):
    disk = lab.small_disk(128)
    primary, _, replica = cluster = logs.unstarted_cluster(lab, "--replication-factor", 3)
    replica.flags += ["--append-log-dir", disk.path / "log"]
    logs.enable_log(logs.recover(cluster), "always")
    key = cluster.keys_on(primary, replica)[0]
    client = primary.client
    fill_nearly(disk)
    wait_until(lambda: client.set(key, "probe") and key not in cluster.keys_on(primary, replica), "the replica is out of sync")
    assert client.set(key, "kept")

    disk.free()
    wait_until(lambda: all(len(entry["in_sync"]) == 3 for entry in cluster.status()["partitions"]), "the replica is in sync")
    logs.crash_and_recover(cluster.settle())
    assert retry(client.get, key) == "kept"


def test_a_node_exits_after_a_failed_sync_without_acknowledging_the_write(lab):
    (node,) = cluster = logs.unstarted_cluster(lab, size=1)
    disk = FaultyDisk(node)
    logs.enable_log(cluster.start(), "always")
    strings = Strings(4000).write(node.client)
    disk.set_sync_error(errno.EIO)
    with pytest.raises(redis.RedisError):
        node.client.set("unsynced", 1)
    assert node.wait_exit() > 0
    assert "append-only log: " in node.log()

    disk.set_sync_error(0)
    disk.lose_unsynced_writes()
    assert_kept(node.start().client, strings)


# A rename needs space if the directory has to grow, or if the file system copies on write.
RENAME_WITHOUT_SPACE = """
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int rename(const char *from, const char *to) {
    if (strstr(to, "/append-log/") && access(getenv("DISK_IS_FULL"), F_OK) == 0) {
        errno = ENOSPC;
        return -1;
    }
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
"""


def test_a_node_keeps_serving_while_the_disk_is_too_full_to_delete_the_log(lab):
    require_program("gcc", "cc")
    is_full = lab.directory / "is-full"
    node = lab.node("standalone", "--appendonly", "yes")
    node.launcher = ["env", f"LD_PRELOAD={preload(lab.directory, 'rename', RENAME_WITHOUT_SPACE)}", f"DISK_IS_FULL={is_full}"]
    before = Strings(1000, "before").write(node.start().client)
    is_full.touch()
    node.client.config_set("appendonly", "no")
    node.wait_logged("keeping its files")
    after = Strings(1000, "after").write(node.client)

    is_full.unlink()
    node.wait_logged("deleted the append-only log")
    assert not logs.segments(lab.directory)
    assert_kept(node.client, before, after)
