"""The clients of test_soak.py. They record what was acknowledged, and verify it at the end."""

import heapq
import random
import time
from collections import Counter, defaultdict
from contextlib import suppress

import redis

from harness.keys import value_of
from lab import Resp, RespError, encode

from .datasets import push_all, read_list, retry, unsorted_elements

# With these, a writer sends at most 200 commands a second.
KEYS_PER_BATCH = 8
BATCH_INTERVAL_S = 0.05

BATCHES_PER_CONNECTION = 20

# Shorter than most pauses, so that a writer leaves a paused node and keeps writing to the others.
REPLY_TIMEOUT_S = 3

# How many counters and lists each writer has.
SHARED_KEYS = 32


class Writer:
    """Sets new keys, increments counters and appends to lists, at any node.

    Every other writer uses the cluster ports and ignores redirects. Those keep writing to the partitions that are available
    while the others wait at a proxy endpoint for one that is not.

    A write that fails or times out may or may not have been executed, and is never repeated.
    """

    def __init__(self, number, cluster, seed):
        self.cluster = cluster
        self.prefix = f"writer-{number}"
        self.uses_proxy = number % 2 == 0
        self.random = random.Random(f"{seed}-{number}")
        self.batches = 0
        self.keys = []
        self.increments_sent = Counter()
        self.counter_replies = defaultdict(list)
        self.elements = defaultdict(list)

    def write_to_any_node(self):
        # The main thread adds and removes nodes.
        node = self.random.choice(self.cluster.copy())
        with suppress(OSError), Resp(node.port if self.uses_proxy else node.cluster_port, REPLY_TIMEOUT_S) as connection:
            for _ in range(BATCHES_PER_CONNECTION):
                time.sleep(BATCH_INTERVAL_S)
                self.write_batch(connection)

    def write_batch(self, connection):
        """Sends one pipeline. Records each reply as it arrives, because the connection may fail before the last."""
        self.batches += 1
        keys = [f"{self.prefix}:{self.batches}:{i}" for i in range(KEYS_PER_BATCH)]
        counter = f"{self.prefix}:counter:{self.batches % SHARED_KEYS}"
        queue = f"{self.prefix}:list:{self.batches % SHARED_KEYS}"
        commands = [["SET", key, value_of(key, 100)] for key in keys] + [["INCR", counter], ["RPUSH", queue, self.batches]]
        self.random.shuffle(commands)

        self.increments_sent[counter] += 1
        connection.send(b"".join(encode(*command) for command in commands))
        for name, key, *_ in commands:
            reply = connection.reply()
            if isinstance(reply, RespError):
                continue
            if name == "SET":
                self.keys.append(key)
            elif name == "INCR":
                self.counter_replies[key].append(reply)
            else:
                self.elements[key].append(str(self.batches))

    def verify(self, client):
        """Checks that every acknowledged write is there, and that none was executed twice."""
        assert self.keys
        for first in range(0, len(self.keys), 2000):
            keys = self.keys[first : first + 2000]
            assert retry(client.mget, keys) == [value_of(key, 100) for key in keys]

        for key, replies in self.counter_replies.items():
            # A lost increment shows as a reply that is given twice, even if later ones make up for it.
            assert replies == sorted(set(replies))
            assert max(replies) <= int(retry(client.get, key)) <= self.increments_sent[key]

        for key, acknowledged in self.elements.items():
            stored = read_list(client, key)
            assert [element for element in stored if element in acknowledged] == acknowledged
            assert len(set(stored)) == len(stored)


class HeavyReader:
    """Sends commands that keep a partition busy for seconds. During a fault they may fail, but never return a wrong reply."""

    def __init__(self, client, pool):
        self.pool = pool
        self.running = []
        self.elements = unsorted_elements(2_000_000)
        self.replies = {
            ("SORT_RO", "big", "ALPHA", "LIMIT", 0, 10): heapq.nsmallest(10, self.elements),
            ("SORT_RO", "big", "ALPHA", "DESC", "LIMIT", 0, 10): heapq.nlargest(10, self.elements),
            ("EVAL_RO", "return #redis.call('SORT_RO', KEYS[1], 'ALPHA', 'LIMIT', 0, 10)", 1, "big"): 10,
        }
        push_all(client, "big", self.elements)

    def start(self, node, command):
        self.running.append(self.pool.submit(self.execute, node.connect(), command))

    def execute(self, client, command):
        assert client.execute_command(*command) == self.replies[command]

    def verify(self, client):
        for future in self.running:
            with suppress(redis.RedisError):
                future.result()
        assert read_list(client, "big") == self.elements
        for command in self.replies:
            self.execute(client, command)
