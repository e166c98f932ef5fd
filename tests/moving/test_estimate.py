"""`predis estimate` watches a real Redis or Valkey, and it and `predis replay` read what `redis-cli monitor` has saved."""

import gzip
import json
import random
import signal
import socket
import subprocess
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
import redis

from harness import wait_until
from harness.nodes import address
from harness.peers import Peer
from harness.tools import require_program

MEMORY = "8mb"
VALUE = bytes(range(256)) * 16
SECRET_KEY = "page:private"


def start_cache(lab, policy="allkeys-lru", *flags, **options):
    return Peer(lab, "--maxmemory", MEMORY, "--maxmemory-policy", policy, *flags, **options)


def browse(client, requests, pages=40_000, seed=1):
    """Reads pages through the cache. Returns the hit ratio of the second half."""
    chance = random.Random(seed)
    hits = []
    for _ in range(requests):
        key = f"{SECRET_KEY}:{int(pages ** chance.random())}"
        hits.append(client.get(key) is not None)
        if not hits[-1]:
            client.set(key, VALUE, ex=3600)
    return sum(hits[requests // 2 :]) / (requests - requests // 2)


def has_monitor(peer):
    return any("O" in client["flags"] for client in peer.client.client_list())


def unread_bytes(port):
    """Returns the bytes that wait in the kernel on the connections to a port."""
    sockets = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    queues = [fields[4] for fields in sockets if f":{port:04X}" in fields[1] + fields[2] and fields[3] == "01"]
    return sum(int(size, 16) for queue in queues for size in queue.split(":"))


def watch(lab, peer, *flags):
    """Starts the command, and returns when it is recording."""
    command = [lab.binary, "estimate", address(peer.port), "--max-cpu", "100", *flags]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=lab.directory)
    lab.cleanup.callback(process.kill)
    assert "MONITOR costs the server CPU time" in process.stderr.readline()
    return process


def finish(process, signal_number=signal.SIGINT):
    if signal_number:
        process.send_signal(signal_number)
    output, errors = process.communicate(timeout=120)
    assert process.returncode == 0, errors
    return output


def run(lab, *words, **options):
    return subprocess.run([lab.binary, *map(str, words)], capture_output=True, text=True, timeout=120, check=False, **options)


def own_size(report):
    return next(row for row in report["sizes"] if row["memory_bytes"] == report["memory_bytes"])


@pytest.mark.parametrize(
    ("program", "policy"),
    [("redis-server", "allkeys-lru"), ("redis-server", "allkeys-lfu"), ("valkey-server", "volatile-ttl")],
)
def test_the_estimate_for_a_warm_server_has_its_hit_ratio(lab, program, policy):
    peer = start_cache(lab, policy, programs=(program,))
    client = redis.Redis("127.0.0.1", peer.port)
    browse(client, 10_000, seed=2)
    peer.client.config_resetstat()
    files = set(lab.directory.iterdir())
    process = watch(lab, peer, "--json", "--plot", "estimate.svg")
    hit_ratio = browse(client, 30_000)
    # A signal ends the recording at once, also if lines are still on their way.
    wait_until(lambda: unread_bytes(peer.port) == 0, "the command has read all lines")
    output = finish(process)

    report = json.loads(output)
    assert report["policy"] == policy
    assert report["server"]["version"].lower().startswith(program.removesuffix("-server"))
    assert report["reads"] == pytest.approx(30_000, rel=0.02)
    assert own_size(report)["server"]["hit_ratio"] == pytest.approx(hit_ratio, abs=0.03)
    assert [row["predis"] is not None for row in report["sizes"]] == [True, True, True, True, False]
    assert report["server"]["monitor"]["cpu_percent_during"] > 0

    chart = lab.directory / "estimate.svg"
    assert {policy, "Predis", "8.00 MiB"} <= {text.strip() for text in ET.parse(chart).getroot().itertext()}
    assert set(lab.directory.iterdir()) == files | {chart}
    assert SECRET_KEY not in output + chart.read_text()
    called = {name.removeprefix("cmdstat_") for name in peer.client.info("commandstats")}
    assert called == {"get", "set", "info", "monitor", "config|resetstat"}


@pytest.mark.quick
def test_saved_output_of_any_traffic_is_estimated_and_replayed(lab):
    peer = start_cache(lab)
    saved = lab.directory / "monitor.txt"
    with saved.open("wb") as file:
        monitor = subprocess.Popen([require_program("redis-cli"), "-p", str(peer.port), "monitor"], stdout=file)
    lab.cleanup.callback(monitor.kill)
    wait_until(lambda: has_monitor(peer), "redis-cli is monitoring")
    client = redis.Redis("127.0.0.1", peer.port)
    for database in (0, 5):
        other = redis.Redis("127.0.0.1", peer.port, db=database)
        other.set(bytes(range(256)), "binary")
        other.eval("return redis.call('get', KEYS[1])", 1, bytes(range(256)))
        other.pipeline().hset("hash", "field", 1).expire("hash", 60).execute()
    hit_ratio = browse(client, 12_000)
    client.echo("the end")
    wait_until(lambda: saved.read_bytes().endswith(b'"the end"\n'), "redis-cli has saved everything")
    text = saved.read_bytes()

    report = json.loads(run(lab, "estimate", saved, "--memory", "4mb", "--json").stdout)
    assert report["reads"] == pytest.approx(12_002, rel=0.02)
    assert own_size(report)["server"]["hit_ratio"] < hit_ratio
    variant = lab.directory / "variant.gz"
    variant.write_bytes(gzip.compress(text.replace(b"\n", b"\r\n")[:-5], compresslevel=1))
    assert json.loads(run(lab, "estimate", variant, "--memory", "4mb", "--json").stdout)["sizes"] == report["sizes"]
    replayed = run(lab, "replay", saved, "--cache-size", "10%", "--policy", "lru,belady", "--json")
    assert json.loads(replayed.stdout)["requests"] == report["reads"]

    assert "The recording is too short for 1.00 GiB" in run(lab, "estimate", saved, "--memory", "1gb").stdout
    saved.write_bytes(text + b"Error: Server closed the connection\n")
    result = run(lab, "estimate", saved)
    assert result.returncode == 1
    assert f"monitor.txt:{len(text.splitlines()) + 1}: line 'Error" in result.stderr


def test_a_server_that_evicts_nothing_has_nothing_to_gain(lab):
    peer = start_cache(lab)
    client = redis.Redis("127.0.0.1", peer.port)
    browse(client, 5_000, pages=300)
    process = watch(lab, peer)
    browse(client, 5_000, pages=300, seed=2)
    assert "There is nothing to gain at 8.00 MiB: no key was evicted" in finish(process)


def test_an_idle_server_is_watched_for_the_given_time(lab, peer):
    output = finish(watch(lab, peer, "--duration", "1s"), signal_number=None)
    assert "The recording is too short: its 0 reads" in output
    assert "ended early" not in output
    wait_until(lambda: not has_monitor(peer), "MONITOR has ended")


def test_a_user_needs_only_info_and_monitor(lab, peer):
    password = lab.directory / "password"
    password.write_text("hush hush\n")
    peer.client.execute_command("ACL", "SETUSER", "estimate", "on", ">hush hush", "+info")
    peer.client.config_set("requirepass", "another")
    command = ["estimate", f"redis://{address(peer.port)}", "--duration", "1s"]
    assert "--token-file" in run(lab, *command).stderr
    command += ["--user", "estimate", "--token-file", password]
    result = run(lab, *command)
    assert result.returncode == 1
    assert "rejected MONITOR: NOPERM" in result.stderr
    peer.client.execute_command("ACL", "SETUSER", "estimate", "+monitor")
    assert run(lab, *command).returncode == 0


def test_the_recording_ends_before_it_harms_the_server(lab, peer):
    process = subprocess.Popen([lab.binary, "estimate", address(peer.port), "--max-cpu", "10"], stdout=subprocess.PIPE, text=True)
    lab.cleanup.callback(process.kill)
    wait_until(lambda: has_monitor(peer), "the recording has begun")
    while has_monitor(peer):
        peer.client.eval("for _ = 1, 1e7 do end", 0)
    assert "which is more than --max-cpu" in finish(process, signal_number=None)

    assert "ended early: it was stopped by SIGTSTP" in finish(watch(lab, peer), signal.SIGTSTP)

    # While the command cannot run, the server buffers its output.
    process = watch(lab, peer)
    process.send_signal(signal.SIGSTOP)
    for _ in range(100):
        peer.client.set("large", b"\0" * 1_000_000)
    process.send_signal(signal.SIGCONT)
    assert "ended early" in finish(process, signal_number=None)
    wait_until(lambda: not has_monitor(peer), "MONITOR has ended")


def test_a_server_that_dies_leaves_the_estimate_so_far(lab):
    peer = start_cache(lab)
    process = watch(lab, peer, "--json")
    browse(redis.Redis("127.0.0.1", peer.port), 20_000)
    peer.process.kill()
    report = json.loads(finish(process, signal_number=None))
    assert report["server"]["ended_early"]
    assert own_size(report)["predis"]


def test_a_predis_or_a_closed_port_gets_a_clear_error(lab, standalone):
    assert "is a Predis already" in run(lab, "estimate", address(standalone.port)).stderr
    assert "cannot connect to" in run(lab, "estimate", address(lab.port())).stderr
    result = run(lab, "estimate", "redis://:hush@127.0.0.1:1")
    assert result.returncode == 2
    assert "hush" not in result.stderr


def test_a_wrong_command_line_fails_before_the_recording(lab, peer):
    server = address(peer.port)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(lab.directory / "s"))
        for words, expected in [
            ([lab.directory / "s"], "a Unix socket cannot be watched"),
            ([server, server], "either one server or files"),
            ([server, "--plot", lab.directory / "missing/chart.svg"], "there is no directory"),
        ]:
            result = run(lab, "estimate", *words)
            assert result.returncode == 2
            assert expected in result.stderr
    result = run(lab, "estimate", server, "--duration", "1s", "--policy", "noeviction", "--max-cpu", "100", "--json")
    assert json.loads(result.stdout)["policy"] == "allkeys-lru"
