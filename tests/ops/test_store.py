"""The store of `predis ops` survives crashes, and a bad disk degrades it without stopping anything."""

import json
import os
import random
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness import wait_until
from harness.ops import Ops, Up
from harness.tools import REPOSITORY, require_program
from lab import Resp

MIB = 1 << 20
HOUR_S = 3600
OLD_STATE_FILE = REPOSITORY / "ops/src/store/tests/state-file.json"
# The store leaves this much of a small disk to others.
MARGIN_BYTES = 16 * MIB
# Most of this many hours of history can only be read from the disk.
OLD_HOURS = 500


def start_with_old_history(lab, node, directory=None):
    """Starts `ops` on a state file of the old format, with a series that the node does not have."""
    state = json.loads(OLD_STATE_FILE.read_bytes())
    now = time.time() // HOUR_S * HOUR_S
    hours = [[now - age * HOUR_S, 0.5 * HOUR_S, HOUR_S] for age in range(OLD_HOURS, 0, -1)]
    state["history"] = {"gpu_utilization": {"latest": [], "hours": hours}}
    ops = Ops(lab, node, directory=directory)
    ops.state_path.write_text(json.dumps(state))
    ops.start().wait_polls(3)
    return ops


def charted_hours(ops):
    return len(ops.api.json("/api/history", series="gpu_utilization", last_s=2 * OLD_HOURS * HOUR_S)["series"][0]["points"])


def storage_error(ops):
    return ops.api.json("/api/summary")["storage_error"] or ""


def wait_degraded(ops, cause="the disk is nearly full"):
    wait_until(lambda: cause in storage_error(ops), f"the console reports {cause!r}")


def wait_recovered(ops):
    wait_until(lambda: not storage_error(ops), "the store writes again")


def assert_all_is_on_disk(ops):
    polls = ops.polls()
    ops.wait_polls(3)
    ops.kill()
    assert set(polls) <= set(ops.start().polls())
    assert charted_hours(ops) == OLD_HOURS
    assert not storage_error(ops)


@pytest.fixture
def ext4(lab):
    """The mount point of a new file system, which unlike a tmpfs can be frozen."""
    image = lab.directory / "disk.img"
    image.touch()
    os.truncate(image, 96 * MIB)
    subprocess.run([require_program("mkfs.ext4"), "-q", image], check=True)
    path = lab.directory / "disk"
    path.mkdir()
    mounted = subprocess.run(["mount", "-o", "loop", image, path], capture_output=True, text=True, check=False)
    if mounted.returncode:
        pytest.skip(f"needs the right to mount a loop device: {mounted.stderr.strip()}")
    lab.cleanup.callback(subprocess.run, ["umount", "--lazy", path], check=True)
    return path


@contextmanager
def frozen(mount_point):
    fsfreeze = require_program("fsfreeze")
    subprocess.run([fsfreeze, "--freeze", mount_point], check=True)
    try:
        yield
    finally:
        subprocess.run([fsfreeze, "--unfreeze", mount_point], check=True)


def test_crashes_lose_only_the_last_seconds_and_do_not_repeat_an_import(lab, node):
    ops = Ops(lab, node)
    shutil.copy(OLD_STATE_FILE, ops.state_path)
    ops.start().wait_polls(3)
    chance = random.Random(1)
    for _ in range(8):
        polls = ops.wait_polls(2)
        time.sleep(chance.random())
        flushed = {at for at in polls if at < time.time() - 2.5}
        ops.kill()
        # Every other process is killed while it opens the store.
        ops.spawn()
        time.sleep(0.1 * chance.random())
        ops.kill()
        assert flushed <= set(ops.start().polls())

    old = json.loads(OLD_STATE_FILE.read_bytes())
    assert len(ops.api.json("/api/series")["hit_ratio"]["latest"]) == len(old["history"]["hit_ratio"]["latest"])
    began = pytest.approx(old["incidents"]["all"][0]["began"], abs=0.001)
    assert [incident["began"] for incident in ops.incidents()].count(began) == 1
    assert ops.state_path.read_bytes() == OLD_STATE_FILE.read_bytes()
    assert ops.log().count("importing") == 1


def test_a_clean_stop_loses_nothing(lab, node):
    ops = Ops(lab, node).start()
    polls = ops.wait_polls(2)
    ops.stop()
    assert set(polls) <= set(ops.start().polls())


def test_a_second_process_cannot_open_the_store(lab, node):
    first = Ops(lab, node).start()
    second = Ops(lab, node, directory=first.directory)
    assert second.spawn().wait_exit() == 2
    assert "in use by another predis process" in second.log()


@pytest.mark.root
def test_ops_restarts_on_a_full_disk_and_catches_up_later(lab, node):
    disk = lab.small_disk(48)
    ops = start_with_old_history(lab, node, disk.path)
    stored = set(ops.polls())
    ops.wait_polls(3)
    disk.fill()
    wait_degraded(ops)
    ops.wait_polls(3)
    assert charted_hours(ops) == OLD_HOURS
    assert ops.log().count("cannot write to") == 1

    ops.kill()
    assert stored <= set(ops.start().wait_polls(2))
    assert charted_hours(ops) == OLD_HOURS
    wait_degraded(ops)

    # The first restart has used up the reserve, so the next process cannot even open the database.
    disk.fill()
    ops.stop()
    ops.start().wait_polls(2)
    wait_degraded(ops)

    disk.free()
    wait_recovered(ops)
    assert stored <= set(ops.polls())
    ops.wait_logged("ops.db again")
    assert_all_is_on_disk(ops)


@pytest.mark.root
def test_the_store_leaves_space_for_nodes_on_the_same_disk(lab):
    disk = lab.small_disk(96).path
    up = Up(lab, directory=disk / "up").start()
    up.wait_polls(2)
    (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).free - MARGIN_BYTES - 8192))
    wait_degraded(up)
    database = up.directory / "ops.db/sled/db"
    size = database.stat().st_size
    up.wait_polls(3)
    assert database.stat().st_size == size
    assert shutil.disk_usage(disk).free > MARGIN_BYTES - MIB
    up.ctl("tenants", "create", "shop")
    with Resp(up.proxy_port) as client:
        assert client.pipeline([("SET", "key", "value"), ("GET", "key")]) == ["OK", b"value"]
    up.stop()


def test_the_store_recovers_from_failing_writes(lab, node):
    ops = start_with_old_history(lab, node)
    for _ in range(2):
        # The imported history alone is larger than this.
        ops.limit_file_size(32 * 1024)
        wait_degraded(ops, "File too large (os error")
        ops.wait_polls(4)
        assert charted_hours(ops) > 0
        ops.limit_file_size()
        wait_recovered(ops)
    assert_all_is_on_disk(ops)


@pytest.mark.root
def test_a_frozen_disk_blocks_neither_the_console_nor_the_shutdown(lab, node, ext4):
    ops = start_with_old_history(lab, node, ext4)
    with frozen(ext4):
        wait_degraded(ops, "has not responded")
        ops.wait_polls(3)
        history = ops.api.json("/api/history", series="gpu_utilization", last_s=OLD_HOURS * HOUR_S)
        assert history["is_partial"] and history["series"][0]["points"]
        assert "has not responded" in ops.log()
    wait_recovered(ops)
    assert_all_is_on_disk(ops)

    with frozen(ext4):
        wait_degraded(ops, "has not responded")
        ops.process.terminate()
        # The kernel keeps the blocked thread until the file system is thawed, so only the main thread can end.
        wait_until(lambda: "State:\tZ" in Path(f"/proc/{ops.process.pid}/status").read_text(), "ops has exited")
    assert ops.wait_exit() == 0
