"""`predis drill rollback` against three nodes and a trainer. Part of learning.py."""

import json
import signal
import subprocess
import time
from typing import Any

import lab
from learning_lab import Place

TENANT = "rollback-drill"
STEPS = ["traffic", "submitted", "experiment", "promoted", "traffic_changed", "rolled_back", "recovered"]
DRILL_TIMEOUT_S = 420


def names(place: Place, kind: str) -> set[str]:
    """Returns the names of the cluster's tenants or users."""
    return {item["name"] for item in place.ctl(kind, "list")[kind]}


def check_rejections(place: Place, drill: list[str]) -> None:
    """A drill that cannot succeed says why, and changes nothing."""
    place.ctl("config", "set", "model-signers", "0" * 64)
    place.refuses("a key that is not accepted", "--key", *drill)
    place.ctl("config", "set", "model-signers", "any")
    place.refuses("a tenant that is in use", "not created by a drill", *drill, "--tenant", "default")
    place.refuses("a timeout", "no rollback within", *drill, "--timeout", "2s")
    place.checks.that(names(place, "tenants") == {"default"}, "a drill that failed at once left a tenant")


def check_interruption(place: Place, drill: list[str]) -> None:
    """Ctrl-C removes everything, and a second drill does not disturb the first."""
    process = place.start("interrupted", *drill)
    process.await_log("Submitted model", 60)
    place.refuses("two drills at once", "another drill", *drill)
    assert process.child is not None
    process.child.send_signal(signal.SIGINT)
    place.checks.that(process.child.wait(20) == 1, f"Ctrl-C: {process.tail()}")
    left = (names(place, "tenants") - {"default"}) | names(place, "users") | set(place.listed())
    place.checks.that(not left, f"Ctrl-C left {left}")


def check_evidence(place: Place, result: dict[str, Any]) -> None:
    """The rollback is backed by the drill's own hit ratios, and stays visible."""
    that = place.checks.that
    steps = {step["step"]: step for step in result["steps"]}
    that(list(steps) == STEPS, f"the steps: {list(steps)}")
    that(result["reason"].startswith("behind the model that it replaced"), f"the reason: {result['reason']}")
    harmed, recovered = steps["rolled_back"]["hit_ratio"], steps["recovered"]["hit_ratio"]
    that(recovered > harmed + 0.2, f"the real hit ratio went from {harmed} to {recovered}")

    shown = place.ctl("experiments", "show", result["model"][:12], node=1)
    streak = shown["evidence"]["probation"]["losing_streak"]
    that(shown["status"] == "rolled_back" and shown["evidence"]["verdict"] == "better", f"experiments show: {shown}")
    that(f"over {streak['reads']} reads" in result["reason"], f"the evidence differs from the reason: {streak}")
    rollbacks = [change["subject"] for change in place.ctl("audit")["changes"] if change["action"] == "roll_back_model"]
    that(any(result["reason"] in subject for subject in rollbacks), f"the audit log has {rollbacks}")
    that(not names(place, "users") and TENANT in names(place, "tenants"), "the user must go, and the tenant stay")
    statuses = {model["status"] for model in place.listed().values()}
    that(statuses <= {"rolled_back", "refused"}, f"models are still in use: {statuses}")


def drill(place: Place) -> None:
    """The drill passes although the trainer is killed during the probation, and touches no other key."""
    nodes = place.cluster()
    command = ["drill", "rollback", *place.addr()]
    place.refuses("no trainer", "no trainer is running", *command)
    trainer = place.start("first", "trainer", *place.addr())
    lab.until("the trainer's lease", 30, lambda: "no trainer" not in lab.refused(place.predis, *command, "--timeout", "0s")[1], 1)
    with lab.Resp(nodes[0].proxy, 20) as client:
        client.pipeline([("SET", "product:1", "the customer's")])
    check_rejections(place, command)
    check_interruption(place, command)

    began = time.monotonic()
    with subprocess.Popen([place.predis, *command, "--json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
        place.stack.callback(run.kill)
        assert run.stderr is not None
        for line in run.stderr:
            print(f"  {line}", end="", flush=True)
            if "Now the traffic changes" in line:
                trainer.kill()
                place.start("second", "trainer", *place.addr(1))
        output = run.communicate(timeout=DRILL_TIMEOUT_S)[0]
    print(f"  the drill took {time.monotonic() - began:.0f} s, with a change of trainer", flush=True)
    if place.checks.that(run.returncode == 0, f"the drill ended with status {run.returncode}"):
        check_evidence(place, json.loads(output))
    with lab.Resp(nodes[0].proxy, 20) as client:
        place.checks.that(client.pipeline([("GET", "product:1")]) == [b"the customer's"], "the drill touched another tenant")

    place.refuses("the next drill", "no rollback within", *command, "--timeout", "2s")
    place.checks.that(not place.listed(), "the next drill did not replace the tenant")
