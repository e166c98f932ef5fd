"""Finds the programs and the data that some tests need, and skips a test that lacks one."""

import fcntl
import os
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).resolve().parents[2]

# Libraries that tests install are kept here between runs.
CACHE = Path(os.environ.get("PREDIS_TEST_CACHE") or REPOSITORY / "target/tests").resolve()


@contextmanager
def locked(name, mode=fcntl.LOCK_EX):
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as file:
        fcntl.flock(file, mode)
        yield


def variable_of(program):
    return program.upper().replace("-", "_")


def find_program(name):
    """Returns the program that a variable such as REDIS_SERVER names, or else the one on the PATH, or None."""
    return shutil.which(os.environ.get(variable_of(name)) or name)


def require_program(*names):
    """Returns the first of these programs that exists."""
    for name in names:
        if path := find_program(name):
            return path
    pytest.skip(f"needs {' or '.join(names)}: put it on the PATH, or set {variable_of(names[0])}")


def require_path(variable, description):
    if not os.environ.get(variable):
        pytest.skip(f"needs {description}: set {variable}")
    return Path(os.environ[variable]).resolve(strict=True)
