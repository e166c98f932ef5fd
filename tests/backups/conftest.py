"""The servers and the data that the tests of backups share."""

import uuid

import pytest

from harness import fill

from .stores import SeaweedFs

SMALL_KEYS = 1000

# The keys with this prefix share a partition, whose file needs three parts of an upload.
LARGE = {"prefix": "{large}", "size": 50_000}
LARGE_KEYS = 400


def start_node(lab, *flags):
    return lab.cluster(*flags, size=1, bootstrap_flags=["--partitions", "8"])[0]


@pytest.fixture(scope="module")
def s3(module_lab):
    return SeaweedFs(module_lab)


@pytest.fixture
def prefix():
    return f"team a/{uuid.uuid4().hex[:8]}"


@pytest.fixture
def source(lab):
    node = start_node(lab)
    fill(node.client, SMALL_KEYS)
    fill(node.client, LARGE_KEYS, **LARGE)
    return node
