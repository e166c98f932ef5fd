"""Large values and lookups by id in clusters, in host memory and on emulated GPUs."""

import importlib.util
import os
import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import numpy as np
import pytest

import predis_local
from harness import Cluster, wait_until
from harness.tools import REPOSITORY, require_program

from .local import PACKAGE, local_node, socket_of

# The emulator shares device memory by opening the node's file descriptors.
pytestmark = [pytest.mark.root, pytest.mark.usefixtures("emulated_driver")]

MIB = 1 << 20
DEVICE = ["--device", "cuda:0", "--device-memory", "640mb"]
RELEASE_0_1 = "39073d8"


@pytest.fixture(scope="module")
def on_gpu():
    """Copies an array to the GPU. The module with this class has the name of our package, so `import` cannot find it."""
    spec = importlib.util.spec_from_file_location("tensors", PACKAGE / "tests/gpu.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.Tensor


def quorum_cluster(lab, flags):
    first = local_node(lab, *flags, "--partitions", 16, "--round-trip-ms", 200, "--ack", "quorum")
    cluster = Cluster([first, *(local_node(lab, *flags, join=first) for _ in range(2))]).start()
    return cluster.wait_for_voters().settle()


def device_total(nodes, field):
    return sum(node.client.info("device").get(field, 0) for node in nodes)


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], DEVICE], ids=["host", "device"])
def test_large_values_survive_a_failover_a_sync_a_restore_and_a_restart(lab, on_gpu, flags):
    rng = random.Random(1)
    values = {f"block:{number}": rng.randbytes(32 * MIB if number % 4 == 0 else 2 * MIB + number) for number in range(16)}
    keys = list(values)

    def verify(nodes):
        for node in nodes:
            with predis_local.Client(socket_of(node)) as cache:
                found = {key: bytearray(len(values[key])) for key in keys}
                cache.lookup_into(keys, list(found.values()))
                assert not [key for key in keys if found[key] != values[key]]
                assert cache.contains([*keys, "none"]).sum() == len(keys)
        assert not [key for key in keys if nodes[0].client.get(key) != values[key]]
        if flags:
            total_bytes = sum(map(len, values.values()))
            wait_until(lambda: device_total(nodes, "tier_bytes_device") == 2 * total_bytes, "both replicas are on devices")

    first, second, third = cluster = quorum_cluster(lab, flags)
    for key in keys[:8]:
        first.client.set(key, values[key])
    with predis_local.Client(socket_of(second)) as cache:
        cache.put(keys[8:], [on_gpu(np.frombuffer(values[key], np.uint8)) for key in keys[8:]])
    verify(cluster)

    survivors = {cluster.member(node)["id"] for node in (second, third)}
    first.kill()
    wait_until(
        lambda: all(set(partition["in_sync"]) == survivors for partition in cluster.status()["partitions"]),
        "the lost replicas are replaced",
    )
    verify([second, third])
    first.start()
    verify(cluster.activate().settle())

    first.ctl("backup", "create", "--to", lab.directory / "backup")
    first.client.flushall()
    wait_until(lambda: device_total(cluster, "device_used_bytes") == 0, "the devices are empty")
    first.ctl("backup", "restore", "--from", lab.directory / "backup")
    verify(cluster)

    for node in cluster:
        node.stop()
    verify(cluster.start().activate().settle())


def test_the_largest_value_bypasses_host_memory_and_blocks_no_reader(lab, on_gpu):
    value = np.frombuffer(random.Random(1).randbytes(16 * MIB + 1) * 16, np.uint8)[: 256 * MIB]
    source = on_gpu(value)
    target = on_gpu(np.zeros_like(value))
    node = local_node(lab, *DEVICE, "--partitions", 16, "--round-trip-ms", 200).start()
    node.client.set("small", b"v" * 100)
    with predis_local.Client(socket_of(node)) as cache, ThreadPoolExecutor() as pool:
        cache.lookup_into(["none"], [target])
        # The emulated device is shared memory, which this does not count.
        before = node.memory_bytes("RssAnon")

        def put_and_look_up():
            cache.put(["large"], [source])
            cache.lookup_into(["large"], [target])

        transfer = pool.submit(put_and_look_up)
        reads = 0
        while not transfer.done():
            assert node.client.get("small") == b"v" * 100
            assert node.memory_bytes("RssAnon") - before < 32 * MIB
            reads += 1
        transfer.result()
        assert np.array_equal(target.numpy(), value)
    # Two transfers take 32 steps. A read that had to wait for a whole transfer would be one of a few.
    assert reads >= 16
    assert device_total([node], "tier_bytes_device") == len(value) + 100
    assert np.array_equal(np.frombuffer(node.client.get("large"), np.uint8), value)


def test_every_node_returns_every_row_and_a_failover_causes_no_miss(lab, on_gpu):
    rng = np.random.default_rng(1)
    table = rng.standard_normal((20_000, 32), np.float32)

    def verify(cache, to_tensor):
        ids = rng.integers(-1000, len(table) + 1000, size=4096)
        stored = (ids >= 0) & (ids < len(table))
        rows, missing = map(np.asarray, cache.lookup_ids("item:", to_tensor(ids), 32, np.float32))
        assert np.array_equal(missing, ~stored)
        assert np.array_equal(rows[stored], table[ids[stored]])
        assert not rows[~stored].any()
        assert np.array_equal(cache.contains_ids("item:", to_tensor(ids)), stored)

    cluster = quorum_cluster(lab, DEVICE)
    with predis_local.Client(socket_of(cluster[0])) as cache:
        cache.put_ids("item:", on_gpu(np.arange(len(table))), on_gpu(table), ttl=3600)
    for node in cluster:
        for host in (False, True):
            with predis_local.Client(socket_of(node), host=host) as cache:
                verify(cache, on_gpu)
                verify(cache, np.asarray)

    with predis_local.Client(socket_of(cluster[1])) as cache:
        cluster[2].kill()
        deadline = time.monotonic() + 15
        while time.monotonic() < deadline:
            with suppress(predis_local.Error):
                verify(cache, on_gpu)
        verify(cache, on_gpu)


@pytest.mark.parametrize("package", ["current", "released"])
def test_the_tests_and_examples_of_release_0_1_still_run(predis, tmp_path, package):
    archive = tmp_path / "release.tar"
    if subprocess.call([require_program("git"), "archive", "--output", archive, RELEASE_0_1, "kernels/python"], cwd=REPOSITORY):
        pytest.skip(f"needs a checkout with the commit {RELEASE_0_1}")
    subprocess.check_call(["tar", "-xf", archive], cwd=tmp_path)
    released = tmp_path / "kernels/python"
    # These two tests assert limits that have been raised: 1 MiB on the device, and rows of 8 MiB.
    for name, old, new in [
        ("test_lookup.py", '"device_keys") == 2', '"device_keys") == 4'),
        ("test_ring.py", "(0, 8 * MIB + 1)", "(0, 10 * MIB + 1)"),
    ]:
        test = released / "tests" / name
        test.write_text(test.read_text().replace(old, new))
    variables = {"PREDIS_TESTED": str(predis), "PYTHONPATH": str(PACKAGE if package == "current" else released)}
    command = [sys.executable, "-m", "unittest", "test_lookup", "test_ring"]
    subprocess.check_call(command, cwd=released / "tests", env=os.environ | variables)
