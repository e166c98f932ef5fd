"""Runs nodes as real processes on loopback."""

import json
import os
import re
import resource
import signal
import subprocess
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from .disks import SmallDisk
from .keys import partition_keys, partition_of
from .ports import reserve_port
from .waiting import wait_until


def address(port):
    return f"127.0.0.1:{port}"


def cpu_time_ns(pid: int) -> int:
    """Returns the CPU time that the live threads of a process have used."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def kill_group(process):
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Process:
    """A command of predis that runs until the test ends. Change `binary`, `flags` or `launcher` between starts as needed.

    A subclass provides `is_ready` for `start`, and `grpc_port` for `ctl`.
    """

    def __init__(self, lab, name, flags, binary=None):
        self.name = name
        self.flags = list(flags)
        self.binary = binary or lab.binary
        # A command that executes the rest of the command line, for example in a cgroup.
        self.launcher = []
        self.log_path = lab.directory / f"{name}.log"
        self.process = None
        lab.cleanup.callback(self.assert_no_panic)
        lab.cleanup.callback(self.kill)

    def command(self):
        return [*self.launcher, self.binary, *self.flags]

    def spawn(self, *flags):
        """Starts the process without waiting for it. `flags` apply to this start only."""
        # The log goes through a pipe, so that `limit_file_size` does not affect it. Python ignores SIGXFSZ, and the child
        # inherits that.
        command = [str(word) for word in [*self.command(), *flags]]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, restore_signals=False)
        with self.log_path.open("a") as log, self.process.stdout:
            self.logger = subprocess.Popen(["cat"], stdin=self.process.stdout, stdout=log)
        return self

    def start(self, *flags):
        return self.spawn(*flags).wait_ready()

    def wait_ready(self):
        return self.wait_while_running(self.is_ready, "is ready")

    def wait_while_running(self, condition, description, **options):
        wait_until(lambda: not self.is_running() or condition(), f"{self.name} {description}", **options)
        assert self.is_running(), f"{self.name} exited with status {self.process.returncode}"
        return self

    def wait_logged(self, text):
        return self.wait_while_running(lambda: text in self.log(), f"has logged {text!r}")

    def wait_exit(self):
        status = self.process.wait(120)
        self.logger.wait()
        return status

    def failed_start(self, *flags):
        """Starts a process that must refuse to run, and returns the last line of its log."""
        assert self.spawn(*flags).wait_exit() != 0
        return self.log().splitlines()[-1]

    def stop(self):
        self.process.terminate()
        assert self.wait_exit() == 0

    def kill(self):
        if self.process:
            self.process.kill()
            self.wait_exit()

    @contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        try:
            # On a busy machine, threads keep serving for a moment after the signal was sent.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def memory_bytes(self, field="VmRSS"):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(rf"{field}:\s*(\d+)", status)[1]) * 1024

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def run(self, *words):
        """Runs another subcommand of the same binary."""
        return subprocess.run([self.binary, *map(str, words)], capture_output=True, text=True, check=False)

    def ctl(self, *words):
        result = self.run("ctl", "--addr", address(self.grpc_port), *words)
        if result.returncode:
            raise ChildProcessError(f"ctl {words} failed: {result.stdout}{result.stderr}")
        return result.stdout

    def ctl_json(self, *words):
        return json.loads(self.ctl(*words, "--json"))

    def log(self):
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def assert_no_panic(self):
        assert "panicked" not in self.log(), f"{self.name} has panicked: see {self.log_path}"

    def limit_file_size(self, size_bytes=resource.RLIM_INFINITY):
        """Makes writes beyond this offset fail in every file, which needs no privileges. Without a size, lifts the limit."""
        resource.prlimit(self.process.pid, resource.RLIMIT_FSIZE, (size_bytes, resource.RLIM_INFINITY))


class Node(Process):
    """One `predis standalone` or `predis server`."""

    def __init__(self, lab, mode, flags, binary=None, directory=None, name=None):
        super().__init__(lab, name or f"n{len(lab.nodes) + 1}", flags, binary)
        self.mode = mode
        self.directory = directory or lab.directory / self.name
        # The redis.conf of a standalone node.
        self.conf = None
        # `port` is for plain clients: the client port in standalone mode, and the proxy endpoint otherwise.
        self.port, self.cluster_port, self.grpc_port, self.metrics_port = (lab.port() for _ in range(4))
        self.client = self.connect()

    def connect(self, **options):
        """Returns another client that never retries, for example with `port=node.cluster_port` or with a login."""
        defaults = {"port": self.port, "decode_responses": True, "socket_timeout": 60, "retry": Retry(NoBackoff(), 0)}
        return redis.Redis("127.0.0.1", **defaults | options)

    @property
    def data_dir(self):
        return self.directory / "dump.predis" if self.mode == "standalone" else self.directory

    def command(self):
        if self.mode == "standalone":
            own = [self.conf] if self.conf else []
            own += ["--dir", self.directory, "--bind", "127.0.0.1", "--port", self.port, "--cluster-listen"]
        else:
            own = ["--data-dir", self.directory, "--proxy-listen", address(self.port), "--listen"]
        common = ["--name", self.name, "--grpc", address(self.grpc_port), "--metrics", address(self.metrics_port)]
        return [*self.launcher, self.binary, self.mode, *own, address(self.cluster_port), *common, *self.flags]

    def spawn(self, *flags):
        self.client.connection_pool.disconnect()
        return super().spawn(*flags)

    def wait_serving(self):
        """Waits until keys can be read, which a node may allow without being ready."""
        return self.wait_while_running(lambda: self.client.exists("any key") == 0, "serves reads")

    def is_ready(self):
        return self.http("/readyz")[0] == 200

    def samples(self, metric):
        """Returns the values of all series of a metric."""
        lines = self.http("/metrics")[1].splitlines()
        return [float(line.split()[-1]) for line in lines if line.startswith((f"{metric} ", f"{metric}{{"))]

    def connect_http(self):
        return HTTPConnection("127.0.0.1", self.metrics_port, timeout=30)

    def http(self, path):
        """Returns the status and the body of a page on the metrics port."""
        with closing(self.connect_http()) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def status(self):
        """Returns the cluster metadata, as soon as Raft has a leader."""
        return wait_until(lambda: self.ctl_json("cluster", "status"), "the status is available")

    def create_user(self, name, *flags):
        """Returns the user's login, as options for `connect`."""
        token = self.log_path.with_name(f"{self.name}-{name}.token")
        self.ctl("users", "create", name, "--token-out", token, *flags)
        login = {"username": name, "password": token.read_text().strip()}
        wait_until(self.connect(**login).ping, f"{name} can log in")
        return login

    def persistence(self, field):
        return self.client.info("persistence")[field]

    def wait_writable(self):
        return self.wait_while_running(lambda: self.client.set("probe", 1), "accepts writes")


class Cluster(list):
    """The nodes of one cluster, in the order in which they joined."""

    def first_running(self):
        """Returns the node that the other methods ask, which must not be paused."""
        return next(node for node in self if node.is_running())

    def status(self):
        return self.first_running().status()

    def member(self, node):
        """Returns a node's entry in the cluster metadata."""
        return next(member for member in self.status()["nodes"] if member["name"] == node.name)

    def primary_of(self, key):
        """Returns the primary of a key of a spread tenant, or None."""
        status = self.status()
        ids = {member["name"]: member["id"] for member in status["nodes"]}
        primary_id = status["partitions"][partition_of(key, status["partition_count"])]["primary"]
        return next((node for node in self if ids[node.name] == primary_id), None)

    def keys_on(self, primary, replica=None):
        """Returns one key for each partition that has this primary and, if one is given, this in-sync replica."""
        primary_id = self.member(primary)["id"]
        replica_id = self.member(replica or primary)["id"]
        partitions = self.status()["partitions"]
        return [
            key
            for key, partition in zip(partition_keys(len(partitions)), partitions, strict=True)
            if partition["primary"] == primary_id and replica_id in partition["in_sync"]
        ]

    def activate(self):
        """Waits until all nodes are up, and ends the quarantine of those that have failed repeatedly."""
        wait_until(lambda: all(member["status"] == "up" for member in self.status()["nodes"]), "all nodes are up")
        wait_until(lambda: [node.ctl("cluster", "activate", node.name) for node in self], "all nodes are active")
        return self

    def wait_for_voters(self):
        """Waits until Raft can survive the loss of a node."""
        wait_until(lambda: self.first_running().ctl("cluster", "status").count(" voter ") >= 2, "three nodes vote")
        return self

    def settle(self):
        """Waits until all partitions are in place, with their replicas in sync."""
        node = self.first_running()
        wait_until(lambda: node.ctl("cluster", "wait") is not None, "the cluster has settled")
        return self

    def wait_replicated(self):
        """Waits until the replicas have every write."""
        self.settle()
        wait_until(lambda: not any(sum(node.samples("predis_replication_lag_entries")) for node in self), "no replica lags")

    def start(self):
        for node in self:
            node.spawn()
        for node in self:
            node.wait_ready()
        return self

    def stop(self):
        for node in self:
            node.process.terminate()
        for node in self:
            assert node.wait_exit() == 0

    def crash(self):
        """Kills all nodes before any can notice the end of another."""
        for node in self:
            node.process.kill()
        for node in self:
            node.wait_exit()


class Lab:
    """Owns the nodes, ports and disks of one test."""

    # The labs that have not been cleaned up, whose logs a failure shows.
    open = []

    def __init__(self, binary, directory):
        self.binary = binary
        self.directory = directory
        self.nodes = []
        self.cleanup = ExitStack()
        Lab.open.append(self)
        self.cleanup.callback(Lab.open.remove, self)

    def port(self):
        return reserve_port(self.cleanup)

    def spawn(self, name, *command, **options):
        """Starts any program, with its output in NAME.log. It is killed with its children when the test ends."""
        with (self.directory / f"{name}.log").open("a") as log:
            defaults = {"cwd": self.directory, "stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            process = subprocess.Popen([str(word) for word in command], process_group=0, **defaults | options)
        self.cleanup.callback(kill_group, process)
        return process

    def small_disk(self, size_mib, name="disk"):
        disk = SmallDisk(self.directory / name, size_mib)
        self.cleanup.callback(disk.unmount)
        return disk

    def node(self, mode, *flags, join=None, **options):
        """Returns a node that has not been started. It joins the node `join`, or else bootstraps a cluster."""
        if join:
            flags = [*flags, "--join", address(join.port if mode == "standalone" else join.grpc_port)]
        elif mode == "server":
            flags = [*flags, "--bootstrap"]
        node = Node(self, mode, flags, **options)
        self.nodes.append(node)
        return node

    def standalone(self, *flags, **options):
        return self.node("standalone", *flags, **options).start()

    def cluster(self, *flags, mode="server", size=3, bootstrap_flags=(), binary=None, first_directory=None):
        """Starts a settled cluster: a sharded one, or with mode="standalone" a primary and its replicas."""
        first = self.node(mode, *flags, *bootstrap_flags, binary=binary, directory=first_directory).spawn()
        # Under quorum, the first node is not ready until it has a replica.
        first.wait_serving()
        others = [self.node(mode, *flags, join=first, binary=binary).start() for _ in range(size - 1)]
        cluster = Cluster([first, *others])
        if size >= 3:
            cluster.wait_for_voters()
        return cluster.settle()
