"""The five demonstrations of docs/guides/demonstrations.md, with the commands of ONBOARDING.md word for word."""

import json
import os
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass

import pytest

from harness import wait_until
from harness.browser import DESKTOP_WIDTH, figure, visit

from .customer import ALL_TARGETS_UP, CONSOLE, CONSOLE_PORT, NODES, Webhook, assert_verified, call

pytestmark = [pytest.mark.docker, pytest.mark.timeout(2400)]

PRICES = {
    "origin_million": "$0.25",
    "node_hour": "0.02",
    "gigabyte_month": "0",
    "redis_month": "44",
    "setup": "500",
    "origin_ms": "12",
    "network_ms": "0.3",
}


@dataclass
class Replay:
    """What the client has observed of the two traces."""

    began_at: float
    switched_at: float
    ended_at: float
    hit_ratio: float


def test_a_port_in_use_is_reported_before_anything_is_created(customer):
    with socket.create_server(("127.0.0.1", CONSOLE_PORT)):
        assert f"port {CONSOLE_PORT} (console) is already in use" in customer.create(codes=[1])
    assert not customer.containers()
    assert not customer.home.exists()


@pytest.mark.slow
def test_the_five_demonstrations(lab, browser, customer, traces, subtests):
    """They are one test, because each shows what the earlier ones have left in the deployment."""
    show_deployment(customer, browser)
    webhook = Webhook(lab.cleanup, customer)
    configure_webhook(customer, webhook)
    customer.log_in(browser, "monitor")
    replay = replay_traces(customer, browser)
    with subtests.test("savings"):
        show_savings(customer, browser, replay)
    with subtests.test("retraining"):
        show_retraining(customer, browser, webhook, replay)
    with subtests.test("rollback"):
        show_rollback(customer, browser, webhook)
    show_monitoring(customer, browser, webhook)
    check_dashboard_queries(customer, replay.began_at)


def screenshot(page, name, height):
    """Saves the top of the page for the guide, if PICTURES names a directory."""
    if directory := os.environ.get("PICTURES"):
        clip = {"x": 0, "y": 0, "width": DESKTOP_WIDTH, "height": height}
        page.screenshot(path=f"{directory}/demonstration-{name}.png", full_page=True, clip=clip)


def show_deployment(customer, page):
    """One command deploys everything, and the customer can connect, operate and log in."""
    assert_verified(customer.create())
    containers = customer.containers()
    assert set(containers) == {*NODES, "console", "trainer", "prometheus", "grafana"}
    root_cas = call("docker", "cp", f"{containers['console']['Id']}:/etc/ssl/certs/ca-certificates.crt", "-").stdout
    assert "BEGIN CERTIFICATE" in root_cas

    ping, connect = customer.onboarding("Connect")
    assert "PONG" in customer.shell(ping)
    customer.shell(connect.replace("\nEND", "\ncache.set('greeting', 'hello from acme')\nEND"))
    (operate,) = customer.onboarding("Operate")
    assert "blue-3" in customer.shell(operate)
    assert list(customer.folder.glob("deployments/acme-corp.backups/*/*"))

    customer.log_in(page, "monitor")
    visit(page, f"{CONSOLE}/nodes")
    for node in NODES:
        assert node in page.inner_text("main")
    customer.log_in(page, "admin")
    visit(page, f"{CONSOLE}/keys?key=greeting")
    page.get_by_text("hello from acme").first.wait_for()


def configure_webhook(customer, webhook):
    """The customer's ops.toml is validated, applied, and kept."""
    config = customer.home / "console/ops.toml"
    default = config.read_text()
    config.write_text(f"exprot = []\n{default}")
    started = customer.start_times("console")
    assert "ops.toml" in customer.deploy(codes=[2])
    assert customer.start_times("console") == started

    edited = f'{default}\n[[export]]\nto = "webhook"\nurl_file = "webhook.url"\n'
    config.write_text(edited)
    assert "webhook.url" in customer.deploy(codes=[1])
    url_file = customer.home / "console/webhook.url"
    url_file.touch(0o600)
    url_file.write_text(webhook.url)
    customer.deploy()
    assert config.read_text() == edited


def replay_traces(customer, page):
    """Sends the traffic for the next two demonstrations, and watches it on the Overview page."""
    began_at = time.time()
    with ThreadPoolExecutor() as pool:
        bench = pool.submit(customer.shell, customer.onboarding("Watch it learn")[0])
        # By then the second trace is running.
        wait([bench], timeout=150)
        visit(page, f"{CONSOLE}/?from={began_at:.0f}&to={time.time():.0f}")
        assert figure(page, "Commands") or bench.done()
        screenshot(page, "overview", 900)
    finished_at = time.time()
    wait_until(lambda: customer.api("/api/summary")["at"] > finished_at, "the console has seen the last requests")

    row_pattern = r"^\S+ +(?P<requests>\d+) +(?P<ratio>0\.\d{4}) +(?P<seconds>[\d.]+) "
    rows = list(re.finditer(row_pattern, bench.result(), re.MULTILINE))
    assert len(rows) == 2
    hits = sum(int(row["requests"]) * float(row["ratio"]) for row in rows)
    requests = sum(int(row["requests"]) for row in rows)
    return Replay(began_at, switched_at=began_at + float(rows[0]["seconds"]), ended_at=time.time(), hit_ratio=hits / requests)


def show_savings(customer, page, replay):
    """The Savings page shows the hit ratio that the client has measured, and computes money from it."""
    visit(page, f"{CONSOLE}/savings")
    for name, text in PRICES.items():
        page.fill(f"#price-{name}", text)
    page.keyboard.press("Enter")
    page.get_by_text("Saved the prices.").wait_for()
    visit(page, f"{CONSOLE}/savings")
    report = customer.api("/api/savings")
    assert not report["is_example"]
    assert report["lru_memory"]["state"] == "measured"

    figures = {row["name"]: row for row in report["rows"]}
    print(f"hit ratio: {replay.hit_ratio:.4f} at the client, {figures['hit_ratio']} on the page")
    assert figures["hit_ratio"]["predis"] == pytest.approx(replay.hit_ratio, abs=0.01)
    assert figures["hit_ratio"]["difference"] > 0
    hours = 24 * 30.4
    expected = -figures["origin_reads"]["difference"] * 3600 * hours / 1e6 * 0.25 + 44 - len(NODES) * hours * 0.02
    assert figure(page, "Net savings per month") == pytest.approx(expected, rel=0.05)
    screenshot(page, "savings", 775)
    assert re.search(r"lru +0\.\d+ +-0\.", customer.shell("predis ctl models shadows")), "LRU is behind"


def show_retraining(customer, page, webhook, replay):
    """The switch between the traces is detected as drift, and the trainer builds a model because of it."""
    visit(page, f"{CONSOLE}/learning?tenant=default&from={replay.began_at:.0f}&to={replay.ended_at:.0f}")
    chart = page.get_by_role("region", name="Hit ratio beside the shadow policies")
    for marker in ("Drift detected", "became a candidate"):
        assert chart.locator(f'[data-event*="{marker}"]').count()
    screenshot(page, "drift", 880)

    models = customer.api("/api/learning/tenants/default")["models"]
    retrained = [model for model in models if "after a drift" in model["origin"]["source"]]
    assert retrained, models
    signer = json.loads((customer.home / "auth_tokens.json").read_text())["trainer"]["model_signer"]
    listing = customer.shell("predis ctl models list")
    for model in retrained:
        assert model["origin"]["signer"] == signer
        assert "in a replay of" in model["origin"]["source"]
        assert model["id"][:12] in listing
    customer.shell("docker logs $(docker ps -q --filter name=acme-corp-predis.trainer)")

    candidates_s = [webhook.wait_for(cause="model-candidate", model=one["id"])["at"] - replay.switched_at for one in retrained]
    drifts_s = [drift["at"] - replay.switched_at for drift in webhook.matching(cause="drift")]
    print(f"seconds after the switch: drift at {drifts_s}, candidates at {candidates_s}")
    # The drift must be detected early in the second trace, however fast the machine replays that.
    early_s = (replay.ended_at - replay.switched_at) / 4
    assert any(0 <= drift_s < early_s and drift_s <= max(candidates_s) for drift_s in drifts_s)


def show_rollback(customer, page, webhook):
    """A model wins its A/B test, does harm in production, and is rolled back without an operator."""
    customer.shell(customer.onboarding("Watch it learn")[1])
    model_id = webhook.wait_for(cause="model-rolled-back", tenant="rollback-drill")["model"]
    for cause in ("experiment-started", "model-promoted"):
        webhook.wait_for(cause=cause, model=model_id)

    model = customer.api(f"/api/learning/models/{model_id}")
    assert [change["stage"] for change in model["changes"]] == ["added", "trial", "promoted", "rolled_back"]
    visit(page, f"{CONSOLE}/learning/{model['id'][:12]}")
    assert "Rolled back" in page.inner_text(".model-status")
    assert model["reason"] and model["reason"] in page.inner_text("main")
    screenshot(page, "rollback", 930)
    (actor,) = (entry["actor"] for entry in customer.ctl("audit")["changes"] if entry["action"] == "roll_back_model")
    assert "trainer" in actor
    assert [alert["alertname"] for alert in wait_until(customer.firing_alerts, "an alert fires")] == ["PredisModelRolledBack"]


def show_monitoring(customer, page, webhook):
    """Prometheus scrapes every node, and a container that vanishes is an alert, an incident and a webhook message."""
    assert customer.targets() == ALL_TARGETS_UP
    assert {rule["health"] for group in customer.prometheus("rules")["groups"] for rule in group["rules"]} == {"ok"}

    customer.shell(f"docker rm --force {customer.containers()['blue-3']['Name'].lstrip('/')}")
    began = time.monotonic()
    incident_id = webhook.wait_for(cause="node-down", kind="incident")["incident_id"]
    labels = {"alertname": "PredisNodeUnreachable", "instance": "blue-3:9090"}.items()
    wait_until(lambda: any(labels <= alert.items() for alert in customer.firing_alerts()), "the alert fires", timeout=240)
    print(f"alerts after {time.monotonic() - began:.0f} s: {json.dumps(customer.firing_alerts())}")
    visit(page, f"{CONSOLE}/incidents/{incident_id}")
    assert "blue-3" in page.inner_text("main")
    screenshot(page, "incident", 810)

    assert_verified(customer.deploy())
    webhook.wait_for(cause="node-down", incident_id=incident_id, state="resolved")
    customer.ctl("cluster wait --timeout 5m")


def check_dashboard_queries(customer, since):
    """Prometheus accepts every query of the Grafana dashboard, and has data for every panel."""
    dashboard = json.loads((customer.home / "grafana/dashboards/predis.json").read_text())

    def series(target):
        query = target["expr"].replace("$__rate_interval", "1m")
        return customer.prometheus("query_range", query=query, start=since, end=time.time(), step=15)["result"]

    for panel in dashboard["panels"]:
        results = [series(target) for target in panel["targets"]]
        assert any(results) or "GPU" in panel["title"]
    for annotation in dashboard["annotations"]["list"]:
        assert series(annotation), annotation["name"]
