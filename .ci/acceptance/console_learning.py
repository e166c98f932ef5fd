"""Follows a model from drift to promotion in the browser, and rolls it back by the button. Part of console.py."""

import contextlib
import json
import pathlib
import re
import time
import urllib.error
import urllib.request
from dataclasses import dataclass
from typing import Any

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Page

import lab
from console_lab import MARKUP, browse, confirm, figure, look, visit, wait_until_loaded
from learning_lab import Load, Place

# The drift tests need this many steady reads on three nodes to fill the caches and to establish their baseline.
STEADY_READS = 240_000
STEP_LIMIT_S = 300
POLL_S = 1


@dataclass
class Scene:
    """A cluster, its console, and a browser that presents the token of the admin `ann`."""

    place: Place
    page: Page
    url: str

    def check(self, holds: object, what: str) -> None:
        """Records a failure unless the condition holds."""
        self.place.checks.that(holds, what)

    def start_ops(self, name: str) -> lab.Process:
        """Starts `predis ops` with a token that may only read, so that an action cannot succeed with it."""
        folder, address = self.place.folder, self.url.removeprefix("http://")
        flags = ["--listen", address, "--every", f"{POLL_S}s", "--state", folder / "ops.json"]
        process = self.place.start(name, "ops", *self.place.addr(), "--token-file", folder / "olga.token", *flags)
        lab.until("the console", 30, lambda: self.api("/api/learning")["trainer"] != "unknown", 0.2)
        return process

    def request(self, path: str, user: str, body: object = None) -> tuple[int, str]:
        """Calls the console as a user, with POST if there is a body. Returns the status and the text."""
        token = (self.place.folder / f"{user}.token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        try:
            with urllib.request.urlopen(urllib.request.Request(self.url + path, data, headers), timeout=10) as reply:
                return reply.status, reply.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def api(self, path: str) -> Any:
        """Returns the JSON of a route."""
        return json.loads(self.request(path, "olga")[1])

    def await_text(self, text: str | re.Pattern[str], within: str = "main") -> None:
        """Waits until the page shows a text, without loading it again."""
        self.page.locator(within).get_by_text(text).first.wait_for(timeout=1000 * STEP_LIMIT_S)

    def await_marker(self, text: str) -> None:
        """Waits until the hit ratio chart has a marker with this text."""
        chart = self.page.get_by_role("region", name="Hit ratio beside the shadow policies")
        chart.locator(f'[data-event*="{text}"]').first.wait_for(state="attached", timeout=1000 * STEP_LIMIT_S)

    def evidence(self, model: str, node: int = 0) -> Any:
        """Returns what `ctl experiments` says about a model's experiment."""
        listed = self.place.ctl("experiments", node=node)["models"]
        return next(entry for entry in listed if entry["id"] == model)["evidence"]

    def metric(self, name: str, **labels: str) -> list[float]:
        """Returns the value of a metric on each node that has it."""
        selector = ",".join(f'{label}="{value}"' for label, value in {"tenant": "default", **labels}.items())
        pattern = re.compile(rf"^{name}\{{{re.escape(selector)}\}} (\S+)$", re.MULTILINE)
        return [float(value) for node in self.place.nodes for value in pattern.findall(lab.http(node.metrics, "/metrics")[1])]


def check_empty_states(scene: Scene) -> None:
    """A cluster that learns nothing says why."""
    scene.place.ctl("tenants", "create", "plain", "--policy", "lru")
    scene.place.ctl("tenants", "create", "roomy")
    visit(scene.page, f"{scene.url}/learning")
    scene.await_text("has not read any key yet")
    scene.await_text("Models come from a trainer, and none is running")
    look(scene.place.checks, scene.page, "learning-empty")
    scene.page.locator("#tenant").select_option("plain")
    scene.await_text("predis ctl tenants update plain --policy learned")
    scene.page.locator("#tenant").select_option("roomy")
    # In a container with a memory limit, every tenant has a budget.
    has_budget = scene.metric("predis_shadow_entries", tenant="roomy")
    scene.await_text("Tenant roomy has not read any key" if has_budget else "predis ctl tenants update roomy --memory")
    visit(scene.page, f"{scene.url}/learning/ffffffffffff")
    scene.await_text('there is no model "ffffffffffff"')


def follow_to_promotion(scene: Scene, load: Load) -> str:
    """Shifts the traffic, and watches the pages until the trainer has promoted a model. Returns its id."""
    page = scene.page
    scene.await_text("The trainer builds one when the workload drifts")
    lab.until("the steady load", STEP_LIMIT_S, lambda: load.reads >= STEADY_READS, 0.5)
    scene.check(not page.locator('[data-event^="Drift"]').count(), "steady traffic has drifted")

    load.shifted = True
    scene.await_marker("Drift detected")
    scene.await_marker("became a candidate")
    (model,) = scene.place.listed()
    scene.check(page.locator(".above-threshold").count() >= 2, "fewer than two tests show why there was drift")

    page.locator('[data-stat="Experiment"] a').click()
    scene.await_text(re.compile(r"waiting for \d+ more blocks? of reads"))
    scene.await_text("In experiment", within=".model-status")
    look(scene.place.checks, page, "learning-experiment")
    scene.await_text("In production", within=".model-status")
    lab.until("the last report", 30, lambda: scene.api(f"/api/learning/models/{model}")["evidence"]["ended_at_ms"], 0.5)
    return str(model)


def compare_with_ctl(scene: Scene, model: str, evidence: Any) -> None:
    """The page shows the figures that `ctl` has."""
    page, latest = scene.page, evidence["latest"]
    visit(page, f"{scene.url}/learning/{model[:12]}")
    expected = {
        "Lift": latest["lift"],
        "Treatment": latest["treatment"]["hit_ratio"],
        "Control": latest["control"]["hit_ratio"],
        "Samples": latest["reads"],
    }
    bounds = page.locator('[data-stat="Lift"] .bounds data').all()
    shown = [figure(page, label) for label in expected] + [float(bound.get_attribute("value") or "nan") for bound in bounds]
    wanted = [*expected.values(), latest["lift_interval"]["low"], latest["lift_interval"]["high"]]
    # The store's JSON parser may round the last bit.
    is_same = len(shown) == len(wanted) and all(abs(one - other) < 1e-12 for one, other in zip(shown, wanted, strict=True))
    scene.check(is_same, f"the page shows {shown}, but ctl {wanted}")
    scene.check(evidence["explanation"] in page.inner_text("main"), "the page does not give the reason for the verdict")
    scene.check(page.get_by_role("region", name="Lift over time").locator(".fill").count() == 1, "the lift has no band")
    scene.check(not page.get_by_text("Not met").count(), "a promoted model does not meet the conditions")
    points = len(scene.api(f"/api/learning/models/{model}")["evidence"]["history"])
    scene.check(points == len(evidence["history"]), f"the console has {points} points, but ctl {len(evidence['history'])}")


def compare_with_metrics(scene: Scene) -> None:
    """The page's hit ratio and gain over a period with traffic are those of the nodes' counters."""

    def counters() -> list[float]:
        hits, misses = (sum(scene.metric(f"predis_keyspace_{name}_total")) for name in ("hits", "misses"))
        return [hits, hits + misses, sum(scene.metric("predis_shadow_extra_hits", policy="lru"))]

    time.sleep(3 * POLL_S)
    began, before = time.time(), counters()
    with Load(scene.place.nodes[0].proxy):
        time.sleep(10)
    time.sleep(3 * POLL_S)
    hits, reads, lru_extra_hits = (now - then for now, then in zip(counters(), before, strict=True))
    visit(scene.page, f"{scene.url}/learning?from={began:.0f}&to={time.time():.0f}")
    for label, counted in (("Hit ratio", hits / reads), ("Gain over LRU", -lru_extra_hits / reads)):
        shown = figure(scene.page, label)
        print(f"  {label}: {shown} on the page, {counted} by /metrics", flush=True)
        scene.check(shown is not None and abs(shown - counted) < 0.002, f"{label} is {shown}, but {counted} by /metrics")
    row = scene.page.get_by_role("table", name="Drift tests").get_by_role("row", name="Reuse times")
    score, threshold = (float(cell.get_attribute("value") or "nan") for cell in row.locator("data").all()[:2])
    highest = max(scene.metric("predis_drift_score", test="ages"))
    scene.check((score, threshold) == (highest, 0.15), f"the score is {score} of {threshold}, but {highest} by /metrics")


def check_audit_entry(scene: Scene, action: str, subject: str) -> None:
    """The cluster has recorded the action once, under the viewer's name."""
    entries = scene.place.ctl("audit")["changes"]
    found = [entry["actor"] for entry in entries if entry["action"] == action and entry["subject"] == subject]
    scene.check(len(found) == 1 and "ann" in found[0], f"the audit log has {found} for {action} {subject}")


def roll_back(scene: Scene, model: str) -> None:
    """The button works with the admin's token while the trainer holds its lease. An operator is denied."""
    page, path = scene.page, f"/api/learning/models/{model}"
    scene.check(scene.api(path)["trainer"] == "active", "the trainer does not hold its lease")
    for user, action, body, status, cause in (
        ("olga", "roll-back", {}, 403, "admin"),
        ("ann", "promote", {}, 409, "production"),
        ("ann", "roll-back", {"reason": "x" * 201}, 400, "200 characters"),
    ):
        reply = scene.request(f"{path}/{action}", user, body)
        scene.check(reply[0] == status and cause in reply[1], f"{action} by {user} gives {reply}")

    visit(page, f"{scene.url}/learning/{model[:12]}")
    page.get_by_role("button", name="Roll back").click()
    page.get_by_role("dialog").get_by_label("Reason").fill(MARKUP)
    page.keyboard.press("Enter")
    scene.await_text("Rolled back", within=".model-status")
    scene.await_text(f"Rolled back: {MARKUP}")
    scene.place.everywhere(production=None)
    check_audit_entry(scene, "roll_back_model", f"model {model[:12]}: {MARKUP}")
    look(scene.place.checks, page, "learning-rolled-back")


def decide_by_hand(scene: Scene) -> None:
    """An admin can promote a model that the trainer is still testing, and end such an experiment."""
    for seed, button, action, status in (
        (1, "End experiment", "refuse_model", "refused"),
        (2, "Promote", "promote_model", "production"),
    ):
        model = scene.place.add(seed)
        scene.place.ctl("experiments", "start", model)
        visit(scene.page, f"{scene.url}/learning/{model[:12]}")
        scene.await_text("In experiment", within=".model-status")
        message = confirm(scene.page, button)
        scene.check(model[:12] in message and scene.place.listed()[model]["status"] == status, f"{button}: {message}")
        check_audit_entry(scene, action, f"model {model[:12]}: requested by an operator")


def learning(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Drift, experiment, promotion and rollback, in the console, in `ctl experiments` and in /metrics."""
    place = Place(predis, base, folder, checks, stack)
    nodes = place.cluster("768kb")
    for user, role in (("ann", "admin"), ("olga", "operator")):
        place.ctl("users", "create", user, "--role", role, "--token-out", folder / f"{user}.token")
    admin_token = (folder / "ann.token").read_text().strip()
    if not (page := browse(stack, checks, extra_http_headers={"Authorization": f"Bearer {admin_token}"})):
        return
    scene = Scene(place, page, f"http://127.0.0.1:{base + 9}")
    ops = scene.start_ops("ops")
    check_empty_states(scene)

    with Load(nodes[0].proxy) as load:
        visit(page, f"{scene.url}/learning?range=5m")
        scene.await_text("No trainer is running")
        trainer = place.start("trainer", "trainer", *place.addr())
        model = follow_to_promotion(scene, load)
    checks.that(not load.errors, f"clients got errors: {load.errors[:3]}")
    evidence = scene.evidence(model)
    reason, interval = place.listed()[model]["reason"], evidence["latest"]["lift_interval"]
    print(f"  promoted: {reason}", flush=True)
    decided = f"interval {100 * interval['low']:+.2f} to {100 * interval['high']:+.2f}) over {evidence['latest']['reads']} reads"
    checks.that(decided in reason, f"the trainer decided by {reason!r}, but reports {decided!r}")
    compare_with_ctl(scene, model, evidence)
    look(checks, page, "learning-model")
    visit(page, f"{scene.url}/learning?range=5m")
    look(checks, page, "learning")
    visit(page, f"{scene.url}/")
    page.get_by_role("region", name="Learning", exact=True).get_by_role("link", name=model[:12]).click()
    wait_until_loaded(page)
    scene.await_text("In production", within=".model-status")

    roll_back(scene, model)
    compare_with_metrics(scene)
    decide_by_hand(scene)

    # The cluster reports the evidence without `ops`, and a node that restarts gets it again.
    checks.that(ops.terminate()[0] == 0, "ops does not stop cleanly")
    nodes[2].terminate()
    nodes[2].start()
    lab.until("the evidence on a restarted node", 60, lambda: scene.evidence(model, node=2) == evidence, 0.5)

    # `ops` keeps the evidence and the events even if the trainer and all nodes have lost theirs.
    trainer.terminate()
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    lab.await_cluster(predis, nodes, 60)
    checks.that(scene.evidence(model) is None, "a node has the evidence without a trainer, so the store is not tested")
    scene.start_ops("ops-again")
    compare_with_ctl(scene, model, evidence)
    visit(page, f"{scene.url}/learning")
    for event in ("Drift detected", "began on real keys", f"{model[:12]} was promoted", f"{model[:12]} was rolled back"):
        scene.await_marker(event)
