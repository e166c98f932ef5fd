"""The console with 50 nodes and eight weeks of history. Under `-s`, prints the times in docs/guides/console.md."""

import json
import random
import re
import time
from statistics import median

import pytest

from harness import wait_until
from harness.ops import Ops, Up
from harness.tools import REPOSITORY
from lab import Resp

from .clusters import start_traffic

NODES = [f"node-{number}" for number in range(1, 51)]
HOUR_S = 3600
DAY_S = 24 * HOUR_S
RANGES_S = {"1h": HOUR_S, "24h": DAY_S, "7d": 7 * DAY_S, "8w": 56 * DAY_S}
LOADS = 5
SERIES_SOURCE = REPOSITORY / "ops/src/series.rs"

# Notes when a page has received all of its data and the frame that shows it has begun.
TIME_RENDERING = """
new MutationObserver((_, observer) => {
  if (document.querySelector("main:not([aria-busy]) > *")) {
    observer.disconnect();
    requestAnimationFrame(() => { window.renderedMs = performance.now(); });
  }
}).observe(document, { subtree: true, childList: true, attributeFilter: ["aria-busy"] });
"""

FOLLOW_LINK = """async (href) => {
  const previous = document.querySelector("main");
  const link = Object.assign(document.body.appendChild(document.createElement("a")), { href });
  const began = performance.now();
  link.click();
  do await new Promise(requestAnimationFrame);
  while (previous.isConnected || document.querySelector("main[aria-busy]"));
  return performance.now() - began;
}"""


def series_names(nodes):
    """Returns the series of a cluster with these nodes, 16 tenants and 70 commands."""
    tenants = ["default", *(f"tenant-{number}" for number in range(15))]
    policies = ["lru", "lfu", "learned"]
    subjects = {
        "Cluster": [""],
        "Node": nodes,
        "Tenant": tenants,
        "Command": ["get", "set", *(f"command-{number}" for number in range(68))],
        "Policy": policies,
        "TenantAndPolicy": [f"{tenant}/{policy}" for tenant in tenants for policy in policies],
        "TenantAndTest": [f"{tenant}/test-{number}" for tenant in tenants for number in range(3)],
    }
    metrics = re.findall(r'^ +\w+ = "(\w+)", (\w+), \w+;$', SERIES_SOURCE.read_text(), re.MULTILINE)
    others = ["1", "2", "3"]
    return [f"{name}/{subject}".rstrip("/") for name, scope in metrics for subject in subjects.get(scope, others)]


def write_history(path, names):
    """Writes a state file. Its polls grow denser towards the present, so that they fill each resolution in turn."""
    now = int(time.time())
    ages_s = [*range(8 * DAY_S, 26 * HOUR_S, -600), *range(26 * HOUR_S, 4200, -60), *range(4200, 0, -5)]
    starts = [(now - 5) // HOUR_S * HOUR_S - age * HOUR_S for age in range(56 * 24, -1, -1)]
    hours = [(start, min(HOUR_S, now - start)) for start in starts]
    chance = random.Random(1)
    with path.open("w") as file:
        file.write('{"incidents": {"all": []}, "assumptions": {}, "acts": [], "others": [], "history": {')
        for number, name in enumerate(names):
            latest = ",".join(f"[{now - age_s},{chance.random():.4f}]" for age_s in ages_s)
            sums = ",".join(f"[{start},{seconds * chance.random():.1f},{seconds}]" for start, seconds in hours)
            file.write(f'{"," if number else ""}{json.dumps(name)}: {{"latest": [{latest}], "hours": [{sums}]}}')
        file.write("}}")


def load_ms(page, url):
    """Returns the time from the start of a navigation until the page was drawn with its data."""
    page.goto(url)
    return wait_until(lambda: page.evaluate("window.renderedMs"), f"{url} is drawn", interval=0.2)


def query_ms(ops, names, last_s):
    began = time.perf_counter()
    assert ops.api.get("/api/history", series=names, last_s=last_s).status == 200
    return 1000 * (time.perf_counter() - began)


@pytest.mark.slow
@pytest.mark.exclusive
@pytest.mark.timeout(1800)
def test_ops_serves_a_large_history_within_100_mb(lab, browser):
    up = Up(lab, size=len(NODES))
    # Real nodes are on other machines. Here, fifty of them would take the cores that the browser needs.
    up.launcher = ["nice", "-n", "19"]
    up.spawn().wait_while_running(up.is_ready, "has started the nodes", timeout=600)
    names = series_names(NODES)
    ops = Ops(lab, up, every=None)
    write_history(ops.state_path, names)
    database = ops.directory / "ops.db"
    ops.spawn()
    wait_until(lambda: "the console is at" in ops.log() and not (database / "importing").exists(), "the import has ended", 600)
    ops.stop()

    began = time.monotonic()
    ops.spawn()
    wait_until(lambda: ops.api.json("/api/summary")["nodes_up"] == len(NODES), "ops has polled")
    disk_bytes = sum(512 * path.stat().st_blocks for path in database.rglob("*"))
    print(f"{len(names)} series, {disk_bytes / 1e6:.0f} MB on disk, first poll after {time.monotonic() - began:.1f} s")
    stop_traffic = start_traffic(lab.cleanup, lambda: Resp(up.proxy_port))
    wait_until(lambda: ops.api.json("/api/summary")["signals"].get("hit_ratio"), "the traffic is measured", interval=0.5)
    stop_traffic()

    random.Random(1).shuffle(names)
    for period, last_s in RANGES_S.items():
        points = ops.api.json("/api/history", series="gpu_utilization", last_s=last_s)["series"][0]["points"]
        assert len(points) >= 300
        took_ms = median(query_ms(ops, names[first : first + 25], last_s) for first in range(0, len(names), 25))
        print(f"25 series, {period}: {len(points)} points, {took_ms:.0f} ms")

    browser.add_init_script(TIME_RENDERING)
    for path in ("/", "/nodes", "/nodes/NAME", "/tenants", "/commands", "/learning", "/savings"):
        for period in RANGES_S:
            links = [f"{path.replace('NAME', name)}?range={period}" for name in NODES[:LOADS]]
            by_url_ms = median(load_ms(browser, ops.url + link) for link in links)
            by_link_ms = median(browser.evaluate(FOLLOW_LINK, link) for link in links)
            print(f"{path}, {period}: {by_link_ms:.0f} ms by a link, {by_url_ms:.0f} ms by its URL")

    ops.api.json("/api/cluster")
    ops.api.json("/api/series")
    peak = ops.memory_bytes("VmHWM")
    print(f"ops: {ops.memory_bytes() / 1e6:.0f} MB resident, {peak / 1e6:.0f} MB at its peak")
    assert peak < 100_000_000
