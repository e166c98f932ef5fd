"""Access logs, and clocks that jump. Part of learning.py."""

import csv
import json
import os
import platform
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import lab
import outside_clock
import redis
from learning_lab import Load, Place

READER = Path(__file__).resolve().parents[2] / "learn" / "read_access_log.py"
DAY_S = 86400
# Long enough for a collector to ask every node.
ROUND_S = 2


def read(key: Path, logs: list[Path]) -> subprocess.CompletedProcess[str]:
    """What the reader makes of files."""
    return subprocess.run([sys.executable, READER, key, *logs], capture_output=True, text=True, check=False, timeout=60)


def collector(place: Place, name: str, rate: str, env: dict[str, str] | None = None) -> lab.Process:
    """One that writes each second."""
    where = ["--root", place.folder, "--out", name, "--key", place.folder / "logs.key"]
    process = place.start(name, "collect", *place.addr(), *where, "--rate", rate, "--every", "1s", "--json", env=env)
    process.await_log("collecting")
    time.sleep(ROUND_S)
    return process


def collected(place: Place, process: lab.Process) -> list[dict[str, str]]:
    """Stops a collector; the rows of its files, which have to agree with its counts."""
    code, _ = process.terminate()
    logs = sorted(process.log.with_suffix("").iterdir())
    rows = list(csv.DictReader(read(place.folder / "logs.key", logs).stdout.splitlines()))
    counts, found = json.loads(process.tail(1)), {"dropped": 0, "files": len(logs), "written": len(rows)}
    place.checks.that(code == 0 and counts == found, f"{process.log.stem}: status {code}, says {counts}, there are {found}")
    return rows


def sample(place: Place, client: redis.Redis | redis.RedisCluster, way: str, percent: int, keys: int) -> None:
    """A miss, a write and a hit for each key."""
    that, name = place.checks.that, f"{way}-{percent}"
    process, began = collector(place, name, f"{percent}%"), time.time()
    for first in range(0, keys, 100):
        pipeline = client.pipeline(transaction=False)
        for key in (f"{name}:{n}" for n in range(first, first + 100)):
            pipeline.get(key).set(key, "v" * 77).get(key)
        pipeline.execute()
    rows = collected(place, process)
    kinds = Counter((row["command"], row["hit"], row["size"]) for row in rows)
    print(f"  {way} at {percent}%: {len(rows)} rows of {3 * keys} commands")
    wanted = keys * percent / 100
    slack = 5 * (wanted * (1 - percent / 100)) ** 0.5
    that(set(kinds) == {("get", "0", "0"), ("set", "", "77"), ("get", "1", "77")}, f"{name}: {kinds}")
    that(all(abs(count - wanted) <= slack for count in kinds.values()), f"{name}: {kinds}, not {wanted} each")
    that(all(began - 1 < float(row["time"]) < time.time() + 1 for row in rows), f"{name}: times outside of the run")
    that(all(int(row["latency_ns"]) > 0 and name not in row["key"] for row in rows), f"{name}: no latency, or a plain key")
    if percent == 100:
        arms = Counter(arm for _, arm in {(row["key"], row["arm"]) for row in rows})
        that(sum(arms.values()) == keys and abs(arms["trial"] / keys - 0.3) < 0.05, f"{name}: arms at 30%: {arms}")
        that({row["node"] for row in rows} == {"1", "2", "3"}, f"{name}: not all nodes are in it")


def pooled(place: Place) -> None:
    """Connections that were in use before any collector ran are sampled too."""
    place.cluster()
    clients = [place.stack.enter_context(lab.Resp(place.nodes[0].proxy)) for _ in range(10)]
    for client in clients:
        client.call("GET", "early")
    process = collector(place, "pooled", "100%")
    for client in clients:
        client.pipeline([("GET", n) for n in range(1000)])
    rows = len(collected(place, process))
    place.checks.that(rows == 10_000, f"connections older than the collector, at 100%: {rows} rows of 10000 commands")


def collect(place: Place) -> None:
    """Logs during a trial, by both ways in."""
    that, folder, node = place.checks.that, place.folder, place.cluster("64mb")[0]
    model = place.add(1)
    place.ctl("experiments", "start", model, "--share", "30%")
    place.everywhere(trial=model)
    with redis.RedisCluster("127.0.0.1", node.resp) as cluster, redis.Redis("127.0.0.1", node.proxy) as proxy:
        for percent, keys in ((100, 2000), (1, 20_000)):
            sample(place, cluster, "cluster", percent, keys)
            sample(place, proxy, "proxy", percent, keys)
    log = next((folder / "proxy-100").iterdir())
    for path in (log, log.parent, folder / "logs.key"):
        that(path.stat().st_mode & 0o077 == 0, f"{path.name} has mode {path.stat().st_mode:o}")
    (folder / "wrong.key").write_text("ab" * 32)
    (folder / "cut").write_bytes(log.read_bytes()[:-1])
    for key, file, cause in (("wrong.key", log, "another key"), ("logs.key", folder / "cut", "damaged")):
        done = read(folder / key, [file])
        that(done.returncode == 1 and cause in done.stderr and not done.stdout, f"{cause}: {done.stderr}")
    root, beside = folder / "root", folder / "root-beside"
    root.mkdir()
    beside.mkdir()
    (root / "link").symlink_to(beside)
    command = ["collect", *place.addr(), "--root", root]
    for out in ("../root-beside/a", beside / "b", "link/c", "new/../../root-beside/d"):
        place.refuses("a path outside", "must be inside", *command, "--out", out)
    that(not any(beside.iterdir()), "something was made outside the root")
    for rate in ("0%", "120%"):
        place.refuses(f"rate {rate}", "--rate", *command, "--rate", rate)
    for mode, cause in ((0o644, "chmod 600"), (0o600, "64 hex")):
        (folder / "1.json").chmod(mode)
        place.refuses("a file that is no key", cause, *command, "--key", folder / "1.json")


def clock(place: Place) -> None:
    """A jump beyond all periods is told, and costs neither files nor a trial."""
    is_known = platform.machine() == "x86_64"
    library = outside_clock.preload(place.folder, "shift", outside_clock.SHIFT) if is_known else None
    wall = outside_clock.Wall(library, place.folder / "wall")
    with wall.ahead(DAY_S):
        seen = int(subprocess.check_output(["date", "+%s"], env={**os.environ, **wall.env})) if library else 0
    if seen - time.time() < DAY_S / 2:
        print("  skipped the clock: no process's clock can be shifted here (x86-64, a C compiler)")
        return
    node = place.cluster()[0]
    place.ctl("tenants", "create", "idle", "--memory", "1mb")
    model = place.add(1, "--tenant", "idle")
    place.ctl("experiments", "start", model)
    trainer = place.start("trainer", "trainer", *place.addr(), env=wall.env)
    with Load(node.proxy):
        process = collector(place, "logs", "1%", wall.env)
        process.await_log("written")
        for days, words in ((30, "jumped by +"), (-30, "jumped by -")):
            wall.set(days * DAY_S)
            trainer.await_log(words)
            process.await_log(words)
            files = process.log.read_text().count("written")
            lab.until("files go on", 10, lambda files=files: process.log.read_text().count("written") > files + 1)
    collected(place, process)
    place.checks.that(place.listed()[model]["status"] == "trial", "the trainer's clock ended a trial")
    place.checks.that("scheduled retraining" not in trainer.log.read_text(), "the trainer's clock made a candidate due")
