"""A quorum tenant under random pauses, restarts, drains and heavy commands loses no acknowledged write.

usage: soak.py PREDIS [--seconds 600] [--seed 1] [--writers 4] [--base-port 14001]

Three nodes keep a primary and one replica of each partition. While the writers of soak_clients.py run, these faults
follow each other in random order, without a wait for replicas to catch up:

pause               SIGSTOP for 1 to 30 s
staggered_pauses    two or three nodes, one shortly after the other
overlapping_pauses  two or three nodes, each paused before the previous one resumes
restart             SIGTERM, start, wait for /readyz
rolling_restart     the same for every node in turn
drain               `ctl cluster drain`, then `activate`
replace             a new node joins, and an old one leaves
heavy_commands      SORT_RO of a list of two million elements; these overlap with the next fault

The seed determines the faults and their durations, but not how the processes interleave. The last fault may run past
--seconds. Use a release build. Needs only the standard library.
"""

import argparse
import contextlib
import random
import time
from collections.abc import Callable, Iterator

import lab
from loss_lab import (
    MAX_NODES,
    Client,
    Cluster,
    Dataset,
    await_ready,
    check_list,
    check_no_panic,
    counting_failures,
    expect,
    name_of,
    paused,
    process_of,
    restart,
)
from soak_clients import HeavyReader, Writer

MAX_PAUSE_S = 30

# Values of `copy-rate`. At the first, a full sync outlasts the time between two pauses. The second keeps restarts and drains
# short enough for many faults to fit into a run.
SLOW_SYNC = "1mb"
FAST_SYNC = "20mb"


class Soak:
    """Injects faults into a running cluster."""

    def __init__(self, cluster: Cluster, checks: lab.Checks, seed: int, writer_count: int) -> None:
        self.cluster = cluster
        self.checks = checks
        self.random = random.Random(seed)
        self.writers = [Writer(number, cluster.nodes, seed) for number in range(writer_count)]
        self.heavy = HeavyReader(2_000_000)
        self.began = time.monotonic()
        self.faults = 0

    def log(self, message: str) -> None:
        """Prints a line of progress. Its time is in UTC, as in the nodes' logs."""
        acknowledged = sum(writer.acknowledged for writer in self.writers)
        elapsed_s = time.monotonic() - self.began
        print(f"{time.strftime('%H:%M:%S', time.gmtime())} {elapsed_s:4.0f} s {acknowledged:7} writes  {message}", flush=True)

    def set_copy_rate(self, rate: str) -> None:
        """Retries while Raft recovers from the previous fault."""
        lab.until("ctl config set", 60, lambda: self.cluster.ctl("config", "set", "copy-rate", rate), 0.2)

    def pause_length_s(self) -> float:
        """From 1 to 30 s, evenly on a logarithmic scale: most races are near the end of a lease."""
        return float(MAX_PAUSE_S ** self.random.random())

    def several_nodes(self) -> list[lab.Server]:
        """Two or three nodes in random order."""
        return self.random.sample(self.cluster.nodes, self.random.randint(2, 3))

    def pause_node(self, node: lab.Server, seconds: float) -> None:
        """Returns when the node runs again."""
        self.log(f"pause {name_of(node)} for {seconds:.1f} s")
        with paused(node):
            time.sleep(seconds)

    def pause(self) -> None:
        """Pauses one node."""
        self.pause_node(self.random.choice(self.cluster.nodes), self.random.uniform(1, MAX_PAUSE_S))

    def staggered_pauses(self) -> None:
        """Pauses a node before the previous one has had the time to catch up."""
        for node in self.several_nodes():
            self.pause_node(node, self.pause_length_s())
            time.sleep(self.random.uniform(0, 2))

    def overlapping_pauses(self) -> None:
        """Pauses a node while the previous one is still paused, so Raft loses its majority too."""
        previous = contextlib.ExitStack()
        remaining_s = 0.0
        for node in self.several_nodes():
            seconds = self.pause_length_s()
            overlap_s = self.random.uniform(0, min(seconds, remaining_s))
            time.sleep(remaining_s - overlap_s)
            self.log(f"pause {name_of(node)} for {seconds:.1f} s, overlapping by {overlap_s:.1f} s")
            current = contextlib.ExitStack()
            current.enter_context(paused(node))
            time.sleep(overlap_s)
            previous.close()
            previous = current
            remaining_s = seconds - overlap_s
        time.sleep(remaining_s)
        previous.close()

    def restart_node(self, node: lab.Server) -> None:
        """Returns when the node is ready."""
        self.log(f"restart {name_of(node)}")
        restart(self.checks, node)

    def restart(self) -> None:
        """Restarts one node."""
        self.restart_node(self.random.choice(self.cluster.nodes))

    def rolling_restart(self) -> None:
        """Restarts all nodes."""
        for node in self.random.sample(self.cluster.nodes, len(self.cluster.nodes)):
            self.restart_node(node)

    def prepare_move(self) -> None:
        """Partitions move only to nodes that are up, and not quarantined for their earlier faults."""
        lab.until("all nodes are up", 60, lambda: all(node["status"] == "up" for node in self.cluster.status()["nodes"]), 0.1)
        lab.until("ctl cluster activate", 60, lambda: lab.forgive(self.cluster.predis, self.cluster.nodes) is None, 0.2)

    def drain(self) -> None:
        """Moves all partitions off a node, then lets them return."""
        node = self.random.choice(self.cluster.nodes)
        self.log(f"drain {name_of(node)}")
        self.prepare_move()
        self.cluster.ctl("cluster", "drain", name_of(node), "--timeout", "55s")
        self.cluster.ctl("cluster", "activate", name_of(node))

    def replace(self) -> None:
        """Replaces a node by one with an empty data directory. Drains one instead when the ports are used up."""
        nodes = self.cluster.nodes
        number = nodes[-1].number + 1
        if number > MAX_NODES:
            self.drain()
            return
        old = self.random.choice(nodes)
        join = ["--join", ",".join(f"127.0.0.1:{node.grpc}" for node in nodes)]
        new = lab.Server(self.cluster.predis, number, self.cluster.base_port, self.cluster.folder, join, proxy=True)
        self.log(f"replace {name_of(old)} by {name_of(new)}")
        nodes.append(new)
        new.start()
        await_ready(new)
        self.prepare_move()
        lab.ctl(new.predis, new.grpc, "cluster", "leave", name_of(old), "--timeout", "55s")
        expect(self.checks, f"exit status of {name_of(old)} after it left", process_of(old).wait(60), 0)
        nodes.remove(old)

    def heavy_commands(self) -> None:
        """Starts up to three commands that queue for the same partition."""
        for _ in range(self.random.randint(1, 3)):
            node = self.random.choice(self.cluster.nodes)
            self.log(f"{self.heavy.start_command(Client(node.proxy), self.random)} through {name_of(node)}")

    def schedule(self) -> Iterator[tuple[Callable[[], None], str]]:
        """Yields faults, each with its `copy-rate`. Shuffles them again and again, so that even a short run has most."""
        stalls = [self.pause, self.staggered_pauses, self.overlapping_pauses, self.heavy_commands, self.heavy_commands]
        moves = [self.restart, self.rolling_restart, self.drain, self.replace]
        faults = [(fault, SLOW_SYNC) for fault in stalls] + [(fault, FAST_SYNC) for fault in moves]
        while True:
            yield from self.random.sample(faults, len(faults))

    def inject_faults(self, seconds: float) -> None:
        """Stops at the first fault after which a node has exited or a partition is reported as lost."""
        self.began = time.monotonic()
        schedule = self.schedule()
        while time.monotonic() - self.began < seconds:
            fault, copy_rate = next(schedule)
            self.set_copy_rate(copy_rate)
            fault()
            self.faults += 1
            time.sleep(self.random.uniform(0, 4))
            for node in self.cluster.nodes:
                if not node.alive():
                    raise lab.Ended(f"{name_of(node)} has exited: {node.tail(5)}")
            if lost := self.cluster.status()["partitions_lost"]:
                raise lab.Failed(f"{lost} partitions are reported as lost")

    def run(self, seconds: float) -> None:
        """Loads keys, injects faults under load, and reads everything back."""
        client = self.cluster.client()
        client.push_all(self.heavy.KEY, self.heavy.elements, batch=50_000)
        dataset = self.cluster.fill(Dataset(value_bytes=1000))
        for writer in self.writers:
            writer.start()
        with counting_failures(self.checks):
            self.inject_faults(seconds)
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()
        self.heavy.join()

        self.log("wait until all replicas are in sync")
        with counting_failures(self.checks):
            self.set_copy_rate(FAST_SYNC)
            self.cluster.settle()
        self.log("read everything back")
        client = self.cluster.client()
        for writer in self.writers:
            writer.verify(self.checks, client)
        dataset.check(self.checks, client, "keys from before the faults")
        check_list(self.checks, client, self.heavy.KEY, self.heavy.elements)
        expect(self.checks, "wrong replies to heavy commands", self.heavy.wrong, [])
        for command, expected in self.heavy.commands:
            expect(self.checks, f"{command[0]} after the faults", client.call(*command), expected)
        expect(self.checks, "partitions lost", self.cluster.status()["partitions_lost"], 0)

    def summary(self) -> str:
        """What the run has covered."""
        acknowledged = sum(writer.acknowledged for writer in self.writers)
        unacknowledged = sum(writer.unacknowledged for writer in self.writers)
        return (
            f"{self.faults} faults, {acknowledged} writes acknowledged and {unacknowledged} not, "
            f"{self.heavy.correct} heavy commands succeeded and {self.heavy.failed} failed"
        )


def main() -> None:
    """Runs one soak test."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--writers", type=int, default=4)
    parser.add_argument("--base-port", type=int, default=14001)
    args = parser.parse_args()
    checks = lab.Checks("soak")
    with lab.workplace("soak") as folder:
        cluster = Cluster(args.predis, args.base_port, folder, 3, ["--ack", "quorum", "--policy", "noeviction"])
        soak = Soak(cluster, checks, args.seed, args.writers)
        with counting_failures(checks), cluster:
            soak.run(args.seconds)
        check_no_panic(checks, folder)
        checks.finish(f"seed {args.seed}, {soak.summary()}")


if __name__ == "__main__":
    main()
