"""The console's pages and charts show what the nodes measure."""

import re
import time
from statistics import mean
from urllib.parse import quote

import pytest

from harness import fill, wait_until
from harness.browser import check_appearance, figure, visit
from harness.ops import Api, Ops, Up
from lab import Resp

from .clusters import HOSTILE, MARKUP, start_traffic
from .pages import visit_every_page

# Users' scripts read these fields of /api/cluster.
RELEASED_FIELDS = (
    "cluster at signals incidents nodes partitions served partition_count in_place forecasts charts by_hour hot_keys models "
    "rollout audit exports"
).split()


class Scrape:
    """The /metrics pages of all nodes at one moment."""

    def __init__(self, up):
        self.text = "".join(Api(port).get("/metrics").text for port in up.metrics_ports)
        self.at = time.time()

    def total(self, name, labels=""):
        """Returns the sum of a metric's samples whose labels begin with `labels`."""
        prefixes = (f"predis_{name} ", f"predis_{name}{{{labels}")
        return sum(float(line.split()[-1]) for line in self.text.splitlines() if line.startswith(prefixes))

    def from_clients(self, suffix, labels=""):
        """Returns a part of the histogram of the commands that clients sent."""
        name = f"command_duration_seconds_{suffix}"
        return self.total(name, labels) - self.total(f"internal_{name}", labels)

    def percentile_us(self, command, share):
        """Computes what Prometheus's histogram_quantile would."""
        rank = share * self.from_clients("count", f'command="{command}"')
        low_s, below = 0.0, 0.0
        for bound in sorted(set(re.findall(rf'command="{command}",le="([\d.]+)"', self.text)), key=float):
            count = self.from_clients("bucket", f'command="{command}",le="{bound}"')
            if count >= rank:
                return 1e6 * (low_s + (float(bound) - low_s) * (rank - below) / (count - below))
            low_s, below = float(bound), count
        return 1e6 * low_s


def chart_mean(page, title, line, points):
    """Reads the last points of a chart with the keyboard, as a viewer would."""
    chart = page.get_by_label(title, exact=True)
    chart.locator(".canvas").focus()
    values = []
    for _ in range(points):
        page.keyboard.press("ArrowLeft")
        values.append(float(chart.locator(".reading", has_text=line).locator("data").get_attribute("value")))
    page.keyboard.press("Escape")
    return mean(values)


@pytest.fixture(scope="module")
def up(module_lab):
    """A cluster with half a minute of traffic in its history."""
    up = Up(module_lab, "--memory", "8mb").start()
    stop = start_traffic(module_lab.cleanup, lambda: Resp(up.proxy_port), HOSTILE)
    up.wait_polls(15)
    stop()
    return up


@pytest.fixture
def traffic(lab, up):
    start_traffic(lab.cleanup, lambda: Resp(up.proxy_port), HOSTILE)
    up.wait_polls(2)


@pytest.mark.quick
def test_the_console_shows_a_live_server(lab, standalone, browser):
    standalone.client.set("greeting", "hello")
    standalone.client.get("greeting")
    ops = Ops(lab, standalone).start()
    visit(browser, ops.url)
    fill(standalone.client, 99)
    wait_until(lambda: figure(browser, "Keys") == 100, "the open page has the new keys")
    texts = {name: browser.inner_text("main") for name in visit_every_page(browser, ops.url, standalone.name)}
    assert standalone.name in texts["nodes"]
    assert "default" in texts["tenants"]
    visit(browser, f"{ops.url}/keys?key=greeting")
    assert browser.inner_text(".key-value pre") == "hello"


def test_the_pages_of_a_new_cluster_render_and_then_update_in_place(lab, browser):
    up = Up(lab, "--memory", "8mb").start()
    for name in visit_every_page(browser, up.url, "node-2"):
        check_appearance(browser, f"{name}-empty")
    visit(browser, up.url)
    browser.evaluate("window.isSameDocument = true")
    start_traffic(lab.cleanup, lambda: Resp(up.proxy_port), HOSTILE)
    browser.get_by_label("Hit ratio", exact=True).get_by_role("button", name="lru").wait_for()
    assert browser.evaluate("window.isSameDocument")
    assert browser.locator(".map i").count() == up.ctl_json("cluster", "status")["partition_count"]


def test_every_page_renders_under_traffic(up, traffic, browser):
    for name in visit_every_page(browser, up.url, "node-2"):
        check_appearance(browser, name)


def test_charted_rates_match_the_metrics(up, traffic, browser):
    before = Scrape(up)
    up.wait_polls(15)
    after = Scrape(up)
    visit(browser, f"{up.url}/?from={before.at}&to={after.at}")
    calls = after.from_clients("count") - before.from_clients("count")
    hits, misses = (after.total(name) - before.total(name) for name in ("keyspace_hits_total", "keyspace_misses_total"))
    # The edges of the two periods differ by up to one poll.
    assert chart_mean(browser, "Throughput", "Commands", 14) == pytest.approx(calls / (after.at - before.at), rel=0.1)
    assert chart_mean(browser, "Hit ratio", "Actual", 14) == pytest.approx(hits / (hits + misses), rel=0.03)


def test_the_figures_of_an_idle_cluster_equal_the_metrics(up, browser):
    wait_until(lambda: up.api.json("/api/summary")["signals"].get("calls") == 0, "the traffic has ended")
    scrape = Scrape(up)
    visit(browser, up.url)
    assert figure(browser, "Keys") == scrape.total("keys")
    assert figure(browser, "Memory") == scrape.total("memory_used_bytes") + scrape.total("replica_memory_used_bytes")
    assert figure(browser, "Hit ratio") is None
    visit(browser, f"{up.url}/tenants/default")
    assert figure(browser, "Memory") == scrape.total("memory_used_bytes")
    visit(browser, f"{up.url}/commands/get")
    assert figure(browser, "Calls") == scrape.from_clients("count", 'command="get"')
    for percent in (50, 95, 99):
        assert figure(browser, f"p{percent}") == pytest.approx(scrape.percentile_us("get", percent / 100), rel=1e-9)


def test_a_chart_has_axes_a_tooltip_and_a_zoom(up, traffic, browser):
    # The pointer will be some seconds before the end of the chart.
    up.wait_polls(5)
    visit(browser, f"{up.url}/?range=5m")
    latency = browser.get_by_label("Latency", exact=True)
    values = latency.locator(".axis.values text").all_text_contents()
    assert len(values) > 2 and re.search("[µm]s", values[-1])
    assert latency.locator(".axis.times text").count() > 1
    canvas = latency.locator(".canvas")
    width = canvas.bounding_box()["width"]
    canvas.hover(position={"x": width - 20, "y": 50})
    assert re.search("p50.*p95.*p99", latency.locator(".tooltip").inner_text(), re.DOTALL)

    browser.mouse.down()
    canvas.hover(position={"x": width / 2, "y": 50})
    browser.mouse.up()
    browser.wait_for_url(re.compile(r"from=\d+&to=\d+"))
    browser.get_by_label("Time range").select_option("1h")
    browser.wait_for_url("**/?range=1h")


def test_links_keep_the_time_range(up, browser):
    visit(browser, f"{up.url}/?range=1h")
    browser.get_by_role("navigation").get_by_text("Nodes").press("Enter")
    browser.wait_for_url("**/nodes?range=1h")
    browser.get_by_role("table", name="Nodes").get_by_text("node-2").click()
    browser.wait_for_url("**/nodes/node-2?range=1h")
    browser.go_back()
    browser.get_by_role("table", name="Nodes").wait_for()
    visit(browser, f"{up.url}/?weeks")
    assert browser.get_by_label("Time range").input_value() == "8w"


def test_a_node_has_one_colour_in_all_charts(up, browser):
    visit(browser, f"{up.url}/nodes?range=1h")
    swatches = browser.locator(".plot .legend button", has_text="node-2").locator("i")
    colours = swatches.evaluate_all("all => all.map(swatch => swatch.style.color)")
    assert len(colours) > 3 and len(set(colours)) == 1


def test_an_unknown_name_is_shown_as_text(up, browser):
    for section in ("nodes", "tenants", "commands"):
        visit(browser, f"{up.url}/{section}/{quote(MARKUP, safe='')}")
        assert MARKUP in browser.inner_text("h1")
    check_appearance(browser, "unknown")


def test_the_released_routes_keep_their_fields(up, traffic):
    def view_with_hottest_key():
        # Hot keys are sampled, so the runner-up sometimes leads.
        view = up.api.json("/api/cluster")
        return view["hot_keys"] and MARKUP in view["hot_keys"][0]["key"] and view

    view = wait_until(view_with_hottest_key, "the hottest key comes first")
    assert set(RELEASED_FIELDS) <= set(view)
    assert len(view["nodes"]) == 3 and all(node["keys"] for node in view["nodes"])
    assert view["audit"]
    assert len(view["charts"]) == 12 and view["charts"][1]["lines"][0]["path"]


def test_a_call_through_the_proxy_is_counted_once(up):
    series = up.api.json("/api/series")
    calls, hits, misses = (sum(value for _, value in series[name]["latest"]) for name in ("calls", "hits", "misses"))
    assert calls == pytest.approx(hits + 2 * misses, rel=0.1)
