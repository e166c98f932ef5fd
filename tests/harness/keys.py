"""Writes keys whose values follow from their names, and checks them."""

import hashlib
import itertools

from redis.crc import REDIS_CLUSTER_HASH_SLOTS, key_slot

BATCH = 200


def value_of(key, size):
    """Returns a value that compresses poorly, so that its size on disk is predictable in any file format."""
    return hashlib.shake_128(key.encode()).hexdigest(size // 2)


def batches(count, prefix):
    return ([f"{prefix}:{i}" for i in range(first, min(first + BATCH, count))] for first in range(0, count, BATCH))


def fill(client, count, prefix="key", size=100):
    for keys in batches(count, prefix):
        client.mset({key: value_of(key, size) for key in keys})


def missing_keys(client, count, prefix="key", size=100):
    """Counts the keys of `fill` that are absent or have another value."""
    return sum(
        value != value_of(key, size)
        for keys in batches(count, prefix)
        for key, value in zip(keys, client.mget(keys), strict=True)
    )


def partition_of(key, partition_count):
    return key_slot(key.encode()) * partition_count // REDIS_CLUSTER_HASH_SLOTS


def partition_keys(partition_count):
    """Returns one key for each partition, in order."""
    found = {}
    for key in (f"probe:{i}" for i in itertools.count()):
        found.setdefault(partition_of(key, partition_count), key)
        if len(found) == partition_count:
            return [found[partition] for partition in range(partition_count)]
