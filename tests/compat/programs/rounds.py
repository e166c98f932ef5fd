"""The protocol between a Python program and running.py: it runs its job in rounds, and prints each outcome."""

import asyncio
import itertools
import os
import subprocess
import sys
import threading
import time
from collections.abc import Awaitable, Callable

URL = os.environ["APP_URL"]
SENTINELS = [("127.0.0.1", int(port)) for port in os.environ["APP_SENTINEL_PORTS"].split()]
JOB_TIMEOUT_S = int(os.environ["APP_JOB_TIMEOUT_S"])
RETRY_DELAY_S = 0.2

# If it is not 0, a round of a job queue consists of this many plain jobs.
BATCH = int(os.environ["APP_BATCH"])

# It keeps the keys of several copies of a program apart.
INSTANCE = os.getpid()


class WrongResult(Exception):
    """The library reported no error, but its result is wrong."""


def expect(what: str, actual: object, expected: object) -> None:
    """Raises WrongResult unless the two values are equal."""
    if actual != expected:
        raise WrongResult(f"{what}: got {actual!r}, expected {expected!r}")


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    """Polls the condition until it holds, and raises TimeoutError after the job timeout."""
    deadline = time.monotonic() + JOB_TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.05)


def start_worker(*arguments: str) -> None:
    """Starts a worker with `python -m`. It has to survive a lost connection, because nothing restarts it."""
    subprocess.Popen([sys.executable, "-m", *arguments])


def supervise_worker(*arguments: str) -> None:
    """Starts a worker with `python -m`, and restarts it when it exits, as a service manager would.

    This is only for workers that also exit when they lose their connection to Redis.
    """

    def supervise() -> None:
        while True:
            subprocess.run([sys.executable, "-m", *arguments], check=False)
            print_line("worker exited")
            time.sleep(RETRY_DELAY_S)

    threading.Thread(target=supervise, daemon=True).start()


def print_line(line: str) -> None:
    """Writes a line with one system call, because the workers write to the same log."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def run(job: Callable[[int], None]) -> None:
    """Calls the job with each round's number until the process is killed."""
    for number in itertools.count(1):
        try:
            job(number)
            print_line("round ok")
        except Exception as error:
            outcome = "wrong" if isinstance(error, WrongResult) else "error"
            print_line(f"round {outcome}: {type(error).__name__}: {' '.join(str(error).split())}")
            time.sleep(RETRY_DELAY_S)


def run_async(job: Callable[[int], Awaitable[None]]) -> None:
    """Like `run`. All rounds share one event loop, so that they share their connections."""
    loop = asyncio.new_event_loop()
    run(lambda number: loop.run_until_complete(job(number)))
