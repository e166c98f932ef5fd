"""The Savings page: its estimates against real LRU nodes and a real Redis, the form, CSV, print, and the routes of /roi."""

import json
import random
import re
import time
from urllib.parse import urlencode

import pytest

from harness import wait_until
from harness.browser import check_appearance, figure, submit, visit
from harness.ops import Ops
from harness.peers import Peer
from lab import Resp

from .clusters import MARKUP, read_through
from .pages import download_csv

MEMORY_BYTES = 4 << 20
READS = 90_000
PIPELINE_DEPTH = 50
MILLION_SECONDS_PER_DAY = 0.0864
# In the order of the form: what is typed, and what it means.
TYPED = {
    "origin_million": ("0,4", 0.4),
    "node_hour": ("$0.02", 0.02),
    "gigabyte_month": ("$3", 3),
    "redis_month": ("1500", 1500),
    "setup": ("1,000.50", 1000.5),
    "origin_ms": ("12 ms", 12),
    "network_ms": ("0.3", 0.3),
}
ASSUMED = {
    "revenue_month": ("$304,000", 304_000),
    "revenue_percent_per_100_ms": ("0,5%", 0.5),
    "reads_per_request": ("20", 20),
    "training_wait_percent": ("30 %", 30),
    "gpu_percent": ("60", 60),
}


def start_node(lab, policy, memory_bytes=MEMORY_BYTES):
    return lab.node("server", "--partitions", 16, "--policy", policy, "--memory", memory_bytes).start()


def send_reads(node, pause_s=0):
    """Sends skewed reads, between which a third of the keys are read only once. Returns the hit ratio."""
    chance = random.Random(1)
    keys = [f"once:{index}" if index % 3 == 0 else f"product:{int(30_000 ** chance.random())}" for index in range(READS)]
    misses = 0
    with Resp(node.cluster_port, 60) as client:
        for first in range(0, READS, PIPELINE_DEPTH):
            misses += read_through(client, keys[first : first + PIPELINE_DEPTH], 1000)
            time.sleep(pause_s)
    return 1 - misses / READS


def saved_prices(ops):
    return {price["name"]: price["value"] for price in ops.api.json("/api/savings")["prices"]}


@pytest.fixture(scope="module")
def node(module_lab):
    return start_node(module_lab, "learned")


@pytest.fixture(scope="module")
def ops(module_lab, node):
    return Ops(module_lab, node).start()


@pytest.fixture(scope="module")
def hit_ratio(node, ops):
    """Puts the reads into the history of `ops`."""

    def counted_reads():
        report = ops.api.json("/api/savings", baseline="none")
        return report["rows"][1]["baseline"] * report["measured_s"]

    ops.wait_polls(2)
    hit_ratio = send_reads(node, pause_s=0.01)
    wait_until(lambda: counted_reads() == pytest.approx(READS, rel=0.005), "every read is in the history")
    return hit_ratio


@pytest.fixture
def priced(ops, hit_ratio, browser):
    """The console with its history and the prices of TYPED."""
    visit(browser, f"{ops.url}/savings")
    for name, (text, _) in TYPED.items():
        browser.fill(f"#price-{name}", text)
    browser.keyboard.press("Enter")
    browser.get_by_text("Saved the prices.").wait_for()
    return ops


def test_the_estimates_for_lru_match_real_nodes(lab, ops, hit_ratio):
    report = ops.api.json("/api/savings", baseline="lru")
    shown = report["rows"][0]
    same_budget = report["lru_memory"]["curve"][4]["hit_ratio"]
    multiple = report["lru_memory"]["key_multiple"]
    lru = send_reads(start_node(lab, "lru"))
    larger_lru = send_reads(start_node(lab, "lru", round(MEMORY_BYTES * multiple)))
    print(f"Predis: {hit_ratio:.4f}, shown as {shown['predis']:.4f}. LRU: {lru:.4f}, shown as {same_budget:.4f}.")
    print(f"LRU with {multiple:.2f} times the memory: {larger_lru:.4f}.")
    assert hit_ratio - lru > 0.02, "this traffic does not tell the policies apart"
    assert shown["predis"] == pytest.approx(hit_ratio, abs=0.002)
    assert same_budget == pytest.approx(lru, abs=0.01)
    assert larger_lru == pytest.approx(hit_ratio, abs=0.01)


def test_the_origin_time_of_redis_matches_a_real_one_with_the_same_resident_memory(lab):
    node = start_node(lab, "learned", 32 << 20)
    ops = Ops(lab, node).start()
    ops.wait_polls(2)
    flags = ["--maxmemory", "32mb", "--maxmemory-policy"]
    peers = {name: Peer(lab, *flags, f"allkeys-{name}", programs=["redis-server"]) for name in ("lru", "lfu")}
    ports = {"predis": node.cluster_port} | {name: peer.port for name, peer in peers.items()}
    clients = {name: lab.cleanup.enter_context(Resp(port, 60)) for name, port in ports.items()}
    misses = dict.fromkeys(clients, 0)
    chance = random.Random(1)
    for batch in range(3000):
        keys = list({f"page:{int(40_000 * chance.random() ** 3)}" for _ in range(20)})
        for name, client in clients.items():
            values = client.pipeline([("GET", key) for key in keys])
            missed = [key for key, value in zip(keys, values, strict=True) if value is None]
            time.sleep(0.001 * len(missed) * (name == "predis"))
            client.pipeline([("SET", key, "v" * 12_000) for key in missed])
            misses[name] += len(missed)
        for peer in peers.values() if batch % 50 == 0 else []:
            memory = peer.client.info("memory")
            peer.client.config_set("maxmemory", node.memory_bytes() - (memory["used_memory_rss"] - memory["used_memory"]))
    ops.wait_polls(2)
    for name in peers:
        origin = ops.api.json("/api/savings", baseline=name)["origin_time"]
        low_s, high_s = origin["baseline_spent_range_s"]
        claimed = origin["spent_s"] / origin["baseline_spent_s"]
        print(f"{name}: {claimed:.3f} for {misses['predis'] / misses[name]:.3f}; {low_s:.1f} to {high_s:.1f} s")
        assert claimed == pytest.approx(misses["predis"] / misses[name], abs=0.05)
        assert low_s < origin["baseline_spent_s"] < high_s


def test_a_cache_that_is_not_full_claims_no_gain(lab, browser):
    ops = Ops(lab, start_node(lab, "learned")).start()
    visit(browser, f"{ops.url}/savings?baseline=lru")
    browser.get_by_text("No difference: the cache is not full").wait_for()
    assert [outcome["value"] for outcome in ops.api.json("/api/savings")["outcomes"]] == [None] * 5
    check_appearance(browser, "savings-idle")


def test_prices_are_entered_by_keyboard_validated_and_kept(lab, browser):
    node = start_node(lab, "learned")
    ops = Ops(lab, node)
    ops.state_path.write_text(json.dumps({"history": {}, "assumptions": {"setup": 77}}))
    ops.start()
    send_reads(node)
    visit(browser, f"{ops.url}/roi?baseline=lru")
    assert browser.input_value("#price-setup") == "77"
    net_savings = browser.locator('[data-stat="Net savings per month"]')
    net_savings.get_by_role("link", name="Cost per million origin reads").press("Enter")
    for name, (text, _) in TYPED.items():
        assert browser.evaluate("document.activeElement.name") == name
        browser.keyboard.type("1,2,3" if name == "redis_month" else text)
        browser.keyboard.press("Tab")
    # A refresh must not clear the form.
    browser.wait_for_event("requestfinished")
    browser.press("#price-setup", "Enter")
    browser.get_by_text('Cost of your Redis per month: "1,2,3" has separators').wait_for()
    assert browser.evaluate("document.activeElement.name") == "redis_month"
    assert saved_prices(ops)["setup"] == 77

    submit(browser.locator("#price-redis_month"), MARKUP)
    browser.get_by_text(f'Cost of your Redis per month: "{MARKUP}"').wait_for()
    check_appearance(browser, "savings-rejected")
    browser.get_by_role("link", name="Nodes").click()
    browser.get_by_role("heading", name="Nodes", level=1).wait_for()
    browser.go_back()
    assert browser.input_value("#price-setup") == "1,000.50"

    submit(browser.locator("#price-redis_month"), "1500")
    browser.get_by_text("Saved the prices.").wait_for()
    prices = {name: value for name, (_, value) in TYPED.items()}
    prices |= dict.fromkeys(["origin_hour", *ASSUMED])
    assert saved_prices(ops) == prices
    assert ops.api.json("/api/savings")["currency"] == "USD"
    assert any("setup: 77 to 1000.5" in entry["subject"] for entry in ops.api.json("/api/audit")["entries"])
    ops.stop()
    assert saved_prices(ops.start()) == prices


def test_the_figures_follow_from_the_prices_on_screen_in_print_and_as_csv(priced, browser):
    visit(browser, f"{priced.url}/savings?period=year")
    rows = {row["name"]: row for row in priced.api.json("/api/savings")["rows"]}
    # The means move a little between two requests. The memory costs a few cents a month.
    per_day = -rows["origin_reads"]["difference"] * MILLION_SECONDS_PER_DAY * 0.4 + 1500 / 30.4 - 24 * 0.02
    assert figure(browser, "Net savings per year") == pytest.approx(365 * per_day, rel=0.1)
    assert figure(browser, "Payback") == pytest.approx(1000.5 / per_day, rel=0.1)
    for title in ("Savings over time", "Way to payback", "Origin time of a read"):
        assert browser.get_by_role("region", name=title).locator(".plot .stroke").count() == 2
    check_appearance(browser, "savings-priced")
    assert len(re.findall(rb"/Type /Page\b", browser.pdf())) == 1
    table = {line["Figure"]: line for line in download_csv(browser)}
    assert float(table["Cache cost per year"]["Redis with LRU"]) == pytest.approx(1500 / 30.4 * 365, rel=1e-9)

    submit(browser.locator("#price-node_hour"), "100")
    browser.locator('[data-stat="Payback"]').get_by_text("Never").wait_for()
    assert figure(browser, "Net loss per year") < 0
    browser.get_by_label("Compare with").select_option("none")
    browser.get_by_role("columnheader", name="No cache").wait_for()
    browser.wait_for_url(lambda url: "baseline=none" in url)


def test_the_outcomes_appear_with_their_assumptions_and_follow_from_measured_time(priced, browser):
    def outcomes(**query):
        return {outcome["name"]: outcome for outcome in priced.api.json("/api/savings", **query)["outcomes"]}

    absent = [name for name, outcome in outcomes().items() if outcome["value"] is None]
    assert absent == ["revenue_impact", "training_time_reduction", "gpu_utilization_gain"]
    visit(browser, f"{priced.url}/savings?baseline=none")
    browser.locator('[data-stat="Revenue impact per month"]').get_by_role("link", name="Revenue per month").press("Enter")
    for name, (text, _) in ASSUMED.items():
        assert browser.evaluate("document.activeElement.name") == name
        browser.keyboard.type("80" if name == "gpu_percent" else text)
        browser.keyboard.press("Tab")
    browser.keyboard.press("Enter")
    browser.get_by_text("80% and a waiting share of 30% add up to more than 100%").wait_for()
    assert saved_prices(priced)["revenue_month"] is None
    submit(browser.locator("#price-gpu_percent"), "60")
    browser.get_by_text("Saved the prices.").wait_for()
    assert saved_prices(priced).items() >= {name: value for name, (_, value) in ASSUMED.items()}.items()

    for baseline in ("lru", "none"):
        report = priced.api.json("/api/savings", baseline=baseline)
        rows = {row["name"]: row for row in report["rows"]}
        latency = rows["read_latency"]
        speedup = latency["baseline"] / latency["predis"]
        baseline_time = 0.7 + 0.3 * speedup
        expected = {
            "ROI": 100 * report["net_savings"]["value"] / rows["cache_cost"]["predis"],
            "Read speedup": speedup,
            "Revenue impact per month": 304_000 * 0.005 * 20 * -latency["difference"] / 100,
            "Training time reduction": 100 * (baseline_time - 1) / baseline_time,
            "GPU utilization gain": 60 - 60 / baseline_time,
        }
        assert "origin time" in report["sources"]["measured"]
        assert {outcome["label"]: outcome["value"] for outcome in report["outcomes"]} == pytest.approx(expected, rel=1e-9)

    # Idle time moves the means, so what is shown lies between the replies before and after it.
    visit(browser, f"{priced.url}/savings?baseline=none")
    table = {line["Figure"]: line for line in download_csv(browser)}
    for outcome in report["outcomes"]:
        label = outcome["label"]
        tile = browser.locator(f'[data-stat="{label}"]')
        assert outcome["formula"] in tile.inner_text() and table[label]["Formula"] == outcome["formula"]
        shown = [figure(browser, label), float(table[label]["Predis"])]
        low, high = sorted([outcome["value"], outcomes(baseline="none")[outcome["name"]]["value"]])
        assert all(low - 0.02 * abs(low) <= value <= high + 0.02 * abs(high) for value in shown), (label, shown, low, high)
    assert (table["Reads per request"]["Predis"], table["Reads per request"]["Note"]) == ("20", "Entered")
    check_appearance(browser, "savings-outcomes")
    assert len(re.findall(rb"/Type /Page\b", browser.pdf())) == 1

    free = {"origin_million": "1", "node_hour": "0", "gigabyte_month": "0", "redis_month": "0"}
    assert priced.api.post("/api/savings/prices", values=free).status == 200
    browser.locator('[data-stat="ROI"]').get_by_text("Predis costs nothing at these prices").wait_for()
    assert outcomes()["roi"]["value"] is None


def test_an_unknown_baseline_is_rejected_with_the_choices(ops):
    reply = ops.api.get("/api/savings", baseline="fifo")
    assert reply.status == 400 and "lfu" in reply.text


def test_the_released_roi_routes_set_prices_and_report_figures(priced):
    form = priced.api.with_headers({"Content-Type": "application/x-www-form-urlencoded"})
    prices = {"origin_million": 0.4, "origin_ms": 12, "network_ms": 0.3, "node_hour": 0.02, "gigabyte_month": 3, "setup": 2000}
    reply = form.request("POST", "/roi", urlencode(prices))
    assert (reply.status, reply.headers["Location"]) == (303, "/roi")
    for text in ("-1", "NaN", "1,5", MARKUP):
        reply = form.request("POST", "/roi", urlencode({"setup": text}))
        assert reply.status == 400 and "html" not in reply.headers["Content-Type"], text

    roi = priced.api.json("/api/roi")
    assert {price["name"]: price["value"] for price in roi["assumptions"]} == prices
    assert saved_prices(priced)["redis_month"] == 1500
    figures = {row["name"]: row["predis"] for row in roi["figures"]}
    per_day = figures["Reads that the origin is spared, a second"] * MILLION_SECONDS_PER_DAY * 0.4
    assert figures["Savings a year"] == pytest.approx(365 * per_day, rel=1e-9)
    assert figures["Cost a month"] == pytest.approx(730 * 0.02, abs=1)
    assert figures["GPU use, %"] is None
    assert roi["figures"][0]["lru"]
