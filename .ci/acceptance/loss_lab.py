"""Shared by the tests for data loss: a cluster on free ports, and keys whose values can be read back and compared.

Needs only the standard library.
"""

import contextlib
import dataclasses
import pathlib
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Self

import lab

Json = dict[str, Any]

# A cluster takes this many consecutive ports at each of the offsets of lab.Server.
MAX_NODES = 10
PORT_OFFSETS = (0, 100, 200, 300)

# Generous, because these tests must also pass on a busy machine.
TIMEOUT_S = 90


def is_free(port: int) -> bool:
    """Whether a node could listen on this port."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def free_base_port(first: int) -> int:
    """The lowest base port, from `first` on, at which all ports of a cluster are free."""
    for base in range(first, first + 500, MAX_NODES):
        if all(is_free(base + offset + index) for offset in PORT_OFFSETS for index in range(MAX_NODES)):
            return base
    raise lab.Failed(f"no free ports from {first} on")


def name_of(node: lab.Server) -> str:
    """The node's name in the cluster."""
    return f"node-{node.number}"


def process_of(node: lab.Server) -> subprocess.Popen[bytes]:
    """The process that was last started for a node."""
    process: subprocess.Popen[bytes] | None = node.child
    if process is None:
        raise lab.Ended(f"{name_of(node)} was never started")
    return process


def expect(checks: lab.Checks, what: str, actual: object, expected: object) -> bool:
    """Checks that two values are equal, and shows both if they are not."""
    return bool(checks.that(actual == expected, f"{what}: {actual!r:.300}, expected {expected!r:.300}"))


def holds_for(seconds: float, condition: Callable[[], bool]) -> bool:
    """Whether a condition stays true for this long. Use it to show that something does not happen."""
    end = time.monotonic() + seconds
    while condition():
        if time.monotonic() >= end:
            return True
        time.sleep(0.2)
    return False


@contextlib.contextmanager
def paused(node: lab.Server) -> Iterator[None]:
    """Suspends a node with SIGSTOP for the duration of the block."""
    process_of(node).send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process_of(node).send_signal(signal.SIGCONT)


@contextlib.contextmanager
def counting_failures(checks: lab.Checks) -> Iterator[None]:
    """Counts an error that ends the block as a failed check, so that the next case still runs."""
    try:
        yield
    except (lab.Failed, lab.Ended, OSError, subprocess.TimeoutExpired) as error:
        checks.that(False, f"{type(error).__name__}: {error}")


def check_no_panic(checks: lab.Checks, folder: pathlib.Path) -> None:
    """Checks the logs of all nodes under a folder."""
    for log in sorted(folder.rglob("node-*.log")):
        checks.that("panicked" not in log.read_text(encoding="utf-8", errors="replace"), f"{log}: a node panicked")


@dataclasses.dataclass(frozen=True)
class Client:
    """Sends each command over a new connection, so it outlives restarts of the node."""

    port: int
    # A user and its token; empty for the tenant `default`.
    credentials: tuple[str, ...] = ()

    def connect(self) -> lab.Resp:
        """Opens an authenticated connection."""
        connection = lab.Resp(self.port, TIMEOUT_S)
        if self.credentials and (reply := connection.call("AUTH", *self.credentials)) != "OK":
            connection.close()
            raise lab.Failed(f"AUTH: {reply}")
        return connection

    def call(self, *words: object) -> Any:
        """Sends a command once. An error reply is returned as a lab.RespError."""
        with self.connect() as connection:
            return connection.call(*words)

    def retry(self, *words: object) -> Any:
        """Repeats an idempotent command until its reply is not an error."""

        def attempt() -> list[Any]:
            reply = self.call(*words)
            if isinstance(reply, lab.RespError):
                raise lab.Failed(reply)
            return [reply]

        return lab.until(f"a reply to {words[0]}", TIMEOUT_S, attempt, 0.2)[0]

    def get_all(self, keys: Sequence[str]) -> Iterator[bytes | None]:
        """The values of string keys, in order."""
        for start in range(0, len(keys), 2000):
            yield from self.retry("MGET", *keys[start : start + 2000])

    def push_all(self, key: str, elements: Sequence[bytes], batch: int) -> None:
        """Creates a list, with `batch` elements in each RPUSH."""
        for start in range(0, len(elements), batch):
            reply = self.call("RPUSH", key, *elements[start : start + batch])
            expected = min(start + batch, len(elements))
            if reply != expected:
                raise lab.Failed(f"RPUSH {key}: {reply!r}, expected {expected}")

    def read_list(self, key: str) -> list[bytes]:
        """All elements of a list."""
        elements: list[bytes] = []
        while page := self.retry("LRANGE", key, len(elements), len(elements) + 49_999):
            elements += page
        return elements


def check_list(checks: lab.Checks, client: Client, key: str, elements: list[bytes]) -> None:
    """Checks that a list has exactly these elements."""
    found = client.read_list(key)
    checks.that(found == elements, f"list {key} differs from what was written: {len(found)} of {len(elements)} elements")


def unsorted_elements(count: int) -> list[bytes]:
    """Elements for a list on which SORT is slow."""
    return [b"item-%d" % (number * 7919 % 1_000_003) for number in range(count)]


@dataclasses.dataclass(frozen=True)
class Dataset:
    """String keys in all partitions. Each value names its key, so a value under the wrong key is noticed."""

    count: int = 100_000
    value_bytes: int = 100
    prefix: str = "key"

    def keys(self) -> list[str]:
        """All its keys."""
        return [f"{self.prefix}:{number}" for number in range(self.count)]

    def value(self, key: str) -> bytes:
        """The value that belongs to a key."""
        return key.encode().ljust(self.value_bytes, b".")

    def write(self, client: Client) -> None:
        """Returns once every key is acknowledged."""
        keys = self.keys()
        for start in range(0, len(keys), 2000):
            client.retry("MSET", *(word for key in keys[start : start + 2000] for word in (key, self.value(key))))

    def lost_keys(self, client: Client) -> list[str]:
        """Reads every key, and returns those that are missing or have another value."""
        keys = self.keys()
        return [key for key, value in zip(keys, client.get_all(keys), strict=True) if value != self.value(key)]

    def check(self, checks: lab.Checks, client: Client, when: str) -> None:
        """Checks that every key has its value."""
        lost = self.lost_keys(client)
        checks.that(not lost, f"{when}: {len(lost)} of {self.count} keys are missing or wrong, such as {lost[:3]}")


class Cluster:
    """Nodes with proxy endpoints. As a context manager it starts them, and kills them at the end."""

    def __init__(self, predis: str, first_port: int, folder: pathlib.Path, count: int, flags: Iterable[str] = ()) -> None:
        self.predis = predis
        self.folder = folder
        self.flags = list(flags)
        self.base_port = free_base_port(first_port)
        self.nodes: list[lab.Server] = lab.servers(predis, self.base_port, folder, count, self.flags, proxy=True)

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as cleanup:
            cleanup.enter_context(lab.running(self.nodes))
            for node in self.nodes:
                node.start()
            self.settle()
            self.cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup.close()

    def client(self, credentials: tuple[str, ...] = ()) -> Client:
        """A client of the proxy endpoint of the first running node."""
        return Client(self.first_running().proxy, credentials)

    def first_running(self) -> lab.Server:
        """The node that `client`, `ctl` and `status` use. Do not pause it while calling them."""
        for node in self.nodes:
            if node.alive():
                return node
        raise lab.Ended(f"no node is running: {self.nodes[0].tail(5)}")

    def ctl(self, *words: str) -> str:
        """Runs `predis ctl`, which must exit with status 0, and returns its output."""
        node = self.first_running()
        return str(lab.ctl(node.predis, node.grpc, *words))

    def status(self) -> Json:
        """The cluster metadata. Retries while there is no Raft leader."""
        node = self.first_running()
        return dict(lab.until("ctl cluster status", TIMEOUT_S, lambda: lab.status(node.predis, node.grpc), 0.1))

    def settle(self) -> None:
        """Waits until all nodes are up, the partitions are balanced, and every replica is in sync."""
        lab.await_cluster(self.first_running().predis, self.nodes, TIMEOUT_S)
        lab.until("ctl cluster wait", TIMEOUT_S, lambda: self.ctl("cluster", "wait", "--timeout", "30s"), 0.2)

    def fill(self, dataset: Dataset, credentials: tuple[str, ...] = ()) -> Dataset:
        """Writes a dataset, and waits until the replicas have it."""
        dataset.write(self.client(credentials))
        self.await_replication()
        return dataset

    def await_replication(self) -> None:
        """Waits until no primary has changes that a replica lacks."""

        def is_replicated(node: lab.Server) -> bool:
            lines = lab.http(node.metrics, "/metrics")[1].splitlines()
            return all(float(line.split()[-1]) == 0 for line in lines if line.startswith("predis_replication_lag_entries"))

        self.settle()
        lab.until("the replicas catch up", TIMEOUT_S, lambda: all(map(is_replicated, self.nodes)), 0.1)

    def member(self, node: lab.Server, status: Json | None = None) -> Json:
        """A node's entry in the cluster metadata."""
        members: list[Json] = (status or self.status())["nodes"]
        return next(member for member in members if member["name"] == name_of(node))

    def keys_on(self, primary: lab.Server, replica: lab.Server | None = None) -> list[str]:
        """One key for each partition that has this primary and, if one is given, this replica."""
        status = self.status()
        primary_id = self.member(primary, status)["id"]
        replica_id = self.member(replica or primary, status)["id"]
        return [
            key
            for key, partition in zip(lab.partition_keys(status["partition_count"]), status["partitions"], strict=True)
            if partition["primary"] == primary_id and replica_id in partition["in_sync"]
        ]

    def stop_all(self, checks: lab.Checks) -> None:
        """Sends SIGTERM to all nodes at once. Each must exit with status 0."""
        for node in self.nodes:
            process_of(node).terminate()
        for node in self.nodes:
            expect(checks, f"exit status of {name_of(node)}", process_of(node).wait(TIMEOUT_S), 0)


def partition_of(status: Json, key: str) -> Json:
    """The entry of a key's partition in the cluster metadata."""
    return dict(status["partitions"][lab.key_slot(key) * status["partition_count"] // lab.SLOTS])


def await_ready(node: lab.Server, limit_s: float = TIMEOUT_S) -> None:
    """Waits until /readyz replies 200."""

    def is_ready() -> bool:
        if not node.alive():
            raise lab.Ended(f"{name_of(node)} has exited: {node.tail(5)}")
        return bool(node.ready())

    lab.until(f"/readyz of {name_of(node)}", limit_s, is_ready, 0.1)


def restart(checks: lab.Checks, node: lab.Server, limit_s: float = TIMEOUT_S) -> None:
    """Restarts a node as an orchestrator does: SIGTERM, start, wait for /readyz."""
    exit_status, _ = node.terminate(limit_s)
    expect(checks, f"exit status of {name_of(node)} after SIGTERM", exit_status, 0)
    node.start()
    await_ready(node, limit_s)


@dataclasses.dataclass(frozen=True)
class Case:
    """What a test case is given."""

    predis: str
    first_port: int
    folder: pathlib.Path
    checks: lab.Checks

    def cluster(self, count: int, *flags: str) -> Cluster:
        """A cluster whose nodes all have these flags."""
        return Cluster(self.predis, self.first_port, self.folder, count, flags)

    def expect(self, what: str, actual: object, expected: object) -> bool:
        """Checks that two values are equal."""
        return expect(self.checks, what, actual, expected)


def run_cases(name: str, cases: Iterable[Callable[[Case], None]], base_port: int) -> None:
    """The main program of a script: runs the cases that the command line selects."""

    def run_case(test: Callable[[Case], None], predis: str, first_port: int, folder: pathlib.Path, checks: lab.Checks) -> None:
        with counting_failures(checks):
            test(Case(predis, first_port, folder, checks))

    lab.run_parts(name, {test.__name__: test for test in cases}, base_port, run_case)
