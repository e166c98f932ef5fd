"""A collection that is larger than one change survives everything that moves it, and stalls no other client.

For each type, one collection is filled and then taken through a full sync, a failover, a drain, a restart with saved keys,
a backup, DEL and a restore. With --redis-server it is also imported, live and from an RDB file. After each step, its length
and a sample of its elements are compared. With --old, a cluster that has an older member must keep the old limit.

    large.py PREDIS --elements 100000000 --types list hash   # takes up to three copies in memory, and three on disk
    large.py PREDIS --element-bytes 300                      # beyond 512 MiB

Needs only the standard library.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import Any

import lab
import loss_limits
from loss_lab import (
    Case,
    Client,
    Cluster,
    check_no_panic,
    counting_failures,
    free_base_port,
    name_of,
    partition_of,
    process_of,
)

KEY = "{large}collection"
NEIGHBOUR = "{large}neighbour"
STEPS = ("replicate", "store", "import")
LENGTH_COMMANDS = {"list": "LLEN", "set": "SCARD", "hash": "HLEN", "zset": "ZCARD", "stream": "XLEN"}

# The most elements that one command may copy, for lists and streams. For other types it is a quarter of that.
CHANGE_ELEMENTS = 1 << 23
# The budget is far above what any run uses, so that nothing is rejected or evicted.
NODE_FLAGS = ("--memory", "64gb", "--policy", "noeviction")
STEP_TIMEOUT_S = 3600
FILL_BATCH = 50_000

FILL_SCRIPT = """
    local kind, first, last, width = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
    local command = ({list = 'RPUSH', set = 'SADD', hash = 'HSET', zset = 'ZADD'})[kind]
    local args = {}
    for number = first, last do
        local text = string.format('%d', number)
        local element = text .. string.rep('.', width - #text)
        if kind == 'stream' then
            redis.call('XADD', KEYS[1], text .. '-1', 'field', element)
        else
            if kind == 'hash' or kind == 'zset' then args[#args + 1] = text end
            args[#args + 1] = element
            if #args >= 1000 or number == last then
                redis.call(command, KEYS[1], unpack(args))
                args = {}
            end
        end
    end
    return 1
"""


@dataclasses.dataclass
class Collection:
    """The expected contents of KEY: the numbers below `length`, each padded to `element_bytes`."""

    kind: str
    length: int
    element_bytes: int

    def element(self, number: int) -> bytes:
        """The element with this number."""
        return (b"%d" % number).ljust(self.element_bytes, b".")

    def fill(self, client: Client, first: int = 0) -> None:
        """Writes the elements from number `first` on. A stream also gets a group with three pending entries."""
        with client.connect() as connection:
            for start in range(first, self.length, FILL_BATCH):
                last = min(start + FILL_BATCH, self.length) - 1
                reply = connection.call("EVAL", FILL_SCRIPT, 1, KEY, self.kind, start, last, self.element_bytes)
                if reply != 1:
                    raise lab.Failed(f"adding element {start} to the {self.kind}: {reply!r}")
            if self.kind == "stream" and first == 0:
                connection.call("XGROUP", "CREATE", KEY, "workers", 0)
                connection.call("XREADGROUP", "GROUP", "workers", "first", "COUNT", 3, "STREAMS", KEY, ">")

    def grow(self, client: Client, count: int) -> None:
        """Adds more elements."""
        self.length += count
        self.fill(client, self.length - count)

    def probe(self, number: int) -> tuple[tuple[object, ...], Any]:
        """A command that reads one element, and its expected reply."""
        element, entry_id = self.element(number), b"%d-1" % number
        probes: dict[str, tuple[tuple[object, ...], Any]] = {
            "list": (("LINDEX", KEY, number), element),
            "set": (("SISMEMBER", KEY, element), 1),
            "hash": (("HGET", KEY, number), element),
            "zset": (("ZRANK", KEY, element), number),
            "stream": (("XRANGE", KEY, entry_id, entry_id), [[entry_id, [b"field", element]]]),
        }
        return probes[self.kind]

    def check(self, case: Case, client: Client, when: str) -> None:
        """Compares the length, both ends, and 2000 random elements."""
        case.expect(f"length of the {self.kind} {when}", client.retry(LENGTH_COMMANDS[self.kind], KEY), self.length)
        numbers = [0, self.length - 1, *random.Random(when).choices(range(self.length), k=2000)]
        wrong = []
        with client.connect() as connection:
            for number in numbers:
                command, expected = self.probe(number)
                if connection.call(*command) != expected and client.retry(*command) != expected:
                    wrong.append(number)
        case.expect(f"wrong elements of the {self.kind} {when}", wrong[:5], [])
        if self.kind == "stream":
            pending = client.retry("XPENDING", KEY, "workers")
            case.expect(f"pending entries {when}", pending, [3, b"0-1", b"2-1", [[b"first", b"3"]]])


@dataclasses.dataclass
class Run:
    """The steps for one collection."""

    case: Case
    collection: Collection
    max_stall_s: float

    @contextlib.contextmanager
    def step(self, name: str, cluster: Cluster, *, watches: bool = True, keeps_key: bool = True) -> Iterator[None]:
        """Times a step, and checks the collection after it. If it `watches`, a key of the same partition is read meanwhile."""
        done = threading.Event()
        stalls = [0.0]

        def watch() -> None:
            while not done.wait(0.02):
                began = time.monotonic()
                cluster.client().retry("GET", NEIGHBOUR)
                stalls.append(time.monotonic() - began)

        watcher = threading.Thread(target=watch)
        began = time.monotonic()
        if watches:
            watcher.start()
        try:
            yield
        finally:
            done.set()
            if watches:
                watcher.join()
        kind, stall_s = self.collection.kind, max(stalls)
        slowest = f", slowest GET {stall_s * 1000:.0f} ms" if watches else ""
        print(f"  {kind}: {name}, {time.monotonic() - began:.1f} s{slowest}", flush=True)
        self.case.checks.that(stall_s <= self.max_stall_s, f"{kind}: a GET took {stall_s:.1f} s during {name}")
        if keeps_key:
            self.collection.check(self.case, cluster.client(), f"after {name}")

    def move(self, steps: list[str]) -> None:
        """Takes the collection through everything that moves it within a cluster."""
        with self.case.cluster(1, *NODE_FLAGS) as cluster:
            with self.step("fill", cluster, watches=False):
                self.collection.fill(cluster.client())
            print(f"  {self.collection.kind}: {cluster.client().call('MEMORY', 'USAGE', KEY) >> 20} MiB", flush=True)
            self.check_copying_is_rejected(cluster.client())
            if "replicate" in steps:
                self.replicate(cluster)
            if "store" in steps:
                self.restart(cluster)
                self.back_up_and_restore(cluster)
            self.trim(cluster)

    def replicate(self, cluster: Cluster) -> None:
        """Adds two nodes, kills the collection's primary, and drains its next one."""
        with self.step("full sync", cluster):
            joining = lab.servers(cluster.predis, cluster.base_port, cluster.folder, 3, cluster.flags, proxy=True)[1:]
            cluster.nodes += joining
            for node in joining:
                node.start()
            settle(cluster)

        with self.step("failover", cluster, watches=False):
            failed = primary_of(cluster)
            failed.kill()
            cluster.client().retry("EXISTS", KEY)
        failed.start()
        settle(cluster)

        drained = primary_of(cluster)
        with self.step("drain", cluster):
            ctl(cluster, "cluster", "drain", name_of(drained), "--timeout", f"{STEP_TIMEOUT_S}s")
        self.case.expect("replicas left on the drained node", cluster.member(drained)["seats"], 0)

    def restart(self, cluster: Cluster) -> None:
        """Stops all nodes, which save their keys, and starts them again."""
        with self.step("restart with saved keys", cluster, watches=False):
            for node in cluster.nodes:
                process_of(node).terminate()
            for node in cluster.nodes:
                self.case.expect(f"exit status of {name_of(node)}", process_of(node).wait(STEP_TIMEOUT_S), 0)
            for node in cluster.nodes:
                node.start()
            lab.until("the keys are loaded", STEP_TIMEOUT_S, lambda: cluster.client().call("EXISTS", KEY) in (0, 1), 0.5)

    def check_copying_is_rejected(self, client: Client) -> None:
        """Commands that would put the whole collection into one change or reply fail, and leave it as it is."""
        is_ordered = self.collection.kind in ("list", "stream")
        if self.collection.length <= (CHANGE_ELEMENTS if is_ordered else CHANGE_ELEMENTS // 4):
            return
        for command in (("RENAME", KEY, NEIGHBOUR), ("COPY", KEY, NEIGHBOUR), ("MOVE", KEY, 1), ("DUMP", KEY)):
            reply = client.call(*command)
            self.case.checks.that("this command may process at most" in str(reply), f"{command[0]}: {reply!r:.100}")
        self.collection.check(self.case, client, "after rejected commands")

    def back_up_and_restore(self, cluster: Cluster) -> None:
        """Makes a backup, deletes the collection, and restores it."""
        directory = cluster.folder / "backup"
        with self.step("backup", cluster):
            ctl(cluster, "backup", "create", "--to", str(directory))
        with self.step("DEL", cluster, keeps_key=False):
            self.case.expect("DEL", cluster.client().call("DEL", KEY), 1)
            # The primary and its replica are freeing the memory now.
            time.sleep(2)
        with self.step("restore", cluster):
            ctl(cluster, "backup", "restore", "--from", str(directory))
        shutil.rmtree(directory)

    def trim(self, cluster: Cluster) -> None:
        """Removes all but the last ten elements with one command, if the type has such a command."""
        kind, client = self.collection.kind, cluster.client()
        commands = {
            "list": ("LTRIM", KEY, -10, -1),
            "zset": ("ZREMRANGEBYRANK", KEY, 0, -11),
            "stream": ("XTRIM", KEY, "MAXLEN", 10),
        }
        if kind not in commands:
            return
        with self.step(commands[kind][0], cluster, keeps_key=False):
            client.retry(*commands[kind])
            time.sleep(2)
        self.case.expect(f"length of the trimmed {kind}", client.call(LENGTH_COMMANDS[kind], KEY), 10)

    def import_from(self, redis_server: str) -> None:
        """Imports the collection from a running Redis that is being written to, and then from its RDB file."""
        folder = self.case.folder
        with self.case.cluster(1, *NODE_FLAGS) as cluster:
            with running_redis(redis_server, free_base_port(cluster.base_port + 10), folder) as source:
                self.collection.fill(source)
                with self.step("live import", cluster):
                    log = folder / "import.log"
                    address = f"127.0.0.1:{cluster.nodes[0].grpc}"
                    words = ["ctl", "--addr", address, "import", f"redis://127.0.0.1:{source.port}"]
                    importer = lab.Process(cluster.predis, words, log)
                    with lab.running([importer]):
                        importer.start()
                        importer.await_log("following", STEP_TIMEOUT_S)
                        self.collection.grow(source, 1000)
                        self.case.expect("exit status of the live import", importer.terminate(STEP_TIMEOUT_S)[0], 0)
                source.call("BGSAVE")
                lab.until("BGSAVE", STEP_TIMEOUT_S, lambda: b"rdb_bgsave_in_progress:0" in source.call("INFO"), 0.2)
            self.case.expect("DEL", cluster.client().call("DEL", KEY), 1)
            with self.step("RDB import", cluster):
                ctl(cluster, "import", str(folder / "dump.rdb"))


@contextlib.contextmanager
def running_redis(program: str, port: int, folder: pathlib.Path) -> Iterator[Client]:
    """Runs a Redis server that saves only when asked."""
    args = ["--port", port, "--bind", "127.0.0.1", "--dir", folder, "--save", "", "--repl-diskless-sync-delay", 0]
    server = lab.Process(program, args, folder / "redis.log")
    with lab.running([server]):
        server.start()
        client = Client(port)
        client.retry("PING")
        yield client


def ctl(cluster: Cluster, *words: str) -> None:
    """Runs a `predis ctl` command that may take long, and must succeed."""
    command = [cluster.predis, "ctl", "--addr", f"127.0.0.1:{cluster.first_running().grpc}", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=STEP_TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise lab.Failed(f"ctl {' '.join(words)}: {done.stderr}")


def settle(cluster: Cluster) -> None:
    """Waits until all nodes are up, the partitions are balanced, and every replica is in sync."""
    lab.await_cluster(cluster.predis, cluster.nodes, STEP_TIMEOUT_S)
    ctl(cluster, "cluster", "wait", "--timeout", f"{STEP_TIMEOUT_S}s")


def primary_of(cluster: Cluster) -> lab.Server:
    """The primary of the collection's partition."""
    status = cluster.status()
    return next(node for node in cluster.nodes if cluster.member(node, status)["id"] == partition_of(status, KEY)["primary"])


def framed_files_import(case: Case) -> None:
    """An RDB file imports with the marks of a diskless transfer or other trailing bytes, but not with trailing commands."""
    data, mark = b"REDIS0009\xfe\0\0\1k\1v\xff" + bytes(8), b"0123456789abcdefabcd" * 2
    path = case.folder / "framed.rdb"
    with case.cluster(1) as cluster:
        for contents in (data + mark, b"$EOF:" + mark + b"\r\n" + data + mark, data + bytes(500)):
            path.write_bytes(contents)
            cluster.ctl("import", str(path))
            case.expect(f"the key from {contents[:5]!r}...{contents[-5:]!r}", cluster.client().call("GETDEL", "k"), b"v")
        path.write_bytes(data + lab.encode("SET", "k", "newer"))
        output = lab.ctl(cluster.predis, cluster.nodes[0].grpc, "import", str(path), code=1)
        case.checks.that("append-only file" in output, f"importing an append-only file: {output}")
        case.expect("DBSIZE after the rejected import", cluster.client().call("DBSIZE"), 0)


def old_member_keeps_the_limit(case: Case, old: str) -> None:
    """While an older node remains, a stream on a new node stops at the old limit, and can still be consumed."""
    cluster = case.cluster(2, "--policy", "noeviction")
    cluster.nodes[0].predis = old
    with cluster:
        key, client = cluster.keys_on(cluster.nodes[1])[0], Client(cluster.nodes[1].proxy)
        reply = loss_limits.fill_stream(case, client, key)
        case.checks.that("until all nodes are upgraded" in str(reply), f"XADD beyond the old limit: {reply!r}")
        case.expect("XLEN at the old limit", client.call("XLEN", key), loss_limits.MAX_ELEMENTS)
        loss_limits.check_stream_can_be_consumed(case, client, key)


def main() -> None:
    """Runs all cases, each in a folder of its own."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--elements", type=int, default=2_200_000)
    parser.add_argument("--element-bytes", type=int, default=0, help="pad each element to this size")
    parser.add_argument("--types", nargs="*", choices=LENGTH_COMMANDS, default=list(LENGTH_COMMANDS))
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=list(STEPS))
    parser.add_argument("--max-stall", type=float, default=1.0, help="seconds that a GET on the same partition may take")
    parser.add_argument("--redis-server", type=lab.binary, help="Redis or Valkey, as the source of imports")
    parser.add_argument("--old", type=lab.binary, help="a predis whose metadata version is 6")
    parser.add_argument("--base-port", type=int, default=13401)
    args = parser.parse_args()
    checks = lab.Checks("large")
    with lab.workplace("large") as folder:

        @contextlib.contextmanager
        def case_named(name: str) -> Iterator[Case]:
            (folder / name).mkdir()
            with counting_failures(checks):
                yield Case(args.predis, args.base_port, folder / name, checks)
            # Saved keys and RDB files are as large as the collection. Only the logs are kept.
            for data in (folder / name).glob("data-*"):
                shutil.rmtree(data)
            (folder / name / "dump.rdb").unlink(missing_ok=True)

        with case_named("framed") as case:
            framed_files_import(case)
        if args.old:
            with case_named("old") as case:
                old_member_keeps_the_limit(case, args.old)
        for kind in args.types:
            if args.steps != ["import"]:
                with case_named(kind) as case:
                    Run(case, Collection(kind, args.elements, args.element_bytes), args.max_stall).move(args.steps)
            if "import" in args.steps and args.redis_server:
                with case_named(f"{kind}-import") as case:
                    Run(case, Collection(kind, args.elements, args.element_bytes), args.max_stall).import_from(args.redis_server)
        check_no_panic(checks, folder)
        checks.finish("" if args.redis_server or "import" not in args.steps else "imports skipped without --redis-server")


if __name__ == "__main__":
    main()
