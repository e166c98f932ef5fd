"""Measures the server's CPU time for one job of BullMQ and of Celery, in `predis standalone` and in a peer.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/jobs.py PREDIS VALKEY_SERVER

Each server has an application of its own, with the library's default settings. It adds jobs in batches, executes them, and checks
their results. Both applications run at the same time, so that the machine's noise affects both servers alike.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import asdict, dataclass
from pathlib import Path

import redis  # type: ignore[import-not-found]

from compat.running import OK, Program  # type: ignore[import-not-found]
from harness import Lab, cpu_time_ns, wait_until  # type: ignore[import-not-found]

LIBRARIES = ("bullmq", "celery")
BATCH = 50
POLL_INTERVAL_S = 0.02
ROUND_S = 6


@dataclass
class Row:
    """The medians of one library's rounds, and the range of their ratios."""

    library: str
    predis_us: float
    peer_us: float
    ratio: float
    min: float
    max: float


class Deployment:
    """A server in a session of its own, and an application that uses it."""

    def __init__(self, lab: Lab, library: str, command: list[str]) -> None:
        self.port = lab.port()
        directory = lab.directory / str(self.port)
        directory.mkdir()
        flags = ["--bind", "127.0.0.1", "--port", str(self.port), "--dir", str(directory), "--save", "", "--logfile", "log"]
        self.process = subprocess.Popen([*command, *flags], cwd=directory, stdout=subprocess.DEVNULL, start_new_session=True)
        lab.cleanup.callback(self.process.wait)
        lab.cleanup.callback(self.process.kill)
        with redis.Redis("127.0.0.1", self.port) as client:
            wait_until(lambda: client.exists("any key") == 0, "the server has started")
        self.application = Program(lab, library, f"-{self.port}")
        self.application.spawn(self, batch=BATCH)
        self.application.wait_for_good_rounds()

    def jobs(self) -> int:
        """Returns the number of jobs in the batches that have finished."""
        self.application.assert_undisturbed()
        self.application.assert_running()
        return BATCH * int(self.application.rounds().count(OK))

    def totals(self) -> tuple[int, float]:
        """Waits for the end of a batch, and returns the jobs and the server's microseconds of CPU time until then."""
        before = self.jobs()
        jobs = before + wait_until(lambda: self.jobs() - before, "a batch has finished", interval=POLL_INTERVAL_S)
        return jobs, cpu_time_ns(self.process.pid) / 1000


def measure_round(deployments: list[Deployment]) -> list[float]:
    """Returns each server's microseconds of CPU time for one job."""
    starts = [deployment.totals() for deployment in deployments]
    time.sleep(ROUND_S)
    ends = [deployment.totals() for deployment in deployments]
    return [(end_us - start_us) / (end - start) for (start, start_us), (end, end_us) in zip(starts, ends, strict=True)]


def measure(library: str, predis: Path, peer: Path, rounds: int) -> Row:
    """Measures one library."""
    print(f"measuring {library}", file=sys.stderr)
    with tempfile.TemporaryDirectory() as directory, (lab := Lab(predis, Path(directory))).cleanup:
        deployments = [Deployment(lab, library, [str(predis), "standalone"]), Deployment(lab, library, [str(peer)])]
        samples = [measure_round(deployments) for _ in range(rounds)]
    ratios = [predis_us / peer_us for predis_us, peer_us in samples]
    predis_us, peer_us = map(statistics.median, zip(*samples, strict=True))
    return Row(library, predis_us, peer_us, statistics.median(ratios), min(ratios), max(ratios))


def main() -> None:
    """Prints a table in Markdown, or its rows as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=Path)
    parser.add_argument("valkey_server", type=Path)
    parser.add_argument("--only", choices=LIBRARIES, help="measure one library")
    parser.add_argument("--rounds", type=int, default=5, help=f"the number of rounds of {ROUND_S} s")
    parser.add_argument("--json", action="store_true", help="print JSON instead of a table")
    args = parser.parse_args()
    for path in (args.predis, args.valkey_server):
        if not path.is_file():
            parser.error(f"{path} is not a file")
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    libraries = [args.only] if args.only else LIBRARIES
    rows = [measure(library, args.predis.absolute(), args.valkey_server.absolute(), args.rounds) for library in libraries]
    if args.json:
        print(json.dumps([asdict(row) for row in rows], indent=2))
        return
    print("| library | peer, µs | Predis, µs | ratio | min | max |\n|---|---:|---:|---:|---:|---:|")
    for row in rows:
        print(f"| {row.library} | {row.peer_us:.0f} | {row.predis_us:.0f} | {row.ratio:.2f} | {row.min:.2f} | {row.max:.2f} |")


if __name__ == "__main__":
    main()
