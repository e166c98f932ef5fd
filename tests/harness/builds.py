"""Builds the binary under test, and those of earlier releases."""

import json
import os
import shutil
import subprocess
import sys
from typing import NamedTuple

import pytest

from .tools import CACHE, REPOSITORY, locked


class Release(NamedTuple):
    commit: str
    metadata_version: int


RELEASES = {
    "0.2.0": Release("39aa0bac1d30ff7cfcf38a586da88c056aa058a6", metadata_version=7),
    "0.2.1": Release("f506533c84deee4355ed4c59d877e383ee5c344d", metadata_version=8),
}
PREVIOUS_RELEASE = "0.2.1"

# The newest metadata version of the working tree.
METADATA_VERSION = 9

# This shortens the build of a release. Without any optimisation, it would be too slow for the tests that allow no failed request.
RELEASE_SETTINGS = ["--release", "--locked", "--config=profile.release.opt-level='z'", "--config=profile.release.codegen-units=1"]


class BuildError(Exception):
    pass


def from_releases(*versions):
    """Returns a decorator that runs a test with each of these releases as `old_predis`."""
    return pytest.mark.parametrize("old_predis", versions, indirect=True)


def build(source, *options):
    """Builds the sources in a directory, with Cargo's progress on standard error. Returns the path of the binary."""
    if not shutil.which("cargo"):
        raise BuildError("cargo is not on the PATH")
    # RUSTFLAGS would replace the flags in .cargo/config.toml.
    environment = {name: value for name, value in os.environ.items() if not name.endswith("RUSTFLAGS")}
    command = ["cargo", "build", "--message-format=json-render-diagnostics", *options]
    result = subprocess.run(command, cwd=source, env=environment, stdout=subprocess.PIPE, text=True)
    if result.returncode:
        raise BuildError(f"cargo build failed in {source}")
    return next(source / path for line in result.stdout.splitlines() if (path := json.loads(line).get("executable")))


def current():
    """Returns the binary of the working tree, which is rebuilt if a source has changed."""
    return build(REPOSITORY, "--profile=fast")


def release(version):
    """Returns the binary of a release. It is built from the repository's history once, and then kept."""
    binary = CACHE / "releases" / version / "predis"
    with locked(f"release-{version}"):
        if not binary.exists():
            print(f"\nbuilding release {version} once, as {binary}", file=sys.stderr, flush=True)
            # The directory survives an interruption, so that the next build continues.
            source = binary.with_name("source")
            export(RELEASES[version].commit, source)
            build(source, *RELEASE_SETTINGS, "--target-dir=target").rename(binary)
            shutil.rmtree(source)
    return binary


def export(commit, directory):
    archive = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, capture_output=True)
    if archive.returncode:
        raise BuildError(f"commit {commit[:7]} is missing: use a full clone, or run `git fetch --unshallow`")
    directory.mkdir(parents=True, exist_ok=True)
    if subprocess.run(["tar", "-x"], cwd=directory, input=archive.stdout).returncode:
        raise BuildError(f"cannot write the sources to {directory}")
