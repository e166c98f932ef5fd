"""The console of `predis up` under load: every page, its figures against /metrics, the charts, a drain, a kill and a restart."""

# mypy: disable-error-code="import-not-found"

import contextlib
import math
import pathlib
import re
import time
from typing import Any

from playwright.sync_api import Page

import lab
from console_lab import HOSTILE, MARKUP, browse, confirm, figure, load, look, start_up, visit, wait_until_loaded
from exporters import FarSide, begin, webhook

NODE_COUNT = 3
PAGES = {
    "overview": "/",
    "nodes": "/nodes",
    "node": "/nodes/node-2",
    "tenants": "/tenants",
    "tenant": "/tenants/default",
    "commands": "/commands",
    "command": "/commands/get",
    "slowlog": "/slowlog",
    "keys": "/keys",
    "learning": "/learning",
    "incidents": "/incidents",
    "rollouts": "/rollouts",
    "audit": "/audit",
    "savings": "/savings",
}
# The fields that /api/cluster had in the release before the JSON API was split up.
CLUSTER_FIELDS = (
    "cluster at signals incidents nodes partitions served partition_count in_place forecasts charts by_hour hot_keys models "
    "rollout audit exports"
)


def forgetting_rules(folder: pathlib.Path, hook: FarSide) -> str:
    """Returns a configuration that alerts the webhook and forgets a dead node."""
    (folder / "hook").write_text(f"{hook.url}/", encoding="ascii")
    return f"""export = [{{ to = "webhook", url_file = "{folder}/hook" }}]
        rule = [{{ when = "node-down", action = "forget", after_s = 15, escalate_after_s = 2, dry_run = false }}]"""


def follow_incident(checks: lab.Checks, page: Page, url: str, hook: FarSide, node: str) -> Any:
    """Follows a killed node from the open Overview to its incident, which must agree with the webhook. Returns /api/cluster."""
    finding = page.get_by_label("Health").locator("a[href^='/incidents/']", has_text=node)
    finding.wait_for()
    checks.that("Healthy" not in page.get_by_label("Health").inner_text(), "the cluster is called healthy with a dead node")
    page.locator(f'.marker[data-event*="{node}"]').first.wait_for(state="attached")
    look(checks, page, f"overview-without-{node}")
    finding.click()
    page.get_by_text(re.compile(f"forget {node}")).first.wait_for()
    look(checks, page, f"incident-{node}")

    def messages() -> list[Any]:
        return [item for item in hook.items["/"] if (item["cause"], item["subject"]) == ("node-down", node)]

    lab.until("the webhook hears of the end", 60, lambda: messages()[-1]["state"] == "resolved", 0.3)
    view = page.request.get(f"{url}/api/cluster").json()
    incidents = [item for item in reversed(view["incidents"]) if (item["cause"], item["subject"]) == ("node-down", node)]
    lines = [line for incident in incidents for _, line in incident["story"]]
    sent = [item["text"].split(": ", 1)[1] for item in messages()]
    checks.that(sent == lines, f"the console says {lines}, the webhook {sent}")
    return view


class Scrape:
    """The /metrics pages of all nodes at one moment."""

    def __init__(self, base: int) -> None:
        self.text = "".join(lab.http(base + 300 + index, "/metrics")[1] for index in range(NODE_COUNT))
        self.at = time.time()

    def total(self, name: str, labels: str = "") -> float:
        """Returns the sum of a metric's samples whose labels begin with `labels`."""
        pattern = rf"^predis_{name}(?:{{{re.escape(labels)}.*}}{'' if labels else '|'}) (\S+)$"
        return sum(map(float, re.findall(pattern, self.text, re.MULTILINE)))

    def from_clients(self, suffix: str, labels: str = "") -> float:
        """Returns a part of the histogram of the commands that clients sent."""
        name = f"command_duration_seconds_{suffix}"
        return self.total(name, labels) - self.total(f"internal_{name}", labels)

    def percentile_us(self, command: str, share: float) -> float:
        """Computes what Prometheus's histogram_quantile would."""
        rank = share * self.from_clients("count", f'command="{command}"')
        low_s, below = 0.0, 0.0
        for bound in sorted(set(re.findall(rf'command="{command}",le="([\d.]+)"', self.text)), key=float):
            count = self.from_clients("bucket", f'command="{command}",le="{bound}"')
            if count >= rank:
                return 1e6 * (low_s + (float(bound) - low_s) * (rank - below) / (count - below))
            low_s, below = float(bound), count
        return 1e6 * low_s


def check_close(checks: lab.Checks, what: str, shown: float | None, expected: float, tolerance: float = 1e-9) -> None:
    """Compares a displayed figure with the one from /metrics."""
    is_close = shown is not None and math.isclose(shown, expected, rel_tol=tolerance)
    checks.that(is_close, f"{what}: the page shows {shown}, and /metrics gives {expected}")


def chart_readings(page: Page, title: str, count: int) -> list[dict[str, float]]:
    """Reads the last points of a chart with the keyboard, as a viewer would."""
    chart = page.get_by_label(title, exact=True)
    chart.locator(".canvas").focus()
    readings = []
    for _ in range(count):
        page.keyboard.press("ArrowLeft")
        rows = chart.locator(".reading").all()
        readings.append({row.locator("span").inner_text(): float(row.locator("data").get_attribute("value")) for row in rows})
    page.keyboard.press("Escape")
    return readings


def compare_rates(checks: lab.Checks, page: Page, url: str, base: int) -> None:
    """Compares the charted rates of a period with the change in /metrics. Their edges differ by up to one poll."""
    before = Scrape(base)
    time.sleep(30)
    after = Scrape(base)
    visit(page, f"{url}/?from={before.at}&to={after.at}")
    seconds = after.at - before.at
    calls = [reading["Commands"] for reading in chart_readings(page, "Throughput", 14)]
    expected = (after.from_clients("count") - before.from_clients("count")) / seconds
    check_close(checks, "commands per second", sum(calls) / len(calls), expected, 0.1)
    ratios = [reading["Actual"] for reading in chart_readings(page, "Hit ratio", 14)]
    hits, misses = (after.total(name) - before.total(name) for name in ("keyspace_hits_total", "keyspace_misses_total"))
    check_close(checks, "the hit ratio", sum(ratios) / len(ratios), hits / (hits + misses), 0.03)


def compare_levels(checks: lab.Checks, page: Page, url: str, base: int) -> None:
    """Compares the figures of an idle cluster, which must be exact."""
    # A page with a slow log sends commands itself.
    page.goto("about:blank")
    lab.until("the traffic has ended", 30, lambda: page.request.get(f"{url}/api/summary").json()["signals"].get("calls") == 0, 1)
    scrape = Scrape(base)
    visit(page, url)
    check_close(checks, "keys", figure(page, "Keys"), scrape.total("keys"))
    memory = scrape.total("memory_used_bytes")
    check_close(checks, "memory", figure(page, "Memory"), memory + scrape.total("replica_memory_used_bytes"))
    checks.that(figure(page, "Hit ratio") is None, "an idle cluster has a hit ratio")
    visit(page, f"{url}/tenants/default")
    check_close(checks, "the tenant's memory", figure(page, "Memory"), memory)
    visit(page, f"{url}/commands/get")
    check_close(checks, "calls of GET", figure(page, "Calls"), scrape.from_clients("count", 'command="get"'))
    for name, share in (("p50", 0.5), ("p95", 0.95), ("p99", 0.99)):
        check_close(checks, f"{name} of GET", figure(page, name), scrape.percentile_us("get", share))


def check_charts(checks: lab.Checks, page: Page, url: str) -> None:
    """Checks axes, hovering, colours, and the ways to choose a range."""
    visit(page, f"{url}/?range=5m")
    latency = page.get_by_label("Latency", exact=True)
    values, times = (latency.locator(f".axis.{axis} text").all_text_contents() for axis in ("values", "times"))
    checks.that(len(values) > 2 and re.search("[µm]s", values[-1]) and len(times) > 1, f"the axes are {values} and {times}")
    canvas = latency.locator(".canvas")
    box = canvas.bounding_box()
    canvas.hover(position={"x": box["width"] - 20, "y": 50})
    checks.that(re.search(r"p50.*p95.*p99", latency.locator(".tooltip").inner_text(), re.DOTALL), "hovering shows no values")

    page.mouse.down()
    canvas.hover(position={"x": box["width"] / 2, "y": 50})
    page.mouse.up()
    page.wait_for_url(re.compile(r"from=\d+&to=\d+"))
    page.get_by_label("Time range").select_option("1h")
    page.wait_for_url("**/?range=1h")
    page.get_by_role("navigation").get_by_text("Nodes").focus()
    page.keyboard.press("Enter")
    page.wait_for_url("**/nodes?range=1h")
    page.get_by_role("table", name="Nodes").wait_for()
    wait_until_loaded(page)
    colors = (
        page.locator(".plot .legend button", has_text="node-2").locator("i").evaluate_all("all => all.map(i => i.style.color)")
    )
    checks.that(len(colors) > 3 and len(set(colors)) == 1, f"node-2 has the colours {colors}")
    page.get_by_role("table").get_by_text("node-2").click()
    page.wait_for_url("**/nodes/node-2?range=1h")
    page.go_back()
    page.get_by_role("table", name="Nodes").wait_for()

    visit(page, f"{url}/?weeks")
    checks.that(page.get_by_label("Time range").input_value() == "8w", "the old link to the weeks shows another range")
    for section in ("nodes", "tenants", "commands"):
        visit(page, f"{url}/{section}/{''.join(f'%{byte:02x}' for byte in MARKUP.encode())}")
        checks.that(MARKUP in page.inner_text("h1"), f"/{section} does not show an unknown name as text")
    look(checks, page, "unknown")


def check_old_routes(checks: lab.Checks, page: Page, url: str) -> None:
    """Checks the JSON that scripts of earlier releases read."""
    lab.until("a key is hot", 60, lambda: page.request.get(f"{url}/api/cluster").json()["hot_keys"], 1)
    view = page.request.get(f"{url}/api/cluster").json()
    checks.that(set(CLUSTER_FIELDS.split()) <= set(view), f"/api/cluster has only {list(view)}")
    checks.that(len(view["nodes"]) == 3 and all(node["keys"] for node in view["nodes"]) and view["audit"], f"{view['nodes']}")
    checks.that(MARKUP in view["hot_keys"][0]["key"], f"the hot keys are {view['hot_keys']}")
    checks.that(len(view["charts"]) == 12 and view["charts"][1]["lines"][0]["path"], "the charts of /api/cluster are empty")
    series = page.request.get(f"{url}/api/series").json()
    sums = {name: sum(value for _, value in series[name]["latest"]) for name in ("calls", "hits", "misses")}
    counted = sums["calls"] / (sums["hits"] + 2 * sums["misses"])
    checks.that(abs(counted - 1) < 0.1, f"a call through the proxy is counted {counted:.2f} times")


def drain_by_button(checks: lab.Checks, page: Page, url: str, predis: str, grpc_port: int) -> None:
    """Drains node-4 and activates it again. Neither is an incident."""

    def node() -> Any:
        return next(node for node in lab.status(predis, grpc_port)["nodes"] if node["name"] == "node-4")

    visit(page, f"{url}/nodes/node-4")
    page.get_by_role("button", name="Drain").click()
    page.keyboard.press("Escape")
    foreign = page.request.post(
        f"{url}/api/nodes/{node()['id']}/mode", data={"mode": "draining"}, headers={"origin": "http://other.invalid"}
    )
    checks.that(foreign.status == 403 and node()["mode"] == "active", "a node was drained without a confirmation")
    confirm(page, "Drain")
    # The cache is full, so the page must say why the drain is stuck and how to continue.
    page.get_by_text("evict-for-moves yes").wait_for()
    lab.ctl(predis, grpc_port, "config", "set", "evict-for-moves", "yes")
    page.get_by_text("drained", exact=True).wait_for()
    checks.that(node()["primaries"] == 0, "the page calls a node drained that has primaries")
    confirm(page, "Activate")
    lab.until("node-4 serves again", 60, lambda: node()["primaries"] > 50, 1)
    actions = [entry["action"] for entry in page.request.get(f"{url}/api/cluster").json()["audit"]]
    checks.that(actions.count("set_mode") == 2, f"the audit log has {actions}")


def walk(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Runs all checks of this file."""
    if not (page := browse(stack, checks)):
        return
    hook = FarSide(webhook)
    config = folder / "ops.toml"
    config.write_text(forgetting_rules(folder, hook), encoding="utf-8")
    flags = ["--data-dir", folder / "data", "--memory", "8mb", "--ops-config", config]
    process, url = start_up(predis, base, folder / "first.log", stack, flags)
    page.on("request", lambda request: request.url.startswith(url) or checks.that(False, f"the page loads {request.url}"))

    def walk_pages(suffix: str) -> None:
        for name, path in PAGES.items():
            visit(page, url + path)
            problems = [text for text in page.get_by_role("alert").all_inner_texts() if text]
            checks.that(not problems, f"{path} shows the errors {problems}")
            look(checks, page, name + suffix)

    walk_pages("-empty")
    visit(page, url)
    page.evaluate("window.isSame = true")
    stop_load = load(stack, lambda: lab.Resp(base + 100), HOSTILE)
    page.get_by_label("Hit ratio", exact=True).get_by_role("button", name="lru").wait_for()
    checks.that(page.evaluate("window.isSame"), "the document was loaded again")
    checks.that(page.locator(".map i").count() == lab.status(predis, base + 200)["partition_count"], "the map lacks partitions")
    compare_rates(checks, page, url, base)
    walk_pages("")
    check_charts(checks, page, url)
    check_old_routes(checks, page, url)
    stop_load()
    compare_levels(checks, page, url, base)

    # The nodes of `up` share its process, so a fourth joins to be killed.
    load(stack, lambda: lab.Resp(base + 100), HOSTILE)
    fourth = begin(stack, lab.Server(predis, 4, base, folder, ["--join", f"127.0.0.1:{base + 200}"], ["--memory", "8mb"]))
    lab.until(
        "four nodes serve", 60, lambda: sum(node["primaries"] > 50 for node in lab.status(predis, base + 200)["nodes"]) == 4, 1
    )
    drain_by_button(checks, page, url, predis, base + 200)
    visit(page, url)
    fourth.kill()
    audit = follow_incident(checks, page, url, hook, "node-4")["audit"]
    checks.that([entry["action"] for entry in audit].count("remove_node") == 1, f"the audit log has {audit}")

    incident_url = page.url
    before = page.request.get(f"{url}/api/series").json()["calls"]["latest"]
    checks.that(process.terminate()[0] == 0, "up does not stop cleanly")
    page.locator("#stale").wait_for()
    start_up(predis, base, folder / "second.log", stack, flags)
    page.locator("#stale").wait_for(state="hidden")
    after = page.request.get(f"{url}/api/series").json()["calls"]["latest"]
    checks.that(len(after) >= len(before) and abs(after[0][0] - before[0][0]) < 0.01, "the history is lost by a restart")
    visit(page, incident_url)
    checks.that("forget node-4" in page.inner_text("main"), "the incident is lost by a restart")
