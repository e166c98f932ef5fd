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
