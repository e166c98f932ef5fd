"""Shared by the cases of append_log.py: clusters that keep a log, crashes of all their nodes, and the log's files."""

import argparse
import contextlib
import dataclasses
import enum
import pathlib
from collections.abc import Iterator

import lab
import outside_disk
import types_lab
from loss_lab import TIMEOUT_S, Case, Cluster, await_ready, process_of
from outside_clock import preload

PARTITIONS = 16
MIB = 1 << 20


class Skipped(Exception):
    """The case cannot run on this machine, or with these arguments."""


class Fsync(enum.StrEnum):
    """The values of `appendfsync`."""

    ALWAYS = "always"
    EVERYSEC = "everysec"
    NO = "no"


class Standalone(lab.Server):
    """One `predis standalone` process without snapshots. Its client port takes the place of the proxy endpoint."""

    def start(self) -> None:
        """Starts the process."""
        self.args = [self.predis, "standalone", *self.more, "--save", "", "--dir", str(self.data)]
        self.args += ["--bind", "127.0.0.1", "--port", str(self.proxy)]
        for flag, port in (("--cluster-listen", self.resp), ("--grpc", self.grpc), ("--metrics", self.metrics)):
            self.args += [flag, f"127.0.0.1:{port}"]
        lab.Process.start(self)


def persistence(node: lab.Server) -> dict[str, str]:
    """The fields of one node's INFO persistence."""
    port = node.proxy if isinstance(node, Standalone) else node.resp
    lines = types_lab.ask(port, "INFO", "persistence").decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def compactions(node: lab.Server) -> int:
    """The number of compactions since the node's process started."""
    return int(persistence(node)["aof_rewrites"])


def segments(folder: pathlib.Path) -> list[pathlib.Path]:
    """The log segments anywhere under a folder, oldest first."""
    return sorted(folder.rglob("[0-9]" * 8 + ".log"))


def log_bytes(node: lab.Server) -> int:
    """The size of the segments in a node's data directory."""
    total = 0
    for segment in segments(node.data):
        # A compaction may have deleted it since the listing.
        with contextlib.suppress(FileNotFoundError):
            total += segment.stat().st_size
    return total


class LogCluster(Cluster):
    """A cluster whose log can be controlled, and whose nodes can crash together."""

    def connect(self) -> types_lab.Client:
        """Opens a connection that serves all keys."""
        return types_lab.Client(self.first_running().proxy, TIMEOUT_S)

    def configure(self, name: str, value: str) -> None:
        """Runs CONFIG SET, which must succeed."""
        types_lab.ask(self.first_running().proxy, "CONFIG", "SET", name, value)

    def enable_log(self, fsync: Fsync) -> None:
        """Turns the log on with `predis ctl`, and waits until its promises hold."""
        self.ctl("config", "set", "appendfsync", fsync)
        self.ctl("config", "set", "appendonly", "yes")
        self.await_log()

    def await_log(self) -> None:
        """Waits until every node has its log on, and none is compacting."""

        def is_idle(node: lab.Server) -> bool:
            fields = persistence(node)
            return fields["aof_enabled"] == "1" and fields["aof_rewrite_in_progress"] == fields["aof_rewrite_scheduled"] == "0"

        lab.until("the log is on and not being compacted", TIMEOUT_S, lambda: all(map(is_idle, self.nodes)))

    def compact(self) -> None:
        """Runs BGREWRITEAOF, and waits until every node has deleted its earlier segments."""
        self.await_log()
        earlier = [segment for node in self.nodes for segment in segments(node.data)]
        self.client().retry("BGREWRITEAOF")
        lab.until("the earlier segments are deleted", TIMEOUT_S, lambda: not any(path.exists() for path in earlier))
        self.await_log()

    def kill_all(self) -> None:
        """Sends SIGKILL to all nodes at once."""
        for node in self.nodes:
            if not node.alive():
                raise lab.Ended(f"node {node.number} has exited by itself: {node.tail(5)}")
            process_of(node).kill()
        for node in self.nodes:
            process_of(node).wait()

    def start_all(self) -> None:
        """Starts the nodes that are down. They must become ready without an operator."""
        for node in self.nodes:
            if not node.alive():
                node.start()
        for node in self.nodes:
            await_ready(node)
        self.settle()

    def settle(self) -> None:
        """Also waits until clients are served."""
        super().settle()
        self.client().retry("DBSIZE")

    def crash(self) -> None:
        """Kills all nodes, and starts them again."""
        self.kill_all()
        self.start_all()


def sync_standalone(cluster: LogCluster) -> None:
    """Waits until all earlier writes are on disk. A standalone server has one partition, so its last write covers them."""
    with cluster.connect() as client:
        reply = client.all_of([["SET", "sync", 1], ["DEL", "sync"], ["WAITAOF", 1, 0, 60_000]])[-1]
    if reply != [1, 0]:
        raise lab.Failed(f"WAITAOF replied {reply}")


@dataclasses.dataclass(frozen=True)
class LogCase(Case):
    """What a case of append_log.py is given."""

    args: argparse.Namespace

    def cluster(self, count: int, *flags: str) -> LogCluster:
        """A sharded cluster whose log is still off."""
        return LogCluster(self.predis, self.first_port, self.folder, count, ["--partitions", str(PARTITIONS), *flags])

    def old_cluster(self, count: int) -> LogCluster:
        """A cluster of the release that --old names."""
        if not self.args.old:
            raise Skipped("it needs --old")
        return dataclasses.replace(self, predis=self.args.old).cluster(count)

    @contextlib.contextmanager
    def logging_cluster(self, count: int, fsync: Fsync, *flags: str) -> Iterator[LogCluster]:
        """A running sharded cluster whose log is on."""
        with self.cluster(count, *flags) as cluster:
            cluster.enable_log(fsync)
            yield cluster

    def standalone(self, *arguments: str) -> LogCluster:
        """A standalone server with these arguments of redis-server."""
        cluster = self.cluster(0)
        cluster.nodes.append(Standalone(self.predis, 1, cluster.base_port, self.folder, start=[], more=arguments))
        return cluster

    def faulty_disks(self, cluster: LogCluster) -> list[outside_disk.Disk]:
        """Gives each node a disk that records syncs, and can fail for the log's files. Call it before the nodes start."""
        library = preload(self.folder, "disk", outside_disk.DISK)
        if not library:
            raise Skipped("there is no C compiler")
        return [outside_disk.Disk(node, library, "/append-log/") for node in cluster.nodes]

    def expect_text(self, what: str, text: object, expected: str) -> None:
        """Checks that a reply or an output contains these words."""
        self.checks.that(expected in str(text), f"{what} lacks {expected!r}: {str(text)[-400:]!r}")
