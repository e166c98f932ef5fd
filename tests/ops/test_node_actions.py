"""A button drains a node, and a rule forgets a dead one, in the console of `predis up`."""

import pytest

from exporters import FarSide, webhook
from harness import fill, wait_until
from harness.browser import confirm, visit
from harness.ops import Up
from lab import Resp

from .clusters import HOSTILE, start_traffic
from .pages import follow_incident, forgetting_rules

pytestmark = pytest.mark.slow


def status_of(node):
    return next(member for member in node.ctl_json("cluster", "status")["nodes"] if member["name"] == node.name)


def audited_actions(up):
    return [entry["action"] for entry in up.api.json("/api/cluster")["audit"]]


@pytest.fixture
def hook():
    return FarSide(webhook)


@pytest.fixture
def up(lab, hook):
    config = lab.directory / "ops.toml"
    config.write_text(forgetting_rules(lab.directory, hook))
    up = Up(lab, "--memory", "8mb", "--ops-config", config).start()
    start_traffic(lab.cleanup, lambda: Resp(up.proxy_port), HOSTILE)
    return up


@pytest.fixture
def fourth(lab, up):
    """A node with a process of its own, in a cluster whose cache is full."""
    node = lab.node("server", "--memory", "8mb", join=up).start()
    up.ctl("cluster", "wait")
    wait_until(lambda: status_of(node)["primaries"] > 50, "the fourth node has its share")
    fill(node.client, 20_000, size=2000)
    up.wait_polls(2)
    return node


def test_buttons_drain_and_activate_a_node(up, fourth, browser):
    visit(browser, f"{up.url}/nodes/{fourth.name}")
    browser.get_by_role("button", name="Drain").click()
    browser.keyboard.press("Escape")
    other_site = up.api.with_headers({"Origin": "http://other.invalid"})
    assert other_site.post(f"/api/nodes/{status_of(fourth)['id']}/mode", mode="draining").status == 403
    assert status_of(fourth)["mode"] == "active"

    confirm(browser, "Drain")
    # The cache is full, so the page must say why the drain is stuck and how to continue.
    browser.get_by_text("evict-for-moves yes").wait_for()
    up.ctl("config", "set", "evict-for-moves", "yes")
    browser.get_by_text("drained", exact=True).wait_for()
    assert status_of(fourth)["primaries"] == 0
    confirm(browser, "Activate")
    wait_until(lambda: status_of(fourth)["primaries"] > 50, "the node serves again")
    wait_until(lambda: audited_actions(up).count("set_mode") == 2, "the audit log has both actions")


def test_a_rule_forgets_a_dead_node_and_the_history_survives_a_restart(up, fourth, hook, browser):
    up.ctl("config", "set", "evict-for-moves", "yes")
    visit(browser, up.url)
    fourth.kill()
    follow_incident(browser, up.url, hook, fourth.name)
    assert audited_actions(up).count("remove_node") == 1

    before = up.api.json("/api/series")["calls"]["latest"]
    up.stop()
    browser.locator("#stale").wait_for()
    up.start()
    browser.locator("#stale").wait_for(state="hidden")
    after = up.api.json("/api/series")["calls"]["latest"]
    assert len(after) >= len(before)
    assert after[0][0] == pytest.approx(before[0][0], abs=0.01)
    visit(browser, browser.url)
    assert f"forget {fourth.name}" in browser.inner_text("main")
