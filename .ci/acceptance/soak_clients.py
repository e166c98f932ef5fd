"""The clients of soak.py. They record what was acknowledged, and verify it at the end."""

import collections
import heapq
import random
import threading
import time

import lab
from loss_lab import Client, Dataset, unsorted_elements

# With these, a writer sends at most 200 commands a second.
KEYS_PER_BATCH = 8
BATCH_INTERVAL_S = 0.05

BATCHES_PER_CONNECTION = 20

# Shorter than most pauses, so that a writer leaves a paused node and keeps writing to the others.
REPLY_TIMEOUT_S = 3

# How many counters and lists each writer has.
SHARED_KEYS = 32


class Writer(threading.Thread):
    """Sets new keys, increments counters and appends to lists, at any node.

    Every other writer uses the nodes' own ports and ignores redirects. Those keep writing to the partitions that are available
    while the others wait at a proxy endpoint for one that is not.

    A write that fails or times out may or may not have been executed, and is never repeated.
    """

    def __init__(self, number: int, nodes: list[lab.Server], seed: int) -> None:
        super().__init__(daemon=True)
        # Shared with the main thread, which adds and removes nodes.
        self.nodes = nodes
        self.prefix = f"writer-{number}"
        self.uses_proxy = number % 2 == 0
        self.values = Dataset(prefix=self.prefix)
        self.random = random.Random(f"{seed}-{number}")
        self.stopping = threading.Event()
        self.batches = 0
        self.acknowledged = 0
        self.unacknowledged = 0
        self.keys: list[str] = []
        self.increments_sent: collections.Counter[str] = collections.Counter()
        self.counter_replies: dict[str, list[int]] = collections.defaultdict(list)
        self.elements: dict[str, list[bytes]] = collections.defaultdict(list)
        self.has_finished = False

    def run(self) -> None:
        """Writes until `stopping` is set."""
        while not self.stopping.is_set():
            try:
                node = self.random.choice(self.nodes.copy())
                with lab.Resp(node.proxy if self.uses_proxy else node.resp, REPLY_TIMEOUT_S) as connection:
                    for _ in range(BATCHES_PER_CONNECTION):
                        time.sleep(BATCH_INTERVAL_S)
                        self.write_batch(connection)
            except OSError:
                self.stopping.wait(0.1)
        self.has_finished = True

    def write_batch(self, connection: lab.Resp) -> None:
        """Sends one pipeline. Records each reply as it arrives, because the connection may fail before the last."""
        self.batches += 1
        keys = [f"{self.prefix}:{self.batches}:{index}" for index in range(KEYS_PER_BATCH)]
        counter = f"{self.prefix}:counter:{self.batches % SHARED_KEYS}"
        queue = f"{self.prefix}:list:{self.batches % SHARED_KEYS}"
        element = b"%d" % self.batches
        commands: list[tuple[str, str, *tuple[bytes, ...]]] = [("SET", key, self.values.value(key)) for key in keys]
        commands += [("INCR", counter), ("RPUSH", queue, element)]
        self.random.shuffle(commands)

        self.increments_sent[counter] += 1
        self.unacknowledged += len(commands)
        connection.send(b"".join(lab.encode(*command) for command in commands))
        for name, key, *_ in commands:
            reply = connection.reply()
            if isinstance(reply, lab.RespError):
                self.unacknowledged -= reply.startswith("MOVED")
                continue
            self.unacknowledged -= 1
            self.acknowledged += 1
            if name == "SET":
                self.keys.append(key)
            elif name == "INCR":
                self.counter_replies[key].append(reply)
            else:
                self.elements[key].append(element)

    def verify(self, checks: lab.Checks, client: Client) -> None:
        """Checks that every acknowledged write is there, and that none was executed twice. Call it after `join`."""
        checks.that(self.has_finished and self.keys, f"{self.prefix} has crashed, or nothing was acknowledged")
        found = zip(self.keys, client.get_all(self.keys), strict=True)
        lost = [key for key, value in found if value != self.values.value(key)]
        checks.that(not lost, f"{len(lost)} of {len(self.keys)} acknowledged keys are missing or wrong, such as {lost[:3]}")

        for key, replies in self.counter_replies.items():
            # A lost increment shows as a reply that is given twice, even if later ones make up for it.
            checks.that(replies == sorted(set(replies)), f"{key} went backwards")
            value = int(client.retry("GET", key) or 0)
            sent = self.increments_sent[key]
            checks.that(max(replies) <= value <= sent, f"{key} is {value}; {max(replies)} was acknowledged, {sent} sent")

        for key, elements in self.elements.items():
            stored = client.read_list(key)
            acknowledged = set(elements)
            kept = [element for element in stored if element in acknowledged]
            checks.that(kept == elements, f"{key} has {len(kept)} of {len(elements)} acknowledged elements, or another order")
            checks.that(len(set(stored)) == len(stored), f"{key} has an element twice")


class HeavyReader:
    """Sends commands that keep a partition busy for seconds. During a fault they may fail, but never return a wrong reply."""

    KEY = "big"

    def __init__(self, length: int) -> None:
        self.elements = unsorted_elements(length)
        self.commands: list[tuple[tuple[object, ...], object]] = [
            (("SORT_RO", self.KEY, "ALPHA", "LIMIT", 0, 10), heapq.nsmallest(10, self.elements)),
            (("SORT_RO", self.KEY, "ALPHA", "DESC", "LIMIT", 0, 10), heapq.nlargest(10, self.elements)),
            (("EVAL_RO", "return #redis.call('SORT_RO', KEYS[1], 'ALPHA', 'LIMIT', 0, 10)", 1, self.KEY), 10),
        ]
        self.threads: list[threading.Thread] = []
        self.correct = 0
        self.failed = 0
        self.wrong: list[str] = []

    def start_command(self, client: Client, choice: random.Random) -> str:
        """Sends one command in the background, and returns its name."""
        command, expected = choice.choice(self.commands)
        thread = threading.Thread(target=self.execute, args=(client, command, expected), daemon=True)
        self.threads.append(thread)
        thread.start()
        return str(command[0])

    def execute(self, client: Client, command: tuple[object, ...], expected: object) -> None:
        """Sends a command and records its outcome."""
        try:
            reply = client.call(*command)
        except OSError:
            self.failed += 1
            return
        if isinstance(reply, lab.RespError):
            self.failed += 1
        elif reply == expected:
            self.correct += 1
        else:
            self.wrong.append(f"{command[0]}: {reply!r:.100}")

    def join(self) -> None:
        """Waits for the commands that are still running."""
        for thread in self.threads:
            thread.join()
