"""`predis drill rollback` against three nodes and a trainer."""

import json
import signal
import subprocess

import pytest

from harness import wait_until
from harness.nodes import Process, address

from .clusters import learning_cluster, models, start_trainer

STEPS = ["traffic", "submitted", "experiment", "promoted", "traffic_changed", "rolled_back", "recovered"]


def drill_command(node):
    return ["drill", "rollback", "--addr", address(node.grpc_port)]


def failed_drill(node, *flags):
    result = node.run(*drill_command(node), *flags)
    assert result.returncode in (1, 2)
    return result.stderr


def names(node, kind):
    return {item["name"] for item in node.ctl_json(kind, "list")[kind]}


@pytest.fixture
def cluster(lab):
    return learning_cluster(lab)


@pytest.fixture
def node(cluster):
    """Has a key that no drill may touch."""
    cluster[0].client.set("product:1", "the customer's")
    yield cluster[0]
    assert cluster[0].client.get("product:1") == "the customer's"


@pytest.fixture
def trainer(lab, node):
    trainer = start_trainer(lab, node)
    wait_until(lambda: node.samples("predis_trainer_active") == [1], "the trainer holds its lease")
    return trainer


def test_a_drill_needs_a_trainer(node):
    assert "no trainer is running" in failed_drill(node)


def test_a_drill_that_cannot_succeed_says_why_and_leaves_no_tenant(node, trainer):
    node.ctl("config", "set", "model-signers", "0" * 64)
    assert "--key" in failed_drill(node)
    node.ctl("config", "set", "model-signers", "any")
    assert "not created by a drill" in failed_drill(node, "--tenant", "default")
    assert "no rollback within" in failed_drill(node, "--timeout", "2s")
    assert names(node, "tenants") == {"default"}


def test_a_drill_excludes_another_and_cleans_up_after_ctrl_c(lab, node, trainer):
    drill = Process(lab, "drill", drill_command(node)).spawn().wait_logged("Submitted model")
    assert "another drill" in failed_drill(node)
    drill.process.send_signal(signal.SIGINT)
    assert drill.wait_exit() == 1
    assert names(node, "tenants") == {"default"}
    assert not names(node, "users")
    assert not models(node)


@pytest.mark.slow
def test_a_harmful_model_is_rolled_back_across_a_change_of_trainer(lab, cluster, node, trainer):
    drill = lab.spawn("drill", lab.binary, *drill_command(node), "--json", stdout=subprocess.PIPE)
    wait_until(lambda: "Now the traffic changes" in (lab.directory / "drill.log").read_text(), "the probation has begun", 420)
    trainer.kill()
    start_trainer(lab, cluster[1])
    output, _ = drill.communicate()
    assert drill.returncode == 0

    result = json.loads(output)
    steps = {step["step"]: step for step in result["steps"]}
    assert list(steps) == STEPS
    assert result["reason"].startswith("behind the model that it replaced")
    assert steps["recovered"]["hit_ratio"] > steps["rolled_back"]["hit_ratio"] + 0.2

    shown = cluster[1].ctl_json("experiments", "show", result["model"][:12])
    assert shown["status"] == "rolled_back"
    assert shown["evidence"]["verdict"] == "better"
    assert f"over {shown['evidence']['probation']['losing_streak']['reads']} reads" in result["reason"]
    rollbacks = [change["subject"] for change in node.ctl_json("audit")["changes"] if change["action"] == "roll_back_model"]
    assert any(result["reason"] in subject for subject in rollbacks)
    assert not names(node, "users")
    assert "rollback-drill" in names(node, "tenants")
    assert {model["status"] for model in models(node).values()} <= {"rolled_back", "refused"}

    # The next drill replaces the tenant, and its models with it.
    assert "no rollback within" in failed_drill(node, "--timeout", "2s")
    assert not models(node)
