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
    "origin_hour": "$0.40",
    "node_hour": "0.02",
    "gigabyte_month": "0",
    "redis_month": "44",
    "setup": "500",
    "network_ms": "0.3",
}
SALE_AFTER_S = 60


@dataclass
class Interval:
    """One line of the shop's output."""

    is_sale_on: bool
    requests: int
    hit_ratio: float
    response_ms: float
    database_ms: float


@dataclass
class Run:
    """What the shop has measured by its own clock."""

    began_at: float
    ended_at: float
    intervals: list[Interval]

    def total(self, field):
        return sum(interval.requests * getattr(interval, field) for interval in self.intervals)

    def mean(self, field):
        return self.total(field) / sum(interval.requests for interval in self.intervals)


def test_a_port_in_use_is_reported_before_anything_is_created(customer):
    with socket.create_server(("127.0.0.1", CONSOLE_PORT)):
        assert f"port {CONSOLE_PORT} (console) is already in use" in customer.create(codes=[1])
    assert not customer.containers()
    assert not customer.home.exists()


# On a busy machine the shop sends too few requests, and the time that it waits for a core hides the database's.
@pytest.mark.exclusive
@pytest.mark.slow
def test_the_five_demonstrations(lab, browser, customer, subtests):
    """They are one test, because each shows what the earlier ones have left in the deployment."""
    show_deployment(customer, browser)
    webhook = Webhook(lab.cleanup, customer)
    configure_webhook(customer, webhook)
    customer.log_in(browser, "monitor")
    run = run_shop(customer, browser)
    with subtests.test("savings"):
        show_savings(customer, browser, run)
    with subtests.test("retraining"):
        show_retraining(customer, browser, webhook, run)
    # The application goes on. It also refills the cache after the node's failure, which that incident waits for.
    command = customer.onboarding("Watch it learn")[0].splitlines()[0] + " --sale-after 0 --duration 900"
    lab.spawn("shop", "bash", "-c", command, cwd=customer.home, env=customer.environment)
    with subtests.test("rollback"):
        show_rollback(customer, browser, webhook)
    show_monitoring(customer, browser, webhook)
    print((lab.directory / "shop.log").read_text())
    check_dashboard_queries(customer, run.began_at)


def screenshot(page, name, height):
    """Saves the top of the page for the guide, if PICTURES names a directory."""
    if directory := os.environ.get("PICTURES"):
        clip = {"x": 0, "y": 0, "width": DESKTOP_WIDTH, "height": height}
        page.screenshot(path=f"{directory}/demonstration-{name}.png", full_page=True, clip=clip)


def show_deployment(customer, page):
    """One command deploys everything, and the customer can connect, operate and log in."""
    assert_verified(customer.create(memory="128mb"))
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
    assert f"Cluster {customer.name}" in page.inner_text("main > header")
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


def run_shop(customer, page):
    """Runs the application for the next two demonstrations, and watches it on the Overview page."""
    began_at = time.time()
    with ThreadPoolExecutor() as pool:
        shop = pool.submit(customer.shell, customer.onboarding("Watch it learn")[0])
        wait([shop], timeout=340)
        visit(page, f"{CONSOLE}/?from={began_at:.0f}&to={time.time():.0f}")
        assert figure(page, "Commands") or shop.done()
        screenshot(page, "overview", 900)
    finished_at = time.time()
    wait_until(lambda: customer.api("/api/summary")["at"] > finished_at, "the console has seen the last requests")

    rows = re.findall(r"^ ?\d+:\d\d +(yes|no) +(\d+) +([\d.]+)% +([\d.]+) ms +([\d.]+) ms", shop.result(), re.MULTILINE)
    intervals = [Interval(sale == "yes", int(n), float(hits) / 100, float(ms), float(db)) for sale, n, hits, ms, db in rows]
    return Run(began_at, time.time(), intervals)


def show_savings(customer, page, run):
    """The Savings page agrees with the shop's own clock, and computes money from the measured time."""
    visit(page, f"{CONSOLE}/savings")
    for name, text in PRICES.items():
        page.fill(f"#price-{name}", text)
    page.keyboard.press("Enter")
    page.get_by_text("Saved the prices.").wait_for()
    visit(page, f"{CONSOLE}/savings")
    screenshot(page, "savings", 1320)
    report = customer.api("/api/savings")
    assert not report["is_example"]
    assert "origin time" in report["sources"]["measured"]

    origin = report["origin_time"]
    figures = {row["name"]: row for row in report["rows"]}
    database_s, response_s = run.total("database_ms") / 1e3, run.total("response_ms") / 1e3
    print(f"the shop: hit ratio {run.mean('hit_ratio'):.4f}, {database_s:.1f} s in the database, {response_s:.1f} s in all")
    print(f"the page: {figures['hit_ratio']}, {origin}")
    assert figures["hit_ratio"]["predis"] == pytest.approx(run.mean("hit_ratio"), abs=0.01)
    # The time from a miss to its write is that of the database and one round trip.
    assert 0.9 * database_s < origin["spent_s"] < response_s
    assert origin["spent_s"] < origin["baseline_spent_s"]
    costliest = max(origin["patterns"], key=lambda pattern: pattern["spent_s"] / pattern["misses"])
    assert costliest["pattern"] == "sale:*"
    hours = 24 * 30.4
    saved_share = (origin["baseline_spent_range_s"][0] - origin["spent_s"]) / report["measured_s"]
    assert figure(page, "Net savings per month") == pytest.approx(
        saved_share * hours * 0.4 + 44 - len(NODES) * hours * 0.02, rel=0.05
    )


def show_retraining(customer, page, webhook, run):
    """The sale is detected as drift. The trainer finds a model that weighs costs, tests it and promotes it."""
    visit(page, f"{CONSOLE}/learning?tenant=default&from={run.began_at:.0f}&to={run.ended_at:.0f}")
    screenshot(page, "drift", 880)
    customer.shell("docker logs $(docker ps -q --filter name=acme-corp-predis.trainer)")
    chart = page.get_by_role("region", name="Hit ratio beside the shadow policies")
    for marker in ("miss costs changed", "became a candidate", "was promoted"):
        assert chart.locator(f'[data-event*="{marker}"]').count(), marker

    model = customer.api("/api/learning/tenants/default")["production"]
    signer = json.loads((customer.home / "auth_tokens.json").read_text())["trainer"]["model_signer"]
    assert model["origin"]["signer"] == signer
    assert "after a drift" in model["origin"]["source"] and model["origin"]["intervals"] > 0
    assert model["evidence"]["latest"]["origin_time_change"] < 0
    assert model["id"][:12] in customer.shell("predis ctl models list")
    visit(page, f"{CONSOLE}/learning/{model['id'][:12]}")
    screenshot(page, "model", 930)

    drift_s = min(drift["at"] for drift in webhook.matching(cause="drift") if "miss costs" in drift["text"]) - run.began_at
    steps = ("model-candidate", "experiment-started", "model-promoted")
    steps_s = [webhook.wait_for(cause=cause, model=model["id"])["at"] - run.began_at for cause in steps]
    print(f"seconds after the start: drift at {drift_s:.0f}, {dict(zip(steps, map(round, steps_s), strict=True))}")
    assert SALE_AFTER_S < drift_s <= min(steps_s)
    during_sale = [interval for interval in run.intervals if interval.is_sale_on]
    assert during_sale[-1].database_ms < 0.8 * during_sale[1].database_ms
    assert not webhook.matching(cause="memory-full")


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
    assert "Better" not in page.inner_text('[data-stat="Verdict"]')
    assert page.get_by_role("region", name="Hit ratio", exact=True).locator('[data-event*="Rolled back"]').count()
    screenshot(page, "rollback", 1000)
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
