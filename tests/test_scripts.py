"""Runs the scripts in .ci/acceptance. Each describes itself in its --help."""

import os
import re
import shutil
import sys
import tempfile

import pytest

from compat import libraries
from compat.running import IOREDIS
from harness.tools import CACHE, REPOSITORY, find_program

pytestmark = [pytest.mark.slow, pytest.mark.fixed_ports, pytest.mark.timeout(3600)]

SCRIPTS = [
    "across",
    "applications",
    "bad_input",
    "clients",
    pytest.param("clouds", marks=pytest.mark.root),
    pytest.param("console", marks=pytest.mark.browser),
    "ctl",
    pytest.param("deploy", marks=[pytest.mark.docker, pytest.mark.exclusive]),
    "device",
    "differential",
    "exporters",
    "fuzz",
    pytest.param("hostile", marks=pytest.mark.root),
    pytest.param("incidents", marks=pytest.mark.exclusive),
    "kills",
    "learning",
    "majority",
    "moving",
    "observe",
    "outside",
    "proxy",
    "regions",
    "repeats",
    pytest.param("rollouts", marks=pytest.mark.exclusive),
    "security",
    "stop",
    "suites",
    "transactions",
    pytest.param("upgrade", marks=pytest.mark.upgrade),
    "value_types",
]

NPM_PACKAGES = [
    "bullmq@6.9.14",
    IOREDIS,
    "redis@6.4.0",
    "socket.io@4.8.4",
    "socket.io-client@4.8.4",
    "@socket.io/redis-adapter@8.3.0",
]


def options_of(script, request):
    """Returns a script's options. One whose value is None names something that this machine lacks."""
    redis_cli = ("--redis-cli", find_program("redis-cli"))
    redis_server = ("--redis-server", find_program("redis-server"))
    redis_source = ("--redis-source", os.environ.get("REDIS_SOURCE"))
    match script:
        case "clients":
            return [redis_cli]
        case "proxy":
            return [redis_cli, redis_server]
        case "differential" | "transactions" | "value_types":
            return [redis_server]
        case "fuzz" | "moving":
            peers = ["redis-72-server", "redis-74-server", "redis-server", "valkey-server"]
            return [*(("--redis-server", find_program(peer)) for peer in peers), redis_source]
        case "observe":
            return [("--promtool", find_program("promtool"))]
        case "repeats":
            return [("--clients", CACHE / "repeats")]
        case "suites":
            return [
                ("--redis-server", find_program("redis-72-server") or find_program("redis-server")),
                ("--redis-py-server", find_program("redis-74-server")),
                ("--redis-benchmark", find_program("redis-benchmark")),
                ("--memtier", find_program("memtier_benchmark")),
                ("--compat", os.environ.get("RESP_COMPATIBILITY")),
                ("--redis-py", os.environ.get("REDIS_PY_SOURCE")),
                ("--cache", CACHE / "suites.json"),
                redis_source,
                # Predis has other encodings than Redis, as the manual says.
                ("--ignore-encoding",),
            ]
        case "upgrade":
            return [("--old", request.getfixturevalue("old_predis"))]
    return []


@pytest.fixture(scope="module")
def public_binary(predis):
    """A copy that other users may execute, as bad_input.py does."""
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        yield shutil.copy(predis, f"{directory}/predis")


@pytest.mark.parametrize("script", SCRIPTS)
def test_script(request, public_binary, lab, script):
    options = [word for option in options_of(script, request) if option[-1] for word in option]
    # gRPC's fork support starts threads in a forked child, and they can abort it before it executes the node.
    env = os.environ | {"PYTHONUNBUFFERED": "1", "GRPC_ENABLE_FORK_SUPPORT": "0"}
    if script in ("applications", "transactions") and find_program("npm"):
        env["NODE_PATH"] = str(libraries.install_once(libraries.install_from_npm, NPM_PACKAGES) / "node_modules")
    path = REPOSITORY / f".ci/acceptance/{script}.py"
    status = lab.spawn(script, sys.executable, path, public_binary, *options, env=env).wait()
    output = (lab.directory / f"{script}.log").read_text(errors="replace")
    print(output)
    assert status == 0, "\n".join(line for line in output.splitlines() if "FAILED" in line)
    # A line that ends with a count, such as "0 skipped", names nothing that is missing.
    if skipped := re.findall(r"^\s*(.*(?<!\d )(?<!clients )\bskipped\b.*)", output, re.MULTILINE):
        pytest.skip(f"{script} has no failure, but left parts out: {'; '.join(dict.fromkeys(skipped))}")
