"""Data directories of released versions still open. released_data.py writes their archives."""

import shutil

import pytest

from .datasets import assert_everything_kept, read_everything
from .released_data import ARCHIVES, SETUPS, populate


@pytest.fixture(scope="module")
def expected(module_lab):
    node = module_lab.standalone()
    populate(node, database=0)
    populate(node, database=15)
    return read_everything(node)


@pytest.mark.quick
@pytest.mark.parametrize("setup", SETUPS)
@pytest.mark.parametrize("version", sorted(path.name for path in ARCHIVES.iterdir()))
def test_a_node_starts_on_released_data_and_restarts(lab, expected, version, setup):
    node = lab.node(*SETUPS[setup])
    shutil.unpack_archive(ARCHIVES / version / f"{setup}.tar.xz", node.directory)
    for _ in range(2):
        assert_everything_kept(node.start(), expected)
        assert node.client.fcall("answer", 0) == 42
        node.stop()
