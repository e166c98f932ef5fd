"""Measures the console with 50 nodes and eight weeks of history: the time that a page takes, and the memory of `ops`.

usage: console_scale.py PREDIS [--nodes 50] [--base-port 30001]

The nodes are real, and run in one `predis up`. The history is a generated state file of the old format, which fills every
resolution of about 1,200 series. `ops` imports it and is restarted before anything is measured. Each page is then loaded at
each range, after every series has been queried at each range, and then opened by a link within the console.

Use a release build on an idle machine. Needs playwright, and chromium (or CHROMIUM).
"""

import argparse
import contextlib
import json
import os
import pathlib
import random
import re
import statistics
import time

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Page

import lab
from console_lab import browse, load
from console_store import Console, child_of

HOUR_S = 3600
DAY_S = 24 * HOUR_S
RANGES_S = {"1h": HOUR_S, "24h": DAY_S, "7d": 7 * DAY_S, "8w": 56 * DAY_S}
MAX_PAGE_MS = 200
MAX_RESIDENT_BYTES = 100_000_000
LOADS = 5
SERIES_SOURCE = pathlib.Path(__file__).resolve().parents[2] / "ops/src/series.rs"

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


def series_names(nodes: list[str]) -> list[str]:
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
    metrics = re.findall(r'^ +\w+ = "(\w+)", (\w+), \w+;$', SERIES_SOURCE.read_text(encoding="utf-8"), re.MULTILINE)
    others = ["1", "2", "3"]
    return [f"{name}/{subject}".rstrip("/") for name, scope in metrics for subject in subjects.get(scope, others)]


def write_history(path: pathlib.Path, names: list[str]) -> None:
    """Writes a state file. Its polls grow denser towards the present, so that they fill each resolution in turn."""
    now = int(time.time())
    ages_s = [*range(8 * DAY_S, 26 * HOUR_S, -600), *range(26 * HOUR_S, 4200, -60), *range(4200, 0, -5)]
    starts = [(now - 5) // HOUR_S * HOUR_S - age * HOUR_S for age in range(56 * 24, -1, -1)]
    hours = [(start, min(HOUR_S, now - start)) for start in starts]
    chance = random.Random(1)
    with path.open("w", encoding="utf-8") as file:
        file.write('{"incidents": {"all": []}, "assumptions": {}, "acts": [], "others": [], "history": {')
        for number, name in enumerate(names):
            latest = ",".join(f"[{now - age_s},{chance.random():.4f}]" for age_s in ages_s)
            sums = ",".join(f"[{start},{seconds * chance.random():.1f},{seconds}]" for start, seconds in hours)
            file.write(f'{"," if number else ""}{json.dumps(name)}: {{"latest": [{latest}], "hours": [{sums}]}}')
        file.write("}}")


def peak_resident_bytes(process: lab.Process) -> int:
    """Returns the most memory that a process has had resident."""
    status = pathlib.Path(f"/proc/{child_of(process).pid}/status").read_text(encoding="ascii")
    return next(1024 * int(line.split()[1]) for line in status.splitlines() if line.startswith("VmHWM"))


def render_ms(page: Page, url: str) -> float:
    """Loads a page, and returns the time from the start of the navigation until it was drawn with its data."""
    page.goto(url)
    lab.until(f"{url} is drawn", 60, lambda: page.evaluate("window.renderedMs"), 0.2)
    return float(page.evaluate("window.renderedMs"))


def navigation_ms(page: Page, url: str) -> float:
    """Follows a link within the open console, and returns the time until the new page was drawn with its data."""
    return float(page.evaluate(FOLLOW_LINK, "/" + url.split("/", 3)[3]))


def query_ms(console: Console, names: list[str], last_s: int) -> float:
    """Returns the time that a request for these series takes."""
    began = time.perf_counter()
    status, _ = lab.http(console.port, f"/api/history?last_s={last_s}&" + "&".join(f"series={name}" for name in names))
    if status != 200:
        raise lab.Failed(f"/api/history replied {status}")
    return 1000 * (time.perf_counter() - began)


def report(checks: lab.Checks, what: str, times_ms: list[list[float]]) -> None:
    """Prints the median time at each range, and checks it."""
    medians = [statistics.median(times) for times in times_ms]
    print(f"{what:<14}" + "".join(f"{median:>7.0f} ms" for median in medians), flush=True)
    checks.that(max(medians) <= MAX_PAGE_MS, f"{what} takes {max(medians):.0f} ms")


def measure(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Builds the cluster and its history, and prints the figures."""
    grpc_port = args.base_port + 200
    console = Console(args.base_port + 99)
    flags = ["--addr", f"127.0.0.1:{grpc_port}", "--listen", f"127.0.0.1:{console.port}", "--state", folder / "ops.json"]
    ops = lab.Process(args.predis, ["ops", *flags], folder / "ops.log")
    up = lab.Process(args.predis, ["up", "--nodes", args.nodes, "--base-port", args.base_port], folder / "up.log")
    up.args += ["--console-port", str(console.port - 1), "--data-dir", str(folder / "up")]
    # Real nodes are on other machines. Here, fifty of them would take the cores that the browser needs.
    up.before_exec = lambda: os.nice(19)
    stack.enter_context(lab.running([up, ops]))
    up.start()
    up.await_log("the console", 600)
    nodes = lab.status(args.predis, grpc_port)["nodes"]
    names = series_names([node["name"] for node in nodes])
    write_history(folder / "ops.json", names)
    ops.start()
    ops.await_log("the console is at", 600)
    lab.until("the import ends", 600, lambda: not (folder / "ops.db/importing").exists(), 0.5)
    ops.terminate()

    began = time.monotonic()
    ops.start()
    lab.until("ops has polled", 60, lambda: console.get("/api/summary")["nodes_up"] == args.nodes)
    disk_bytes = sum(512 * path.stat().st_blocks for path in (folder / "ops.db").rglob("*"))
    print(f"{len(names)} series, {disk_bytes / 1e6:.0f} MB on disk, first poll after {time.monotonic() - began:.1f} s")
    stop_load = load(stack, lambda: lab.Resp(args.base_port + 100), "hot")
    lab.until("the load is measured", 60, lambda: console.get("/api/summary")["signals"]["hit_ratio"], 0.5)
    stop_load()

    print(" " * 14 + "".join(f"{name:>10}" for name in RANGES_S))
    for name, last_s in RANGES_S.items():
        points = console.get(f"/api/history?series=gpu_utilization&last_s={last_s}")["series"][0]["points"]
        checks.that(len(points) >= 300, f"a chart of {name} has only {len(points)} points")
    random.Random(1).shuffle(names)
    batches = [names[start : start + 25] for start in range(0, len(names), 25)]
    report(checks, "25 series", [[query_ms(console, batch, last_s) for batch in batches] for last_s in RANGES_S.values()])
    if page := browse(stack, checks):
        page.add_init_script(TIME_RENDERING)
        pages = {path: [path] * LOADS for path in ("/", "/nodes", "/tenants", "/commands", "/learning", "/savings")}
        pages["/nodes/NAME"] = [f"/nodes/{node['name']}" for node in nodes[:LOADS]]
        for what, paths in pages.items():
            urls = [[f"http://127.0.0.1:{console.port}{path}?range={name}" for path in paths] for name in RANGES_S]
            report(checks, what, [[render_ms(page, url) for url in at_range] for at_range in urls])
            report(checks, "  by a link", [[navigation_ms(page, url) for url in at_range] for at_range in urls])
    console.get("/api/cluster")
    console.get("/api/series")
    peak_bytes = peak_resident_bytes(ops)
    print(f"ops: {ops.rss_bytes() / 1e6:.0f} MB resident, at most {peak_bytes / 1e6:.0f} MB")
    checks.that(peak_bytes < MAX_RESIDENT_BYTES, f"ops took {peak_bytes / 1e6:.0f} MB")


def main() -> None:
    """Runs the measurement."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--nodes", type=int, default=50)
    parser.add_argument("--base-port", type=int, default=30001)
    args = parser.parse_args()
    checks = lab.Checks("console_scale")
    with lab.workplace("console_scale") as folder:
        with contextlib.ExitStack() as stack:
            measure(args, folder, checks, stack)
        checks.finish()


if __name__ == "__main__":
    main()
