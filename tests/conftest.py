"""The suite's options and fixtures."""

import os
import subprocess
from pathlib import Path

import pytest

from harness import Lab
from harness.browser import open_page
from harness.peers import Peer
from harness.tools import require_program

pytest_plugins = ["harness.scheduling"]

LOG_LINES = 60


def pytest_addoption(parser):
    release = Path(__file__).parent.parent / "target/release/predis"
    parser.addoption("--predis", type=Path, default=release, help="the binary to test (default: the release build)")
    parser.addoption("--old-predis", type=Path, help="the binary of the previous release, for the upgrade tests")


def pytest_sessionstart(session):
    path = session.config.getoption("--predis")
    if not path.is_file():
        raise pytest.UsageError(f"{path} does not exist: run `cargo build --release`, or pass --predis=PATH")


@pytest.fixture(scope="session")
def predis(request):
    return request.config.getoption("--predis").resolve()


@pytest.fixture(scope="session")
def old_predis(request):
    path = request.config.getoption("--old-predis")
    if path is None:
        pytest.skip("needs the previous release: pass --old-predis=PATH")
    return path.resolve()


@pytest.fixture(scope="session")
def predis_0_1(old_predis):
    if not subprocess.check_output([old_predis, "--version"], text=True).startswith("predis 0.1."):
        pytest.skip("needs release 0.1 as --old-predis")
    return old_predis


def pytest_itemcollected(item):
    if "browser" in item.fixturenames:
        item.add_marker("browser")


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.skip("needs root")


@pytest.fixture
def lab(predis, tmp_path):
    lab = Lab(predis, tmp_path)
    with lab.cleanup:
        yield lab


@pytest.fixture(scope="module")
def module_lab(request, predis, tmp_path_factory):
    """A lab for a setup that is too slow to repeat for each test of a module."""
    lab = Lab(predis, tmp_path_factory.mktemp(request.path.stem))
    with lab.cleanup:
        yield lab


@pytest.fixture
def standalone(lab):
    """`predis standalone` with default settings."""
    return lab.standalone()


@pytest.fixture
def cluster(lab):
    """A sharded cluster of three nodes with default settings."""
    return lab.cluster()


@pytest.fixture
def peer(lab):
    """Redis, or else Valkey."""
    return Peer(lab)


@pytest.fixture
def browser():
    """A tab of Chromium, as a Playwright page. A script error in it fails the test."""
    with open_page(require_program("chromium")) as page:
        yield page


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Adds the end of each process's log to the report of a failure, even if a fixture has failed."""
    report = yield
    if report.failed:
        for lab in Lab.open:
            for path in sorted(lab.directory.glob("*.log")):
                report.sections.append((str(path), "\n".join(path.read_text(errors="replace").splitlines()[-LOG_LINES:])))
    return report
