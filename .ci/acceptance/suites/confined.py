"""A plugin for redis-py's tests: keeps them to the server under test, and writes down each outcome at once.

Some of them go to Redis's default port or to other hosts, whatever they are told. These are skipped.
"""

import json
import os
import sys
from typing import Any

import pytest

PORT = int(os.environ["SUITE_PORT"])


def confine(event: str, args: tuple[Any, ...]) -> None:
    """Called before every look-up and connection."""
    if event in ("socket.connect", "socket.getaddrinfo"):
        address = args[1] if event == "socket.connect" else args
        if tuple(address[:2]) != ("127.0.0.1", PORT):
            pytest.skip("needs another server")


def pytest_configure() -> None:
    """Before any test."""
    sys.addaudithook(confine)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """A line with the test's name and why it did not pass."""
    if report.when == "call" or not report.passed:
        crash = getattr(report.longrepr, "reprcrash", None)
        why = f"{os.path.basename(crash.path)}:{crash.lineno}: {crash.message}" if crash else str(report.longrepr)
        with open(os.environ["SUITE_OUTCOMES"], "a", encoding="utf-8") as out:
            print(json.dumps([report.nodeid.partition("::")[2], "" if report.passed else f"{report.when}: {why}"]), file=out)
