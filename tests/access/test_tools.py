"""What operators' tools see: `redis-cli` as the image has it, `predis health`, and the fields of INFO that dashboards chart."""

import os
import shutil
import subprocess
import urllib.request

import pytest

from harness import wait_until
from harness.nodes import address
from harness.tools import require_program

from .test_directives import TlsServer


def run(program, *arguments, stdin="", **variables):
    command = [str(word) for word in [program, *arguments]]
    result = subprocess.run(
        command, input=stdin, capture_output=True, text=True, env=os.environ | variables, timeout=60, check=False
    )
    return result.returncode, result.stdout


@pytest.fixture
def redis_cli(lab):
    link = lab.directory / "redis-cli"
    link.symlink_to(lab.binary)
    return link


def test_redis_cli_prints_and_exits_as_that_of_redis(lab, redis_cli):
    real = require_program("redis-cli")
    port = lab.standalone("--requirepass", "secret").port
    login = ["-p", port, "-a", "secret", "--no-auth-warning"]
    assert (
        run(redis_cli, *login, stdin='RPUSH list a "b c" "\\x00\\"" 4 5 6 7 8 9 10\nHSET hash field value\nXADD stream 1 a b\n')[
            0
        ]
        == 0
    )
    lines = [["-p", port, "ping"], ["-p", port, "-e", "ping"], ["-p", port, "-a", "wrong", "ping"], ["-p", lab.port(), "ping"]]
    lines += [["-h", "localhost", "-p", port, "--user", "default", "--pass", "secret", "PING"], [*login, "-n", 1, "dbsize"]]
    commands = ["ping", "get none", "get list", "lrange list 0 -1", "lrange none 0 -1", "xrange stream - +", "hgetall hash"]
    commands += ["llen list", "role", "info cluster", "zincrby none 0 a", "smembers empty"]
    lines += [
        [*login, *flags, *command.split()] for command in commands for flags in ([], ["--no-raw"], ["-3"], ["-3", "--no-raw"])
    ]
    for line in lines:
        assert run(redis_cli, *line) == run(real, *line), line
    assert run(redis_cli, "-p", port, "-x", "echo", stdin="text", REDISCLI_AUTH="secret") == (0, "text\n")
    assert run(redis_cli, *login, "shutdown", "nosave") == (0, "")


def test_redis_cli_verifies_the_server_unless_told_not_to(lab, redis_cli):
    server = TlsServer(lab)
    server.self_sign("other")
    flags = ["-p", server.port, "--tls", "--cert", lab.directory / "ca.crt", "--key", lab.directory / "ca.key"]
    assert run(redis_cli, *flags, "--cacert", lab.directory / "ca.crt", "ping") == (0, "PONG\n")
    assert run(redis_cli, *flags, "--cacert", lab.directory / "other.crt", "ping") == (1, "")
    assert run(redis_cli, *flags, "ping") == (1, "")
    assert run(redis_cli, *flags, "--insecure", "ping") == (0, "PONG\n")


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_health_reports_only_on_the_server_of_its_directory(lab, mode):
    first, second = lab.node(mode).start(), lab.node(mode)
    variables = {"PREDIS_METRICS": address(first.metrics_port)} if mode == "server" else {}

    def is_healthy(directory):
        return run(lab.binary, "health", "--data-dir", directory, **variables)[0] == 0

    assert is_healthy(first.directory)
    first.stop()
    second.metrics_port = first.metrics_port
    second.start()
    assert is_healthy(second.directory)
    assert not is_healthy(first.directory)

    variables = {"PREDIS_METRICS": address(second.metrics_port)}
    shutil.rmtree(first.directory)
    assert not is_healthy(first.directory)
    first.directory.mkdir()
    assert not is_healthy(first.directory)
    assert run(lab.binary, "health", "--metrics", address(second.metrics_port)) == (0, "ready\n")


def test_the_peak_stays_and_the_fragmentation_ratio_is_plausible(standalone):
    client = standalone.client
    client.mset({f"key:{number}": "x" * 100_000 for number in range(1000)})
    full = client.info("memory")
    assert 100e6 < full["used_memory"] == full["used_memory_peak"] < full["total_system_memory"]
    assert 0.8 < full["mem_fragmentation_ratio"] < 4
    client.delete(*client.keys())
    client.save()
    info = client.info()
    assert (info["used_memory_peak"], info["used_memory_peak_perc"]) == (full["used_memory_peak"], "0.00%")
    assert (info["rdb_saves"], info["rdb_current_bgsave_time_sec"]) == (1, -1)


def test_redis_exporter_has_the_metrics_of_the_usual_dashboards(lab, standalone):
    program, port = require_program("redis_exporter", "prometheus-redis-exporter"), lab.port()
    lab.spawn(
        "exporter",
        program,
        "-redis.addr",
        address(standalone.port),
        "-web.listen-address",
        address(port),
        "-include-system-metrics",
    )
    standalone.client.set("key", 1)
    page = wait_until(lambda: urllib.request.urlopen(f"http://{address(port)}/metrics").read().decode(), "the exporter replies")
    names = {line.split()[2] for line in page.splitlines() if line.startswith("# TYPE redis_")}
    wanted = "memory_used_bytes memory_used_peak_bytes memory_used_rss_bytes memory_max_bytes mem_fragmentation_ratio db_keys"
    wanted += " total_system_memory_bytes connected_clients commands_total keyspace_hits_total rdb_last_bgsave_duration_sec"
    assert {f"redis_{name}" for name in wanted.split()} <= names
