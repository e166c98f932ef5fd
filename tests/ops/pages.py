"""Walks through the console's pages."""

import csv

from harness import wait_until
from harness.browser import check_appearance, visit

SECTIONS = ["", "nodes", "tenants", "commands", "slowlog", "keys", "learning", "incidents", "rollouts", "audit", "savings"]


def visit_every_page(page, url, node_name, query=""):
    """Yields the name of each page while it is open. None may show an error, or load anything from elsewhere."""
    requested = []
    page.on("request", lambda request: requested.append(request.url))
    for path in [*SECTIONS, f"nodes/{node_name}", "tenants/default", "commands/get"]:
        visit(page, f"{url}/{path}{query}")
        errors = page.get_by_role("alert").all_inner_texts()
        assert not any(errors), f"/{path} shows {errors}"
        yield path.replace("/", "-") or "overview"
    foreign = [target for target in requested if not target.startswith(url)]
    assert not foreign, f"the pages load {foreign}"


def forgetting_rules(directory, hook):
    """Returns a configuration that alerts the webhook and forgets a dead node."""
    (directory / "hook").write_text(f"{hook.url}/")
    return f"""export = [{{ to = "webhook", url_file = "{directory}/hook" }}]
        rule = [{{ when = "node-down", action = "forget", after_s = 15, escalate_after_s = 2, dry_run = false }}]"""


def follow_incident(page, url, hook, node_name):
    """Follows a killed node from the open Overview to its incident, which must agree with the webhook. Returns /api/cluster."""
    finding = page.get_by_label("Health").locator("a[href^='/incidents/']", has_text=node_name)
    finding.wait_for()
    assert "Healthy" not in page.get_by_label("Health").inner_text()
    page.locator(f'.marker[data-event*="{node_name}"]').first.wait_for(state="attached")
    check_appearance(page, f"overview-without-{node_name}")
    finding.click()
    page.get_by_text(f"forget {node_name}").first.wait_for()
    check_appearance(page, f"incident-{node_name}")

    def about_the_node(items):
        return [item for item in items if (item["cause"], item["subject"]) == ("node-down", node_name)]

    wait_until(lambda: about_the_node(hook.items["/"])[-1]["state"] == "resolved", "the webhook has the end of the incident")
    view = page.request.get(f"{url}/api/cluster").json()
    shown = [line for incident in about_the_node(reversed(view["incidents"])) for _, line in incident["story"]]
    sent = [message["text"].split(": ", 1)[1] for message in about_the_node(hook.items["/"])]
    assert sent == shown, f"the console has {shown}, and the webhook {sent}"
    return view


def download_csv(page):
    with page.expect_download() as download:
        page.get_by_role("link", name="Download CSV").click()
    with download.value.path().open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))
