"""Writes data and reads it back. Errors are retried, because a cluster may be recovering, but a wrong value never is."""

from dataclasses import dataclass

import types_lab
from harness import fill, missing_keys, wait_until

# A node converts expiry times between the wall clock and its steady clock, which rounds them.
EXPIRY_TOLERANCE_MS = 20


def retry(call, *arguments):
    """Repeats an idempotent call until it raises no error, and returns its result."""
    return wait_until(lambda: [call(*arguments)], f"{call.__name__} succeeds")[0]


@dataclass(frozen=True)
class Strings:
    count: int
    prefix: str = "key"
    size: int = 100

    def keys(self):
        return [f"{self.prefix}:{i}" for i in range(self.count)]

    def write(self, client):
        retry(fill, client, self.count, self.prefix, self.size)
        return self

    def replicate(self, cluster):
        self.write(cluster[0].client)
        cluster.wait_replicated()
        return self


def assert_kept(client, *datasets):
    for strings in datasets:
        assert retry(missing_keys, client, strings.count, strings.prefix, strings.size) == 0, strings


def unsorted_elements(count):
    """Returns elements for a list on which SORT is slow."""
    return [f"item-{i * 7919 % 1_000_003}" for i in range(count)]


def push_all(client, key, elements, batch=50_000):
    for first in range(0, len(elements), batch):
        assert client.rpush(key, *elements[first : first + batch]) == min(first + batch, len(elements))


def read_list(client, key):
    elements = []
    while page := retry(client.lrange, key, len(elements), len(elements) + 49_999):
        elements += page
    return elements


def read_everything(node):
    """Returns the type, content and expiry time of every key, by database and name."""
    keys = {}
    with types_lab.Client(node.port, 90) as client:
        for database in range(16):
            client.must("SELECT", database)
            for key in client.must("KEYS", "*"):
                keys[database, key] = [*types_lab.content(client, key), types_lab.expiry(client, key)]
    return keys


def is_same(expected, actual):
    """Compares nested replies. Integers as large as a Unix time in milliseconds may differ by the tolerance."""
    if expected == actual:
        return True
    if isinstance(expected, list | tuple) and isinstance(actual, list | tuple):
        return len(expected) == len(actual) and all(map(is_same, expected, actual))
    are_times = isinstance(expected, int) and isinstance(actual, int) and expected > 10**12
    return are_times and abs(expected - actual) <= EXPIRY_TOLERANCE_MS


def assert_everything_kept(node, expected):
    actual = read_everything(node)
    assert actual.keys() == expected.keys()
    different = [key for key in expected if not is_same(expected[key], actual[key])]
    assert not different, {key: types_lab.contrast(expected[key], actual[key]) for key in different}


def create_quorum_tenant(cluster):
    """Creates the tenant `durable`, and returns the login of its user."""
    node = cluster[0]
    if len(cluster) == 1:
        node.ctl("config", "set", "min-in-sync", 1)
    node.ctl("tenants", "create", "durable", "--ack", "quorum")
    return node.create_user("app", "--tenant", "durable")


def full_sync_pages(*nodes):
    """Counts the pages that these nodes have sent in full syncs."""
    return sum(node.samples("predis_replication_pages_total")[0] for node in nodes)
