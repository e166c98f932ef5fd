"""`predis replay` and `predis train` read what `predis collect` has written."""

import json
import random
import signal
import subprocess

import pytest

from harness import wait_until
from harness.nodes import address

MEMORY_BYTES = 4 << 20
VALUE = "v" * 4000
REQUESTS = 12_000


def run_application(client):
    """Reads pages through the cache, and uses the other commands that applications have. Returns the hit ratio of its GETs."""
    chance = random.Random(1)
    results = []

    def get(key):
        results.append(client.get(key) is not None)
        return results[-1]

    for number in range(REQUESTS):
        page = f"page:{int(5000 * chance.random() ** 3)}"
        if not get(page):
            client.set(page, VALUE, ex=3600)
        if number % 10 == 0:
            client.exists(f"session:{number}")
            client.set(f"session:{number}", "user")
            get(f"session:{max(0, number - 100)}")
            get(f"absent:{number % 70}")
            client.delete(f"page:{chance.randrange(50)}")
            client.incr("visits")
    return sum(results) / len(results), len(results)


def collect(lab, node, rate):
    """Returns the directory of the logs, their key file, and the application's results."""
    logs, key = lab.directory / "logs", lab.directory / "logs.key"
    flags = ["--addr", address(node.grpc_port), "--root", lab.directory, "--out", "logs", "--key", key]
    collector = lab.spawn("collector", lab.binary, "collect", *flags, "--rate", rate, "--every", "1s", stdout=subprocess.PIPE)
    wait_until(lambda: "collecting" in (lab.directory / "collector.log").read_text(), "the collector has started")
    results = run_application(node.client)
    collector.send_signal(signal.SIGINT)
    assert b"dropped: 0" in collector.communicate(timeout=30)[0]
    return logs, key, results


@pytest.fixture
def node(lab):
    node = lab.node("server", "--memory", MEMORY_BYTES).start()
    node.ctl("tenants", "update", "default", "--policy", "lru")
    return node


def test_a_replay_of_the_logs_has_the_hit_ratio_of_the_cache(lab, node):
    logs, key, (hit_ratio, reads) = collect(lab, node, "100%")
    flags = ["--log-key", key, "--cache-size", node.client.dbsize(), "--policy", "lru,belady", "--json"]
    for paths in ([logs], sorted(logs.iterdir())):
        result = node.run("replay", *paths, *flags)
        assert not result.stderr
        report = json.loads(result.stdout)
        lru, belady = (policy["hit_ratio"] for policy in report["policies"])
        assert report["requests"] == reads
        assert lru == pytest.approx(hit_ratio, abs=0.015)
        assert belady > lru

    model = lab.directory / "model.json"
    trained = node.run("train", logs, "--log-key", key, "--out", model, "--json")
    assert json.loads(trained.stdout)["requests"] == reads
    node.ctl("models", "add", model)


@pytest.mark.quick
def test_a_sample_gets_a_warning_and_a_bad_file_an_error(lab, node):
    logs, key, _ = collect(lab, node, "10%")

    def replay(path, key):
        return node.run("replay", path, "--log-key", key, "--cache-size", "10%", "--policy", "lru")

    assert replay(logs, key).stderr.count("collect with --rate 100%") == 1
    other_key = lab.directory / "other.key"
    assert "--log-key must name its key" in replay(logs, other_key).stderr
    assert not other_key.exists()
    other_key.touch(0o600)
    other_key.write_text("00" * 32)
    assert "another key" in replay(logs, other_key).stderr
    assert "has no access logs" in replay(lab.directory, key).stderr
    last = max(logs.iterdir())
    last.write_bytes(last.read_bytes()[:-1])
    result = replay(logs, key)
    assert result.returncode == 1 and f"{last}: it is damaged" in result.stderr
