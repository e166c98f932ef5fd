"""The Savings page in a browser: its estimates against real LRU nodes, the form, CSV, print, and the routes of /roi.

console.py runs `savings`.
"""

import contextlib
import csv
import io
import json
import math
import os
import pathlib
import random
import re
import time
from collections.abc import Sequence
from typing import Any

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Page

import lab
from console_lab import MARKUP, browse, figure, look, visit
from exporters import Ops, begin

MEMORY_BYTES = 4 << 20
PIPELINE_DEPTH = 50
# In the order of the form: what is typed, and what it means.
TYPED = {
    "origin_million": ("0,4", 0.4),
    "node_hour": ("$0.02", 0.02),
    "gigabyte_month": ("$3", 3),
    "redis_month": ("15", 15),
    "setup": ("1,000.50", 1000.5),
    "origin_ms": ("12 ms", 12),
    "network_ms": ("0.3", 0.3),
}


def start_node(predis: str, port: int, folder: pathlib.Path, stack: contextlib.ExitStack, policy: str, memory_bytes: int) -> Any:
    """Starts a cluster of one node, whose other ports are just above `port`."""
    home = folder / str(port)
    home.mkdir()
    node = lab.Server(
        predis, 1, port, home, ["--bootstrap", "--partitions", "16", "--policy", policy], ["--memory", memory_bytes]
    )
    node.grpc, node.metrics = port + 1, port + 2
    lab.await_cluster(predis, [begin(stack, node)], 90)
    return node


def traffic() -> list[str]:
    """Returns skewed reads, between which a third of the keys are read only once."""
    chance = random.Random(1)
    return [f"once:{index}" if index % 3 == 0 else f"product:{int(30_000 ** chance.random())}" for index in range(90_000)]


def send(node: Any, keys: Sequence[str], pause_s: float = 0) -> float:
    """Reads the keys and stores those that miss. Returns the hit ratio."""
    misses = 0
    with lab.Resp(node.resp) as client:
        for first in range(0, len(keys), PIPELINE_DEPTH):
            batch = keys[first : first + PIPELINE_DEPTH]
            values = client.pipeline([("GET", key) for key in batch])
            missed = [key for key, value in zip(batch, values, strict=True) if value is None]
            client.pipeline([("SET", key, "v" * 1000) for key in missed])
            misses += len(missed)
            time.sleep(pause_s)
    return 1 - misses / len(keys)


def report(page: Page, url: str, query: str = "") -> Any:
    """Returns the reply of /api/savings."""
    return page.request.get(f"{url}/api/savings{query}").json()


def saved_prices(page: Page, url: str) -> dict[str, float | None]:
    """Returns the saved value of each field."""
    return {price["name"]: price["value"] for price in report(page, url)["prices"]}


def check_form(checks: lab.Checks, page: Page, url: str) -> None:
    """Enters the prices by keyboard, beginning at the link beside a figure that lacks one."""
    visit(page, f"{url}/roi?baseline=lru")
    checks.that(page.input_value("#price-setup") == "77", "the old state file's price is not in the form")
    link = page.locator('[data-stat="Net savings per month"]').get_by_role("link", name="Cost per million origin reads")
    link.press("Enter")
    for name, (text, _) in TYPED.items():
        checks.that(page.evaluate("document.activeElement.name") == name, f"Tab does not reach {name}")
        page.keyboard.type("1,2,3" if name == "redis_month" else text)
        page.keyboard.press("Tab")
    page.wait_for_event("requestfinished")
    page.press("#price-setup", "Enter")
    page.get_by_text('Cost of your Redis per month: "1,2,3" has separators').wait_for()
    checks.that(page.evaluate("document.activeElement.name") == "redis_month", "the bad field has no focus")
    checks.that(saved_prices(page, url)["setup"] == 77, "a form with a bad field was saved")

    page.fill("#price-redis_month", MARKUP)
    page.keyboard.press("Enter")
    page.get_by_text("Cost of your Redis per month: " + json.dumps(MARKUP)).wait_for()
    look(checks, page, "savings-rejected")
    page.get_by_role("link", name="Nodes").click()
    page.get_by_role("heading", name="Nodes", level=1).wait_for()
    page.go_back()
    checks.that(page.input_value("#price-setup") == "1,000.50", "what was typed is lost")
    page.fill("#price-redis_month", TYPED["redis_month"][0])
    page.keyboard.press("Enter")
    page.get_by_text("Saved the prices.").wait_for()
    checks.that(
        saved_prices(page, url) == {name: value for name, (_, value) in TYPED.items()}, f"saved: {saved_prices(page, url)}"
    )
    checks.that(report(page, url)["currency"] == "USD", "the dollar sign did not select a currency")
    entries = page.request.get(f"{url}/api/audit").json()["entries"]
    checks.that(any("setup: 77 to 1000.5" in entry["subject"] for entry in entries), f"no audit entry: {entries[:2]}")


def check_figures(checks: lab.Checks, page: Page, url: str) -> None:
    """Recomputes the page's figures from its rates, and compares the CSV and the printed page."""
    visit(page, f"{url}/savings?period=year")
    rows = {row["name"]: row for row in report(page, url)["rows"]}
    # The means move a little between two requests. The memory costs a few cents a month.
    per_day = -rows["origin_reads"]["difference"] * 0.0864 * 0.4 + 15 / 30.4 - 24 * 0.02
    for label, expected in (("Net savings per year", 365 * per_day), ("Payback", 1000.5 / per_day)):
        shown = figure(page, label)
        checks.that(shown is not None and math.isclose(shown, expected, rel_tol=0.1), f"{label} is {shown}, not {expected}")
    checks.that(page.locator(".plot .stroke").count() == 4, "the charts do not have two lines each")
    look(checks, page, "savings")
    printed = page.pdf(path=os.environ.get("PICTURES") and f"{os.environ['PICTURES']}/savings.pdf")
    checks.that(len(re.findall(rb"/Type /Page\b", printed)) == 1, "in print it is not one page")

    with page.expect_download() as download:
        page.get_by_role("link", name="Download CSV").click()
    text = pathlib.Path(download.value.path()).read_text(encoding="utf-8-sig")
    table = {line["Figure"]: line for line in csv.DictReader(io.StringIO(text))}
    checks.that(math.isclose(float(table["Cache cost per year"]["Redis with LRU"]), 15 / 30.4 * 365), f"CSV: {text}")

    page.fill("#price-node_hour", "100")
    page.keyboard.press("Enter")
    page.locator('[data-stat="Payback"]').get_by_text("Never").wait_for()
    page.get_by_label("Compare with").select_option("none")
    page.get_by_role("columnheader", name="No cache").wait_for()
    checks.that("baseline=none" in page.url, f"the baseline is not in the URL {page.url}")
    reply = page.request.get(f"{url}/api/savings?baseline=fifo")
    checks.that(reply.status == 400 and "lfu" in reply.text(), f"an unknown baseline: {reply.text()}")


def check_roi(checks: lab.Checks, page: Page, url: str) -> None:
    """Checks the routes that programs use."""
    prices = {"origin_million": 0.4, "origin_ms": 12, "network_ms": 0.3, "node_hour": 0.02, "gigabyte_month": 3, "setup": 2000}
    reply = page.request.post(f"{url}/roi", form=prices, max_redirects=0)
    checks.that((reply.status, reply.headers.get("location")) == (303, "/roi"), f"POST /roi: {reply.status}")
    for text in ("-1", "NaN", "1,5", MARKUP):
        reply = page.request.post(f"{url}/roi", form={"setup": text})
        checks.that(reply.status == 400 and "html" not in reply.headers["content-type"], f"the price {text}: {reply.status}")
    for path in ("/roi", "/api/savings/prices"):
        reply = page.request.post(url + path, headers={"origin": "http://other.invalid"})
        checks.that(reply.status == 403, f"another site may post to {path}")

    roi = page.request.get(f"{url}/api/roi").json()
    checks.that({one["name"]: one["value"] for one in roi["assumptions"]} == prices, f"what was posted: {roi['assumptions']}")
    checks.that(saved_prices(page, url)["redis_month"] == 15, "POST /roi erased a price that it does not know")
    own = {one["name"]: one["predis"] for one in roi["figures"]}
    day = own["Reads that the origin is spared, a second"] * 0.0864 * prices["origin_million"]
    checks.that(math.isclose(own["Savings a year"], 365 * day) and abs(own["Cost a month"] - 730 * 0.02) < 1, f"figures: {own}")
    checks.that(own["GPU use, %"] is None and roi["figures"][0]["lru"], f"a GPU, or no figure for LRU: {roi['figures']}")


def savings(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """What the page says about LRU is what nodes with LRU do on the same traffic. Prices survive a restart."""
    if not (page := browse(stack, checks)):
        return
    node = start_node(predis, base, folder, stack, "learned", MEMORY_BYTES)
    (folder / "ops.json").write_text(json.dumps({"history": {}, "assumptions": {"setup": 77}}), encoding="utf-8")
    ops = begin(stack, Ops(predis, base + 9, folder, node, ""))
    url = f"http://127.0.0.1:{ops.port}"
    visit(page, f"{url}/savings?baseline=lru")
    page.get_by_text("No difference: the cache is not full").wait_for()
    look(checks, page, "savings-idle")

    keys = traffic()
    hit_ratio = send(node, keys, pause_s=0.01)
    expected_reads = len(keys)

    def finished_report() -> Any:
        found = report(page, url, "?baseline=none")
        reads = found["rows"][1]["baseline"] * found["measured_s"]
        return report(page, url, "?baseline=lru") if math.isclose(reads, expected_reads, rel_tol=0.005) else None

    found = lab.until("every read is in the history", 30, finished_report, 0.5)
    ratios, multiple = found["rows"][0], found["lru_memory"]["key_multiple"]
    same_memory = send(start_node(predis, base + 3, folder, stack, "lru", MEMORY_BYTES), keys)
    more_memory = send(start_node(predis, base + 6, folder, stack, "lru", round(MEMORY_BYTES * multiple)), keys)
    print(
        f"  hit ratio {hit_ratio:.4f}, on the page {ratios['predis']:.4f}; LRU {same_memory:.4f}, on the page "
        f"{ratios['baseline']:.4f}; LRU with {multiple:.2f} times the memory {more_memory:.4f}"
    )
    checks.that(hit_ratio - same_memory > 0.02, "this traffic does not tell the policies apart")
    checks.that(abs(ratios["predis"] - hit_ratio) < 0.002, "the page's hit ratio is not the client's")
    checks.that(abs(ratios["baseline"] - same_memory) < 0.01, "the page's hit ratio of LRU is not that of a real node")
    checks.that(abs(more_memory - hit_ratio) < 0.01, "LRU with the page's memory has another hit ratio")

    check_form(checks, page, url)
    check_figures(checks, page, url)
    check_roi(checks, page, url)
    before = saved_prices(page, url)
    ops.terminate()
    ops.start()
    checks.that(saved_prices(page, url) == before, "a restart changed the prices")
