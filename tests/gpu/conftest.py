import ctypes
import os
import subprocess

import pytest

from harness.tools import REPOSITORY, require_program


@pytest.fixture(scope="session")
def emulator(tmp_path_factory):
    """The directory of the emulated CUDA driver."""
    require_program(os.environ.get("CXX", "c++"))
    directory = tmp_path_factory.mktemp("emulator")
    subprocess.check_call([REPOSITORY / "kernels/emulator/build.sh", directory])
    return directory


@pytest.fixture
def emulated_driver(emulator, monkeypatch):
    monkeypatch.setenv("LD_LIBRARY_PATH", str(emulator))
    # The loader of this process has already read that variable.
    load = ctypes.CDLL
    monkeypatch.setattr(ctypes, "CDLL", lambda name, **how: load(emulator / name if name == "libcuda.so.1" else name, **how))
