""".ci/run never reports success unless all its steps have passed. A stub of Cargo decides how a step ends."""

import os
import signal
from pathlib import Path

import pytest

from harness import wait_until
from harness.tools import REPOSITORY

pytestmark = pytest.mark.quick

# The simulator's build and the lints record their process ids, and then never end.
CARGO = """#!/bin/sh
case "$1 $2" in
"build --quiet" | "clippy --workspace") echo $$ >"$0.new-$1" && mv "$0.new-$1" "$0.$1" && exec sleep 600 ;;
esac
"""


class Run:
    def __init__(self, lab):
        cargo = lab.directory / "cargo"
        cargo.write_text(CARGO)
        cargo.chmod(0o755)
        environment = {"PATH": f"{lab.directory}:{os.environ['PATH']}", "CARGO_TARGET_DIR": str(lab.directory)}
        # A shell cannot trap a signal that its parent ignores, as under nohup.
        self.process = lab.spawn("ci", "env", "--default-signal", REPOSITORY / ".ci/run", env=os.environ | environment)
        self.log = lab.directory / "ci.log"
        files = [lab.directory / f"cargo.{command}" for command in ("clippy", "build")]
        wait_until(lambda: all(file.exists() for file in files), "both commands have started")
        self.step, self.simulator = (int(file.read_text()) for file in files)

    def assert_failed(self, exit_status, reported_status):
        assert self.process.wait(timeout=60) == exit_status
        *_, step, total = self.log.read_text().splitlines()
        assert step.startswith("FAILED") and step.endswith("clippy")
        assert total.startswith("total") and total.endswith(f"status {reported_status}")
        self.wait_for_commands()

    def wait_for_commands(self):
        wait_until(lambda: not is_running(self.step) and not is_running(self.simulator), "no command is left")


def is_running(pid):
    # A zombie has no executable.
    return Path(f"/proc/{pid}/exe").exists()


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM])
def test_a_signal_fails_the_run_and_ends_its_commands(lab, number):
    run = Run(lab)
    run.process.send_signal(number)
    run.assert_failed(128 + number, 128 + number)


def test_a_signal_without_a_trap_is_not_reported_as_success(lab):
    run = Run(lab)
    run.process.send_signal(signal.SIGALRM)
    run.assert_failed(-signal.SIGALRM, 1)


def test_a_step_that_is_killed_fails_the_run(lab):
    run = Run(lab)
    os.kill(run.step, signal.SIGKILL)
    run.assert_failed(128 + signal.SIGKILL, 128 + signal.SIGKILL)


def test_no_command_outlives_a_run_that_is_killed(lab):
    run = Run(lab)
    run.process.kill()
    run.process.wait()
    run.wait_for_commands()
