"""`predis demo --console` fills every page within two minutes, and leaves nothing behind. console.py runs it."""

import contextlib
import functools
import json
import os
import pathlib
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

import lab
from console_lab import browse, look, visit

LIMIT_S = 120
TYPES = ("string", "hash", "list", "set", "zset", "stream")
PAGES = ("", "nodes", "tenants", "commands", "slowlog", "keys", "learning", "incidents", "rollouts", "audit", "savings")


def expectations(get: Callable[[str], Any]) -> dict[str, Callable[[], object]]:
    """Returns what a newcomer must get to see, each with the test for it."""

    def learning() -> Any:
        return get("/api/learning/tenants/default")

    def incidents() -> list[tuple[str, str, str]]:
        return [(one["cause"], one["subject"], one["state"]) for one in get("/api/incidents")["incidents"]]

    def has_key(kind: str) -> bool:
        page = get(f"/api/keys?type={kind}")
        while not page["keys"] and page["cursor"]:
            page = get(f"/api/keys?type={kind}&cursor={urllib.parse.quote(page['cursor'])}")
        return bool(page["keys"])

    def has_savings() -> bool:
        savings = get("/api/savings")
        return bool(savings["is_example"]) and savings["net_savings"]["value"] is not None

    return {
        "a dozen commands": lambda: sum(bool(one["calls"]) for one in get("/api/commands")["commands"]) >= 12,
        "two tenants with keys": lambda: sum(bool(one["keys"]) for one in get("/api/tenants")["tenants"]) == 2,
        **{f"a key of type {kind}": functools.partial(has_key, kind) for kind in TYPES},
        "the hot key": lambda: any(one["key"] == "product:bestseller" for one in get("/api/keys/hot")["hot"]),
        "the slow script": lambda: get("/api/slowlog?command=eval")["entries"],
        "shadow policies": lambda: sum(one["hit_ratio"] is not None for one in learning()["shadows"]) >= 3,
        "drift": lambda: learning()["last_drift_at"],
        "a promoted model": lambda: any(one["status"] == "production" and one["evidence"] for one in learning()["models"]),
        "the open incident": lambda: ("node-down", "node-3", "open") in incidents(),
        "the resolved incident": lambda: ("node-down", "node-3", "resolved") in incidents(),
        "a paused rollout": lambda: any(one["phase"] == "paused" and one["moved"] for one in get("/api/rollouts")["rollouts"]),
        "audit entries": lambda: get("/api/audit")["entries"],
        "savings at example prices": has_savings,
    }


def demo(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Runs the demo with its defaults on two cores."""
    port = base + 9
    url = f"http://127.0.0.1:{port}"
    temporary = folder / "tmp"
    temporary.mkdir()
    process = lab.Process(
        "env", [f"TMPDIR={temporary}", predis, "demo", "--console", "--console-port", port], folder / "demo.log"
    )
    process.before_exec = lambda: os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    stack.enter_context(lab.running([process]))
    began = time.monotonic()
    process.start()
    process.await_log(f"The console is at {url}", 60)

    def get(path: str) -> Any:
        status, text = lab.http(port, path)
        if status != 200:
            raise lab.Failed(f"{path}: {status} {text}")
        return json.loads(text)

    unseen = expectations(get)
    while unseen and process.alive() and time.monotonic() - began < LIMIT_S:
        for name, is_shown in list(unseen.items()):
            # Some routes fail while the killed node is being replaced.
            with contextlib.suppress(lab.Failed, OSError):
                if is_shown():
                    print(f"  after {time.monotonic() - began:3.0f} s: {name}", flush=True)
                    del unseen[name]
        time.sleep(2)
    checks.that(not unseen, f"not shown within {LIMIT_S} s: {', '.join(unseen)}\n{process.tail(60)}")

    process.await_log("the story is over", 30)
    checks.that("skipped" not in process.tail(1000), f"a step of the story failed: {process.tail(60)}")
    checks.that(f"{url}/incidents" in process.tail(1000), "the narration has no links")
    time.sleep(3)
    checks.that(sum(one["calls"] or 0 for one in get("/api/commands")["commands"]) > 3000, "the traffic drops after the story")
    slowest_us = max(one["duration_us"] for one in get("/api/slowlog?command=eval")["entries"])
    checks.that(slowest_us < 1_000_000, f"the slow script holds up its partition for {slowest_us} us")
    if page := browse(stack, checks):
        for name in PAGES:
            visit(page, f"{url}/{name}?range=5m")
            look(checks, page, f"demo-{name or 'overview'}")

    status, _ = process.terminate()
    checks.that(status == 0, f"a signal ends the demo with status {status}")
    checks.that(not list(temporary.iterdir()), f"the demo leaves files behind: {list(temporary.iterdir())}")
