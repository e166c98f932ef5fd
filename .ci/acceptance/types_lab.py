"""What the scripts share that hold Predis beside Redis: servers of both kinds, keys of all types, and their contents."""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import lab
from value_types import pairs, settle

Words = list[Any]
# A time that no run reaches, in seconds.
FAR = 9 * 10**9
ONE_PARTITION = ("--partitions", "1", "--copies", "1")
QUORUM = ("--partitions", "16", "--ack", "quorum")


class Client(lab.Resp):
    """A connection that also reads verbatim strings, and lines that are not UTF-8."""

    def __init__(self, port: int, timeout_s: float = 30) -> None:
        super().__init__(port, timeout_s)

    def reply(self) -> Any:
        kind = self.file.peek(1)[:1]
        if kind == b"=":
            return self.file.read(int(self.line()[1:]) + 2)[4:-2]
        if kind in (b"+", b"-", b"("):
            return (lab.RespError if kind == b"-" else str)(self.line()[1:].decode(errors="replace"))
        return super().reply()

    def must(self, *words: Any) -> Any:
        """The reply to a command that is not to be refused."""
        return self.all_of([list(words)])[0]

    def all_of(self, commands: Iterable[Words]) -> Words:
        """The same for many."""
        commands, replies = list(commands), []
        for first in range(0, len(commands), 200):
            batch = commands[first : first + 200]
            for words, reply in zip(batch, self.pipeline(batch), strict=True):
                if isinstance(reply, lab.RespError):
                    raise lab.Failed(f"{words!r:.100}: {reply:.200}")
                replies.append(reply)
        return replies


@dataclasses.dataclass
class Endpoint:
    """A server that runs, where it is spoken to, and where its files are."""

    process: Any
    port: int
    folder: pathlib.Path


def parser(doc: str | None, base_port: int, parts: Iterable[str] = ()) -> argparse.ArgumentParser:
    """The arguments that all have."""
    made = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("predis", type=lab.binary)
    made.add_argument("parts", nargs="*", metavar="PART", help=", ".join(parts))
    made.add_argument("--base-port", type=int, default=base_port)
    made.set_defaults(known=list(parts))
    return made


def arguments(made: argparse.ArgumentParser) -> argparse.Namespace:
    """What the command line says; no part means all. From here on SIGTERM stops the servers too."""
    args = made.parse_intermixed_args()
    if unknown := set(args.parts) - set(args.known):
        made.error(f"there is no part {', '.join(sorted(unknown))}")
    args.parts = args.parts or args.known
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    return args


def existing(path: str) -> str:
    """An absolute path. Links stay: redis-server may be one, and acts by the name that it is called with."""
    if not os.path.exists(path):
        raise argparse.ArgumentTypeError(f"there is no {path}")
    return os.path.abspath(path)


def fresh(folder: pathlib.Path, name: str) -> pathlib.Path:
    """A new folder within this one."""
    return pathlib.Path(tempfile.mkdtemp(prefix=f"{name}-", dir=folder))


def ask(port: int, *words: Any) -> Any:
    """One command on a connection of its own."""
    with Client(port) as client:
        return client.must(*words)


def version(program: str) -> str:
    """Such as `Redis 7.2.4`."""
    words = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout.split()
    return f"{words[0]} {next(word[2:] for word in words if word.startswith('v='))}"


@contextlib.contextmanager
def redis(program: str, port: int, folder: pathlib.Path, *more: Any) -> Iterator[Endpoint]:
    """An empty redis-server or valkey-server."""
    place = fresh(folder, "redis")
    process = lab.Process(
        program, ["--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", place, *more], place / "redis.log"
    )
    with lab.running([process]):
        process.start()
        process.await_log("Ready to accept")
        yield Endpoint(process, port, place)


@contextlib.contextmanager
def redis_cluster(program: str, port: int, folder: pathlib.Path, *more: Any) -> Iterator[Endpoint]:
    """A Redis Cluster of one node."""
    flags = ["--cluster-enabled", "yes", "--cluster-port", port + 1, "--cluster-announce-ip", "127.0.0.1"]
    with redis(program, port, folder, *flags, *more) as server:
        ask(port, "CLUSTER", "ADDSLOTSRANGE", 0, lab.SLOTS - 1)
        lab.until("the slots are served", 20, lambda: b"cluster_state:ok" in ask(port, "CLUSTER", "INFO"), 0.1)
        yield server


@contextlib.contextmanager
def cluster(args: argparse.Namespace, folder: pathlib.Path, count: int, founding: Sequence[str]) -> Iterator[list[lab.Server]]:
    """An empty Predis with proxy endpoints, its copies in sync."""
    with lab.running(
        lab.servers(args.predis, args.base_port, fresh(folder, "predis"), count, proxy=True, founding=founding)
    ) as nodes:
        start(args.predis, nodes)
        yield nodes


def start(predis: str, nodes: list[lab.Server]) -> None:
    """Starts those that do not run, and waits until all serve."""
    for node in nodes:
        if not node.alive():
            node.start()
    (settle if len(nodes) > 1 else lab.await_cluster)(predis, nodes)
    for node in nodes:
        lab.until("the proxy endpoint serves", 20, lambda port=node.proxy: ask(port, "DBSIZE") >= 0)


@contextlib.contextmanager
def single(args: argparse.Namespace, folder: pathlib.Path, *more: str) -> Iterator[Endpoint]:
    """The proxy endpoint of one node that has all keys in one partition."""
    with cluster(args, folder, 1, [*ONE_PARTITION, *more]) as (node,):
        yield Endpoint(node, node.proxy, node.data.parent)


def primary(nodes: list[lab.Server], key: str, login: Sequence[str] = ()) -> lab.Server:
    """The node that has this key."""
    port = next(port for first, last, port in lab.slot_map(nodes[0].resp, 10, auth=login) if first <= lab.key_slot(key) <= last)
    return next(node for node in nodes if node.resp == port)


@contextlib.contextmanager
def family(command: Words, log: pathlib.Path, **more: Any) -> Iterator[subprocess.Popen]:
    """A program that ends with the block, and so do its children."""
    with open(log, "wb") as out:
        words = [str(word) for word in command]
        child = subprocess.Popen(words, stdout=out, stderr=out, stdin=subprocess.DEVNULL, start_new_session=True, **more)
    try:
        yield child
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
        child.wait()


def run(command: Words, log: pathlib.Path, limit_s: float, **more: Any) -> tuple[int | None, str]:
    """The exit status of a program, None when it ran out of time, and what it said."""
    code = None
    with family(command, log, **more) as child, contextlib.suppress(subprocess.TimeoutExpired):
        code = child.wait(limit_s)
    return code, text(log)


def text(path: pathlib.Path) -> str:
    """What a log holds."""
    return path.read_text(encoding="utf-8", errors="replace")


def panic(said: str) -> str:
    """The first panic in a log; empty without one."""
    at = said.find("panicked")
    return " ".join(said[at : at + 300].splitlines()[:2]) if at >= 0 else ""


def no_panics(folder: pathlib.Path, checks: lab.Checks) -> None:
    """One check on the logs of all nodes."""
    found = {panic(text(log)) for log in folder.rglob("node-*.log")} - {""}
    checks.that(not found, "; ".join(sorted(found)))


@contextlib.contextmanager
def attempt(what: str, checks: lab.Checks) -> Iterator[None]:
    """Counts a block that cannot go on as one failure, so that the next can run."""
    try:
        yield
    except (lab.Failed, lab.Ended, OSError) as error:
        checks.that(False, f"{what}: {type(error).__name__}: {error}")


def stream_content(client: Client, key: Any) -> Words:
    """Entries, groups, consumers and what is pending, without times."""
    groups = []
    for group in (dict(pairs(group)) for group in client.must("XINFO", "GROUPS", key)):
        name = group[b"name"]
        consumers = sorted(consumer[1] for consumer in client.must("XINFO", "CONSUMERS", key, name))
        pending = [(entry, owner, count) for entry, owner, _, count in client.must("XPENDING", key, name, "-", "+", 10**6)]
        groups.append([name, group[b"last-delivered-id"], consumers, pending])
    return [dict(pairs(client.must("XINFO", "STREAM", key)))[b"last-generated-id"], groups, client.must("XRANGE", key, "-", "+")]


def content(client: Client, key: Any) -> Words:
    """The type of a key and what it holds, whatever the encoding. The connection speaks RESP2."""
    kind, held = client.must("TYPE", key), None
    if kind == "string":
        held = client.must("GET", key)
    elif kind == "list":
        held = client.must("LRANGE", key, 0, -1)
    elif kind == "set":
        held = sorted(client.must("SMEMBERS", key))
    elif kind == "zset":
        held = [(member, float(score)) for member, score in pairs(client.must("ZRANGE", key, 0, -1, "WITHSCORES"))]
    elif kind == "stream":
        held = stream_content(client, key)
    elif kind == "hash":
        fields = sorted(pairs(client.must("HGETALL", key)))
        ends = client.call("HPEXPIRETIME", key, "FIELDS", len(fields), *(name for name, _ in fields))
        # Before Redis 7.4 no field expires.
        held = list(zip(fields, ends if isinstance(ends, list) else [-1] * len(fields), strict=True))
    return [kind, held]


def expiry(client: Client, key: Any) -> int:
    """PEXPIRETIME. Before Redis 7.0 it is reckoned, which is right for times in whole tens of seconds."""
    if isinstance(end := client.call("PEXPIRETIME", key), int):
        return end
    left = client.must("PTTL", key)
    return left if left < 0 else round(int(time.time() * 1000) + left, -4)


def contrast(expected: Any, got: Any, path: str = "") -> str:
    """The first place where two nested values differ."""
    if isinstance(expected, list) and isinstance(got, list):
        if len(expected) != len(got):
            path += f"(length {len(got)}, not {len(expected)})"
        for index, (one, other) in enumerate(zip(expected, got, strict=False)):
            if one != other:
                return contrast(one, other, f"{path}[{index}]")
    return f"{path} expected {expected!r:.200}, got {got!r:.200}".strip()


def samples(large: int) -> Iterator[Words]:
    """Commands that make keys of every type in each of Redis's encodings. All since Redis 6.2 know them."""
    integers = [0, 12, 13, -1, 127, 128, -4096, 4096, 2**15, -(2**23), 2**23, 2**31, -(2**63), 2**63 - 1]
    mixed = [*integers, "", "007", "a", b"\0\xff\r\n", "m" * 63, "m" * 64]
    for number, value in enumerate([*mixed, "ab" * 10 * large, bytes(range(256))]):
        yield ["SET", f"string:{number}", value]
    shapes: dict[str, Words] = {
        "int16": [1, 2, -3],
        "int32": [1, 2**20],
        "int64": integers,
        "small": mixed,
        "long": ["a", "b" * 300, "c" * 20_000],
        "large": [f"member:{number}" for number in range(large)],
    }
    scores = [0, -1, 1.5, "inf", "-inf", 1e300, 0.1, 2**53]
    for shape, items in shapes.items():
        yield ["RPUSH", f"list:{shape}", *items]
        yield ["SADD", f"set:{shape}", *items]
        yield ["HSET", f"hash:{shape}", *(word for pair in zip(items, reversed(items), strict=True) for word in pair)]
        yield ["ZADD", f"zset:{shape}", *(word for at, item in enumerate(items) for word in (scores[at % len(scores)], item))]
        key = f"stream:{shape}"
        for at, item in enumerate(items):
            yield ["XADD", key, f"{1 + at // 3}-{at % 3}", "f", item, *([item, "other"] if at % 7 == 3 else [])]
        yield from (["XGROUP", "CREATE", key, "g", 0], ["XGROUP", "CREATE", key, "late", "$"])
        yield from (["XGROUP", "CREATECONSUMER", key, "g", name] for name in ("one", "two", "idle"))
        yield from (["XREADGROUP", "GROUP", "g", name, "COUNT", 3, "STREAMS", key, ">"] for name in ("one", "two"))
        yield from (["XACK", key, "g", "1-0"], ["XDEL", key, "1-1"])
    yield from (["XADD", "stream:empty", "MAXLEN", 0, "5-5", "f", "v"], ["SET", b"\0\xff key", 1], ["SET", "", 1])
    yield from (["PFADD", "hll:sparse", *mixed], ["PFADD", "hll:dense", *range(5000)], ["SETBIT", "bitmap", 8 * large, 1])
    yield ["GEOADD", "geo", 13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania"]
    for key in ("string:1", "list:small", "set:large", "hash:int16", "zset:small", "stream:small"):
        yield ["EXPIREAT", key, FAR]


def populate(client: Client, large: int) -> None:
    """The samples and, where the server knows them, fields that expire and a function."""
    client.all_of(samples(large))
    for key, value in (("hash:expiring", "v"), ("hash:expiring-long", "v" * 100)):
        client.must("HSET", key, "a", value, "b", 2, "c", 3)
        client.pipeline([["HEXPIREAT", key, FAR + at, "FIELDS", 1, name] for at, name in enumerate("ab")])
    if client.call("PEXPIRETIME", "geo") == -1:
        client.must("PEXPIREAT", "geo", FAR * 1000 + 123)
    client.call("FUNCTION", "LOAD", "#!lua name=sample\nredis.register_function('answer', function() return 42 end)")
