"""The Learning page follows a model from drift to rollback, and agrees with `ctl experiments` and /metrics."""

import re
import time

import pytest

from harness import wait_until
from harness.browser import check_appearance, confirm, figure, submit, visit
from harness.ops import Ops
from learning_lab import Load

from .clusters import MARKUP, STEADY_READS, add_model, learning_cluster, models, start_trainer

STEP_TIMEOUT_S = 300


def wait_for_text(page, text, within="main"):
    page.locator(within).get_by_text(text).first.wait_for(timeout=1000 * STEP_TIMEOUT_S)


def wait_for_marker(page, text):
    chart = page.get_by_role("region", name="Hit ratio beside the shadow policies")
    chart.locator(f'[data-event*="{text}"]').first.wait_for(state="attached", timeout=1000 * STEP_TIMEOUT_S)


def values_in(element):
    return [float(cell.get_attribute("value") or "nan") for cell in element.locator("data").all()]


def evidence_of(node, model):
    return next(entry["evidence"] for entry in node.ctl_json("experiments")["models"] if entry["id"] == model)


def samples(cluster, series):
    return [value for node in cluster for value in node.samples(series)]


def assert_audited_once(node, action, subject):
    changes = node.ctl_json("audit")["changes"]
    (actor,) = (change["actor"] for change in changes if (change["action"], change["subject"]) == (action, subject))
    assert "ann" in actor


@pytest.fixture
def cluster(lab):
    return learning_cluster(lab, "768kb")


@pytest.fixture
def ops(lab, cluster, browser):
    """The console and its `api` have an operator's token, with which no action can succeed. The browser has an admin's."""
    admin = cluster[0].create_user("ann", "--role", "admin")["password"]
    browser.context.set_extra_http_headers({"Authorization": f"Bearer {admin}"})
    operator = cluster[0].create_user("olga", "--role", "operator")["password"]
    ops = Ops(lab, cluster[0])
    ops.launcher = ["env", f"PREDIS_TOKEN={operator}"]
    ops.api = ops.api.with_token(operator)
    return ops.start()


def test_a_cluster_that_learns_nothing_says_why(cluster, ops, browser):
    cluster[0].ctl("tenants", "create", "plain", "--policy", "lru")
    cluster[0].ctl("tenants", "create", "roomy")
    cluster[0].ctl("tenants", "create", "unread", "--memory", "768kb")
    visit(browser, f"{ops.url}/learning")
    browser.locator("#tenant").select_option("unread")
    wait_for_text(browser, "Tenant unread has not read any key yet")
    wait_for_text(browser, "Models come from a trainer, and none is running")
    check_appearance(browser, "learning-idle")
    browser.locator("#tenant").select_option("plain")
    wait_for_text(browser, "predis ctl tenants update plain --policy learned")
    browser.locator("#tenant").select_option("roomy")
    # In a container with a memory limit, every tenant has a budget.
    has_budget = samples(cluster, 'predis_shadow_entries{tenant="roomy"}')
    wait_for_text(browser, "Tenant roomy has not read any key" if has_budget else "predis ctl tenants update roomy --memory")
    visit(browser, f"{ops.url}/learning/ffffffffffff")
    wait_for_text(browser, 'there is no model "ffffffffffff"')


@pytest.mark.parametrize(
    ("button", "action", "status"), [("End experiment", "refuse_model", "refused"), ("Promote", "promote_model", "production")]
)
def test_an_admin_decides_an_experiment_before_the_trainer(lab, cluster, ops, browser, button, action, status):
    node = cluster[0]
    start_trainer(lab, node)
    wait_until(lambda: ops.api.json("/api/learning")["trainer"] == "active", "the trainer holds its lease")
    model = add_model(node, 1)
    node.ctl("experiments", "start", model)
    visit(browser, f"{ops.url}/learning/{model[:12]}")
    wait_for_text(browser, "In experiment", within=".model-status")
    assert model[:12] in confirm(browser, button)
    assert models(node)[model]["status"] == status
    assert_audited_once(node, action, f"model {model[:12]}: requested by an operator")


def follow_to_promotion(page, node, load):
    """Shifts the traffic, and watches the pages until the trainer has promoted a model. Returns its id."""
    wait_for_text(page, "The trainer looks for one when the workload drifts")
    wait_until(lambda: load.reads >= STEADY_READS, "the drift tests have a baseline", STEP_TIMEOUT_S)
    assert page.locator('[data-event^="Drift"]').count() == 0

    load.shifted = True
    wait_for_marker(page, "Drift detected")
    wait_for_marker(page, "became a candidate")
    (model,) = models(node)
    assert page.locator(".above-threshold").count() >= 2

    page.locator('[data-stat="Experiment"] a').click()
    wait_for_text(page, re.compile(r"waiting for \d+ more blocks? of reads"))
    wait_for_text(page, "In experiment", within=".model-status")
    check_appearance(page, "learning-experiment")
    wait_for_text(page, "In production", within=".model-status")
    return model


def assert_page_shows_evidence(page, ops, model, evidence):
    visit(page, f"{ops.url}/learning/{model[:12]}")
    latest = evidence["latest"]
    figures = {
        "Lift": latest["lift"],
        "Treatment": latest["treatment"]["hit_ratio"],
        "Control": latest["control"]["hit_ratio"],
        "Samples": latest["reads"],
    }
    bounds = [latest["lift_interval"]["low"], latest["lift_interval"]["high"]]
    # The store's JSON parser may round the last bit.
    assert {label: figure(page, label) for label in figures} == pytest.approx(figures, abs=1e-12)
    assert values_in(page.locator('[data-stat="Lift"] .bounds')) == pytest.approx(bounds, abs=1e-12)
    assert evidence["explanation"] in page.inner_text("main")
    assert page.get_by_role("region", name="Lift over time").locator(".fill").count() == 1
    assert page.get_by_text("Not met").count() == 0
    assert len(ops.api.json(f"/api/learning/models/{model}")["evidence"]["history"]) == len(evidence["history"])


def roll_back(page, ops, node, model):
    path = f"/api/learning/models/{model}"
    assert ops.api.json(path)["trainer"] == "active"
    as_operator = ops.api.post(f"{path}/roll-back")
    assert as_operator.status == 403 and "admin" in as_operator.text
    repeated = page.request.post(f"{ops.url}{path}/promote", data={})
    assert repeated.status == 409 and "production" in repeated.text()
    too_long = page.request.post(f"{ops.url}{path}/roll-back", data={"reason": "x" * 201})
    assert too_long.status == 400 and "200 characters" in too_long.text()

    page.get_by_role("button", name="Roll back").click()
    submit(page.get_by_role("dialog").get_by_label("Reason"), MARKUP)
    wait_for_text(page, "Rolled back", within=".model-status")
    wait_for_text(page, f"Rolled back: {MARKUP}")
    wait_until(lambda: [row["production"] for row in node.ctl_json("models", "status")["nodes"]] == [None] * 3, "no node uses it")
    assert_audited_once(node, "roll_back_model", f"model {model[:12]}: {MARKUP}")
    check_appearance(page, "learning-rolled-back")


def assert_page_matches_metrics(page, ops, cluster):
    counters = [
        'predis_keyspace_hits_total{tenant="default"}',
        'predis_keyspace_misses_total{tenant="default"}',
        'predis_shadow_extra_hits{tenant="default",policy="lru"}',
    ]
    ops.wait_polls(3)
    began = time.time()
    before = {name: sum(samples(cluster, name)) for name in counters}
    with Load(cluster[0].port):
        ops.wait_polls(10)
    ops.wait_polls(3)
    hits, misses, lru_extra_hits = (sum(samples(cluster, name)) - before[name] for name in counters)
    visit(page, f"{ops.url}/learning?from={began:.0f}&to={time.time():.0f}")
    assert figure(page, "Hit ratio") == pytest.approx(hits / (hits + misses), abs=0.002)
    assert figure(page, "Gain over LRU") == pytest.approx(-lru_extra_hits / (hits + misses), abs=0.002)
    score, threshold, *_ = values_in(page.get_by_role("table", name="Drift tests").get_by_role("row", name="Reuse times"))
    assert score == max(samples(cluster, 'predis_drift_score{tenant="default",test="ages"}'))
    assert threshold == 0.15


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_model_is_followed_from_drift_to_rollback_and_across_restarts(lab, cluster, ops, browser):
    node = cluster[0]
    # The evidence below is in hits. On a machine whose speed varies, round trips can look like miss costs that differ.
    node.ctl("tenants", "update", "default", "--objective", "hits")
    with Load(node.port) as load:
        visit(browser, f"{ops.url}/learning?range=5m")
        wait_for_text(browser, "No trainer is running")
        trainer = start_trainer(lab, node)
        model = follow_to_promotion(browser, node, load)
        wait_until(lambda: ops.api.json(f"/api/learning/models/{model}")["evidence"]["ended_at_ms"], "the evidence is final")
    assert not load.errors
    evidence = evidence_of(node, model)
    interval = evidence["latest"]["lift_interval"]
    reported = f"interval {100 * interval['low']:+.2f} to {100 * interval['high']:+.2f}) over {evidence['latest']['reads']} reads"
    assert reported in models(node)[model]["reason"]
    assert_page_shows_evidence(browser, ops, model, evidence)
    check_appearance(browser, "learning-model")
    visit(browser, f"{ops.url}/learning?range=5m")
    check_appearance(browser, "learning-promoted")

    visit(browser, ops.url)
    browser.get_by_role("region", name="Learning", exact=True).get_by_role("link", name=model[:12]).click()
    wait_for_text(browser, "In production", within=".model-status")
    roll_back(browser, ops, node, model)
    assert_page_matches_metrics(browser, ops, cluster)

    # The rollback has ended the probation, which is part of the evidence.
    final = evidence_of(node, model)
    assert {field for field in final if final[field] != evidence[field]} <= {"probation", "updated_at_ms"}

    # The cluster reports the evidence without `ops`.
    ops.stop()
    cluster[2].stop()
    cluster[2].start()
    wait_until(lambda: evidence_of(cluster[2], model) == final, "the restarted node has the evidence", interval=0.5)

    # `ops` keeps the evidence and the events even if the trainer and all nodes have lost theirs.
    trainer.stop()
    cluster.crash()
    cluster.start()
    assert evidence_of(node, model) is None
    ops.start()
    assert_page_shows_evidence(browser, ops, model, evidence)
    visit(browser, f"{ops.url}/learning")
    for event in ("Drift detected", "began on real keys", f"{model[:12]} was promoted", f"{model[:12]} was rolled back"):
        wait_for_marker(browser, event)
