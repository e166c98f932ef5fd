"""`predis replay`, `predis train` and `predis trainer` read what `predis collect` has written."""

import csv
import gzip
import itertools
import json
import os
import random
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from harness import wait_until
from harness.nodes import Process, address
from harness.tools import REPOSITORY
from lab import Resp
from learning_lab import catalogue
from ops.clusters import read_through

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


@contextmanager
def collecting(lab, node, *flags):
    """Runs a collector. Yields the directory of the logs and their key file."""
    logs, key = lab.directory / "logs", lab.directory / "logs.key"
    places = ["--addr", address(node.grpc_port), "--root", lab.directory, "--out", "logs", "--key", key]
    log = lab.directory / "collector.log"
    log.unlink(missing_ok=True)
    collector = lab.spawn("collector", lab.binary, "collect", *places, "--every", "1s", *flags, stdout=subprocess.PIPE)
    wait_until(lambda: "collecting" in log.read_text(), "the collector has started")
    yield logs, key
    collector.send_signal(signal.SIGINT)
    assert b"dropped: 0" in collector.communicate(timeout=30)[0]


def collect(lab, node, rate):
    """Returns the directory of the logs, their key file, and the application's results."""
    with collecting(lab, node, "--rate", rate) as (logs, key):
        return logs, key, run_application(node.client)


def decrypt(key, logs):
    return subprocess.check_output([sys.executable, REPOSITORY / "learn/read_access_log.py", key, *logs], text=True)


def write_log(path, key, lines):
    nonce = os.urandom(12)
    body = gzip.compress("\n".join([*lines, ""]).encode())
    path.write_bytes(b"PREDISA1" + nonce + AESGCM(bytes.fromhex(key.read_text())).encrypt(nonce, body, b"PREDISA1"))


def write_older_log(path, key, text):
    """Writes a tenth of these rows as the releases did, which sampled commands and had no column for the rate."""
    header, *rows = (line.rpartition(",")[0] for line in text.splitlines())
    write_log(path, key, [header, *(rows[at] for at in sorted(random.Random(1).sample(range(len(rows)), len(rows) // 10)))])


def read_keys(node, keys, count):
    """Reads the next keys through the cache, and returns the number of misses."""
    with Resp(node.port, 60) as client:
        return sum(read_through(client, list(itertools.islice(keys, 100)), 200) for _ in range(count // 100))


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
def test_a_sample_of_the_commands_gets_a_warning_and_a_bad_file_an_error(lab, node):
    logs, key, _ = collect(lab, node, "100%")

    def replay(path, key):
        return node.run("replay", path, "--log-key", key, "--cache-size", "10%", "--policy", "lru")

    older = lab.directory / "older.enc"
    write_older_log(older, key, decrypt(key, sorted(logs.iterdir())))
    assert replay(older, key).stderr.count("sampled commands instead of keys") == 1
    assert {len(row) for row in csv.reader(decrypt(key, [older, *logs.iterdir()]).splitlines())} == {10}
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


def test_the_default_rate_logs_every_command_of_one_key_in_a_thousand(lab, node):
    keys = [f"key:{number}" for number in range(60_000)]
    with collecting(lab, node) as (logs, key), Resp(node.port, 60) as client:
        for start in range(0, len(keys), 1000):
            client.pipeline([(command, name) for name in keys[start : start + 1000] for command in ("GET", "DEL")])
    rows = list(csv.DictReader(decrypt(key, sorted(logs.iterdir())).splitlines()))
    counts = Counter(row["key"] for row in rows)
    assert 25 < len(counts) < 105 and set(counts.values()) == {2}
    assert {row["keys_one_in"] for row in rows} == {"1000"}


def test_a_sample_of_the_keys_is_replayed_in_a_smaller_cache(lab, node):
    # No key is so popular that it matters whether the sample has it.
    chance = random.Random(1)
    keys = (f"page:{int(60_000 * chance.random() ** 1.5)}" for _ in itertools.count())
    with collecting(lab, node, "--rate", "100%") as (logs, _):
        for number in range(100):
            node.client.get(f"before:{number}")
    earlier = list(logs.iterdir())
    with collecting(lab, node, "--rate", "10%") as (logs, key):
        hit_ratio = 1 - read_keys(node, keys, 150_000) / 150_000
    cache_size = node.client.dbsize()
    flags = ["--cache-size", cache_size, "--policy", "lru", "--json"]

    result = node.run("replay", logs, "--log-key", key, *flags)
    assert result.stderr.count("warning") == 1 and "100 commands" in result.stderr
    for path in earlier:
        path.unlink()
    result = node.run("replay", logs, "--log-key", key, *flags)
    report = json.loads(result.stdout)
    assert "warning" not in result.stderr
    assert (report["cache_size"], report["keys_one_in"]) == (cache_size // 10, 10)
    assert report["requests"] == pytest.approx(15_000, rel=0.15)
    assert report["policies"][0]["hit_ratio"] == pytest.approx(hit_ratio, abs=0.04)

    decrypted = lab.directory / "decrypted.csv"
    decrypted.write_text(decrypt(key, sorted(logs.iterdir())))
    (policy,) = json.loads(node.run("replay", decrypted, *flags).stdout)["policies"]
    assert policy["hit_ratio"] == report["policies"][0]["hit_ratio"]
    assert "too small" in node.run("replay", decrypted, "--cache-size", 5).stderr
    assert "needs all keys" in node.run("estimate", decrypted).stderr
    trained = node.run("train", logs, "--log-key", key, "--cache-size", cache_size, "--out", lab.directory / "model.json")
    assert trained.returncode == 0 and "warning" not in trained.stderr


def search_log(lab, node, keys, name, logs, key):
    """Sends traffic until a trainer has ranked the default tenant's candidates, and returns its log."""
    flags = ["--addr", address(node.grpc_port), "--access-logs", logs, "--log-key", key, "--every", "1s", "--min-gain", "100"]
    trainer = Process(lab, name, ["trainer", *flags]).spawn()

    def has_searched():
        read_keys(node, keys, 500)
        return re.search(r"tenant default: +\d+\. .* lru", trainer.log())

    trainer.wait_while_running(has_searched, "has searched", timeout=200)
    trainer.stop()
    return trainer.log()


@pytest.mark.slow
def test_the_trainer_takes_its_history_from_the_logs_and_trains_without_bad_ones(lab):
    node = lab.node("server").start()
    node.ctl("tenants", "update", "default", "--memory", "512kb")
    node.ctl("tenants", "create", "other", "--policy", "lru")
    other = node.connect(**node.create_user("app", "--tenant", "other"))
    keys = catalogue(1)
    with collecting(lab, node, "--rate", "50%") as (logs, key):
        with other.pipeline(transaction=False) as pipeline:
            for number in range(50_000):
                pipeline.get(f"other:{number}")
            pipeline.execute()
        read_keys(node, keys, 60_000)
    header, *rows = decrypt(key, sorted(logs.iterdir())).splitlines()
    reads = sum(row["command"] == "get" and row["tenant"] == "0" for row in csv.DictReader([header, *rows]))
    files = len(list(logs.iterdir()))
    # These rows are the end of the logs, so they may be what the candidates are scored on.
    latest = [f"{time.time() + 86_400},{row.partition(',')[2]}" for row in rows[-10_000:]]
    write_log(logs / "access_log_29990101_000000.csv.gz.enc", key, [header, *latest])
    (logs / "access_log_20000101_000000.csv.gz.enc").write_bytes(max(logs.iterdir()).read_bytes()[:-1])
    (logs / "access_log_20000101_000001.csv.gz.enc").touch()
    os.mkfifo(logs / "access_log_20000101_000002.csv.gz.enc")

    log = search_log(lab, node, keys, "trainer", logs, key)
    assert "skipped an access log and 2 more" in log
    assert "fresh counts with history" in log
    # Neither the other tenant's reads nor the latest are among them. A write counts if its miss is in the file before.
    assert reads <= int(re.search(r"tenant default: read (\d+) requests", log)[1]) <= reads + 100 * files

    wrong_key = lab.directory / "wrong.key"
    wrong_key.touch(0o600)
    wrong_key.write_text("00" * 32)
    for name, directory, key_file, reason in [
        ("wrong-key", logs, wrong_key, "none of them is usable"),
        ("no-key", logs, lab.directory / "absent.key", "absent.key"),
        ("no-directory", lab.directory / "absent", key, "cannot read"),
    ]:
        log = search_log(lab, node, keys, name, directory, key_file)
        assert re.search(f"training without the access logs: .*{reason}", log)
        assert "fresh counts" in log and "with history" not in log
