"""The Audit page lists changes, every node's denials and the console's actions."""

import time

import pytest

from harness import wait_until
from harness.browser import check_appearance, visit
from harness.ops import Ops
from lab import Resp

from .clusters import MARKUP, small_cluster
from .pages import download_csv

FORMULA = "=1+1"

RECORD_RENDERINGS = """() => {
  window.renderings = [];
  const entries = document.querySelector(".live:has(table)");
  new MutationObserver(() => renderings.push(entries.textContent)).observe(entries, { subtree: true, childList: true });
}"""


@pytest.fixture(scope="module")
def ops(module_lab):
    first, second = small_cluster(module_lab, size=2)
    ops = Ops(module_lab, first).start()
    first.ctl("tenants", "create", "shop")
    first.ctl("cluster", "weight", "n2", "50")
    for node, user in ((first, MARKUP), (second, FORMULA), (second, FORMULA)):
        with Resp(node.cluster_port) as client:
            client.call("AUTH", user, "wrong")
    assert ops.api.post("/api/keys/command", line="SET greeting private").status == 200
    return ops


def test_the_page_lists_every_kind_of_entry_without_values(ops, browser):
    visit(browser, f"{ops.url}/audit")
    text = browser.inner_text("main")
    for expected in ("Created tenant shop", "Set the weight of n2 to 50", "Ran SET greeting", "port of n2", MARKUP):
        assert expected in text
    assert "private" not in text
    check_appearance(browser, "audit-entries")


def test_filters_apply_to_the_url_and_to_the_csv(ops, browser):
    visit(browser, f"{ops.url}/audit")
    browser.get_by_label("Kind").select_option("denied")
    browser.get_by_text("Created tenant shop").wait_for(state="detached")
    browser.get_by_label("Search").fill("n2")
    browser.wait_for_url("**/audit?source=denied&q=n2")
    visit(browser, browser.url)
    rows = browser.locator("tbody tr").all_inner_texts()
    assert rows and all(FORMULA in row for row in rows)
    exported = download_csv(browser)
    assert {row["actor"] for row in exported} == {f"'{FORMULA}"}
    assert sum(int(row["count"]) for row in exported) == 2


def test_a_late_reply_does_not_replace_a_newer_one(ops, browser):
    visit(browser, f"{ops.url}/audit")
    held = []
    browser.route(lambda url: "source=denied" in url, lambda route: held.append(route))
    browser.evaluate(RECORD_RENDERINGS)
    with browser.expect_request(lambda request: "source=denied" in request.url):
        browser.get_by_label("Kind").select_option("denied")
    browser.get_by_label("Kind").select_option("console")
    # Gives the second request the chance to overtake the first.
    browser.wait_for_timeout(2000)
    for route in held:
        route.continue_()
    # The second refresh from now begins after the late reply was handled.
    for _ in range(2):
        browser.wait_for_event("requestfinished", lambda request: "source=console" in request.url)
    is_newer = ["Ran SET greeting" in text and FORMULA not in text for text in browser.evaluate("renderings")]
    assert is_newer[-1] and is_newer == sorted(is_newer)


def test_a_window_is_counted_back_from_its_end(ops):
    (entry,) = ops.api.json("/api/audit", source="console")["entries"]
    wait_until(lambda: time.time() > entry["at"] + 3, "the entry is older than the window is long")
    assert ops.api.json("/api/audit", source="console", last_s=2, to=entry["at"] + 1)["entries"] == [entry]
    assert ops.api.json("/api/audit", source="console", last_s=2, to=entry["at"] + 3)["entries"] == []
    assert ops.api.json("/api/audit", source="console", last_s=2)["entries"] == []
