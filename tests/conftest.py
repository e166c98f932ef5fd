"""The suite's options and fixtures."""

import os
import subprocess
from pathlib import Path

import pytest

from harness import Lab, builds
from harness.browser import open_page
from harness.peers import Peer
from harness.tools import require_program

pytest_plugins = ["harness.scheduling"]

LOG_LINES = 60

# Why the build of each release has failed, so that no test repeats it.
release_errors = {}


def pytest_addoption(parser):
    parser.addoption("--predis", type=Path, help="the binary to test (default: build it with the profile `fast`)")
    parser.addoption("--old-predis", type=Path, help="the binary that the upgrade tests start from (default: build it once)")


def pytest_sessionstart(session):
    options = session.config.option
    for path in (options.predis, options.old_predis):
        if path and not (path.is_file() and os.access(path, os.X_OK)):
            raise pytest.UsageError(f"{path} is not an executable file")
    if hasattr(session.config, "workerinput"):
        options.predis = Path(session.config.workerinput["predis"])
    elif not options.predis and not options.collectonly:
        try:
            options.predis = builds.current()
        except builds.BuildError as error:
            raise pytest.UsageError(f"{error}; to test an existing binary, pass --predis=PATH") from None


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node):
    """Gives a worker of xdist the binary that the main process has built."""
    node.workerinput["predis"] = str(node.config.option.predis)


# Running first, this delays the start of all workers. So no build counts towards a timeout, or competes with a test.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session):
    if session.config.option.old_predis or session.config.option.collectonly:
        return
    for version in sorted({release_of(item) for item in session.items if item.get_closest_marker("upgrade")}):
        try:
            builds.release(version)
        except builds.BuildError as error:
            release_errors[version] = f'{error}; to avoid this build, pass --old-predis=PATH or -m "not upgrade"'


def release_of(item):
    params = item.callspec.params if hasattr(item, "callspec") else {}
    return params.get("old_predis", builds.PREVIOUS_RELEASE)


@pytest.fixture(scope="session")
def predis(request):
    return request.config.option.predis.resolve()


@pytest.fixture
def old_predis(request, tmp_path_factory):
    """The binary of the previous release, or of each release that the test names with `from_releases`."""
    version = release_of(request.node)
    given = request.config.option.old_predis
    if version in release_errors:
        pytest.fail(release_errors[version], pytrace=False)
    if not given:
        return builds.release(version)
    if hasattr(request, "param"):
        # Two releases print the same number, but their metadata versions differ.
        lab = Lab(given.resolve(), tmp_path_factory.mktemp("release"))
        with lab.cleanup:
            if lab.node("server").start().status()["metadata_version"] != builds.RELEASES[version].metadata_version:
                pytest.skip(f"needs release {version}: omit --old-predis")
    return given.resolve()


@pytest.fixture(scope="session")
def predis_0_1(request):
    path = request.config.option.old_predis
    if not path or not subprocess.check_output([path.resolve(), "--version"], text=True).startswith("predis 0.1."):
        pytest.skip("needs release 0.1 as --old-predis")
    return path.resolve()


def pytest_itemcollected(item):
    if "browser" in item.fixturenames:
        item.add_marker("browser")
    if "old_predis" in item.fixturenames:
        item.add_marker("upgrade")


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
