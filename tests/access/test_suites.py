"""The ACL tests of Redis 7.2 and of redis-py, against standalone mode."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from harness.ports import reserve_port
from harness.tools import REPOSITORY, require_path, require_program

# Each test of Redis's suite that Predis fails, with the reason.
EXPECTED_FAILURES = {
    "ACLs can block all DEBUG subcommands except one": "there is no DEBUG OBJECT",
    "ACLs set can include subcommands, if already full command exists": "there is no MEMORY DOCTOR",
    "ACLs set can exclude subcommands, if already full command exists": "there is no MEMORY DOCTOR",
    "ACL load and save": "as in Redis 8, ACL LOAD keeps the connections of users who remain",
    "ACL load and save with restricted channels": "as in Redis 8, ACL LOAD keeps the connections of users who remain",
}


@pytest.mark.parametrize("unit", ["unit/acl", "unit/acl-v2"])
def test_redis_acl_suite(lab, unit):
    source, tclsh = require_path("REDIS_SOURCE", "a checkout of Redis 7.2"), require_program("tclsh")
    shutil.copytree(source / "tests", lab.directory / "tests")
    server = lab.directory / "src/redis-server"
    server.parent.mkdir()
    # The suite finds the process by these words in its log.
    server.write_text(f'#!/bin/sh\necho " PID: $$ Server initialized"\nexec {lab.binary} standalone "$@"\n')
    server.chmod(0o755)
    # The suite also tries each port plus 10000, which must be a valid one.
    base_port = reserve_port(lab.cleanup, range(40), range(10000, 11000)) + 32
    command = [tclsh, "tests/test_helper.tcl", "--single", unit, "--durable", "--clients", 1, "--timeout", 60]
    command += ["--baseport", base_port, "--portcount", 8]
    lab.spawn("suite", *command, env=os.environ | {"TERM": "dumb"}).wait()
    output = (lab.directory / "suite.log").read_text(errors="replace").split("  The End\n")
    assert len(output) == 2, output[0][-3000:]
    failed = set(re.findall(r"^\[err\]: (.*?)(?: in tests/\S+\.tcl)?$", output[0], re.MULTILINE))
    assert failed <= set(EXPECTED_FAILURES), output[1]
    assert output[0].count("[ok]: ") > 25


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_acl_tests(lab, standalone, protocol):
    source = require_path("REDIS_PY_SOURCE", "a checkout of redis-py")
    outcomes, url = lab.directory / "outcomes", f"redis://127.0.0.1:{standalone.port}/0"
    command = [sys.executable, "-m", "pytest", "tests/test_commands.py", "tests/test_asyncio/test_commands.py", "-q"]
    command += ["-k", "acl or test_auth or kill_filter_by_user", "-m", "not (onlycluster or redismod)", "--tb=short"]
    command += [
        "-p",
        "confined",
        "-p",
        "no:cacheprovider",
        f"--redis-url={url}",
        f"--redis-mod-url={url}",
        f"--protocol={protocol}",
    ]
    variables = {
        "PYTHONPATH": str(REPOSITORY / ".ci/acceptance/suites"),
        "SUITE_PORT": str(standalone.port),
        "SUITE_OUTCOMES": str(outcomes),
    }
    result = subprocess.run(command, cwd=source, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout[-5000:]
    assert sum(not reason for _, reason in map(json.loads, outcomes.read_text().splitlines())) >= 20
