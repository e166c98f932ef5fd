"""The store of `predis ops` on real disks: it survives crashes, and a bad disk degrades it without stopping anything.

usage: console_store.py PREDIS [PART ...] [--base-port 30501]

crash    an old state file is imported; kill -9 loses at most the last seconds; a second process is refused
full     a small tmpfs fills to the last byte, ops is killed and restarted on it, and catches up when there is room
shared   ops stops writing before it fills the disk of the nodes in `predis up`, which keep working
failing  writes fail although there is room, and then work again
frozen   a frozen file system delays neither the console nor the shutdown

full, shared and frozen mount file systems. They are skipped with a message where that is not allowed.
"""

import contextlib
import errno
import json
import os
import pathlib
import random
import resource
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import lab

MIB = 1 << 20
HOUR_S = 3600
OLD_STATE_FILE = pathlib.Path(__file__).resolve().parents[2] / "ops/src/store/tests/state-file.json"
# The store leaves this much of a small disk to others.
MARGIN_BYTES = 16 * MIB
# The hours of history that `write_old_history` creates. Most of them can only be read from the disk.
OLD_HOURS = 500


class SkippedError(Exception):
    """The machine does not allow what a part needs."""


@dataclass
class Console:
    """The JSON API of a console."""

    port: int

    def get(self, path: str) -> Any:
        """Returns a route's JSON."""
        status, body = lab.http(self.port, path)
        if status != 200:
            raise lab.Failed(f"{path}: {status} {body}")
        return json.loads(body)

    def storage_error(self) -> str:
        """Returns why the store is degraded, or an empty string."""
        return str(self.get("/api/summary")["storage_error"] or "")

    def await_error(self, cause: str) -> None:
        """Waits until the store is degraded for a cause."""
        lab.until(f"the console says {cause!r}", 30, lambda: cause in self.storage_error(), 0.2)

    def await_recovery(self) -> None:
        """Waits until the store writes again."""
        lab.until("the store recovers", 90, lambda: not self.storage_error(), 0.2)

    def polls(self) -> list[float]:
        """Returns the times of the latest polls."""
        return [at for at, _ in self.get("/api/series")["nodes_up"]["latest"]]

    def await_polls(self, count: int) -> list[float]:
        """Waits for further polls, and returns the times of all."""
        began = time.time()
        lab.until("ops polls", 60, lambda: sum(at > began for at in self.polls()) >= count, 0.2)
        return self.polls()

    def old_hours(self) -> int:
        """Returns how many hours of `write_old_history` a chart shows."""
        history = self.get(f"/api/history?series=gpu_utilization&last_s={2 * OLD_HOURS * HOUR_S}")
        return len(history["series"][0]["points"])


@dataclass
class Site:
    """What a part works with."""

    predis: str
    base: int
    folder: pathlib.Path
    checks: lab.Checks
    stack: contextlib.ExitStack

    def start(self, process: lab.Process) -> None:
        """Starts a process that does not outlive the part."""
        self.stack.enter_context(lab.running([process]))
        process.start()

    def start_ops(self, disk: pathlib.Path, prepare: Callable[[], object] | None = None) -> tuple[lab.Process, Console]:
        """Starts a node, and `predis ops` with its state on `disk`. `prepare` runs in that process before it starts."""
        grpc = f"127.0.0.1:{self.base + 1}"
        ports = ["--listen", f"127.0.0.1:{self.base}", "--grpc", grpc, "--metrics", f"127.0.0.1:{self.base + 2}"]
        flags = ["server", "--bootstrap", "--data-dir", self.folder / "node", *ports]
        self.start(lab.Process(self.predis, flags, self.folder / "node.log"))
        lab.until("the node is ready", 30, lambda: lab.http(self.base + 2, "/readyz")[0] == 200)
        console = Console(self.base + 3)
        arguments = ["ops", "--addr", grpc, "--listen", f"127.0.0.1:{console.port}", "--every", "1s"]
        ops = lab.Process(self.predis, [*arguments, "--state", disk / "ops.json"], self.folder / "ops.log")
        ops.before_exec = prepare
        self.start(ops)
        console.await_polls(3)
        return ops, console

    def mount(self, *arguments: object) -> pathlib.Path:
        """Mounts a file system for the length of the part."""
        disk = self.folder / "disk"
        disk.mkdir()
        done = subprocess.run(["mount", *map(str, arguments), disk], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise SkippedError(done.stderr.strip())
        self.stack.callback(lambda: subprocess.run(["umount", "--lazy", disk], check=True))
        return disk

    def check_nothing_lost(self, ops: lab.Process, console: Console) -> None:
        """Checks that every poll so far is on disk: it is still there after kill -9."""
        polls = console.polls()
        console.await_polls(3)
        ops.kill()
        ops.start()
        self.checks.that(set(polls) <= set(console.await_polls(1)), "polls are missing after a restart")
        self.checks.that(console.old_hours() == OLD_HOURS, "old hours are missing after a restart")
        self.checks.that(not console.storage_error(), "the store is degraded after a restart")


def write_old_history(disk: pathlib.Path) -> None:
    """Writes a state file of the old format, with a series that the node does not have."""
    state = json.loads(OLD_STATE_FILE.read_bytes())
    now = time.time() // HOUR_S * HOUR_S
    hours = [[now - age * HOUR_S, 0.5 * HOUR_S, HOUR_S] for age in range(OLD_HOURS, 0, -1)]
    state["history"] = {"gpu_utilization": {"latest": [], "hours": hours}}
    (disk / "ops.json").write_text(json.dumps(state), encoding="utf-8")


def fill(disk: pathlib.Path, leave_bytes: int) -> None:
    """Grows the file `filler` until a disk has only this much room."""
    with (disk / "filler").open("ab", buffering=0) as filler:
        try:
            while (excess := shutil.disk_usage(disk).free - leave_bytes) > 0:
                filler.write(bytes(min(excess, MIB)))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def child_of(process: lab.Process) -> subprocess.Popen[bytes]:
    """Returns the running child of a process."""
    child: subprocess.Popen[bytes] | None = process.child
    if child is None:
        raise lab.Failed("the process has not been started")
    return child


def log_of(process: lab.Process) -> str:
    """Returns everything that a process has logged."""
    return str(process.log.read_text(encoding="utf-8"))


def crash(site: Site) -> None:
    """Imports a real state file, and kills ops at random moments."""
    checks = site.checks
    shutil.copy(OLD_STATE_FILE, site.folder / "ops.json")
    old = json.loads(OLD_STATE_FILE.read_bytes())
    ops, console = site.start_ops(site.folder)
    chance = random.Random(1)
    for _ in range(8):
        polls = console.await_polls(2)
        time.sleep(chance.random())
        settled_at = time.time() - 2.5
        ops.kill()
        # Every other process is killed while it opens the store.
        ops.start()
        time.sleep(0.1 * chance.random())
        ops.kill()
        ops.start()
        lost = {at for at in polls if at < settled_at} - set(console.await_polls(1))
        checks.that(not lost, f"kill -9 lost {len(lost)} polls that were older than 2.5 s")

    served = console.get("/api/series")["hit_ratio"]["latest"]
    expected = old["history"]["hit_ratio"]["latest"]
    checks.that(len(served) == len(expected), f"the old file had {expected}, but the store has {served}")
    began = [incident["began"] for incident in console.get("/api/cluster")["incidents"]]
    checks.that(sum(abs(at - old["incidents"]["all"][0]["began"]) < 0.001 for at in began) == 1, f"incidents: {began}")
    checks.that((site.folder / "ops.json").read_bytes() == OLD_STATE_FILE.read_bytes(), "the old file has changed")
    checks.that(log_of(ops).count("importing") == 1, "the old file was not imported exactly once")

    code, message = lab.refused(site.predis, "ops", "--listen", "127.0.0.1:0", *ops.args[2:4], *ops.args[-2:])
    checks.that(code == 2 and "in use by another predis process" in message, f"a second process: {code}, {message}")
    polls = console.polls()
    checks.that(ops.terminate()[0] == 0, "ops does not stop cleanly")
    ops.start()
    checks.that(set(polls) <= set(console.await_polls(1)), "a clean stop lost polls")


def full(site: Site) -> None:
    """Fills the disk completely, and restarts ops on it."""
    disk = site.mount("-t", "tmpfs", "-o", "size=48m", "tmpfs")
    write_old_history(disk)
    ops, console = site.start_ops(disk)
    stored = console.polls()
    console.await_polls(3)
    fill(disk, 0)
    console.await_error("the disk is nearly full")
    console.await_polls(3)
    site.checks.that(console.old_hours() == OLD_HOURS, "old history cannot be read from a full disk")
    site.checks.that(log_of(ops).count("cannot write to") == 1, f"the log does not say it once: {ops.tail()}")

    ops.kill()
    ops.start()
    site.checks.that(set(stored) <= set(console.await_polls(2)), "a restart on a full disk lost stored polls")
    site.checks.that(console.old_hours() == OLD_HOURS, "a restart on a full disk lost old history")
    console.await_error("the disk is nearly full")

    # The first restart has used up the reserve, so this process cannot even open the database.
    fill(disk, 0)
    code, took_s = ops.terminate()
    site.checks.that(code == 0 and took_s < 2, f"stopping on a full disk took {took_s:.1f} s, with status {code}")
    ops.start()
    console.await_polls(2)
    console.await_error("the disk is nearly full")

    (disk / "filler").unlink()
    console.await_recovery()
    site.checks.that(set(stored) <= set(console.polls()), "stored polls did not come back")
    site.checks.that("ops.db again" in log_of(ops), "the log does not report the recovery")
    site.check_nothing_lost(ops, console)


def shared(site: Site) -> None:
    """Lets the store run into its margin on the disk that holds the Raft logs."""
    disk = site.mount("-t", "tmpfs", "-o", "size=96m", "tmpfs")
    console = Console(site.base + 9)
    flags = ["up", "--base-port", site.base, "--console-port", console.port, "--data-dir", disk / "up"]
    up = lab.Process(site.predis, flags, site.folder / "up.log")
    site.start(up)
    console.await_polls(2)
    fill(disk, MARGIN_BYTES + 8192)
    console.await_error("the disk is nearly full")
    database = disk / "up/ops.db/sled/db"
    size_bytes = database.stat().st_size
    console.await_polls(3)
    site.checks.that(database.stat().st_size == size_bytes, "the store keeps growing")
    site.checks.that(shutil.disk_usage(disk).free > MARGIN_BYTES - MIB, "the store has used its margin")
    lab.ctl(site.predis, site.base + 200, "tenants", "create", "shop")
    with lab.Resp(site.base + 100) as client:
        client.call("SET", "key", "value")
        site.checks.that(client.call("GET", "key") == b"value", "the nodes do not serve")
    site.checks.that(up.terminate()[0] == 0, "up does not stop cleanly")


def failing(site: Site) -> None:
    """Makes sled's own writes fail, with a limit on the size of files."""
    write_old_history(site.folder)
    ops, console = site.start_ops(site.folder, lambda: signal.signal(signal.SIGXFSZ, signal.SIG_IGN))
    # The imported history alone is larger than this, and the log stays smaller.
    limit_bytes = 32 * 1024
    for _ in range(2):
        resource.prlimit(child_of(ops).pid, resource.RLIMIT_FSIZE, (limit_bytes, resource.RLIM_INFINITY))
        console.await_error("File too large (os error")
        console.await_polls(4)
        site.checks.that(console.old_hours() > 0, "the chart is empty while writes fail")
        resource.prlimit(child_of(ops).pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
        console.await_recovery()
    site.check_nothing_lost(ops, console)


def frozen(site: Site) -> None:
    """Freezes a file system of its own, so that every write blocks in the kernel."""
    if not (shutil.which("mkfs.ext4") and shutil.which("fsfreeze")):
        raise SkippedError("mkfs.ext4 or fsfreeze is missing")
    image = site.folder / "disk.img"
    image.touch()
    os.truncate(image, 96 * MIB)
    subprocess.run(["mkfs.ext4", "-q", image], check=True)
    disk = site.mount("-o", "loop", image)
    write_old_history(disk)
    ops, console = site.start_ops(disk)

    def freeze(stack: contextlib.ExitStack) -> None:
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        stack.callback(lambda: subprocess.run(["fsfreeze", "--unfreeze", disk], check=True))
        console.await_error("has not responded")

    with contextlib.ExitStack() as stack:
        freeze(stack)
        console.await_polls(3)
        history = console.get(f"/api/history?series=gpu_utilization&last_s={OLD_HOURS * HOUR_S}")
        site.checks.that(history["is_partial"] and history["series"][0]["points"], f"from memory: {history}")
        site.checks.that("has not responded" in log_of(ops), "the log does not report the frozen disk")
    console.await_recovery()
    site.check_nothing_lost(ops, console)

    with contextlib.ExitStack() as stack:
        freeze(stack)
        child_of(ops).terminate()
        # The kernel keeps the blocked thread until the file system is thawed, so only the main thread can end.
        status = pathlib.Path(f"/proc/{child_of(ops).pid}/status")
        lab.until("ops exits", 8, lambda: "State:\tZ" in status.read_text(encoding="ascii"))
    site.checks.that(child_of(ops).wait(10) == 0, "ops does not stop cleanly on a frozen disk")


def run(part: Callable[[Site], None], predis: str, base: int, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Runs one part, and cleans up after it."""
    try:
        with contextlib.ExitStack() as stack:
            part(Site(predis, base, folder, checks, stack))
    except SkippedError as reason:
        print(f"  skipped {part.__name__}: {reason}")
    except (lab.Failed, OSError) as error:
        checks.that(False, f"{part.__name__}: {error}")


if __name__ == "__main__":
    lab.run_parts("console_store", {part.__name__: part for part in (crash, full, shared, failing, frozen)}, 30501, run)
