"""Exported and federated models keep their cost exponent, and a federated model is tested like any other."""

import itertools
import json
import subprocess
import zlib

import pytest

from harness import wait_until
from harness.nodes import Process, address
from lab import Resp
from learning_lab import catalogue
from ops.clusters import models

NOISE = "privacy = { noise = 2.0, epsilon = 8, delta = 1e-6 }"
STEP_TIMEOUT_S = 300


def run(binary, *words):
    return json.loads(subprocess.check_output([binary, *map(str, words), "--json"]))


def train(lab, name, keys, *flags):
    trace, model = lab.directory / f"{name}.csv", lab.directory / f"{name}.json"
    trace.write_text("key\n" + "".join(f"{key}\n" for key in itertools.islice(keys, 60_000)))
    run(lab.binary, "train", trace, "--out", model, *flags)
    return model


def exponent_percent(model):
    return json.loads(model.read_text()).get("settings", {}).get("cost_exponent_percent", 0)


def federate(lab, own_models, settings="", binaries=None):
    """Runs a round. Returns each participant's shared model and log."""
    names = [model.stem for model in own_models]
    keys = [run(lab.binary, "federate", "key", "--identity", lab.directory / name)["key"] for name in names]
    roster = lab.directory / "roster.toml"
    entries = "".join(f'{name} = "{key}"\n' for name, key in zip(names, keys, strict=True))
    roster.write_text(f"threshold = {len(names)}\n{settings}\n[participants]\n{entries}")
    command = ["federate", "round", 1, "--roster", roster, "--exchange", lab.directory / "exchange", "--wait", "1m"]
    results, processes = [], []
    for name, model, binary in zip(names, own_models, binaries or [lab.binary] * len(names), strict=True):
        out = lab.directory / f"{name}-shared.json"
        processes.append(lab.spawn(name, binary, *command, "--identity", lab.directory / name, "--model", model, "--out", out))
        results.append((out, lab.directory / f"{name}.log"))
    assert [process.wait(150) for process in processes] == [0] * len(names)
    return [(out, log.read_text()) for out, log in results]


@pytest.fixture
def weighted(lab):
    return [train(lab, f"p{seed}", catalogue(seed), "--cost-exponent", power) for seed, power in enumerate([1, 0.75, 0.5])]


@pytest.mark.quick
@pytest.mark.parametrize(
    ("settings", "percent"), [("", 75), ("cost_exponent = 1", 100), (f"{NOISE}\ncost_exponent = 0.5", 50), (NOISE, 0)]
)
def test_a_round_keeps_the_cost_exponent_or_says_why_not(lab, weighted, settings, percent):
    assert [exponent_percent(model) for model in weighted] == [100, 75, 50]
    results = federate(lab, weighted, settings)
    assert len({json.loads(shared.read_text())["id"] for shared, _ in results}) == 1
    for shared, log in results:
        assert exponent_percent(shared) == percent
        assert ("needs a line such as `cost_exponent = 0.75` in the roster" in log) == (percent == 0)


def test_a_round_with_the_previous_release_gives_all_the_same_table(lab, weighted, old_predis):
    plain = train(lab, "old", catalogue(9))
    results = federate(lab, [*weighted[:2], plain], binaries=[lab.binary, lab.binary, old_predis])
    assert len({json.loads(shared.read_text())["table"] for shared, _ in results}) == 1
    assert "a participant runs an older release" in results[0][1]


def test_an_export_has_the_exponent_of_the_model_that_serves_the_tenant(lab, weighted):
    node = lab.node("server").start()
    node.ctl("tenants", "update", "default", "--memory", "1mb")
    node.ctl("tenants", "create", "newcomer", "--memory", "1mb")
    login = node.create_user("app", "--tenant", "newcomer")
    model = node.ctl_json("models", "add", weighted[1])["model"]
    node.ctl("experiments", "start", model)
    node.ctl("experiments", "promote", model)
    exported = lab.directory / "exported.json"
    for tenant, client in (("default", node.client), ("newcomer", node.connect(**login))):
        keys = catalogue(1)

        def export(tenant=tenant, client=client, keys=keys):
            with client.pipeline(transaction=False) as pipeline:
                for key in itertools.islice(keys, 5_000):
                    pipeline.set(key, "v" * 200)
                pipeline.execute()
            return node.ctl("models", "learn", "--tenant", tenant, "--out", exported)

        wait_until(export, f"{tenant} has enough statistics")
        assert exponent_percent(exported) == 75


def read_with_costs(client, keys):
    """Reads through the cache. One key in ten costs a hundred times as much as the others."""
    values = client.pipeline([("GET", key) for key in keys])
    writes = []
    for key in (key for key, value in zip(keys, values, strict=True) if value is None):
        cost_ms = 500 if zlib.crc32(key.encode()) % 10 == 0 else 5
        writes += [("SET", key, "v" * 200), ("PREDIS.HINT", key, "COST", cost_ms)]
    client.pipeline(writes)


def judge(lab, model_file, *trainer_flags):
    """Sends a new tenant traffic until the trainer has rejected the model or watches its probation. Returns the model's entry."""
    node = lab.node("server").start()
    node.ctl("tenants", "update", "default", "--memory", "768kb")
    model = node.ctl_json("models", "add", model_file)["model"]
    assert models(node)[model]["status"] == "candidate"
    Process(lab, "trainer", ["trainer", "--addr", address(node.grpc_port), *trainer_flags]).spawn()
    keys = catalogue(100)

    def is_judged():
        for _ in range(20):
            read_with_costs(client, list(itertools.islice(keys, 100)))
        (entry,) = (entry for entry in node.ctl_json("experiments")["models"] if entry["id"] == model)
        return entry if entry["status"] == "refused" or (entry["evidence"] or {}).get("probation") else None

    with Resp(node.port, 60) as client:
        return wait_until(is_judged, "the trainer has decided", STEP_TIMEOUT_S)


@pytest.mark.slow
def test_a_federated_model_that_saves_time_passes_the_experiment_and_is_on_probation(lab, weighted):
    shared, _ = federate(lab, weighted)[0]
    entry = judge(lab, shared)
    evidence = entry["evidence"]
    assert (entry["status"], entry["source"]) == ("production", "round 1 of 3 participants")
    assert evidence["began_at_ms"] < evidence["trial_began_at_ms"] < evidence["ended_at_ms"]
    assert evidence["trial_blocks"] >= evidence["criteria"]["min_trial_blocks"]
    assert evidence["latest"]["origin_time_change"] < -0.1
    assert evidence["probation"]["is_running"]


def test_a_federated_model_that_gains_nothing_manages_no_key(lab, weighted):
    shared, _ = federate(lab, weighted, NOISE)[0]
    entry = judge(lab, shared, "--max-duration", "20s", "--min-gain", "1")
    assert entry["status"] == "refused"
    assert entry["evidence"]["trial_began_at_ms"] is None
