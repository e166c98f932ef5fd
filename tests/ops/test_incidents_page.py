"""The Incidents page: a node is killed, and its incident is found, acknowledged and resolved."""

import pytest

from harness.browser import check_appearance, visit, wait_until_loaded
from harness.ops import Ops
from lab import Resp

from .clusters import MARKUP, small_cluster, start_traffic

RULES = """rule = [
    { when = "node-down", action = "forget", after_s = 2, escalate_after_s = 4 },
    { when = "slow-node", action = "drain", after_s = 600, dry_run = false },
]"""


@pytest.fixture
def cluster(lab):
    cluster = small_cluster(lab, partitions=32)
    start_traffic(lab.cleanup, lambda: Resp(cluster[0].port))
    return cluster


@pytest.fixture
def ops(lab, cluster):
    return Ops(lab, cluster[0], config=RULES).start()


@pytest.fixture
def incident_link(cluster, ops, browser):
    """The link to an escalated incident, which has appeared in the open list."""
    visit(browser, f"{ops.url}/incidents")
    cluster[2].kill()
    browser.locator('table[aria-label="Incidents"]').get_by_text("Escalated").wait_for()
    return browser.get_by_role("link", name="Node down: n3")


def test_without_incidents_the_page_says_so_and_lists_the_rules(ops, browser):
    visit(browser, f"{ops.url}/incidents")
    assert "There has been no incident" in browser.inner_text("main")
    assert browser.locator('table[aria-label="Rules"] .badge').all_inner_texts() == ["Dry run", "Live"]
    visit(browser, f"{ops.url}/incidents/999")
    assert "there is no incident 999" in browser.inner_text("main")


def test_filters_select_incidents_and_the_url_restores_them(incident_link, browser):
    check_appearance(browser, "incidents-open")
    state, cause, search = (browser.get_by_label(label, exact=True) for label in ("State", "Cause", "Search"))
    state.select_option("resolved")
    assert incident_link.count() == 0
    state.select_option("unresolved")
    cause.select_option("node-down")
    search.fill("n2")
    assert "No incident matches" in browser.inner_text("main")
    search.fill("N3")
    browser.wait_for_url(lambda url: "q=N3" in url)
    visit(browser, browser.url)
    assert [field.input_value() for field in (state, cause, search)] == ["unresolved", "node-down", "N3"]
    assert incident_link.count() == 1


def test_an_incident_is_acknowledged_survives_a_restart_and_is_resolved(cluster, ops, incident_link, browser):
    incident_link.click()
    browser.get_by_text("A rule would forget n3").wait_for()
    wait_until_loaded(browser)
    assert browser.locator('main a[href="/nodes/n3"]').count() == 1
    assert browser.locator('[aria-label="Nodes up"] .marker rect').count() == 1

    path = f"/api/incidents/{browser.url.rsplit('/', 1)[1]}/acknowledge"
    assert ops.api.post(path, reason="two\nlines").status == 400
    assert ops.api.post(path, reason="x" * 201).status == 400
    assert ops.api.post("/api/incidents/999/acknowledge").status == 404
    browser.locator("main").get_by_role("button", name="Acknowledge").press("Enter")
    browser.keyboard.type(MARKUP)
    browser.keyboard.press("Enter")
    assert MARKUP in browser.inner_text('[data-kind="acknowledged"]')
    assert "Next escalation" not in browser.inner_text("main")
    assert ops.api.post(path).status == 409
    audit = ops.api.get("/api/audit").text
    assert "acknowledge_incident" in audit and MARKUP in audit
    check_appearance(browser, "incident")

    timeline = browser.locator(".incident-timeline p").all_inner_texts()
    ops.stop()
    ops.start()
    visit(browser, browser.url)
    assert browser.locator(".incident-timeline p").all_inner_texts() == timeline
    cluster[2].start()
    browser.locator('[data-kind="resolved"]').wait_for()
    assert "Resolved" in browser.inner_text(".incident-heading")
