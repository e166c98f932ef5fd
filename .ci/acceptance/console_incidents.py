"""The console's Incidents page, in a browser: a node is killed, and its incident is found, acknowledged and resolved."""

import contextlib
import pathlib
from typing import Any

import lab
from console_lab import MARKUP, browse, load, look, visit, wait_until_loaded

RULES = """
[[rule]]
when = "node-down"
action = "forget"
after_s = 2
escalate_after_s = 4

[[rule]]
when = "slow-node"
action = "drain"
after_s = 600
dry_run = false
"""


def check_filters(page: Any, checks: lab.Checks) -> None:
    """The filters select rows, and a shared URL restores them."""
    row = page.get_by_role("link", name="Node down: node-3")
    page.get_by_label("State", exact=True).select_option("resolved")
    checks.that(not row.count(), "an open incident is listed as resolved")
    page.get_by_label("State", exact=True).select_option("unresolved")
    page.get_by_label("Cause", exact=True).select_option("node-down")
    page.get_by_label("Search").fill("node-2")
    checks.that("No incident matches" in page.inner_text("main"), "a search for another node finds the incident")
    page.get_by_label("Search").fill("NODE-3")
    visit(page, page.url)
    chosen = [page.get_by_label(label, exact=True).input_value() for label in ("State", "Cause", "Search")]
    checks.that(chosen == ["unresolved", "node-down", "NODE-3"] and row.count() == 1, f"{page.url} restores {chosen}")


def check_acknowledgement(page: Any, url: str, checks: lab.Checks) -> None:
    """The button works by keyboard, its note stays text, and it leaves an audit entry. Bad requests change nothing."""
    path = f"{url}/api/incidents/{page.url.rsplit('/', 1)[1]}/acknowledge"
    for target, body, status in (
        (path, {"reason": "two\nlines"}, 400),
        (path, {"reason": "x" * 201}, 400),
        (f"{url}/api/incidents/999/acknowledge", {}, 404),
    ):
        reply = page.request.post(target, data=body, headers={"origin": url})
        checks.that(reply.status == status, f"{body} to {target} gets {reply.status}: {reply.text()}")

    page.locator("main").get_by_role("button", name="Acknowledge").press("Enter")
    page.keyboard.type(MARKUP)
    page.keyboard.press("Enter")
    entry = page.locator('[data-kind="acknowledged"]').inner_text()
    checks.that(MARKUP in entry, f"the timeline says {entry!r}")
    checks.that("Next escalation" not in page.inner_text("main"), "an acknowledged incident is still to be escalated")
    checks.that(page.request.post(path, data={}, headers={"origin": url}).status == 409, "it can be acknowledged twice")
    audit = page.request.get(f"{url}/api/audit").text()
    checks.that(audit.count("acknowledge_incident") >= 1 and MARKUP in audit, "the audit log lacks the acknowledgement")


def incidents(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Follows one incident through the list and its own page, and across a restart of `predis ops`."""
    if not (page := browse(stack, checks)):
        return
    nodes = stack.enter_context(lab.running(lab.servers(predis, base, folder, proxy=True, founding=["--partitions", "32"])))
    for node in nodes:
        node.start()
    lab.await_cluster(predis, nodes, 90)
    load(stack, lambda: lab.Resp(nodes[0].proxy), "front-page")
    (folder / "ops.toml").write_text(RULES, encoding="utf-8")
    flags = ["--addr", f"127.0.0.1:{nodes[0].grpc}", "--listen", f"127.0.0.1:{base + 9}", "--every", "1s"]
    files = ["--config", folder / "ops.toml", "--state", folder / "ops.json"]
    ops = lab.Process(predis, ["ops", *flags, *files], folder / "ops.log")
    stack.enter_context(lab.running([ops]))
    url = f"http://127.0.0.1:{base + 9}"

    def start_ops() -> None:
        ops.start()
        lab.until("the console replies", 30, lambda: lab.http(base + 9, "/api/incidents")[0] == 200, 0.2)

    start_ops()
    visit(page, f"{url}/incidents")
    checks.that("There has been no incident" in page.inner_text("main"), "the empty list does not say why it is empty")
    modes = page.locator('table[aria-label="Rules"] .badge').all_inner_texts()
    checks.that(modes == ["Dry run", "Live"], f"the rules are shown as {modes}")

    nodes[2].kill()
    page.locator('table[aria-label="Incidents"]').get_by_text("Escalated").wait_for()
    look(checks, page, "incidents")
    check_filters(page, checks)
    page.get_by_role("link", name="Node down: node-3").click()
    page.get_by_text("A rule would forget node-3").wait_for()
    wait_until_loaded(page)
    checks.that(page.locator('main a[href="/nodes/node-3"]').count() == 1, "the incident does not link to its node")
    checks.that(page.locator('[aria-label="Nodes up"] .marker rect').count() == 1, "the chart does not mark the incident")
    check_acknowledgement(page, url, checks)
    look(checks, page, "incident")

    timeline = page.locator(".incident-timeline p").all_inner_texts()
    ops.terminate()
    start_ops()
    visit(page, page.url)
    restored = page.locator(".incident-timeline p").all_inner_texts()
    checks.that(restored == timeline, f"a restart changes the timeline from {timeline} to {restored}")
    nodes[2].start()
    page.locator('[data-kind="resolved"]').wait_for()
    checks.that("Resolved" in page.locator(".incident-heading").inner_text(), "the heading does not show the end")

    visit(page, f"{url}/incidents/999")
    checks.that("there is no incident 999" in page.inner_text("main"), "an unknown incident has no message")
