"""A node's resident memory stays close to the size of its keys, whatever the size of the values. `-s` shows the figures."""

import random
import time
from concurrent.futures import ProcessPoolExecutor

import pytest

from types_lab import Client

MIB = 1 << 20
KEY_BYTES = 16
CONNECTIONS = 4


def settled_bytes(node):
    # The node releases free memory twice a second.
    time.sleep(2)
    return node.memory_bytes("RssAnon")


def write_keys(port, numbers, value_sizes):
    rng = random.Random(numbers.start)
    with Client(port) as client:
        for first in range(0, len(numbers), 16):
            batch = numbers[first : first + 16]
            client.all_of(["SET", f"key:{number:012}", b"x" * rng.choice(value_sizes)] for number in batch)


def measure(lab, budget_mib, writes, value_sizes):
    """Fills a new node. Returns the number of its keys, and how much its anonymous memory has grown."""
    node = lab.node("server", "--copies", 1, "--memory", f"{budget_mib}mb").start()
    empty_bytes = settled_bytes(node)
    # With several connections, the node's threads free each other's memory.
    with ProcessPoolExecutor(CONNECTIONS) as pool:
        shares = [range(first, writes, CONNECTIONS) for first in range(CONNECTIONS)]
        for writer in [pool.submit(write_keys, node.cluster_port, share, value_sizes) for share in shares]:
            writer.result()
    grown_bytes = settled_bytes(node) - empty_bytes
    return node.client.dbsize(), grown_bytes


@pytest.mark.parametrize(("value_bytes", "max_overhead"), [(8, 33), (64, 33), (512, 39)])
def test_a_key_takes_few_bytes_beyond_its_name_and_value(lab, value_bytes, max_overhead):
    keys, grown_bytes = measure(lab, budget_mib=8192, writes=1_000_000, value_sizes=[value_bytes])
    overhead = grown_bytes / keys - KEY_BYTES - value_bytes
    print(f"{overhead:.1f} bytes beyond a key with a value of {value_bytes} bytes")
    assert overhead <= max_overhead


@pytest.mark.parametrize(("budget_mib", "value_bytes"), [(16, 8), (16, 64), (16, 3000), (48, 512)])
def test_a_full_node_takes_little_beyond_its_budget(lab, budget_mib, value_bytes):
    capacity = budget_mib * MIB // (value_bytes + 60)
    _, grown_bytes = measure(lab, budget_mib, writes=4 * capacity, value_sizes=[value_bytes])
    beyond_mib = grown_bytes / MIB - budget_mib
    print(f"{beyond_mib:.1f} MiB beyond {budget_mib} MiB of values of {value_bytes} bytes")
    # Most of this is for the shadow caches, the traffic sample and free memory in the allocator.
    assert beyond_mib <= 18


@pytest.mark.parametrize("sizes", [[3600], [4500], [8300], [33_000], range(4400, 4700)], ids=str)
def test_values_just_above_the_size_classes_of_an_allocator_waste_little(lab, sizes):
    mean_bytes = (sizes[0] + sizes[-1]) // 2
    keys, grown_bytes = measure(lab, budget_mib=48, writes=4 * 48 * MIB // mean_bytes, value_sizes=sizes)
    share = keys * (KEY_BYTES + mean_bytes) / grown_bytes
    print(f"{share:.2f} of the memory holds keys and values of {sizes[0]} to {sizes[-1]} bytes")
    # Redis 8.8 reaches 0.86 with values of 4,500 bytes.
    assert share >= 0.78
