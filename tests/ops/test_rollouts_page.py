"""The Rollouts page, with one blue and one green node."""

import pytest

from harness import wait_until
from harness.browser import check_appearance, confirm, visit
from harness.ops import Ops
from lab import Resp

from .clusters import START_ROLLOUT, start_traffic


def steps_of(gate):
    """Returns each step's share, and the number of samples behind each of its checks."""
    steps = [evaluation for evaluation in gate["evaluations"] if evaluation["is_step"]]
    return [(step["share"], {check["name"]: check["new_count"] for check in step["checks"]}) for step in steps]


def wait_for_state(page, state):
    page.locator('[data-stat="State"] .value').get_by_text(state).wait_for()


@pytest.fixture
def green(lab, node):
    return lab.node("server", "--group", "green", join=node).start()


@pytest.fixture
def ops(lab, node, green):
    start_traffic(lab.cleanup, lambda: Resp(node.port))
    return Ops(lab, node).start()


def test_buttons_pause_resume_and_reverse_a_rollout(node, green, ops, browser):
    visit(browser, f"{ops.url}/rollouts")
    assert "rollouts start --from blue --to green" in browser.inner_text("main")
    check_appearance(browser, "rollouts-none")

    node.ctl(*START_ROLLOUT, "--step", "25%", "--every", "6s", "--until", "50%")
    browser.get_by_text("primary of 4 of 16").wait_for()
    assert confirm(browser, "Pause") == "Rollout 1 is paused."
    wait_for_state(browser, "Paused")
    confirm(browser, "Resume")
    browser.get_by_role("cell", name="pauses at its limit of 50%").wait_for()
    browser.get_by_text("Watching while paused").wait_for()
    check_appearance(browser, "rollouts-paused")

    steps = steps_of(ops.api.json("/api/rollouts/1"))
    # The green node is not the leader, so it has to ask for the figures.
    assert steps == steps_of(green.ctl_json("rollouts", "status")["gate"])
    assert [share for share, _ in steps] == [0, 25, 50]
    assert dict(steps)[50]["errors"] > 500
    confirm(browser, "Reverse")
    wait_for_state(browser, "Rolled back")

    node.ctl(*START_ROLLOUT, "--step", "25%", "--every", "60s")
    browser.get_by_text("Rollout 2: blue to green").wait_for()
    assert ops.api.post("/api/rollouts/1/reverse").status == 409
    ops.stop()
    ops.start()
    visit(browser, f"{ops.url}/rollouts")
    browser.get_by_role("link", name="Rollout 1", exact=True).click()
    browser.get_by_text("Why it was reversed: requested by an operator").wait_for()


def test_the_page_explains_why_the_gate_reversed_a_rollout(node, green, ops, browser):
    visit(browser, f"{ops.url}/rollouts")
    node.ctl(*START_ROLLOUT, "--step", "25%", "--every", "60s")
    browser.get_by_text("Observing", exact=True).wait_for()

    def fail_calls_on_green():
        with Resp(green.cluster_port) as client:
            client.pipeline([("PING", "too", "many")] * 30)
        return ops.api.json("/api/rollouts/1")["phase"] == "rolled_back"

    wait_until(fail_calls_on_green, "the gate has reversed the rollout", interval=0.2)
    wait_for_state(browser, "Rolled back")
    browser.get_by_role("row").filter(has_text="Failed calls").get_by_text("Exceeded").wait_for()
    check_appearance(browser, "rollouts-reversed")
    rollout = ops.api.json("/api/rollouts/1")
    errors = next(check for check in rollout["evaluations"][-1]["checks"] if check["name"] == "errors")
    assert errors["new_ratio"] > errors["limit"]
    assert f"{errors['new_ratio']:.1%} of its calls" in rollout["reason"]
    assert any(event["text"].startswith("Rollout 1 rolls back") for event in ops.api.json("/api/events")["events"])

    ops.stop()
    ops.start()
    assert ops.api.json("/api/rollouts/1")["evaluations"] == rollout["evaluations"]
