"""The five demonstrations of docs/guides/demonstrations.md, on one deployment on a real Docker engine.

Deploys acme-corp with Prometheus, runs the commands of its ONBOARDING.md word for word, and follows them in the console with a
browser. With --old, it also upgrades a deployment that an earlier release has created. Takes about twenty minutes.

Needs Docker with Compose, redis-cli, Chromium, and two traces. Nothing is pulled or compiled: where the engine lacks Prometheus's
image, one is made from the installed `prometheus`, and where it lacks Grafana's, a placeholder is used. PICTURES names a folder
for the guide's screenshots and for a transcript of all commands.
"""

import argparse
import concurrent.futures
import contextlib
import json
import math
import os
import pathlib
import re
import shutil
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Page

import demonstrations_ctl
import lab
from console_lab import browse, figure, visit, wait_until_loaded
from demonstrations_lab import (
    Customer,
    build_from_source,
    build_prebuilt,
    call,
    provide_monitoring_images,
    receive_webhooks,
)

FIRST_IMAGE = "predis-demonstration:1"
SECOND_IMAGE = "predis-demonstration:2"
OLD_IMAGE = "predis-demonstration:old"
# The smallest cache that a deployment can have, so that the traces fill it.
CACHE_MEMORY = "24mb"
NODES = ["blue-1", "blue-2", "blue-3"]
ALL_TARGETS_UP = {f"{node}:9090": "up" for node in NODES}
# By then the second trace is running.
OVERVIEW_AFTER_S = 150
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
class Scene:
    """The deployment, a browser, and what the demonstrations have observed so far."""

    customer: Customer
    page: Page
    checks: lab.Checks
    stack: contextlib.ExitStack
    began: float = field(default_factory=time.time)
    webhooks: list[Any] = field(default_factory=list)
    # When the traces were replayed, as parameters of a console URL.
    replay_period: str = ""
    # When the second trace began, and the hit ratio that the client measured over both.
    switched_at: float = math.inf
    client_hit_ratio: float = math.nan

    def check(self, holds: object, what: str) -> None:
        """Records a failure unless the condition holds."""
        self.checks.that(holds, what)

    def open(self, path: str) -> None:
        """Opens a page of the console."""
        visit(self.page, self.customer.console + path)

    def log_in(self, user: str) -> None:
        """Logs in to the console with a user's token, as ONBOARDING.md says."""
        self.page.context.clear_cookies()
        (url,) = re.findall(r"The console is at <(\S+)>", (self.customer.home / "ONBOARDING.md").read_text())
        self.page.goto(url)
        self.page.locator("input:focus").fill(self.customer.token(user))
        self.page.keyboard.press("Enter")
        self.page.get_by_role("heading", name="Overview", level=1).wait_for()
        wait_until_loaded(self.page)

    def screenshot(self, name: str, height: int) -> None:
        """Saves the top of the current page, if PICTURES names a folder."""
        if folder := os.environ.get("PICTURES"):
            clip = {"x": 0, "y": 0, "width": self.page.viewport_size["width"], "height": height}
            self.page.screenshot(path=f"{folder}/demonstration-{name}.png", full_page=True, clip=clip)

    def await_webhook(self, cause: str, **fields: str) -> Any:
        """Waits for a webhook message, and returns it."""
        wanted = {"cause": cause, **fields}.items()
        return lab.until(f"a webhook for {cause}", 60, lambda: next((m for m in self.webhooks if wanted <= m.items()), None), 1)


def check_all_ok(checks: lab.Checks, output: str, names: list[str]) -> None:
    """The output of `predis deploy` reports the checks of the nodes, and those in `names`."""
    for name in ["nodes", "token", "SET and GET", "metrics", "TLS", *names]:
        checks.that(f"ok  {name}:" in output, f"deploy has not checked {name}: {output}")


def show_deployment(scene: Scene) -> None:
    """1: one command deploys everything, and the customer can connect, operate and log in."""
    customer = scene.customer
    flags = ["--cache-memory", CACHE_MEMORY, "--image", FIRST_IMAGE, "--port-offset", customer.port_offset]
    console_port = 8889 + customer.port_offset
    with socket.create_server(("127.0.0.1", console_port)):
        output = customer.deploy(*flags, codes=[1])
    scene.check(f"port {console_port} (console) is already in use" in output, f"a port in use gives {output}")
    scene.check(not customer.containers() and not customer.home.exists(), "a port in use was noticed too late")

    check_all_ok(scene.checks, customer.deploy(*flags), ["console", "trainer", "Prometheus"])
    scene.check(set(customer.containers()) == {*NODES, "console", "trainer", "prometheus", "grafana"}, "services are missing")
    roots = call("docker", "cp", f"{customer.containers()['console']['Id']}:/etc/ssl/certs/ca-certificates.crt", "-").stdout
    scene.check("BEGIN CERTIFICATE" in roots, "the image has no root CAs")

    ping, connect = customer.onboarding("Connect")
    scene.check("PONG" in customer.shell(ping), "redis-cli gets no PONG")
    customer.shell(connect.replace("\nEND", "\ncache.set('greeting', 'hello from acme')\nEND"))
    (operate,) = customer.onboarding("Operate")
    scene.check("blue-3" in customer.shell(operate), "the cluster status lacks a node")
    scene.check(list(customer.folder.glob("deployments/acme-corp.backups/*/*")), "there is no backup")

    scene.log_in("monitor")
    scene.open("/nodes")
    scene.check(all(node in scene.page.inner_text("main") for node in NODES), "the console lacks a node")
    scene.log_in("admin")
    scene.open("/keys?key=greeting")
    scene.page.get_by_text("hello from acme").first.wait_for()


def add_webhook(scene: Scene) -> None:
    """The customer's ops.toml is validated, applied, and kept."""
    customer = scene.customer
    config = customer.home / "console/ops.toml"
    default = config.read_text()
    config.write_text(f"exprot = []\n{default}")
    started = customer.containers()["console"]["State"]["StartedAt"]
    scene.check("ops.toml" in customer.deploy(codes=[2]), "an invalid ops.toml is not named")
    scene.check(customer.containers()["console"]["State"]["StartedAt"] == started, "an invalid ops.toml stopped the console")

    edited = f'{default}\n[[export]]\nto = "webhook"\nurl_file = "webhook.url"\n'
    config.write_text(edited)
    output = customer.deploy(codes=[1])
    scene.check("webhook.url" in output, f"a console that cannot start gives {output}")
    url_file = customer.home / "console/webhook.url"
    url_file.touch(0o600)
    url_file.write_text(receive_webhooks(scene.stack, customer, scene.webhooks))
    customer.deploy()
    scene.check(config.read_text() == edited, "deploy has overwritten ops.toml")
    scene.log_in("monitor")


def replay_traces(scene: Scene) -> None:
    """Sends the traffic for the next two demonstrations, and watches it on the Overview page."""
    customer = scene.customer
    began = time.time()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        replay = pool.submit(customer.shell, customer.onboarding("Watch it learn")[0])
        concurrent.futures.wait([replay], OVERVIEW_AFTER_S)
        scene.open(f"/?from={began:.0f}&to={time.time():.0f}")
        scene.check(figure(scene.page, "Commands") or replay.done(), "the Overview page shows no traffic")
        scene.screenshot("overview", 900)
        output = replay.result()
    # The console needs one more poll to see the last requests.
    time.sleep(6)
    scene.replay_period = f"from={began:.0f}&to={time.time():.0f}"

    rows = list(re.finditer(r"^\S+ +(?P<requests>\d+) +(?P<ratio>0\.\d{4}) +(?P<seconds>[\d.]+) ", output, re.MULTILINE))
    if len(rows) != 2:
        raise lab.Failed(f"two traces were not replayed: {output}")
    hits = sum(int(row["requests"]) * float(row["ratio"]) for row in rows)
    scene.client_hit_ratio = hits / sum(int(row["requests"]) for row in rows)
    scene.switched_at = began + float(rows[0]["seconds"])


def show_savings(scene: Scene) -> None:
    """2: the Savings page shows the hit ratio that the client has measured, and computes money from it."""
    measured = scene.client_hit_ratio
    scene.open("/savings")
    for name, text in PRICES.items():
        scene.page.fill(f"#price-{name}", text)
    scene.page.keyboard.press("Enter")
    scene.page.get_by_text("Saved the prices.").wait_for()
    scene.open("/savings")
    report = scene.customer.api("/api/savings")
    figures = {row["name"]: row for row in report["rows"]}
    hit_ratio = figures["hit_ratio"]
    print(f"    hit ratio: {measured:.4f} at the client, {hit_ratio['predis']:.4f} on the page, LRU {hit_ratio['baseline']:.4f}")
    scene.check(abs(hit_ratio["predis"] - measured) < 0.01, "the page's hit ratio is not the client's")
    scene.check(hit_ratio["difference"] > 0, "Predis does not beat LRU")
    scene.check(not report["is_example"] and report["lru_memory"]["state"] == "measured", f"not measured: {report}")
    hours = 24 * 30.4
    expected = -figures["origin_reads"]["difference"] * 3600 * hours / 1e6 * 0.25 + 44 - len(NODES) * hours * 0.02
    shown = figure(scene.page, "Net savings per month")
    scene.check(shown is not None and math.isclose(shown, expected, rel_tol=0.05), f"the savings are {shown}, not {expected}")
    scene.screenshot("savings", 775)
    shadows = scene.customer.shell("predis ctl models shadows")
    scene.check(re.search(r"lru +0\.\d+ +-0\.", shadows), f"ctl does not show that LRU is behind: {shadows}")


def show_retraining(scene: Scene) -> None:
    """3: the switch between the traces is detected as drift, and the trainer builds a model because of it."""
    customer = scene.customer
    scene.open(f"/learning?tenant=default&{scene.replay_period}")
    chart = scene.page.get_by_role("region", name="Hit ratio beside the shadow policies")
    for marker in ("Drift detected", "became a candidate"):
        scene.check(chart.locator(f'[data-event*="{marker}"]').count(), f"the chart has no marker {marker}")
    scene.screenshot("drift", 880)

    models = customer.api("/api/learning/tenants/default")["models"]
    retrained = [model for model in models if "after a drift" in model["origin"]["source"]]
    scene.check(retrained, f"no model was trained after a drift: {models}")
    signer = json.loads((customer.home / "auth_tokens.json").read_text())["trainer"]["model_signer"]
    for model in retrained:
        print(f"    {model['origin']['source']}: {model['status']} {model['reason']}")
        scene.check(model["origin"]["signer"] == signer, "a model is not signed with the deployment's key")
        scene.check("in a replay of" in model["origin"]["source"], "the trainer has not replayed the traffic")
    submitted = [scene.await_webhook("model-candidate", model=model["id"])["at"] for model in retrained]
    drifts = [message for message in scene.webhooks if message["cause"] == "drift" and message["at"] >= scene.switched_at]
    if not drifts:
        raise lab.Failed(f"no drift was reported after the switch: {scene.webhooks}")
    detected_s = drifts[0]["at"] - scene.switched_at
    retrained_s = [round(at - scene.switched_at) for at in submitted if at >= drifts[0]["at"]]
    print(f"    after the switch: drift at {detected_s:.0f} s, candidates at {retrained_s} s")
    scene.check(detected_s < 30, "the switch was not detected as drift")
    scene.check(retrained_s, "no candidate was submitted after the switch")
    customer.transcript.append(f"webhook: {json.dumps(drifts[0])}\n")
    listing = customer.shell("predis ctl models list")
    scene.check(all(model["id"][:12] in listing for model in retrained), f"ctl does not list the models: {listing}")
    customer.shell("docker logs $(docker ps -q --filter name=acme-corp-predis.trainer)")


def show_rollback(scene: Scene) -> None:
    """4: a model wins its A/B test, does harm in production, and is rolled back without an operator."""
    customer = scene.customer
    customer.shell(customer.onboarding("Watch it learn")[1])
    message = scene.await_webhook("model-rolled-back", tenant="rollback-drill")
    for cause in ("experiment-started", "model-promoted"):
        scene.await_webhook(cause, model=message["model"])
    customer.transcript.append(f"webhook: {json.dumps(message)}\n")

    model = customer.api(f"/api/learning/models/{message['model']}")
    stages = [change["stage"] for change in model["changes"]]
    scene.check(stages == ["added", "trial", "promoted", "rolled_back"], f"the model went through {stages}")
    scene.open(f"/learning/{model['id'][:12]}")
    scene.check("Rolled back" in scene.page.inner_text(".model-status"), "the page does not show the rollback")
    scene.check(model["reason"] and model["reason"] in scene.page.inner_text("main"), "the page does not give the reason")
    scene.screenshot("rollback", 930)
    actors = [entry["actor"] for entry in customer.ctl("audit")["changes"] if entry["action"] == "roll_back_model"]
    scene.check(len(actors) == 1 and "trainer" in actors[0], f"the model was rolled back by {actors}")
    alerts = lab.until("an alert", 60, customer.firing_alerts, 2)
    scene.check([alert["alertname"] for alert in alerts] == ["PredisModelRolledBack"], f"these alerts fire: {alerts}")


def check_dashboard_queries(scene: Scene) -> None:
    """Prometheus accepts every query of the Grafana dashboard, and has data for every panel."""
    dashboard = json.loads((scene.customer.home / "grafana/dashboards/predis.json").read_text())

    def has_data(query: str) -> bool:
        query = query.replace("$__rate_interval", "1m")
        return bool(scene.customer.prometheus("query_range", query=query, start=scene.began, end=time.time(), step=15)["result"])

    for panel in dashboard["panels"]:
        results = [has_data(target["expr"]) for target in panel["targets"]]
        scene.check(any(results) or "GPU" in panel["title"], f"the panel {panel['title']} has no data")
    for annotation in dashboard["annotations"]["list"]:
        scene.check(has_data(annotation["expr"]), f"the annotation {annotation['name']} has no data")


def show_monitoring(scene: Scene) -> None:
    """5: Prometheus scrapes every node, and a container that vanishes is an alert, an incident and a webhook message."""
    customer = scene.customer
    scene.check(customer.targets() == ALL_TARGETS_UP, f"the targets are {customer.targets()}")
    rules = [rule for group in customer.prometheus("rules")["groups"] for rule in group["rules"]]
    scene.check(rules and all(rule["health"] == "ok" for rule in rules), f"not all rules can be evaluated: {rules}")

    customer.shell(f"docker rm --force {customer.containers()['blue-3']['Name'].lstrip('/')}")
    began = time.monotonic()
    message = scene.await_webhook("node-down", kind="incident")
    customer.transcript.append(f"webhook: {json.dumps(message)}\n")
    scene.open(f"/incidents/{message['incident_id']}")
    scene.check("blue-3" in scene.page.inner_text("main"), "the incident does not name the node")
    wanted = {"alertname": "PredisNodeUnreachable", "instance": "blue-3:9090"}.items()
    lab.until("the alert", 240, lambda: any(wanted <= alert.items() for alert in customer.firing_alerts()), 2)
    print(f"    the alert fired {time.monotonic() - began:.0f} s after the container had vanished")
    customer.transcript.append(f"alerts: {json.dumps(customer.firing_alerts())}\n")
    scene.open(f"/incidents/{message['incident_id']}")
    scene.screenshot("incident", 810)

    check_all_ok(scene.checks, customer.deploy(), ["console", "trainer", "Prometheus"])
    scene.await_webhook("node-down", incident_id=message["incident_id"], state="resolved")
    customer.ctl("cluster wait --timeout 5m")
    check_dashboard_queries(scene)


def run_every_ctl_command(scene: Scene) -> None:
    """Every command works from the host."""
    with tempfile.TemporaryDirectory() as work:
        demonstrations_ctl.run(scene.customer, scene.checks, pathlib.Path(work))


@contextlib.contextmanager
def watching_services(scene: Scene) -> Iterator[None]:
    """Checks that the console, the trainer and Prometheus work with the green nodes while the block runs an upgrade."""
    customer = scene.customer
    seen: set[str] = set()
    done = threading.Event()

    def watch() -> None:
        while not done.wait(1):
            # The console restarts with the new image at the end.
            with contextlib.suppress(OSError):
                nodes = {node["name"]: node for node in customer.api("/api/cluster")["nodes"]}
                if not any(nodes[name]["primaries"] for name in NODES):
                    seen.add("the console shows that green serves")
                    if customer.api("/api/keys/value?key=kept", "admin"):
                        seen.add("the console reads a key from green")
                    if customer.api("/api/learning")["trainer"] == "active":
                        seen.add("the trainer is active")
                if customer.targets().get("green-3:9090") == "up":
                    seen.add("Prometheus scrapes green")

    thread = threading.Thread(target=watch, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    scene.check(len(seen) == 4, f"during the upgrade, only this was seen: {seen}")


def set_key(customer: Customer, key: str) -> None:
    """Stores a key whose value is its name."""
    customer.shell(customer.onboarding("Connect")[0].replace(" ping", f" set {key} {key}"))


def has_key(customer: Customer, key: str) -> bool:
    """Returns true if the key of `set_key` is there."""
    return customer.shell(customer.onboarding("Connect")[0].replace(" ping", f" get {key}")).strip() == key


def upgrade_and_rotate(scene: Scene) -> None:
    """The services keep working through an upgrade, and after the tokens that they started with have expired."""
    customer = scene.customer
    upgrade, rotate = customer.onboarding("Change the deployment")
    # A cache is normally full, and the drain has evicted a part of it.
    customer.shell(re.sub(r"--requests \d+", "--requests 60000", customer.onboarding("Watch it learn")[0]))
    set_key(customer, "kept")
    count_keys = customer.onboarding("Connect")[0].replace(" ping", " dbsize")
    keys_before = int(customer.shell(count_keys))
    with watching_services(scene):
        check_all_ok(scene.checks, customer.shell(upgrade), ["console", "trainer", "Prometheus"])
    keys_after = int(customer.shell(count_keys))
    print(f"    the upgrade has kept {keys_after} of {keys_before} keys")
    scene.check(keys_after >= 0.99 * keys_before, "the upgrade has lost keys")
    images = {customer.containers()[service]["Config"]["Image"] for service in [*NODES, "console", "trainer"]}
    scene.check(images == {SECOND_IMAGE} and has_key(customer, "kept"), f"after the upgrade, the images are {images}")
    scene.check(customer.targets() == ALL_TARGETS_UP, f"after the upgrade, the targets are {customer.targets()}")

    check_all_ok(scene.checks, customer.shell(rotate), ["console", "trainer", "Prometheus"])
    customer.deploy("--rotate", "--overlap", "1s")
    # A lease lasts 30 s, so only a trainer with the new token has one after this.
    time.sleep(40)
    scene.log_in("monitor")
    summary = customer.api("/api/summary")
    scene.check(summary["poll_error"] is None and summary["at"] > time.time() - 15, f"the console is stale: {summary}")
    scene.check(customer.api("/api/learning")["trainer"] == "active", "the trainer has not survived the rotation")
    scene.check(customer.targets() == ALL_TARGETS_UP, f"after the rotation, the targets are {customer.targets()}")


STEPS: list[Callable[[Scene], None]] = [
    show_deployment,
    add_webhook,
    replay_traces,
    show_savings,
    show_retraining,
    show_rollback,
    show_monitoring,
    run_every_ctl_command,
    upgrade_and_rotate,
]


def demonstrate(customer: Customer, checks: lab.Checks, page: Page, steps: list[str]) -> None:
    """Runs the steps on a new deployment. The others go on after one has failed, unless it is the first."""
    with contextlib.ExitStack() as stack:
        stack.callback(customer.remove)
        scene = Scene(customer, page, checks, stack)
        for step in STEPS:
            if steps and step is not show_deployment and step.__name__ not in steps:
                continue
            began = time.monotonic()
            try:
                step(scene)
            except Exception as failure:
                checks.that(False, f"{step.__name__}: {type(failure).__name__}: {failure}")
                if step is show_deployment:
                    return
            print(f"  {step.__name__}: {time.monotonic() - began:.0f} s", flush=True)


def upgrade_old_folder(customer: Customer, checks: lab.Checks, old: str) -> None:
    """A running deployment of an earlier release gets all services from `predis deploy`, and then the new image."""
    with contextlib.ExitStack() as stack:
        build_prebuilt(stack, old, OLD_IMAGE, 'CMD ["server"]')
        stack.callback(customer.remove)
        customer.deploy("--cache-memory", CACHE_MEMORY, "--image", OLD_IMAGE, "--port-offset", customer.port_offset, predis=old)
        set_key(customer, "kept")
        token = customer.token("app")
        started = [customer.containers()[node]["State"]["StartedAt"] for node in NODES]

        check_all_ok(checks, customer.deploy(), ["console", "trainer", "Prometheus"])
        checks.that([customer.containers()[node]["State"]["StartedAt"] for node in NODES] == started, "the nodes restarted")
        customer.shell(customer.onboarding("Operate")[0].split("predis ctl")[0])
        status = customer.shell("predis ctl models status")
        checks.that(re.search(demonstrations_ctl.EVERY_NODE, status), f"ctl does not reach the old nodes: {status}")

        output = customer.deploy("--image", FIRST_IMAGE, "--step", "50%", "--every", "3s")
        check_all_ok(checks, output, ["console", "trainer", "Prometheus"])
        checks.that(customer.token("app") == token and has_key(customer, "kept"), "the upgrade has lost the token or a key")
        checks.that(customer.api("/api/learning")["trainer"] == "active", "the upgraded deployment has no trainer")
        stop_timeout = customer.containers()["blue-1"]["Config"]["StopTimeout"]
        checks.that(stop_timeout > 120, f"the upgraded nodes are killed after {stop_timeout} s")


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--traces", type=pathlib.Path, default=os.environ.get("TRACES"), help="their folder (or TRACES)")
    parser.add_argument("--first", default="scarab_recs_a.csv.zst", help="the first trace's file in that folder")
    parser.add_argument("--second", default="arc_OLTP.csv.zst", help="the second trace's file in that folder")
    parser.add_argument("--old", type=lab.binary, help="the binary of an earlier release")
    parser.add_argument("--port-offset", type=int, default=20_000)
    names = [step.__name__ for step in STEPS] + [upgrade_old_folder.__name__]
    parser.add_argument("--steps", nargs="+", default=[], choices=names, metavar="STEP", help=", ".join(names))
    return parser.parse_args()


def main() -> None:
    """Builds the images, and runs the demonstrations."""
    arguments = parse_arguments()
    checks = lab.Checks("demonstrations")
    if not shutil.which("docker") or call("docker", "ps", codes=()).returncode or not arguments.traces:
        print("  skipped: it needs a Docker engine, and a folder of traces in TRACES")
        checks.finish()
    with lab.workplace("demonstrations") as folder:
        customer = Customer(arguments.predis, "acme-corp", folder, arguments.port_offset)
        if customer.containers():
            raise lab.Failed("this engine already has a deployment acme-corp, which is left alone")
        customer.environment["FIRST_TRACE"] = str((arguments.traces / arguments.first).resolve(strict=True))
        customer.environment["SECOND_TRACE"] = str((arguments.traces / arguments.second).resolve(strict=True))
        customer.environment["IMAGE"] = SECOND_IMAGE
        with contextlib.ExitStack() as stack:
            if pictures := os.environ.get("PICTURES"):
                stack.callback(lambda: pathlib.Path(pictures, "transcript.txt").write_text("\n".join(customer.transcript)))
            build_from_source(stack, arguments.predis, FIRST_IMAGE)
            build_prebuilt(stack, arguments.predis, SECOND_IMAGE)
            provide_monitoring_images(stack, customer.deploy("--dry-run"))
            customer.transcript.clear()
            if arguments.steps != [upgrade_old_folder.__name__] and (page := browse(stack, checks)):
                demonstrate(customer, checks, page, arguments.steps)
            if arguments.old and (not arguments.steps or upgrade_old_folder.__name__ in arguments.steps):
                try:
                    upgrade_old_folder(customer, checks, arguments.old)
                except lab.Failed as failure:
                    checks.that(False, f"upgrade_old_folder: {failure}")
        for log in folder.glob("*.log"):
            checks.that("panicked" not in log.read_text(), f"{log.name} has a panic")
        checks.finish()


if __name__ == "__main__":
    main()
