"""Faults follow each other in random order for ten minutes, without a wait for replicas to catch up.

SOAK_SEED determines the faults and their durations, but not how the processes interleave. SOAK_SECONDS changes the length.
"""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from .background import repeating
from .datasets import Strings, assert_kept, retry
from .soak_clients import HeavyReader, Writer

SEED = int(os.environ.get("SOAK_SEED", 1))
SECONDS = int(os.environ.get("SOAK_SECONDS", 600))
MAX_PAUSE_S = 30

# Values of `copy-rate`. At the first, a full sync outlasts the time between two pauses. The second keeps restarts and drains
# short enough for many faults to fit into a run.
SLOW_SYNC = "1mb"
FAST_SYNC = "20mb"


class Faults:
    def __init__(self, lab, cluster, reader):
        self.lab = lab
        self.cluster = cluster
        self.reader = reader
        self.random = random.Random(SEED)

    def schedule(self):
        """Yields faults, each with its `copy-rate`. Shuffles them again and again, so that even a short run has most."""
        stalls = [self.pause, self.staggered_pauses, self.overlapping_pauses, self.heavy_commands, self.heavy_commands]
        moves = [self.restart, self.rolling_restart, self.drain, self.replace]
        faults = [(fault, SLOW_SYNC) for fault in stalls] + [(fault, FAST_SYNC) for fault in moves]
        while True:
            yield from self.random.sample(faults, len(faults))

    def inject(self, seconds):
        deadline = time.monotonic() + seconds
        schedule = self.schedule()
        while time.monotonic() < deadline:
            fault, copy_rate = next(schedule)
            # The nodes' logs use UTC too.
            print(time.strftime("%H:%M:%S", time.gmtime()), fault.__name__)
            self.set_copy_rate(copy_rate)
            fault()
            time.sleep(self.random.uniform(0, 4))
            assert all(node.is_running() for node in self.cluster)
            assert self.cluster.status()["partitions_lost"] == 0
        self.set_copy_rate(FAST_SYNC)

    def set_copy_rate(self, rate):
        retry(self.cluster[0].ctl, "config", "set", "copy-rate", rate)

    def pause_length_s(self):
        """Most races are near the end of a lease, so the scale is logarithmic."""
        return MAX_PAUSE_S ** self.random.random()

    def several_nodes(self):
        return self.random.sample(self.cluster, self.random.randint(2, 3))

    def pause(self):
        with self.random.choice(self.cluster).paused():
            time.sleep(self.random.uniform(1, MAX_PAUSE_S))

    def staggered_pauses(self):
        """Pauses a node before the previous one has had the time to catch up."""
        for node in self.several_nodes():
            with node.paused():
                time.sleep(self.pause_length_s())
            time.sleep(self.random.uniform(0, 2))

    def overlapping_pauses(self):
        """Pauses a node while the previous one is still paused, so Raft loses its majority too."""
        previous = ExitStack()
        remaining_s = 0
        for node in self.several_nodes():
            seconds = self.pause_length_s()
            overlap_s = self.random.uniform(0, min(seconds, remaining_s))
            time.sleep(remaining_s - overlap_s)
            current = ExitStack()
            current.enter_context(node.paused())
            time.sleep(overlap_s)
            previous.close()
            previous = current
            remaining_s = seconds - overlap_s
        time.sleep(remaining_s)
        previous.close()

    def heavy_commands(self):
        """Starts up to three commands that queue for the same partition, and overlap with the next fault."""
        for _ in range(self.random.randint(1, 3)):
            self.reader.start(self.random.choice(self.cluster), self.random.choice(list(self.reader.replies)))

    def restart(self, count=1):
        for node in self.random.sample(self.cluster, count):
            node.stop()
            node.start()

    def rolling_restart(self):
        self.restart(len(self.cluster))

    def drain(self):
        node = self.random.choice(self.cluster)
        self.cluster.activate()
        node.ctl("cluster", "drain", node.name, "--timeout", "90s")
        node.ctl("cluster", "activate", node.name)

    def replace(self):
        old = self.random.choice(self.cluster)
        new = self.lab.node("server", join=self.cluster[-1])
        self.cluster.append(new)
        new.start()
        self.cluster.activate()
        new.ctl("cluster", "leave", old.name, "--timeout", "90s")
        assert old.wait_exit() == 0
        self.cluster.remove(old)


@pytest.mark.slow
@pytest.mark.timeout(SECONDS + 600)
def test_a_quorum_tenant_loses_no_acknowledged_write(lab):
    cluster = lab.cluster("--ack", "quorum", "--policy", "noeviction")
    writers = [Writer(number, cluster, SEED) for number in range(4)]
    with ThreadPoolExecutor() as pool:
        reader = HeavyReader(cluster[0].client, pool)
        strings = Strings(100_000, size=1000).replicate(cluster)
        with repeating(*(writer.write_to_any_node for writer in writers), interval=0.01):
            Faults(lab, cluster, reader).inject(SECONDS)

    cluster.activate().settle()
    client = cluster[0].client
    for writer in writers:
        writer.verify(client)
    reader.verify(client)
    assert_kept(client, strings)
    assert cluster.status()["partitions_lost"] == 0
