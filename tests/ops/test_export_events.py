"""The events of learning reach a webhook and an OTLP collector once each, across restarts of `predis ops`."""

import pytest

from exporters import FarSide, otlp, webhook
from harness import wait_until
from harness.ops import Ops
from learning_lab import Load

from .clusters import STEADY_READS, add_model, learning_cluster

# Users' webhooks read these fields.
RELEASED_FIELDS = {"text", "at", "cause", "subject", "state", "tags"}


class Destinations:
    def __init__(self, lab):
        self.hook = FarSide(webhook)
        self.collector = FarSide(otlp)
        path = lab.directory / "hook"
        path.write_text(self.hook.url)
        self.config = f'export = [{{ to = "webhook", url_file = "{path}" }}, {{ to = "otlp", url = "{self.collector.url}" }}]'

    def messages(self, kind="learning"):
        return [message for message in self.hook.items["/"] if message["kind"] == kind]

    def wait_for(self, cause, kind="learning"):
        wait_until(lambda: any(message["cause"] == cause for message in self.messages(kind)), f"the webhook has {cause}")

    def otlp_texts(self):
        records = [record for record in self.collector.items["/v1/logs"] if "'key': 'tenant'" in str(record["attributes"])]
        return [record["body"]["stringValue"] for record in records]

    def assert_well_formed_and_equal(self):
        for message in self.hook.items["/"]:
            assert RELEASED_FIELDS <= set(message)
            assert message["state"] in ("open", "escalated", "resolved")
        assert {message["tenant"] for message in self.messages()} == {"default"}
        texts = [message["text"].split(": ", 1)[1] for message in self.messages()]
        wait_until(lambda: self.otlp_texts() == texts, "OTLP has the same events as the webhook")
        assert not self.hook.wrong + self.collector.wrong


def test_each_step_of_a_model_since_the_first_start_is_exported_once(lab):
    node, other, _ = learning_cluster(lab)
    node.ctl("experiments", "stop", add_model(node, 1))
    destinations = Destinations(lab)
    ops = Ops(lab, node, config=destinations.config).start()
    ops.wait_polls(3)

    good = add_model(node, 2)
    destinations.wait_for("model-candidate")
    node.ctl("experiments", "start", good)
    destinations.wait_for("experiment-started")
    node.ctl("experiments", "promote", good, "--reason", "more hits")
    destinations.wait_for("model-promoted")
    ops.stop()
    node.ctl("models", "roll-back", good, "--reason", "fewer hits")
    bad = add_model(node, 3)
    node.ctl("experiments", "stop", bad, "--reason", "no better")
    ops.start()
    destinations.wait_for("model-rejected")
    ops.stop()
    ops.start().wait_polls(3)

    assert [(message["cause"], message["model"]) for message in destinations.messages()] == [
        ("model-candidate", good),
        ("experiment-started", good),
        ("model-promoted", good),
        ("model-rolled-back", good),
        ("model-candidate", bad),
        ("model-rejected", bad),
    ]
    _, started, promoted, rolled_back, _, rejected = destinations.messages()
    assert started["reason"]
    assert [promoted["reason"], rolled_back["reason"], rejected["reason"]] == ["more hits", "fewer hits", "no better"]
    destinations.assert_well_formed_and_equal()

    rollback_time = f'predis_model_event_timestamp_seconds{{tenant="default",event="rollback",model="{good[:12]}"}}'
    assert other.samples(rollback_time) == [rolled_back["at"]]
    assert other.samples('predis_models{tenant="default",status="refused"}') == [2]
    assert other.samples("predis_trainer_active") == [0]


@pytest.mark.slow
def test_drift_while_ops_is_stopped_is_exported_even_without_a_majority(lab):
    node, *others = learning_cluster(lab)
    destinations = Destinations(lab)
    ops = Ops(lab, node, config=destinations.config).start()
    with Load(node.port) as load:
        wait_until(lambda: load.reads >= STEADY_READS, "the drift tests have a baseline", 300)
        assert not any(node.samples("predis_drifts_total"))
        ops.stop()
        load.shifted = True
        wait_until(lambda: any(node.samples("predis_drifts_total")), "drift is detected", 300, interval=0.5)
    for other in others:
        other.kill()
    wait_until(lambda: node.samples("predis_lease_valid") == [0], "the lease has ended")

    ops.spawn()
    destinations.wait_for("drift")
    destinations.wait_for("no-majority", "incident")
    (drift,) = destinations.messages()
    assert drift["reason"]
    for message in destinations.messages("incident"):
        assert f'"{message["cause"]}"' in ops.api.get(f"/api/incidents/{message['incident_id']}").text
    destinations.assert_well_formed_and_equal()
