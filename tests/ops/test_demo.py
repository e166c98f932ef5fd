"""`predis demo --console` tells its story, fills every page, and leaves nothing behind."""

import time
from contextlib import suppress

import pytest

from harness import wait_until
from harness.browser import check_appearance
from harness.ops import Console

from .pages import visit_every_page

CHAPTERS = [
    "traffic fills the cache",
    "keys of every type",
    "ranks the customers",
    "a second tenant",
    "the workload changes",
    "killed node-3",
    "restarted node-3",
    "what the cache saves",
    "a rollout to three new nodes",
    "the story is over",
]


def has_key(api, kind):
    page = api.json("/api/keys", type=kind)
    while not page["keys"] and page["cursor"]:
        page = api.json("/api/keys", type=kind, cursor=page["cursor"])
    return bool(page["keys"])


def sights(api):
    """Returns what a newcomer must get to see at some time, each with its condition."""

    def listed(name):
        return api.json(f"/api/{name}")[name]

    def learning(field):
        return api.json("/api/learning/tenants/default")[field]

    def incidents():
        return [(incident["cause"], incident["subject"], incident["state"]) for incident in listed("incidents")]

    def has_savings():
        savings = api.json("/api/savings")
        return savings["is_example"] and savings["net_savings"]["value"] is not None

    return {
        "a dozen commands": lambda: sum(bool(command["calls"]) for command in listed("commands")) >= 12,
        "two tenants with keys": lambda: sum(bool(tenant["keys"]) for tenant in listed("tenants")) == 2,
        "keys of every type": lambda: all(has_key(api, kind) for kind in ("string", "hash", "list", "set", "zset", "stream")),
        "the hot key": lambda: any(hot["key"] == "product:bestseller" for hot in api.json("/api/keys/hot")["hot"]),
        "the slow script": lambda: api.json("/api/slowlog", command="eval")["entries"],
        "shadow policies": lambda: sum(shadow["hit_ratio"] is not None for shadow in learning("shadows")) >= 3,
        "drift": lambda: learning("last_drift_at"),
        "a promoted model": lambda: any(model["status"] == "production" and model["evidence"] for model in learning("models")),
        "the open incident": lambda: ("node-down", "node-3", "open") in incidents(),
        "the resolved incident": lambda: ("node-down", "node-3", "resolved") in incidents(),
        "a paused rollout": lambda: any(rollout["phase"] == "paused" and rollout["moved"] for rollout in listed("rollouts")),
        "audit entries": lambda: api.json("/api/audit")["entries"],
        "savings at example prices": has_savings,
    }


@pytest.mark.slow
def test_the_demo_tells_its_story_and_fills_every_page(lab, browser):
    temporary = lab.directory / "tmp"
    temporary.mkdir()
    demo = Console(lab, "demo", "--console", "--no-browser")
    demo.launcher = ["env", f"TMPDIR={temporary}"]
    demo.spawn().wait_logged(f"The console is at {demo.url}")

    unseen = sights(demo.api)
    deadline = time.monotonic() + 300
    while unseen and demo.is_running() and time.monotonic() < deadline:
        for name, is_shown in list(unseen.items()):
            # Some routes fail while the killed node is being replaced.
            with suppress(OSError):
                if is_shown():
                    del unseen[name]
        time.sleep(2)
    assert not list(unseen)

    narration = demo.wait_logged("the story is over").log()
    assert sorted(CHAPTERS, key=narration.index) == CHAPTERS
    assert "skipped" not in narration
    assert f"{demo.url}/incidents" in narration
    demo.wait_polls(3)
    wait_until(lambda: demo.api.json("/api/summary")["signals"].get("calls", 0) > 3000, "the traffic continues")
    for name in visit_every_page(browser, demo.url, "node-2", "?range=5m"):
        check_appearance(browser, f"demo-{name}")
    demo.stop()
    assert not list(temporary.iterdir())
