"""The trainer and the console serve their own /metrics, which agree with what they do and with the reference page."""

import re
import socket
import subprocess
from pathlib import Path

import pytest

from harness import wait_until
from harness.nodes import Process, address
from harness.ops import Api, Ops
from harness.tools import require_program
from learning_lab import Load

from .clusters import start_trainer
from .mocks import Mock, Response

REFERENCE = Path(__file__).parents[2] / "docs/reference/metrics.md"


class Metrics:
    """The /metrics page of a trainer or a console. Series are named without their prefix."""

    def __init__(self, api, component):
        self.api = api
        self.prefix = f"predis_{component}_"

    def page(self):
        reply = self.api.get("/metrics")
        assert (reply.status, reply.headers["Content-Type"]) == (200, "text/plain; version=0.0.4; charset=utf-8")
        return reply.text

    def samples(self):
        pairs = (line.rsplit(" ", 1) for line in self.page().splitlines() if line.startswith(self.prefix))
        return {series.removeprefix(self.prefix): float(value) for series, value in pairs}

    def __getitem__(self, series):
        return self.samples()[series]

    def wait_above(self, series, value=0, timeout_s=90):
        wait_until(lambda: self[series] > value, f"{series} is above {value}", timeout_s)


def logged_port(process):
    process.wait_logged("metrics are at")
    return int(re.search(r"metrics are at http://127\.0\.0\.1:(\d+)/metrics", process.log())[1])


def trainer_metrics(trainer):
    return Metrics(Api(logged_port(trainer)), "trainer")


def trainer_with(lab, grpc_port, *flags):
    return Process(lab, f"trainer-{lab.port()}", ["trainer", "--addr", address(grpc_port), *flags])


def webhook_config(lab, *mocks):
    entries = []
    for mock in mocks:
        path = lab.directory / f"hook-{mock.server_port}"
        path.write_text(f"{mock.url}/secret-path")
        entries.append(f'{{ to = "webhook", url_file = "{path}" }}')
    return f"export = [{', '.join(entries)}]"


@pytest.fixture
def node(lab):
    return lab.node("server", "--partitions", 16, "--policy", "learned", "--memory", "768kb").start()


def test_two_trainers_share_a_host_without_flags_and_one_is_active(lab, node):
    first = trainer_metrics(start_trainer(lab, node))
    first.wait_above("lease_held")
    second = trainer_metrics(trainer_with(lab, node.grpc_port).spawn())
    assert first.api.port != second.api.port
    second.wait_above('polls_total{result="standby"}')
    assert (second["lease_held"], second['polls_total{result="failed"}']) == (0, 0)
    assert first['polls_total{result="standby"}'] == 0

    node.kill()
    first.wait_above('failures_total{cause="unreachable"}')
    last_success = first["last_success_timestamp_seconds"]
    first.wait_above('polls_total{result="failed"}', first['polls_total{result="failed"}'])
    assert first["start_timestamp_seconds"] <= first["last_success_timestamp_seconds"] == last_success


def test_an_address_that_was_asked_for_is_used_or_reported(lab, node):
    with socket.create_server(("127.0.0.1", 0)) as other_program:
        taken = address(other_program.getsockname()[1])
        for process in (trainer_with(lab, node.grpc_port), Ops(lab, node)):
            assert f"cannot listen on {taken} (--metrics)" in process.failed_start("--metrics", taken)
    assert "must be HOST:PORT" in node.run("trainer", "--metrics", "9889").stderr
    without = trainer_with(lab, node.grpc_port, "--metrics", "off").spawn().wait_logged("training")
    assert "metrics" not in without.log()

    # Deployments use the variable, and a node's own must not be taken for it.
    port = lab.port()
    trainer = trainer_with(lab, node.grpc_port)
    trainer.launcher = ["env", f"PREDIS_TRAINER_METRICS={address(port)}", f"PREDIS_METRICS={address(node.metrics_port)}"]
    assert logged_port(trainer.spawn()) == port
    assert Api(port).get("/healthz").status == 200
    trainer.stop()


@pytest.mark.slow
def test_a_training_run_is_counted_with_its_duration_and_its_step(lab, node):
    trainer = trainer_with(lab, node.grpc_port, "--metrics", "127.0.0.1:0", "--every", "10s").spawn()
    metrics = trainer_metrics(trainer)
    with Load(node.port):
        wait_until(lambda: "replayed" in trainer.log(), "the trainer has compared candidates", 480)
    wait_until(lambda: re.search(r"(?s)replayed.*(trained a candidate|no better model)", trainer.log()), "it has acted")
    samples = metrics.samples()
    assert samples['runs_total{result="better"}'] + samples['runs_total{result="not_better"}'] >= 1
    assert samples['steps_total{action="submit"}'] + samples['steps_total{action="keep"}'] >= 1
    assert samples["run_duration_seconds_count"] >= 1 and samples["run_duration_seconds_sum"] > 0


def test_the_console_counts_polls_and_follows_its_export_queues(lab, node):
    working = Mock(lab)
    failing = Mock(lab, lambda _: Response(503))
    ops = Ops(lab, node, config=webhook_config(lab, working, failing)).start()
    metrics = Metrics(ops.api, "console")
    assert metrics['polls_total{result="ok"}'] >= 1 and metrics["poll_duration_seconds_sum"] > 0

    # The outage is an incident, which both webhooks are told about.
    node.kill()
    first, second = ('{api="webhook",destination="' + number + '"}' for number in "12")
    for series in (
        'polls_total{result="failed"}',
        "open_incidents",
        f"export_sent_items_total{first}",
        f"export_failing{second}",
    ):
        metrics.wait_above(series)
    assert metrics[f"export_queue_items{second}"] >= 1
    assert (metrics[f"export_failing{first}"], metrics[f"export_sent_items_total{second}"]) == (0, 0)
    assert "secret-path" not in metrics.page()

    failing.respond = lambda _: Response()
    wait_until(lambda: metrics[f"export_queue_items{second}"] == metrics[f"export_failing{second}"] == 0, "the queue drains", 120)
    assert metrics[f"export_sent_items_total{second}"] >= 1
    assert metrics[f"export_dropped_items_total{second}"] == 0


def test_the_consoles_metrics_port_needs_neither_a_token_nor_a_cluster(lab, node):
    node.kill()
    ops = Ops(lab, node)
    ops.launcher = ["env", "PREDIS_CONSOLE_METRICS=127.0.0.1:0"]
    scraper = Api(logged_port(ops.spawn()))
    Metrics(scraper, "console").wait_above('polls_total{result="failed"}')
    assert scraper.get("/api/summary").status == 404
    # On the console's own port, only the cluster can admit a viewer.
    assert ops.api.get("/metrics").status == 503


def test_both_pages_pass_promtool_and_match_the_reference(lab, node):
    ops = Ops(lab, node, config=webhook_config(lab, Mock(lab))).start()
    page = Metrics(ops.api, "console").page() + trainer_metrics(start_trainer(lab, node)).page()
    exported = {(name, kind, text) for name, text, kind in re.findall(r"# HELP (\S+) (.*)\n# TYPE \1 (\w+)", page)}
    section = REFERENCE.read_text().partition("## The trainer and the console")[2].partition("\n## ")[0]
    assert set(re.findall(r"\| `(predis_\w+)` \| (\w+) \|.*\| (.*) \|\n", section)) == exported
    # Both kinds of metrics end up in one Prometheus.
    assert not {name for name, _, _ in exported} & set(re.findall(r"# TYPE (\S+)", node.http("/metrics")[1]))
    subprocess.run([require_program("promtool"), "check", "metrics"], input=page, text=True, check=True)
