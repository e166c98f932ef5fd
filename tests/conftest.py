"""The suite's options and fixtures."""

from pathlib import Path

import pytest

from harness import Lab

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


@pytest.fixture
def lab(request, predis, tmp_path):
    request.node.lab = Lab(predis, tmp_path)
    with request.node.lab.cleanup:
        yield request.node.lab


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Adds the end of each node's log to the report of a failure."""
    report = yield
    if report.failed and hasattr(item, "lab"):
        for node in item.lab.nodes:
            report.sections.append((str(node.log_path), "\n".join(node.log().splitlines()[-LOG_LINES:])))
    return report
