"""The binary, its packages and the changelog agree on one version."""

import re
import subprocess

import pytest

from harness.tools import REPOSITORY

pytestmark = pytest.mark.quick


def output(*command):
    return subprocess.check_output(command, text=True, cwd=REPOSITORY).strip()


@pytest.fixture
def version(predis):
    return re.fullmatch(r"predis (?P<number>[\d.]+)(?: \((?P<commit>[0-9a-fA-F]+)\))?", output(predis, "--version"))


def test_info_and_both_version_flags_agree(predis, version, standalone):
    commit = version["commit"] or "00000000"
    # The client would turn a hash that consists of digits into a number.
    standalone.client.set_response_callback("INFO", str)
    lines = standalone.client.info("server").splitlines()
    assert f"predis_version:{version['number']}" in lines
    assert f"redis_git_sha1:{commit}" in lines
    assert f" sha={commit}:0 " in output(predis, "redis-server", "--version")


@pytest.mark.skipif(not (REPOSITORY / ".git").exists(), reason="needs a Git checkout")
def test_a_build_from_a_checkout_names_a_commit_of_it(version):
    assert output("git", "cat-file", "-t", version["commit"]) == "commit"


@pytest.mark.parametrize(
    ("path", "pattern"),
    [
        ("CHANGELOG.md", r"^## \[(.*?)\]"),
        ("deploy/chart/Chart.yaml", r"^version: (.*)"),
        ("deploy/chart/Chart.yaml", r"^appVersion: (.*)"),
        ("deploy/chart/values.yaml", r"image: predis:(.*)"),
        ("kernels/python/pyproject.toml", r'^version = "(.*)"'),
    ],
)
def test_a_file_has_the_version_of_the_binary(version, path, pattern):
    assert re.search(pattern, (REPOSITORY / path).read_text(), re.MULTILINE)[1] == version["number"]
