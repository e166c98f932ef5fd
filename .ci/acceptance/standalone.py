"""Job queues and other programs for one Redis, with their default settings, on `predis standalone` with its defaults.

usage: standalone.py PREDIS [PROGRAM ...] [--scenario NAME ...] [--cache DIRECTORY] [--on-redis REDIS_SERVER]

Each program runs in each scenario, on new servers. All but the first have three nodes, and one is killed mid-job:

one-node        One node, and no failure.
replica-killed  The clients use the primary. A replica is killed, which they must not notice.
via-replica-1   The clients use the first replica, and the primary is killed.
via-replica-2   The same with the second replica. The report says whether the clients' node took over, or the other.
via-primary     The clients use the primary. It is killed, and restarted once another node has taken over.

Replication is asynchronous, so the rounds that overlap a primary's death may fail in any way. After that, the same
processes must succeed again, no result may be wrong, and a key that was replicated before the kill must still exist.
The workers of RQ and arq are restarted when they exit, as they need to be with Redis. So is Celery's, but only after
one crash that also happens with Redis. No other process is restarted.

The part `ordering` checks the order between two connections on which Celery relies.

With --on-redis, one-node and via-primary run on a Redis with an append-only file, which tests the programs themselves.

The nodes get `--bind 127.0.0.1`, so that a test opens no port to the network. The libraries are installed
from PyPI, npm and, for Ruby and PHP, Debian (run `apt-get update` first). A program that
cannot be installed is skipped with the reason.
"""

import argparse
import contextlib
import dataclasses
import enum
import json
import pathlib
import re
import shutil
import time
from collections.abc import Callable, Iterator

import lab
import programs_lab
import types_lab
from programs_install import Language, Runtime
from programs_lab import Program

# Celery 5.7 sometimes crashes with this message when it loses its connection during a task. Any other exit would mean
# that it has received an error reply that it does not know.
CELERY_RECONNECT_BUG = "Unrecoverable error: AttributeError(\"'NoneType' object has no attribute 'hostname'\")"
PROGRAMS = {
    "celery": Program(Language.PYTHON, "celery_app.py", ("celery[redis]",), only_exit_cause=CELERY_RECONNECT_BUG),
    "rq": Program(Language.PYTHON, "rq_app.py", ("rq",)),
    "arq": Program(Language.PYTHON, "arq_app.py", ("arq",)),
    "dramatiq": Program(Language.PYTHON, "dramatiq_app.py", ("dramatiq[redis]",)),
    "bullmq": Program(Language.NODE, "bullmq_app.js", ("bullmq", "ioredis")),
    "bull": Program(Language.NODE, "bull_app.js", ("bull",)),
    "sidekiq": Program(Language.RUBY, "sidekiq_app.rb", ("ruby-sidekiq",)),
    "channels": Program(Language.PYTHON, "channels_app.py", ("channels_redis",)),
    "symfony": Program(Language.PHP, "symfony_app.php", ("php-symfony-cache", "php-cli", "php-redis")),
}
ORDERING = "ordering"
ORDERING_ROUNDS = 2000
BENCHMARK = "redis-benchmark"
BENCHMARK_DEFAULT_REQUESTS = 100_000
BENCHMARK_TIMEOUT_S = 900
SERVER_TIMEOUT_S = 60
# The programs use only database 0, so they cannot touch a key in this one.
MARKER_DATABASE = 9


class Scenario(enum.StrEnum):
    """Where the clients connect, and which node is killed."""

    ONE_NODE = "one-node"
    REPLICA_KILLED = "replica-killed"
    VIA_REPLICA_1 = "via-replica-1"
    VIA_REPLICA_2 = "via-replica-2"
    VIA_PRIMARY = "via-primary"

    @property
    def kills_primary(self) -> bool:
        """Whether clients may see errors."""
        return self not in (Scenario.ONE_NODE, Scenario.REPLICA_KILLED)


@dataclasses.dataclass(frozen=True)
class Deployment:
    """The servers of a scenario, as the clients see them."""

    port: int
    # Kills a node, waits until the others have dropped it and the port accepts writes, and says who serves the port now.
    kill: Callable[[], str] | None


class Node(lab.Process):
    """One `predis standalone` process."""

    def __init__(self, predis: str, port: int, folder: pathlib.Path, join: "Node | None") -> None:
        self.port = port
        self.directory = folder / f"data-{port}"
        arguments = ["standalone", "--bind", "127.0.0.1", "--port", port, "--dir", self.directory]
        if join:
            arguments += ["--join", f"127.0.0.1:{join.port}"]
        super().__init__(predis, arguments, folder / f"node-{port}.log")

    def start_and_wait(self) -> None:
        """Starts the process, and waits until it replies to PING."""

        def replies() -> bool:
            if not self.alive():
                raise lab.Ended(f"the node on port {self.port} exited: {self.tail(5)}")
            return bool(types_lab.ask(self.port, "PING") == "PONG")

        self.start()
        lab.until(f"port {self.port} replies", SERVER_TIMEOUT_S, replies, 0.1)

    def grpc_port(self) -> int:
        """Returns the port of the admin API, which the node chooses itself."""
        addresses = json.loads((self.directory / "dump.predis/addresses.json").read_text())
        return int(addresses["grpc"].rpartition(":")[2])


def await_writable(port: int) -> None:
    """Waits until a write through this port succeeds."""
    lab.until(f"port {port} accepts writes", SERVER_TIMEOUT_S, lambda: types_lab.ask(port, "SET", "probe", 1), 0.1)


def holders(predis: str, nodes: list[Node]) -> list[Node]:
    """Returns the nodes that have the keys in sync, with the primary first."""
    grpc_port = next(node for node in nodes if node.alive()).grpc_port()
    status = lab.status(predis, grpc_port)
    topology = json.loads(lab.ctl(predis, grpc_port, "--json", "topology"))
    partition = status["partitions"][topology["colocated_in"]]
    by_address = {f"127.0.0.1:{node.grpc_port()}": node for node in nodes}
    by_id = {member["id"]: by_address[member["grpc_addr"]] for member in status["nodes"]}
    return [by_id[member] for member in sorted(partition["in_sync"], key=lambda member: member != partition["primary"])]


@contextlib.contextmanager
def on_predis(args: argparse.Namespace, scenario: Scenario, folder: pathlib.Path) -> Iterator[Deployment]:
    """Starts the nodes of a scenario."""
    nodes = [Node(args.predis, args.base_port, folder, join=None)]
    if scenario != Scenario.ONE_NODE:
        nodes += [Node(args.predis, args.base_port + offset, folder, join=nodes[0]) for offset in (1, 2)]
    with lab.running(nodes):
        for node in nodes:
            node.start_and_wait()
        if scenario == Scenario.ONE_NODE:
            yield Deployment(nodes[0].port, kill=None)
            return
        lab.until("all nodes have the keys", SERVER_TIMEOUT_S, lambda: len(holders(args.predis, nodes)) == 3, 0.5)
        # Until the cluster is balanced, the primary can still move.
        lab.ctl(args.predis, nodes[0].grpc_port(), "cluster", "wait", "--timeout", "50s")
        primary, *replicas = holders(args.predis, nodes)
        entry = {Scenario.VIA_REPLICA_1: replicas[0], Scenario.VIA_REPLICA_2: replicas[1]}.get(scenario, primary)
        victim = primary if scenario.kills_primary else replicas[0]

        def kill() -> str:
            if holders(args.predis, nodes)[0] is not primary:
                raise lab.Failed("the primary changed before the kill")
            victim.kill()
            lab.until("the dead node is dropped", SERVER_TIMEOUT_S, lambda: victim not in holders(args.predis, nodes), 0.2)
            if victim is entry:
                victim.start_and_wait()
            await_writable(entry.port)
            return "on the primary" if holders(args.predis, nodes)[0] is entry else "through another node"

        write_marker(entry.port, replicas=2)
        yield Deployment(entry.port, kill)
        check_marker(entry.port)


@contextlib.contextmanager
def on_redis(args: argparse.Namespace, scenario: Scenario, folder: pathlib.Path) -> Iterator[Deployment]:
    """Starts a Redis that comes back from a kill with its data."""
    with types_lab.redis(args.on_redis, args.base_port, folder, "--appendonly", "yes") as server:

        def kill() -> str:
            server.process.kill()
            # A failover takes about this long, and libraries react differently to a refused connection.
            time.sleep(1)
            server.process.start()
            await_writable(server.port)
            return "on the restarted server"

        write_marker(server.port, replicas=0)
        yield Deployment(server.port, kill if scenario.kills_primary else None)
        check_marker(server.port)


def write_marker(port: int, replicas: int) -> None:
    """Writes a key that must survive the kill, and waits until it is replicated."""
    with types_lab.Client(port) as client:
        client.all_of([["SELECT", MARKER_DATABASE], ["SET", "marker", "kept"]])
        if (acknowledged := client.must("WAIT", replicas, 20_000)) < replicas:
            raise lab.Failed(f"WAIT replied {acknowledged}")


def check_marker(port: int) -> None:
    """Fails if the keyspace was emptied, which the programs would not notice."""
    with types_lab.Client(port) as client:
        if client.all_of([["SELECT", MARKER_DATABASE], ["GET", "marker"]])[1] != b"kept":
            raise lab.Failed("a key from before the kill is gone")


def run_program(
    args: argparse.Namespace, program: Program, runtime: Runtime, scenario: Scenario, deployment: Deployment, folder: pathlib.Path
) -> str:
    """Runs a program through a scenario. Returns what it noticed of the kill, for the report."""
    with programs_lab.start(args, program, runtime, deployment.port, folder) as running:
        running.await_good_rounds()
        if running.worker_restarts():
            raise lab.Failed("the worker exited before any failure")
        if not deployment.kill:
            return "ok"
        killed_at = time.monotonic()
        route = deployment.kill()
        # The round in progress may have begun before the failover ended.
        running.await_good_rounds(skip=len(running.rounds()) + 1, allow_errors=scenario.kills_primary)
        elapsed_s = time.monotonic() - killed_at
        failures = [outcome for outcome in running.rounds() if outcome != programs_lab.OK]
        restarts = running.worker_restarts()
        if program.only_exit_cause and restarts > types_lab.text(running.log).count(program.only_exit_cause):
            raise lab.Failed(f"the worker exited during the failover: see {running.log}")
    summary = f"{len(failures)} failed rounds, {restarts} worker restarts"
    if failures:
        summary += f", first: {failures[0]:.120}"
    if not scenario.kills_primary and (failures or restarts):
        raise lab.Failed(f"the death of a replica caused {summary}")
    return f"ok {route} {elapsed_s:.1f} s after the kill, {summary}"


def run_benchmark(args: argparse.Namespace, scenario: Scenario, deployment: Deployment, folder: pathlib.Path) -> str:
    """Runs redis-benchmark with only a port. It exits when it loses a connection, so a primary is killed beforehand."""
    command = [args.redis_benchmark, "-p", deployment.port]
    if args.benchmark_requests != BENCHMARK_DEFAULT_REQUESTS:
        command += ["-n", args.benchmark_requests]
    if deployment.kill and scenario.kills_primary:
        deployment.kill()
    log = folder / "benchmark.log"
    with types_lab.family(command, log) as process:
        if deployment.kill and not scenario.kills_primary:
            lab.until("the benchmark writes", BENCHMARK_TIMEOUT_S, lambda: has_written(deployment.port) or process.poll())
            deployment.kill()
        lab.until("the benchmark ends", BENCHMARK_TIMEOUT_S, lambda: process.poll() is not None, 0.2)
    output = types_lab.text(log)
    if process.returncode != 0 or re.search("warning|error", output, re.IGNORECASE):
        complaints = re.findall(r"(?:warning|error)[^\r\n]*", output, re.IGNORECASE)
        raise lab.Failed(f"exit status {process.returncode}: {complaints[:3] or output[-300:]}")
    # It checks no reply, so count what it wrote. With many clients, it can send a few more requests than it was asked to.
    increments = int(types_lab.ask(deployment.port, "GET", "counter:__rand_int__") or 0)
    tests = re.findall(r"====== (.+) ======", output)
    if increments < args.benchmark_requests or not any(test.startswith("MSET") for test in tests):
        raise lab.Failed(f"the counter is {increments}, and these tests ran: {tests}")
    return f"ok, {len(tests)} tests of {args.benchmark_requests} requests"


def check_ordering(deployment: Deployment) -> str:
    """Sends SUBSCRIBE and, without waiting for the confirmation, a PUBLISH on another connection, as Celery does."""
    if deployment.kill:
        deployment.kill()
    missed = 0
    with types_lab.Client(deployment.port) as subscriber, types_lab.Client(deployment.port) as publisher:
        subscriber.must("SUBSCRIBE", "first")
        for number in range(ORDERING_ROUNDS):
            channel = f"result-{number}"
            subscriber.send(lab.encode("SUBSCRIBE", channel))
            receivers = publisher.must("PUBLISH", channel, "done")
            missed += 1 - receivers
            for _ in range(1 + receivers):
                subscriber.reply()
            subscriber.must("UNSUBSCRIBE", channel)
    if missed:
        raise lab.Failed(f"{missed} of {ORDERING_ROUNDS} messages overtook their subscription")
    return f"ok, {ORDERING_ROUNDS} messages"


def has_written(port: int) -> bool:
    """Returns whether redis-benchmark has reached its SET test."""
    return bool(types_lab.ask(port, "EXISTS", "key:__rand_int__"))


def parse_arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = types_lab.parser(__doc__, 11401, [*PROGRAMS, ORDERING, BENCHMARK])
    programs_lab.add_arguments(parser)
    parser.add_argument("--scenario", type=Scenario, choices=list(Scenario), action="append", help="all by default")
    parser.add_argument("--redis-benchmark", type=types_lab.existing, default=shutil.which(BENCHMARK), metavar="PATH")
    parser.add_argument("--benchmark-requests", type=int, default=BENCHMARK_DEFAULT_REQUESTS, metavar="COUNT")
    args = types_lab.arguments(parser)
    supported = [Scenario.ONE_NODE, Scenario.VIA_PRIMARY] if args.on_redis else list(Scenario)
    args.scenario = args.scenario or supported
    if not set(args.scenario) <= set(supported):
        parser.error(f"--on-redis supports only the scenarios {', '.join(supported)}")
    return args


def main() -> None:
    """Runs the selected programs in the selected scenarios."""
    args = parse_arguments()
    checks = lab.Checks("standalone")
    skips = programs_lab.Skips(args, checks)
    deploy = on_redis if args.on_redis else on_predis
    with lab.workplace("standalone") as root:
        for name in args.parts:
            runtime = None
            if name == BENCHMARK:
                if not args.redis_benchmark:
                    skips.add(name, "it is not on the PATH, and --redis-benchmark is not given")
                    continue
            elif name in PROGRAMS and not (runtime := programs_lab.install(args, name, PROGRAMS[name], skips)):
                continue
            for scenario in args.scenario:
                label = f"{name} {runtime.version}, {scenario}" if runtime else f"{name}, {scenario}"
                folder = types_lab.fresh(root, f"{name}-{scenario}")
                with types_lab.attempt(label, checks):
                    with deploy(args, scenario, folder) as deployment:
                        if runtime:
                            report = run_program(args, PROGRAMS[name], runtime, scenario, deployment, folder)
                        elif name == ORDERING:
                            report = check_ordering(deployment)
                        else:
                            report = run_benchmark(args, scenario, deployment, folder)
                    checks.that(True, label)
                    print(f"  {label}: {report}", flush=True)
        types_lab.no_panics(root, checks)
        checks.finish(skips.summary())


if __name__ == "__main__":
    main()
