"""Runs the programs in programs/ for standalone.py and caches.py, and reads their outcomes.

A program gets a server's address in APP_URL and leaves every other setting of its library at the default. It repeats
a job until it is killed, and prints one line for each round: `round ok`, `round error: ...` if the library reported a
failure or the job timed out, or `round wrong: ...` if the library reported success with a wrong result.
"""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import subprocess
from collections.abc import Iterator

import lab
import programs_install
import types_lab
from programs_install import Language, Runtime

SOURCES = pathlib.Path(__file__).resolve().parent / "programs"
GOOD_ROUNDS = 5
OK = "round ok"


@dataclasses.dataclass(frozen=True)
class Program:
    """A source file in programs/, and the packages that it needs."""

    language: Language
    source: str
    packages: tuple[str, ...]
    arguments: tuple[str, ...] = ()
    # If set, the program's worker may exit only after it has logged this text.
    only_exit_cause: str | None = None


@dataclasses.dataclass
class RunningProgram:
    """A program's process and its log."""

    process: subprocess.Popen[bytes]
    log: pathlib.Path
    timeout_s: int

    def rounds(self) -> list[str]:
        """Returns the outcome of each round so far."""
        complete_lines = types_lab.text(self.log).split("\n")[:-1]
        return [line for line in complete_lines if line.startswith("round ")]

    def worker_restarts(self) -> int:
        """Returns how often a supervised worker has exited."""
        return types_lab.text(self.log).splitlines().count("worker exited")

    def await_good_rounds(self, *, skip: int = 0, allow_errors: bool = False) -> None:
        """Waits for GOOD_ROUNDS successes in a row after the first `skip` rounds. A wrong result always fails."""

        def succeeded() -> bool:
            rounds = self.rounds()[skip:]
            for outcome in rounds:
                if outcome != OK and not (allow_errors and outcome.startswith("round error")):
                    raise lab.Ended(f"{outcome:.400}")
            if self.process.poll() is not None:
                raise lab.Ended(f"the program exited: {types_lab.text(self.log)[-400:]}")
            if rounds[-GOOD_ROUNDS:] != [OK] * GOOD_ROUNDS:
                # `until` retries after this error, and reports the last one if it times out.
                raise lab.Failed(types_lab.text(self.log)[-400:])
            return True

        lab.until(f"{GOOD_ROUNDS} good rounds in a row", self.timeout_s, succeeded, 0.1)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the options that both scripts have."""
    cache_home = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
    parser.add_argument(
        "--cache", type=pathlib.Path, default=cache_home / "predis/programs", help="where the libraries are installed"
    )
    parser.add_argument("--on-redis", type=types_lab.existing, metavar="REDIS_SERVER", help="test the programs on Redis instead")
    parser.add_argument("--job-timeout", type=int, default=20, metavar="SECONDS", help="how long a program waits for a job")
    parser.add_argument("--no-skip", action="store_true", help="fail if a program cannot be installed")


class Skips:
    """The programs that could not be run on this machine."""

    def __init__(self, args: argparse.Namespace, checks: lab.Checks) -> None:
        self.is_failure: bool = args.no_skip
        self.checks = checks
        self.names: list[str] = []

    def add(self, name: str, reason: str) -> None:
        """Reports that a program is skipped, and why."""
        self.names.append(name)
        print(f"  {name}: skipped, {reason}", flush=True)
        if self.is_failure:
            self.checks.that(False, f"{name} was skipped")

    def summary(self) -> str:
        """Returns the text for the script's last line."""
        return f"skipped {', '.join(self.names)}" if self.names else "nothing skipped"


def install(args: argparse.Namespace, name: str, program: Program, skips: Skips) -> Runtime | None:
    """Installs a program's packages. Returns None if it has to be skipped."""
    try:
        return programs_install.install(program.language, program.packages, args.cache.resolve() / name)
    except programs_install.Unavailable as error:
        skips.add(name, str(error))
        return None


@contextlib.contextmanager
def start(
    args: argparse.Namespace, program: Program, runtime: Runtime, port: int, folder: pathlib.Path
) -> Iterator[RunningProgram]:
    """Runs a program against a port, and kills it and its workers at the end of the block."""
    environment = os.environ | runtime.environment
    environment |= {
        "APP_URL": f"redis://127.0.0.1:{port}",
        "APP_JOB_TIMEOUT_S": str(args.job_timeout),
        "PYTHONPATH": str(SOURCES),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    command = [*runtime.interpreter, SOURCES / program.source, *program.arguments]
    log = folder / "program.log"
    with types_lab.family(command, log, env=environment, cwd=folder) as process:
        yield RunningProgram(process, log, timeout_s=6 * args.job_timeout)
