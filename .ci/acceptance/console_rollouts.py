"""The Rollouts and Audit pages in a browser, with real nodes. console.py runs it."""

import contextlib
import csv
import io
import json
import pathlib
from typing import Any

import lab
from console_lab import MARKUP, browse, confirm, load, look, visit

START = ["rollouts", "start", "--from", "blue", "--to", "green", "--no-wait"]
FORMULA = "=1+1"


def start_nodes(predis: str, base: int, folder: pathlib.Path, stack: contextlib.ExitStack) -> list[lab.Server]:
    """Starts one blue and one green node."""
    nodes: list[lab.Server] = lab.servers(predis, base, folder, 2, proxy=True, founding=["--partitions", "16"])
    nodes[1].more += ["--group", "green"]
    stack.enter_context(lab.running(nodes))
    for node in nodes:
        node.start()
        lab.until(f"node {node.number} is ready", 60, node.ready, 0.2)
    return nodes


def start_ops(predis: str, port: int, node: lab.Server, folder: pathlib.Path, stack: contextlib.ExitStack) -> lab.Process:
    """Starts `predis ops`, and waits for its console."""
    flags = ["--addr", f"127.0.0.1:{node.grpc}", "--listen", f"127.0.0.1:{port}", "--state", folder / "ops.json"]
    ops = lab.Process(predis, ["ops", *flags, "--every", "1s"], folder / "ops.log")
    stack.enter_context(lab.running([ops]))
    ops.start()
    lab.until("the console knows the nodes", 60, lambda: api(port, "/api/rollouts")["nodes"], 0.2)
    return ops


def api(port: int, path: str) -> Any:
    """Returns the JSON of one of the console's routes."""
    status, body = lab.http(port, path)
    if status != 200:
        raise lab.Failed(f"{path}: {status} {body}")
    return json.loads(body)


def rollouts(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """One rollout is steered by the buttons, and the gate reverses another. Both are still there after a restart."""
    if not (page := browse(stack, checks)):
        return
    blue, green = start_nodes(predis, base, folder, stack)
    port = base + 9
    ops = start_ops(predis, port, blue, folder, stack)
    url = f"http://127.0.0.1:{port}/rollouts"
    state = page.locator('[data-stat="State"] .value')
    visit(page, url)
    checks.that("rollouts start --from blue --to green" in page.inner_text("main"), "the empty page does not say how to begin")
    look(checks, page, "rollouts-none")

    load(stack, lambda: lab.Resp(blue.proxy), "hot")
    lab.ctl(predis, blue.grpc, *START, "--step", "25%", "--every", "6s", "--until", "50%")
    page.get_by_text("primary of 4 of 16").wait_for()
    checks.that(confirm(page, "Pause") == "Rollout 1 is paused.", "the message after Pause")
    state.get_by_text("Paused").wait_for()
    confirm(page, "Resume")
    page.get_by_role("cell", name="pauses at its limit of 50%").wait_for()
    page.get_by_text("Watching while paused").wait_for()
    look(checks, page, "rollouts-paused")

    # The green node is not the leader, so it has to ask for the figures.
    gate = json.loads(lab.ctl(predis, green.grpc, "--json", "rollouts", "status"))["gate"]
    reported, shown = (
        [(one["share"], [(check["name"], check["new_count"]) for check in one["checks"]]) for one in source if one["is_step"]]
        for source in (gate["evaluations"], api(port, "/api/rollouts/1")["evaluations"])
    )
    checks.that(reported == shown and [share for share, _ in shown] == [0, 25, 50], f"ctl has {reported}, the console {shown}")
    checks.that(dict(shown[-1][1]).get("errors", 0) > 500, f"the gate has not seen the traffic: {shown[-1]}")
    confirm(page, "Reverse")
    state.get_by_text("Rolled back").wait_for()

    lab.ctl(predis, blue.grpc, *START, "--step", "25%", "--every", "60s")
    page.get_by_text("Rollout 2: blue to green").wait_for()
    page.get_by_text("Observing", exact=True).wait_for()
    stale = page.request.post(f"http://127.0.0.1:{port}/api/rollouts/1/reverse", data={})
    checks.that(stale.status == 409, f"an action on an earlier rollout: {stale.status}")

    def fail_calls_on_green() -> bool:
        with lab.Resp(green.resp) as client:
            client.pipeline([("PING", "too", "many")] * 30)
        return bool(api(port, "/api/rollouts/2")["phase"] == "rolled_back")

    lab.until("the gate reverses the rollout", 60, fail_calls_on_green, 0.2)
    state.get_by_text("Rolled back").wait_for()
    page.get_by_role("row").filter(has_text="Failed calls").get_by_text("Exceeded").wait_for()
    look(checks, page, "rollouts-reversed")
    reversed_rollout = api(port, "/api/rollouts/2")
    last = reversed_rollout["evaluations"][-1]
    errors = next(check for check in last["checks"] if check["name"] == "errors")
    checks.that(
        errors["new_ratio"] > errors["limit"] and f"{100 * errors['new_ratio']:.1f}% of its calls" in reversed_rollout["reason"],
        f"the figures {last} do not explain the reason {reversed_rollout['reason']}",
    )
    events = [event["text"] for event in api(port, "/api/events")["events"]]
    checks.that(any(text.startswith("Rollout 2 rolls back") for text in events), f"the markers are {events}")

    ops.terminate()
    start_ops(predis, port, blue, folder, stack)
    checks.that(api(port, "/api/rollouts/2")["evaluations"] == reversed_rollout["evaluations"], "a restart changed the figures")
    visit(page, url)
    page.get_by_role("link", name="Rollout 1", exact=True).click()
    page.get_by_text("Why it was reversed: requested by an operator").wait_for()


def audit(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Changes, every node's denials and the console's actions are listed, filtered by the URL, and exported."""
    if not (page := browse(stack, checks)):
        return
    first, second = start_nodes(predis, base, folder, stack)
    port = base + 9
    start_ops(predis, port, first, folder, stack)
    url = f"http://127.0.0.1:{port}"
    lab.ctl(predis, first.grpc, "tenants", "create", "shop")
    lab.ctl(predis, first.grpc, "cluster", "weight", "node-2", "50")
    for node, user in ((first, MARKUP), (second, FORMULA), (second, FORMULA)):
        with lab.Resp(node.resp) as client:
            client.call("AUTH", user, "wrong")
    command = page.request.post(f"{url}/api/keys/command", data={"line": "SET greeting private"})
    checks.that(command.ok, f"the command line: {command.text()}")

    visit(page, f"{url}/audit")
    text = page.inner_text("main")
    for expected in ("Created tenant shop", "Set the weight of node-2 to 50", "Ran SET greeting", "port of node-2", MARKUP):
        checks.that(expected in text, f"the page lacks {expected!r}")
    checks.that("private" not in text, "the page shows a value")
    look(checks, page, "audit")

    page.get_by_label("Kind").select_option("denied")
    page.get_by_text("Created tenant shop").wait_for(state="detached")
    page.get_by_label("Search").fill("node-2")
    page.wait_for_url("**/audit?source=denied&q=node-2")
    visit(page, page.url)
    rows = page.locator("tbody tr").all_inner_texts()
    checks.that(bool(rows) and all(FORMULA in row for row in rows), f"the shared URL shows {rows}")

    with page.expect_download() as download:
        page.get_by_role("link", name="Download CSV").click()
    exported = list(csv.DictReader(io.StringIO(pathlib.Path(download.value.path()).read_text(encoding="utf-8-sig"))))
    checks.that({row["actor"] for row in exported} == {f"'{FORMULA}"}, f"the CSV has {exported}")
    checks.that(sum(int(row["count"]) for row in exported) == 2, f"the CSV does not count both denials: {exported}")
