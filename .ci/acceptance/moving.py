"""Keys come from Redis, and stay through a planned stop.

usage: moving.py PREDIS [PART ...] --redis-server PATH ... [--redis-source CHECKOUT] [--on-redis]

files  `predis ctl import FILE` into three nodes: the RDB file of each server, with all types and encodings, expiry, a
       second database and a function; the older files among Redis's tests; damaged files are refused
live   `predis ctl import redis://...` from each, under writes up to the moment of SIGINT
stop   SIGTERM to a single node and to all three of a cluster: all is there again. One that was away brings nothing back
save   SAVE, BGSAVE and LASTSAVE; after kill -9 a key is as last written, or its partition says `lost`
"""

import argparse
import concurrent.futures
import contextlib
import pathlib
import shutil
import signal
import threading
import time
from collections.abc import Iterator
from typing import Any

import lab
import types_lab
from differential import state
from differential_commands import PATTERNS, Dice
from types_lab import FAR, Client, Endpoint, Words, ask

PARTITIONS = 16
FOUNDING = ["--partitions", str(PARTITIONS)]
# Redis's old files use 9.
DATABASES = (0, 9)
OLD_FILES = ("encodings", "hash-ziplist", "hash-zipmap", "list-quicklist", "zset-ziplist")
Contents = dict[Any, Any]


def contents(port: int) -> Contents:
    """All keys by database and name, and the libraries."""
    found: Contents = {}
    with Client(port) as client:
        for database in DATABASES:
            if client.call("SELECT", database) == "OK":
                found |= {(database, key): state(client, key) for key in client.must("KEYS", "*")}
        libraries = client.call("FUNCTION", "LIST", "WITHCODE")
        if libraries and isinstance(libraries, list):
            found["functions"] = [sorted(library[-1] for library in libraries), client.call("FCALL", "answer", 0)]
    if unread := [held for held in found.values() if isinstance(held, str)]:
        raise lab.Failed(f"{len(unread)} keys cannot be read: {unread[0]}")
    return found


def fill(port: int) -> None:
    """Keys of all kinds, in all partitions."""
    with Client(port) as client:
        types_lab.populate(client, 3000)
        client.all_of(["SET", f"plain:{number}", number] for number in range(300))
        client.all_of([["SELECT", DATABASES[1]], ["SET", "plain:1", "elsewhere"], ["RPUSH", "only-here", 1, 2]])


def writes(step: int) -> list[Words]:
    """Commands that show when they are lost or repeated. Keys named `across` are used together, though of several slots."""
    at = step % 20
    commands = f"""INCR count:{at}; RPUSH log:{at} {step}; INCRBYFLOAT float 0.5; SET timed:{at} {step} EXAT {FAR + 10 * step};
        XADD events MAXLEN ~ 150 * n {step}; XGROUP CREATE events g 0; XREADGROUP GROUP g c{at % 2} COUNT 1 STREAMS events >;
        SELECT {DATABASES[1]}; INCR count:{at}; SELECT 0; MSET across:a {step} across:b {step} across:c 1; DEL across:c across:none;
        RENAME across:b across:renamed:{at}; MULTI; RPUSH across:from {step} x; SADD across:set {at}; EXEC;
        LMOVE across:from across:to LEFT RIGHT; SUNIONSTORE across:union across:set set:int16; DEL plain:{5 * step}"""
    return [command.split() for command in commands.split(";")]


class Writer:
    """Writes to the source until it is told to stop, and then much at once."""

    def __init__(self, port: int) -> None:
        self.port, self.step, self.stop = port, 0, threading.Event()

    def run(self) -> None:
        """Random commands on streams are left out: Redis's own replicas do not get all that they change."""
        dice = [Dice(family, "moving") for family in PATTERNS if family not in ("stream", "lex", "eval")]
        with Client(self.port) as client:
            while not self.stop.wait(0.005):
                client.pipeline([*writes(self.step), dice[self.step % len(dice)].command()])
                self.step += 1
            client.call("FUNCTION", "LOAD", "#!lua name=late\nredis.register_function('late', function() return 1 end)")
            client.must("EVAL", "for i = 1, 5000 do redis.call('RPUSH', KEYS[1], i) end", 1, "last")

    def advance(self, steps: int) -> None:
        """Waits for so many more."""
        goal = self.step + steps
        lab.until("writes go on", 60, lambda: self.step >= goal)


class Moving:
    """The parts."""

    def __init__(self, args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
        self.args, self.folder, self.checks = args, folder, checks

    def same(self, what: str, expected: Contents, port: int) -> None:
        """One check, which names the first few differences."""
        got = contents(port)
        odd = [key for key in sorted({*expected, *got}, key=repr) if expected.get(key) != got.get(key)]
        lines = "".join(f"\n    {key}: {types_lab.contrast(expected.get(key), got.get(key))}" for key in odd[:8])
        if self.checks.that(expected and not odd, f"{what}: {len(odd)} of {len(expected)} keys differ{lines}"):
            print(f"  {what}: {len(expected)} keys are equal", flush=True)

    def redis(self, program: str, offset: int, *more: Any) -> contextlib.AbstractContextManager[Endpoint]:
        """A real server."""
        return types_lab.redis(
            program, self.args.base_port + offset, self.folder, "--repl-diskless-sync-delay", 0, "--hz", 100, *more
        )

    def opened(self, program: str, path: pathlib.Path) -> contextlib.AbstractContextManager[Endpoint]:
        """A real server that has loaded a copy of this file."""
        place = types_lab.fresh(self.folder, "file")
        shutil.copy(path, place / "dump.rdb")
        return self.redis(program, 11, "--dir", place)

    def import_file(self, what: str, program: str, path: pathlib.Path, expected: Contents) -> None:
        """Into a new cluster."""
        if self.args.on_redis:
            with self.opened(program, path) as target:
                self.same(what, expected, target.port)
            return
        with types_lab.attempt(what, self.checks), types_lab.cluster(self.args, self.folder, 3, FOUNDING) as nodes:
            lab.ctl(self.args.predis, nodes[0].grpc, "import", str(path))
            self.same(what, expected, nodes[1].proxy)

    def files(self) -> None:
        """One key of each new file has expired by the time of the import."""
        for program in self.args.redis_server:
            with self.redis(program, 10) as source, Client(source.port) as client:
                fill(source.port)
                expected, path = contents(source.port), source.folder / "dump.rdb"
                client.all_of([["SET", "expired", 1, "PX", 200], ["SAVE"]])
                lab.until("a key expires", 10, lambda: not client.call("EXISTS", "expired"))
            self.import_file(f"file of {types_lab.version(program)}", program, path, expected)
        program, whole = max(self.args.redis_server, key=types_lab.version), path.read_bytes()
        for name in OLD_FILES if self.args.redis_source else ():
            path = self.args.redis_source.resolve() / "tests" / "assets" / f"{name}.rdb"
            with self.opened(program, path) as source:
                expected = contents(source.port)
            self.import_file(path.name, program, path, expected)
        if not self.args.on_redis:
            self.damaged(whole)

    def damaged(self, whole: bytes) -> None:
        """None passes for a good file."""
        path = self.folder / "damaged.rdb"
        for what, data in (("empty", b""), ("cut", whole[:-999]), ("changed", whole.replace(b"elsewhere", b"Elsewhere"))):
            path.write_bytes(data)
            with types_lab.single(self.args, self.folder) as one:
                code, said = lab.refused(self.args.predis, "ctl", "--addr", f"127.0.0.1:{one.process.grpc}", "import", path)
            self.checks.that(code > 0 and not types_lab.panic(said), f"a file that is {what}: status {code}, {said[-200:]}")

    @contextlib.contextmanager
    def following(self, program: str, source: int, stack: contextlib.ExitStack) -> Iterator[int]:
        """The port of a target that follows the source within the block, has caught up after it, and ends with the stack."""
        if self.args.on_redis:
            port = stack.enter_context(self.redis(program, 11, "--replicaof", "127.0.0.1", source)).port
            lab.until("the replica follows", 30, lambda: b"master_link_status:up" in ask(port, "INFO"))
            yield port
            lab.until("the replica has caught up", 30, lambda: ask(port, "EXISTS", "last"))
            ask(port, "REPLICAOF", "NO", "ONE")
            return
        nodes = stack.enter_context(types_lab.cluster(self.args, self.folder, 3, FOUNDING))
        words = ["ctl", "--addr", f"127.0.0.1:{nodes[0].grpc}", "import", f"redis://127.0.0.1:{source}"]
        tool = lab.Process(self.args.predis, words, nodes[0].log.with_name("import.log"))
        with lab.running([tool]):
            tool.start()
            tool.await_log("following", 60)
            yield nodes[1].proxy
            self.checks.that(tool.alive(), "the import ended before SIGINT")
            tool.child.send_signal(signal.SIGINT)
            lab.until("the import ends", 60, lambda: not tool.alive())
            self.checks.that(tool.child.returncode == 0, f"the import ended with {tool.child.returncode}: {tool.tail(4)}")

    def live(self) -> None:
        """The first server also sends its keys from a file, which is framed in another way."""
        programs = self.args.redis_server
        for program, diskless in [(programs[0], "no"), *((program, "yes") for program in programs)]:
            what = f"running {types_lab.version(program)}, diskless {diskless}"
            with types_lab.attempt(what, self.checks), contextlib.ExitStack() as stack:
                source = stack.enter_context(self.redis(program, 10, "--repl-diskless-sync", diskless)).port
                fill(source)
                writer = Writer(source)
                writing = stack.enter_context(concurrent.futures.ThreadPoolExecutor()).submit(writer.run)
                stack.callback(writer.stop.set)
                with self.following(program, source, stack) as target:
                    writer.advance(400)
                    writer.stop.set()
                    writing.result()
                self.same(what, contents(source), target)

    @contextlib.contextmanager
    def stoppable(self, count: int) -> Iterator[tuple[list[Any], int]]:
        """Processes, and the port for all their keys."""
        if self.args.on_redis:
            with self.redis(self.args.redis_server[-1], 10, "--save", "3600 1", "--appendonly", "yes") as server:
                yield [server.process], server.port
        else:
            with types_lab.cluster(self.args, self.folder, count, FOUNDING) as nodes:
                yield nodes, nodes[0].proxy

    def end(self, nodes: list[Any], how: signal.Signals) -> None:
        """All at once."""
        for node in nodes:
            node.child.send_signal(how)
        lab.until("they end", 60, lambda: not any(node.alive() for node in nodes))
        for node in nodes if how == signal.SIGTERM else ():
            self.checks.that(node.child.returncode == 0, f"SIGTERM: status {node.child.returncode}: {node.tail(3)}")

    def begin(self, nodes: list[Any], port: int) -> None:
        """Starts them again."""
        if self.args.on_redis:
            nodes[0].start()
            lab.until("Redis is back", 30, lambda: ask(port, "DBSIZE") >= 0)
        else:
            types_lab.start(self.args.predis, nodes)

    def lost(self, nodes: list[Any]) -> list[int]:
        """How often each partition was lost."""
        if self.args.on_redis:
            return [0] * PARTITIONS
        return [part["lost"] for part in lab.status(self.args.predis, nodes[0].grpc)["partitions"]]

    def stop(self) -> None:
        """Several times, so that what was written down the last time would show."""
        for count in (1, 3):
            with types_lab.attempt(f"stop of {count}", self.checks), self.stoppable(count) as (nodes, port):
                with types_lab.attempt("keys of all types", self.checks):
                    fill(port)
                ways = {"at once": [nodes], "one by one": [[node] for node in nodes], "one long before": [nodes[:2]]}
                for number, (way, groups) in enumerate(ways.items()):
                    if way == "one long before":
                        self.end(nodes[2:], signal.SIGTERM)
                    mark(port, way)
                    ask(port, "DEL", f"plain:{number}")
                    expected, lost = contents(port), self.lost(nodes)
                    for group in groups:
                        self.end(group, signal.SIGTERM)
                    self.begin(nodes, port)
                    self.same(f"stop of {count}, {way}", expected, port)
                    self.checks.that(self.lost(nodes) == lost, f"stop of {count}, {way}: partitions say `lost`")

    def save(self) -> None:
        """Keys are written down in each way, changed, and then the nodes are killed."""
        for count, way in ((count, way) for count in (1, 3) for way in ("SAVE", "BGSAVE", "SIGTERM")):
            what = f"kill -9 of {count} after {way}"
            with types_lab.attempt(what, self.checks), self.stoppable(count) as (nodes, port):
                mark(port, "old")
                if way == "SIGTERM":
                    self.end(nodes, signal.SIGTERM)
                    self.begin(nodes, port)
                else:
                    self.write_down(port, way)
                mark(port, "new")
                before = self.lost(nodes)
                self.end(nodes, signal.SIGKILL)
                self.begin(nodes, port)
                values = ask(port, "MGET", *lab.partition_keys(PARTITIONS))
                unsaid = {value for value, then, now in zip(values, before, self.lost(nodes), strict=True) if now <= then} - {
                    b"new"
                }
                if self.checks.that(not unsaid, f"{what}: keys are {unsaid}, and `lost` is not said"):
                    print(f"  {what}: keys are {set(values)}, and no loss is unsaid", flush=True)

    def write_down(self, port: int, name: str) -> None:
        """LASTSAVE tells when it is done."""
        before = ask(port, "LASTSAVE")
        lab.until("another second begins", 5, lambda: time.time() > before + 1.1)
        said = ask(port, name)
        self.checks.that(said == ("OK" if name == "SAVE" else "Background saving started"), f"{name}: {said}")
        lab.until("LASTSAVE moves on", 0 if name == "SAVE" else 30, lambda: before < ask(port, "LASTSAVE") <= time.time())


def mark(port: int, value: str) -> None:
    """Sets a key in each partition."""
    lab.until("all partitions serve", 30, lambda: all(ask(port, "SET", key, value) for key in lab.partition_keys(PARTITIONS)))


def main() -> None:
    """Runs the parts that have what they need."""
    parser = types_lab.parser(__doc__, 12601, ["files", "live", "stop", "save"])
    parser.add_argument(
        "--redis-server", type=types_lab.existing, action="append", default=[], help="Redis or Valkey; may be repeated"
    )
    parser.add_argument("--redis-source", type=pathlib.Path)
    parser.add_argument("--on-redis", action="store_true", help="Redis in the place of Predis, to try this script")
    args, checks = types_lab.arguments(parser), lab.Checks("moving")
    with lab.workplace("moving") as folder:
        for part in args.parts:
            if not args.redis_server and (args.on_redis or part in ("files", "live")):
                print(f"{part}: skipped, it needs a --redis-server", flush=True)
                continue
            with types_lab.attempt(part, checks):
                getattr(Moving(args, folder, checks), part)()
        types_lab.no_panics(folder, checks)
        checks.finish()


if __name__ == "__main__":
    main()
