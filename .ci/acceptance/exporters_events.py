"""The events of learning at a webhook and in OTLP, across restarts of `predis ops`. Part of exporters.py."""

import contextlib
import pathlib
import re
import time
from typing import Any

import lab
from exporters import FarSide, Ops, begin, otlp, webhook
from learning_lab import Load, Place

# The drift tests need this many steady reads on three nodes to fill the caches and to establish their baseline.
STEADY_READS = 240_000

# Every webhook message has had these fields since the first release.
RELEASED_FIELDS = {"text", "at", "cause", "subject", "state", "tags"}


class Watch:
    """`predis ops` with a webhook and an OTLP collector."""

    def __init__(self, place: Place) -> None:
        self.hook, self.collector = FarSide(webhook), FarSide(otlp)
        url_file = place.folder / "hook"
        url_file.write_text(self.hook.url)
        config = f'export = [{{ to = "webhook", url_file = "{url_file}" }}, {{ to = "otlp", url = "{self.collector.url}" }}]'
        self.ops = begin(place.stack, Ops(place.predis, place.base + 9, place.folder, place.nodes[0], config))

    def messages(self, kind: str = "learning") -> list[Any]:
        """Returns the webhook's messages of one kind."""
        return [message for message in self.hook.items["/"] if message["kind"] == kind]

    def await_cause(self, cause: str, kind: str = "learning") -> None:
        """Waits until the webhook has a message with this cause."""
        lab.until(cause, 60, lambda: any(message["cause"] == cause for message in self.messages(kind)), 0.2)

    def await_polls(self) -> None:
        """Waits for three more polls, so that whatever the first one showed has been exported."""
        until = time.time() + 3600
        polls = lab.until("a poll", 30, lambda: self.ops.polls_before(until), 0.2)
        lab.until("three more polls", 60, lambda: self.ops.polls_before(until) >= polls + 3, 0.2)

    def start_again(self) -> None:
        """Starts `predis ops` with its earlier state."""
        self.ops.log.unlink()
        self.ops.start()


def check_models(place: Place, watch: Watch) -> None:
    """Takes one model to a rollback and one to a rejection, partly while `ops` is stopped."""
    good = place.add(2)
    watch.await_cause("model-candidate")
    place.ctl("experiments", "start", good)
    watch.await_cause("experiment-started")
    place.ctl("experiments", "promote", good, "--reason", "more hits")
    watch.await_cause("model-promoted")
    watch.ops.terminate()
    place.ctl("models", "roll-back", good, "--reason", "fewer hits")
    bad = place.add(3)
    place.ctl("experiments", "stop", bad, "--reason", "no better")
    watch.start_again()
    watch.await_cause("model-rejected")
    watch.ops.terminate()
    watch.start_again()
    watch.await_polls()

    steps = [(message["cause"], message["model"]) for message in watch.messages()]
    expected = [(cause, good) for cause in ("model-candidate", "experiment-started", "model-promoted", "model-rolled-back")]
    place.checks.that(steps == [*expected, ("model-candidate", bad), ("model-rejected", bad)], f"the webhook got {steps}")
    reasons = {message["cause"]: message["reason"] for message in watch.messages()}
    given = {"model-promoted": "more hits", "model-rolled-back": "fewer hits", "model-rejected": "no better"}
    place.checks.that(given.items() <= reasons.items() and reasons["experiment-started"], f"reasons: {reasons}")

    page = lab.http(place.nodes[1].metrics, "/metrics")[1]
    times = re.findall(r'^predis_model_event_timestamp_seconds\{tenant="default",event="(\w+)",model="(\w+)"\} (\S+)', page, re.M)
    exported = {message["cause"]: message["at"] for message in watch.messages()}
    place.checks.that(("rollback", good[:12], str(exported["model-rolled-back"]).removesuffix(".0")) in times, f"{times}")
    for line in ('predis_models{tenant="default",status="refused"} 2', "predis_trainer_active 0"):
        place.checks.that(f"\n{line}\n" in page, f"no node has {line}")


def check_drift_without_majority(place: Place, watch: Watch) -> None:
    """The traffic drifts while `ops` is stopped, and the cluster loses its majority before `ops` is back."""

    def has_drifted() -> bool:
        return bool(re.search(r"^predis_drifts_total\S+ [1-9]", lab.http(place.nodes[0].metrics, "/metrics")[1], re.M))

    with Load(place.nodes[0].proxy) as load:
        lab.until("the steady load", 300, lambda: load.reads >= STEADY_READS, 0.5)
        place.checks.that(not has_drifted(), "steady traffic has drifted")
        watch.ops.terminate()
        load.shifted = True
        lab.until("the drift", 300, has_drifted, 0.5)
    for node in place.nodes[1:]:
        node.kill()
    lab.until("the lease ends", 30, lambda: "\npredis_lease_valid 0" in lab.http(place.nodes[0].metrics, "/metrics")[1], 0.2)
    watch.start_again()
    watch.await_cause("drift")
    watch.await_cause("no-majority", "incident")
    drifts = [message for message in watch.messages() if message["cause"] == "drift"]
    place.checks.that(len(drifts) == 1 and drifts[0]["reason"], f"drifts: {drifts}")


def events(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Each event arrives once, and none from before the first start."""
    place = Place(predis, base, folder, checks, stack)
    place.cluster()
    place.ctl("experiments", "stop", place.add(1))
    watch = Watch(place)
    watch.await_polls()
    check_models(place, watch)
    check_drift_without_majority(place, watch)

    for message in watch.hook.items["/"]:
        checks.that(RELEASED_FIELDS <= set(message) and message["state"] in ("open", "escalated", "resolved"), f"{message}")
    checks.that(all(message["tenant"] == "default" for message in watch.messages()), "an event has another tenant")
    for message in watch.messages("incident"):
        incident = lab.http(watch.ops.port, f"/api/incidents/{message['incident_id']}")[1]
        checks.that(f'"{message["cause"]}"' in incident, f"the console has another incident than {message}: {incident[:200]}")

    def logged() -> list[str]:
        records = [record for record in watch.collector.items["/v1/logs"] if "'key': 'tenant'" in str(record["attributes"])]
        return [record["body"]["stringValue"] for record in records]

    texts = [message["text"].split(": ", 1)[1] for message in watch.messages()]
    lab.until("OTLP has the same events as the webhook", 10, lambda: logged() == texts, 0.2)
    checks.that(not watch.hook.wrong + watch.collector.wrong, f"against the format: {watch.hook.wrong + watch.collector.wrong}")
