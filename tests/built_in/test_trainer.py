"""With `maxmemory-policy learned`, a standalone server trains, tests, promotes and rolls back models by itself."""

import json
import re
import stat
import subprocess
import time

import pytest

from harness import assert_stays, wait_until
from harness.builds import from_releases
from harness.cgroups import MemoryGroup
from harness.nodes import Process, address
from harness.ops import Api
from harness.regions import tls_flags
from ops.clusters import models
from secured import Authority

from .servers import LEARNED, SMALL, learning, log_in, start_traffic, threads, wait_for_model, wait_for_trainer

PASSWORD = "a-secret-password"


def external_trainer(lab, node, binary=None):
    flags = ["trainer", "--addr", address(node.grpc_port), "--key", lab.directory / "external.key"]
    return Process(lab, "external", flags, binary).spawn()


def signer(node):
    return re.findall(r"signer=([0-9a-f]{64})", node.wait_logged("signer=").log())[-1]


@pytest.mark.slow
def test_one_line_leads_to_a_promoted_model(lab):
    node = lab.standalone(*LEARNED, "--requirepass", PASSWORD)
    node.client = node.connect(password=PASSWORD)
    start_traffic(lab, node, password=PASSWORD)
    promoted = wait_for_model(node, "production")

    model = next(model for id, model in models(node).items() if id.startswith(promoted))
    assert model["signer"] == signer(node)
    assert model["settings"]["cost_exponent_percent"] > 0
    assert "origin time" in model["reason"]
    changes = node.ctl_json("audit")["changes"]
    assert {change["actor"] for change in changes if change["action"].endswith("_model")} == {"built-in-trainer"}
    assert "trained a candidate model (first model)" in node.log()
    assert PASSWORD not in node.log() and "WARN" not in node.log()


@pytest.mark.slow
def test_a_new_primary_continues_the_experiment(lab):
    first, *others = lab.cluster(*LEARNED, mode="standalone")
    wait_for_trainer([first, *others], "built-in", on=first)
    start_traffic(lab, others[0])
    on_trial = wait_for_model(others[0], "trial")
    first.kill()

    assert wait_for_model(others[0], "production") == on_trial
    (successor,) = (node for node in others if threads(node, "predis-trainer"))
    assert f"model {on_trial} was promoted" in successor.log()

    # The first node becomes the primary again, and the trainer moves with that role.
    first.start()
    wait_for_trainer([first, *others], "built-in", on=first)


@pytest.mark.slow
def test_a_new_primary_rolls_a_harmful_model_back(lab):
    first, *others = lab.cluster("--maxmemory", "64mb", "--maxmemory-policy", "learned", mode="standalone")
    wait_for_trainer([first, *others], "built-in", on=first)
    command = ["drill", "rollback", "--addr", address(others[0].grpc_port), "--key", lab.directory / "drill.key", "--json"]
    drill = lab.spawn("drill", lab.binary, *command, stdout=subprocess.PIPE)
    wait_until(lambda: "Now the traffic changes" in (lab.directory / "drill.log").read_text(), "the probation has begun", 420)
    first.kill()

    output, _ = drill.communicate()
    assert drill.returncode == 0
    assert json.loads(output)["reason"].startswith("behind the model that it replaced")
    assert sum("was rolled back" in node.log() for node in others) == 1


@pytest.mark.quick
def test_the_policy_and_the_setting_start_and_stop_the_trainer(lab):
    node = lab.standalone(*SMALL, "--maxmemory-policy", "allkeys-lru")
    assert_stays(lambda: learning(node)["trainer"] == "none", "nothing trains under LRU", seconds=1)
    assert not (node.data_dir / "signing.key").exists()
    for name, value, is_running in [
        ("maxmemory-policy", "learned", True),
        ("built-in-trainer", "no", False),
        ("built-in-trainer", "yes", True),
        ("maxmemory-policy", "allkeys-lfu", False),
    ]:
        node.client.config_set(name, value)
        wait_for_trainer([node], *(("built-in", node) if is_running else ("none",)))
        assert node.samples("predis_trainer_active") == [is_running]


def test_a_restart_keeps_the_key_and_heeds_the_off_switch(lab):
    node = lab.standalone(*LEARNED)
    first_signer = signer(node)
    assert stat.S_IMODE((node.data_dir / "signing.key").stat().st_mode) == 0o600
    node.kill()
    node.start("--built-in-trainer", "no")
    assert_stays(lambda: learning(node)["trainer"] == "none" and not threads(node, "predis-trainer"), "it is off", seconds=3)
    node.stop()
    node.start()
    wait_until(lambda: node.log().count(f"signer={first_signer}") == 2, "it has started with the same key")


def test_the_off_switch_reaches_every_node(lab):
    cluster = lab.cluster(*LEARNED, mode="standalone")
    cluster[1].client.config_set("built-in-trainer", "no")
    wait_for_trainer(cluster, "none")


def check_precedence(lab, nodes, trainer_binary):
    """The external trainer connects to the last node."""
    wait_for_trainer(nodes[:1], "built-in", on=nodes[0])
    external = external_trainer(lab, nodes[-1], trainer_binary)
    wait_for_trainer(nodes[:1], "external")
    nodes[0].wait_logged("the built-in trainer has stopped: an external trainer has taken over")
    assert "another trainer" not in external.log()
    external.kill()
    wait_for_trainer(nodes[:1], "built-in", on=nodes[0])


def test_an_external_trainer_takes_precedence_until_it_goes_away(lab):
    check_precedence(lab, [lab.standalone(*LEARNED)], lab.binary)


@from_releases("0.2.1")
def test_so_does_that_of_an_older_release_through_an_older_member(lab, old_predis):
    nodes = lab.cluster(*LEARNED, mode="standalone", size=2, binary=old_predis)
    nodes[0].stop()
    nodes[0].binary = lab.binary
    nodes[0].start()
    nodes.settle()
    # Only a primary runs the built-in trainer, and a restart hands that role over.
    nodes[1].stop()
    nodes[1].start()
    check_precedence(lab, nodes.settle(), old_predis)


@pytest.mark.slow
def test_trainer_and_console_reach_all_members_of_a_closed_cluster_with_tls(lab):
    ca = Authority(lab.binary, lab.directory / "certs")
    first = lab.node("standalone", *LEARNED, *tls_flags(ca.issue("member", "n1")), "--require-auth", "--requirepass", PASSWORD)
    second = lab.node("standalone", *LEARNED, *tls_flags(ca.issue("member", "n2")), "--requirepass", PASSWORD, join=first)
    console = Api(lab.port())
    second.flags += ["--console-port", console.port]
    for node in (first, second):
        node.client = node.connect(password=PASSWORD)
        node.spawn().wait_serving()
    start_traffic(lab, first, password=PASSWORD)
    # An experiment begins only once every node has replied to the trainer.
    on_trial = wait_for_model(second, "trial")
    viewer = log_in(console, PASSWORD)
    assert viewer.json(f"/api/learning/models/{on_trial}")["evidence"]["latest"]["reads"] > 0
    assert viewer.get("/api/keys").status == 200
    assert not first.client.acl_log() and not second.client.acl_log()


def test_it_searches_only_once_its_key_is_trusted(lab):
    node = lab.standalone(*LEARNED)
    node.ctl("config", "set", "model-signers", "0" * 64)
    start_traffic(lab, node)
    node.wait_logged(f"model-signers does not list the built-in trainer's key {signer(node)}")
    assert "replayed" not in node.log()
    node.ctl("config", "set", "model-signers", signer(node))
    wait_for_model(node, "candidate")


def test_a_damaged_key_is_left_alone_and_does_not_stop_training(lab):
    node = lab.standalone(*LEARNED)
    signer(node)
    node.stop()
    (node.data_dir / "signing.key").write_text("damaged")
    node.start().wait_logged("signs with a temporary key")
    start_traffic(lab, node)
    wait_for_model(node, "candidate")
    assert (node.data_dir / "signing.key").read_text() == "damaged"


@pytest.mark.root
def test_trainer_and_console_need_no_writable_directory(lab):
    disk = lab.small_disk(4)
    disk.fill()
    console = Api(lab.port())
    node = lab.standalone(*LEARNED, "--console-port", console.port, directory=disk.path)
    start_traffic(lab, node)
    wait_for_model(node, "candidate")
    wait_until(lambda: console.json("/api/learning")["tenants"][0]["experiment"], "the console shows the model")


@pytest.mark.root
def test_a_search_waits_until_the_container_has_memory_for_it(lab):
    group = MemoryGroup(lab.cleanup, 1024)
    node = lab.node("standalone", *LEARNED, "--built-in-trainer", "no")
    node.launcher = group.launcher
    start_traffic(lab, node.start())
    wait_until(lambda: node.client.info("stats")["evicted_keys"] > 2000, "the cache has been full for a while")
    group.set_limit((node.memory_bytes() >> 20) + 12)
    node.client.config_set("built-in-trainer", "yes")
    node.wait_logged("the search for a model is postponed: less than 24.00 MiB")
    group.set_limit(1024)
    wait_for_model(node, "candidate")
    assert group.oom_kills() == 0


def test_an_idle_server_is_neither_polled_nor_written_to(lab):
    node = lab.standalone(*LEARNED)
    stop_traffic = start_traffic(lab, node)
    wait_until(lambda: node.client.info("stats")["evicted_keys"] > 2000, "the cache has been full for a while")
    (thread,) = threads(node, "predis-trainer")

    def written_bytes():
        return int(re.search(r"wchar: (\d+)", (thread / "io").read_text())[1])

    def sent_bytes():
        before = written_bytes()
        # This is longer than the interval at which an external trainer renews its lease.
        time.sleep(12)
        return written_bytes() - before

    active_bytes = sent_bytes()
    stop_traffic()

    def is_quiet():
        index = node.samples("predis_raft_applied_index")[0]
        return sent_bytes() < active_bytes / 8 and node.samples("predis_raft_applied_index")[0] == index

    wait_until(is_quiet, "the trainer sends only keepalives, and the metadata does not change")
    assert learning(node)["trainer"] == "built-in"
