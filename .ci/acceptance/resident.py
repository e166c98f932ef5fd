"""A node's resident memory stays close to the size of its keys, whatever the size of the values.

usage: resident.py PREDIS [PART ...] [--base-port 13401]

per_key      the bytes that a key takes beyond its name and value, in a node that is far from full
full         the memory that a node takes beyond a full budget, after its keys have been replaced several times
medium       the share of a full node's memory that holds keys and values, for values above 3.5 KiB

All figures are the growth of anonymous memory over that of the empty node. Use a release build. Needs only the standard
library.
"""

import argparse
import concurrent.futures
import dataclasses
import pathlib
import random
import re
import time

import lab
import types_lab
from types_lab import Client, ask

MIB = 1 << 20
KEY_BYTES = 16
CONNECTIONS = 4

# The node releases free memory twice a second.
SETTLE_S = 2

# For each size of a value, the most bytes that a key may take beyond its name and value.
MAX_OVERHEAD_BYTES = {8: 33, 64: 33, 512: 39}

# Most of this is for the shadow caches, the traffic sample and free memory in the allocator.
MAX_BEYOND_BUDGET_BYTES = 18 * MIB

# Redis 8.8 reaches 0.86 with values of 4,500 bytes.
MIN_DATA_SHARE = 0.78


@dataclasses.dataclass
class Usage:
    """The state of a node after it has been filled."""

    keys: int
    grown_bytes: int


def anonymous_bytes(node: lab.Process) -> int:
    """Returns a process's resident memory without the program's code."""
    if node.child is None:
        raise lab.Failed("the node is not running")
    found = re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{node.child.pid}/status").read_text(encoding="ascii"))
    if not found:
        raise lab.Failed("the kernel does not report RssAnon")
    return int(found[1]) * 1024


def write_keys(port: int, numbers: range, value_sizes: range) -> None:
    """Sets one new key for each number."""
    rng = random.Random(numbers.start)
    with Client(port) as client:
        for first in range(0, len(numbers), 16):
            batch = numbers[first : first + 16]
            client.all_of(["SET", f"key:{number:012}", b"x" * rng.choice(value_sizes)] for number in batch)


def fill(args: argparse.Namespace, folder: pathlib.Path, budget_mib: int, writes: int, value_sizes: range) -> Usage:
    """Writes to a new node over several connections, so that its threads free each other's memory."""
    with types_lab.cluster(args, folder, 1, ["--copies", "1", "--memory", f"{budget_mib}mb"]) as (node,):
        time.sleep(SETTLE_S)
        empty_bytes = anonymous_bytes(node)
        with concurrent.futures.ProcessPoolExecutor(CONNECTIONS) as pool:
            shares = [range(first, writes, CONNECTIONS) for first in range(CONNECTIONS)]
            for writer in [pool.submit(write_keys, node.resp, share, value_sizes) for share in shares]:
                writer.result()
        time.sleep(SETTLE_S)
        return Usage(keys=ask(node.resp, "DBSIZE"), grown_bytes=anonymous_bytes(node) - empty_bytes)


def exactly(size_bytes: int) -> range:
    """Returns the range that contains only this size."""
    return range(size_bytes, size_bytes + 1)


def per_key(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """A million keys fit into the budget."""
    for value_bytes, max_overhead in MAX_OVERHEAD_BYTES.items():
        usage = fill(args, folder, 8192, 1_000_000, exactly(value_bytes))
        overhead = usage.grown_bytes / usage.keys - KEY_BYTES - value_bytes
        print(f"per_key: {overhead:.1f} bytes beyond a key with a value of {value_bytes}")
        checks.that(overhead <= max_overhead, f"a key with {value_bytes} bytes takes more than {max_overhead} besides")


def full(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Four times as many keys are written as fit."""
    for budget_mib, value_bytes in ((16, 8), (16, 64), (16, 3000), (48, 512)):
        usage = fill(args, folder, budget_mib, 4 * budget_mib * MIB // (value_bytes + 60), exactly(value_bytes))
        beyond_bytes = usage.grown_bytes - budget_mib * MIB
        print(f"full: {beyond_bytes / MIB:.1f} MiB beyond {budget_mib} MiB of values of {value_bytes} bytes")
        checks.that(beyond_bytes <= MAX_BEYOND_BUDGET_BYTES, f"too much beyond a budget of values of {value_bytes} bytes")


def medium(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """The sizes are just above those that a general allocator offers, and mixed."""
    for sizes in (exactly(3600), exactly(4500), exactly(8300), exactly(33_000), range(4400, 4700)):
        mean_bytes = (sizes[0] + sizes[-1]) // 2
        usage = fill(args, folder, 48, 4 * 48 * MIB // mean_bytes, sizes)
        share = usage.keys * (KEY_BYTES + mean_bytes) / usage.grown_bytes
        print(f"medium: {share:.2f} of the memory holds keys and values of {sizes[0]} to {sizes[-1]} bytes")
        checks.that(share >= MIN_DATA_SHARE, f"values of {sizes[0]} to {sizes[-1]} bytes waste memory")


def main() -> None:
    """Runs the parts."""
    parts = {part.__name__: part for part in (per_key, full, medium)}
    args = types_lab.arguments(types_lab.parser(__doc__, 13401, parts))
    checks = lab.Checks("resident")
    with lab.workplace("resident") as folder:
        for part in args.parts:
            parts[part](args, folder, checks)
    checks.finish()


if __name__ == "__main__":
    main()
