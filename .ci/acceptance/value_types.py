"""Hashes and sets in a cluster of three `predis server` processes under quorum.

usage: value_types.py PREDIS [--redis-server PATH] [--base-port 24031] [--seed 1] [--steps 5000] [--parts PART ...]

compare  random commands, right and wrong, get the replies of a redis-server 7.0 but for the order of members: in RESP2 and
         RESP3, at the primary and through the proxy of another node. Skipped without such a server
kill     kill -9 of a node, a join, and kill -9 of another, under writes: nothing acknowledged is lost
backup   a backup made under writes restores each group of keys as it was at one moment
"""

import argparse
import contextlib
import pathlib
import random
import threading
from collections.abc import Iterator
from typing import Any

import lab

Words = list[Any]
# The first byte of a reply, and what it holds.
Reply = tuple[bytes, Any]

PARTITIONS = 16
KEYS = {"h": ["{t}h1", "{t}h2", "{t}h3"], "s": ["{t}s1", "{t}s2", "{t}s3"]}
ALL_KEYS = [*KEYS["h"], *KEYS["s"], "{t}other"]
# Words in lower case are filled in by `Dice.fill`.
ON_COLLECTIONS = """HSET h pairs, HSET h pairs, HSET h name value, HMSET h pairs, HSETNX h name value, HDEL h names, HGET h name,
    HMGET h names, HEXISTS h name, HSTRLEN h name, HLEN h, HGETALL h, HKEYS h, HVALS h, HINCRBY h name integer,
    HINCRBYFLOAT h FLOAT float, SADD s names, SADD s names, SADD s name, SREM s names, SCARD s, SISMEMBER s name,
    SMISMEMBER s names, SMEMBERS s, SMOVE s s name, SINTER sets, SUNION sets, SDIFF sets, SINTERSTORE s sets,
    SUNIONSTORE s sets, SDIFFSTORE s sets""".split(",")
ON_KEYS = """RENAME h h, RENAME s s, RENAMENX key key, COPY key key, COPY h h REPLACE, COPY s s REPLACE, DEL key, UNLINK key key,
    TYPE key, EXISTS key key, TOUCH key, EXPIREAT key 9000000000, EXPIRE key -1, EXPIRE key 100 XX GT, PERSIST key,
    EXPIRETIME key, GET key, MGET key key, SET key value, SET key value GET, SET key value KEEPTTL, SET key value NX GET,
    SETNX key value, MSETNX key value, GETSET key value, GETDEL key, GETEX key PERSIST, GETEX key EXAT 1, APPEND key value,
    STRLEN key, GETRANGE key 0 -1, GETRANGE key -1 -5, SETRANGE key 1 value, INCR key, DECRBY key 2, INCRBYFLOAT key X,
    LCS key key LEN""".split(",")
DRAWS = """HRANDFIELD h, HRANDFIELD h count, HRANDFIELD h count WITHVALUES, SRANDMEMBER s, SRANDMEMBER s count, SPOP s,
    SPOP s count""".split(",")
SCAN_OPTIONS: list[Words] = [[], ["COUNT", 50], ["MATCH", "*1*"], ["match", "*"], ["COUNT", 0], ["COUNT"], ["TYPE", "set"]]
CHOICES: dict[str, Words] = {
    "key": ALL_KEYS,
    "value": ["", "a", "bc", 0, 7, -3, "07", " 1", 2**63 - 1, b"\0\r\n\xff", "v" * 130, "w" * 4000],
    "integer": [0, 1, -5, 2**63 - 1, -(2**63), 2**63, "", "1.5", "+1"],
    # Exact in binary, so that no platform rounds them.
    "float": [0, 1, "0.5", "-2.25", "1e2", "inf", "nan", "", " 1", "x"],
    "count": [0, 1, 2, 5, 40, 1000, -1, -7, -300, "x", "", 2**63],
}


class Typed(lab.Resp):
    """A connection whose replies keep their types."""

    def reply(self) -> Reply:
        kind = self.file.peek(1)[:1]
        return kind, super().reply()


class Dice(random.Random):
    """Makes commands."""

    def fill(self, word: str) -> Words:
        """The arguments that a word of a pattern stands for."""
        if word in KEYS:
            return [self.choice(KEYS[word] if self.random() < 0.95 else ALL_KEYS)]
        if word == "sets":
            return [key for _ in range(self.randint(1, 3)) for key in self.fill("s")]
        if word == "name":
            odd = self.choice(["", b"\0\xff", "n" * 200, "N" * 5000])
            return self.choices([self.randrange(8), f"f{self.randrange(600)}", odd], [12, 7, 1])
        if word in ("names", "pairs"):
            is_many = self.random() < 0.15
            # A collection changes its form beyond 128 fields.
            many = [f"f{number}" for number in range(self.choice([120, 128, 129, 600]))]
            names = many if is_many else [self.fill("name")[0] for _ in range(self.randint(1, 4))]
            if word == "names":
                return names
            return [part for name in names for part in (name, self.randrange(200) if is_many else self.fill("value")[0])]
        return [self.choice(CHOICES.get(word, [word]))]

    def command(self, patterns: list[str]) -> Words:
        """One of these, now and then with an argument too few or too many."""
        words = [part for word in self.choice(patterns).split() for part in self.fill(word)]
        return words if patterns is ON_KEYS else self.choices([words, words[:-1], [*words, "{t}other"]], [30, 1, 1])[0]

    def certain(self) -> Words:
        """A command that has one right reply."""
        return self.command(ON_COLLECTIONS if self.random() < 0.8 else ON_KEYS)


def pairs(items: Words) -> list[tuple[Any, Any]]:
    """Two by two."""
    return list(zip(items[::2], items[1::2], strict=True))


def ordered(words: Words, reply: Reply) -> Reply:
    """The reply, sorted where its order is free."""
    kind, items = reply
    if isinstance(items, list) and words[0] in ("HGETALL", "HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF"):
        return kind, sorted(pairs(items) if words[0] == "HGETALL" else items)
    return reply


def outline(reply: Reply) -> Reply:
    """The reply without its strings."""
    kind, held = reply
    if isinstance(held, list):
        return kind, [outline(item) for item in held]
    return kind, b"" if isinstance(held, bytes) else held


def strings(reply: Reply) -> list[bytes]:
    """Only its strings."""
    held = reply[1]
    if isinstance(held, list):
        return [string for item in held for string in strings(item)]
    return [held] if isinstance(held, bytes) else []


def scanned(client: Typed, words: Words, options: Words) -> Any:
    """All that a scan finds, or its error."""
    cursor, found = b"0", set()
    for _ in range(10_000):
        reply = client.call(*words, cursor, *options)
        if reply[0] == b"-":
            return reply
        cursor, *page = strings(reply)
        found.update(pairs(page) if words[0] == "HSCAN" else page)
        if cursor == b"0":
            return sorted(found)
    raise lab.Failed(f"{words} does not end")


class Comparison:
    """Predis and Redis, told the same."""

    def __init__(self, ours: Typed, theirs: Typed, seed: str, checks: lab.Checks) -> None:
        self.ours, self.theirs, self.seed, self.checks = ours, theirs, seed, checks
        self.dice, self.step = Dice(seed), 0

    def same(self, what: Any, ours: Any, theirs: Any) -> None:
        """One check."""
        self.checks.that(ours == theirs, f"{self.seed}, step {self.step}: {what!r:.400}: {ours!r:.200}, not {theirs!r:.200}")

    def both(self, *words: Any) -> None:
        """One command."""
        self.same(words, *(ordered(list(words), client.call(*words)) for client in (self.ours, self.theirs)))

    def draw(self) -> None:
        """What is drawn has the form of Redis's reply, and was there."""
        words = self.dice.command(DRAWS)
        ours = self.ours.call(*words)
        drawn = strings(ours)
        if not drawn:
            self.same(words, ours, self.theirs.call(*words))
            return
        name, key, *options = words
        self.theirs.call("COPY", key, "spare")
        self.same(words, outline(ours), outline(self.theirs.call(name, "spare", *options)))
        self.theirs.call("DEL", "spare")
        if "WITHVALUES" in options:
            drawn, values = drawn[::2], drawn[1::2]
            self.same(words, values, strings(self.theirs.call("HMGET", key, *drawn)))
        there = strings(self.theirs.call("HKEYS" if name == "HRANDFIELD" else "SMEMBERS", key))
        self.same(words, set(drawn) - set(there), set())
        if options and options[0] > 0:
            self.same(words, len(set(drawn)), len(drawn))
        if name == "SPOP":
            self.theirs.call("SREM", key, *drawn)

    def scan(self) -> None:
        """A whole scan of a collection, or of the keys of a type."""
        words = self.dice.choice([["HSCAN", *self.dice.fill("h")], ["SSCAN", *self.dice.fill("s")], ["SCAN"]])
        options = self.dice.choice(SCAN_OPTIONS if words[1:] else [["TYPE", name] for name in ("hash", "SET", "string")])
        self.same(words + options, *(scanned(client, words, options) for client in (self.ours, self.theirs)))

    def transaction(self) -> None:
        """WATCH, a command that may change a watched key, and a transaction."""
        between, queued = self.dice.certain(), [self.dice.certain() for _ in range(self.dice.randint(1, 4))]
        # Predis allows no LCS in a transaction.
        queued = [words for words in queued if words[0] != "LCS"]
        for words in (["WATCH", *self.dice.sample(ALL_KEYS, 4)], between, ["MULTI"], *queued):
            self.both(*words)
        replies = []
        for client in (self.ours, self.theirs):
            kind, held = client.call("EXEC")
            if isinstance(held, list):
                held = [ordered(words, reply) for words, reply in zip(queued, held, strict=True)]
            replies.append((kind, held))
        self.same(("EXEC after", between, queued), *replies)

    def play(self, steps: int) -> None:
        """Rounds that begin without keys, and end at a difference or with all keys compared."""
        moves = [lambda: self.both(*self.dice.certain()), self.draw, self.scan, self.transaction]
        for first in range(0, steps, 100):
            for client in (self.ours, self.theirs):
                client.call("DEL", *ALL_KEYS)
            failed = len(self.checks.failed)
            for self.step in range(first, first + 100):
                self.dice.choices(moves, [15, 2, 1, 2])[0]()
                if len(self.checks.failed) > failed:
                    break
            else:
                for key in ALL_KEYS:
                    for name in ("GET", "HGETALL", "SMEMBERS", "EXPIRETIME"):
                        self.both(name, key)


def compare(args: argparse.Namespace, nodes: list[lab.Server], folder: pathlib.Path, checks: lab.Checks) -> None:
    """Both protocols on both ways."""
    if not args.redis_server:
        print("compare: skipped, there is no redis-server", flush=True)
        return
    port = args.base_port + 9
    flags = ["--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", folder]
    redis = lab.Process(args.redis_server, flags, folder / "redis.log")
    with lab.running([redis]):
        redis.start()
        redis.await_log("Ready to accept")
        primary = next(owner for first, last, owner in lab.slot_map(nodes[0].resp) if first <= lab.key_slot("t") <= last)
        ways = {"primary": primary, "proxy": next(node.proxy for node in nodes if node.resp != primary)}
        for way, protocol in ((way, protocol) for way in ways for protocol in (2, 3)):
            with Typed(ways[way]) as ours, Typed(port) as theirs:
                for client in (ours, theirs):
                    client.call("HELLO", protocol)
                Comparison(ours, theirs, f"seed {args.seed}, {way}, RESP{protocol}", checks).play(args.steps)


class Writer(threading.Thread):
    """Takes numbered steps on a group of keys in each partition. A step is a transaction, and is repeated until acknowledged."""

    # How many of the latest steps a collection keeps.
    WINDOWS = {"small": 10, "large": 150, "all": 10**9}

    def __init__(self, port: int) -> None:
        super().__init__()
        self.port, self.stop = port, threading.Event()
        self.acknowledged = dict.fromkeys(lab.partition_keys(PARTITIONS), 0)

    def run(self) -> None:
        while not self.stop.wait(0.02):
            with contextlib.suppress(OSError), lab.Resp(self.port) as client:
                while not self.stop.wait(0.002):
                    for tag in self.acknowledged:
                        self.write(client, tag)

    def write(self, client: lab.Resp, tag: str) -> None:
        """Tries the next step."""
        step = self.acknowledged[tag] + 1
        commands: list[Words] = [["MULTI"], ["SET", f"{{{tag}}}step", step]]
        for name, window in self.WINDOWS.items():
            key = f"{{{tag}}}{name}"
            commands += [["HSET", f"{key}:h", step, f"v{step}"], ["HDEL", f"{key}:h", step - window]]
            commands += [["SADD", f"{key}:s", step], ["SREM", f"{key}:s", step - window]]
        replies = client.pipeline([*commands, ["EXEC"]])[-1]
        if isinstance(replies, list) and not any(isinstance(reply, lab.RespError) for reply in replies):
            self.acknowledged[tag] = step

    def advance(self, steps: int) -> None:
        """Waits for so many more in every group."""
        before = dict(self.acknowledged)
        lab.until("writes go on", 60, lambda: all(self.acknowledged[tag] >= step + steps for tag, step in before.items()))

    def judge(self, what: str, least: dict[str, int], most: dict[str, int], checks: lab.Checks) -> None:
        """Each group is exactly as one step left it; the one after the last acknowledged may have been taken."""
        with lab.Resp(self.port) as client:
            client.call("HELLO", 3)
            for tag in least:
                step = int(client.call("GET", f"{{{tag}}}step") or 0)
                checks.that(least[tag] <= step <= most[tag] + 1, f"{what}: {tag} is at {step}, not {least[tag]} to {most[tag]}")
                for name, window in self.WINDOWS.items():
                    key = f"{{{tag}}}{name}"
                    fields = {b"%d" % number: b"v%d" % number for number in range(max(step - window, 0) + 1, step + 1)}
                    checks.that(client.call("HGETALL", f"{key}:h") == fields, f"{what}: {key}:h is not as of step {step}")
                    members = client.call("SMEMBERS", f"{key}:s")
                    checks.that(sorted(members) == sorted(fields), f"{what}: {key}:s is not as of step {step}")


def empty(port: int) -> None:
    """Removes all keys through a proxy."""
    with lab.Resp(port) as client:
        lab.until("no key is left", 20, lambda: client.pipeline([["FLUSHALL"], ["DBSIZE"]]) == ["OK", 0])


@contextlib.contextmanager
def writing(port: int) -> Iterator[Writer]:
    """A writer in an empty cluster, whose windows are full."""
    empty(port)
    writer = Writer(port)
    writer.start()
    try:
        writer.advance(160)
        yield writer
    finally:
        writer.stop.set()
        writer.join()


def settle(predis: str, nodes: list[lab.Server]) -> None:
    """Waits until these nodes have their shares, and every partition has a replica in sync."""
    lab.await_cluster(predis, nodes, 60)

    def is_safe() -> bool:
        return all(len(part["in_sync"]) >= 2 for part in lab.status(predis, nodes[0].grpc)["partitions"])

    lab.until("all partitions have a replica in sync", 60, is_safe, 0.1)


def kill(args: argparse.Namespace, nodes: list[lab.Server], checks: lab.Checks) -> None:
    """The second kill has copies serve that were made under writes."""
    with writing(nodes[0].proxy) as writer:
        for victim, joining in ((nodes[1], nodes[3:]), (nodes[2], [])):
            victim.kill()
            writer.advance(20)
            for node in (victim, *joining):
                node.start()
            settle(args.predis, nodes)
            writer.advance(20)
    writer.judge("kill", writer.acknowledged, writer.acknowledged, checks)
    print(f"kill: {sum(writer.acknowledged.values())} transactions acknowledged", flush=True)


def backup(args: argparse.Namespace, node: lab.Server, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Restores over what was written later, and into an empty cluster."""
    # Enough for several pages in each partition, so that changes fall between them.
    still, path = [f"still:{number}" for number in range(1000 * PARTITIONS)], str(folder / "backup")
    with lab.Resp(node.proxy, 30) as client:
        with writing(node.proxy) as writer:
            client.pipeline([words for key in still for words in (["HSET", key, "f", key], ["EXPIREAT", key, 9 * 10**9])])
            least = dict(writer.acknowledged)
            lab.ctl(args.predis, node.grpc, "backup", "create", "--to", path)
            most = dict(writer.acknowledged)
            writer.advance(20)
        for what, flags in (("restored over later keys", ["--overwrite"]), ("restored", [])):
            lab.ctl(args.predis, node.grpc, "backup", "restore", "--from", path, *flags)
            writer.judge(what, least, most, checks)
            found = client.pipeline([[name, key] for key in still for name in ("HGETALL", "EXPIRETIME")])
            checks.that(pairs(found) == [([b"f", key.encode()], 9 * 10**9) for key in still], f"{what}: unchanged hashes differ")
            empty(node.proxy)
    print(f"backup: {sum(most.values()) - sum(least.values())} transactions while it was made", flush=True)


def main() -> None:
    """Runs the parts on one cluster."""
    parts = ["compare", "kill", "backup"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--redis-server")
    parser.add_argument("--base-port", type=int, default=24031)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=5000)
    parser.add_argument("--parts", nargs="+", choices=parts, default=parts)
    args, checks = parser.parse_args(), lab.Checks("value_types")
    founding = ["--ack", "quorum", "--copies", "2", "--partitions", str(PARTITIONS)]
    with lab.workplace("value-types") as folder:
        with lab.running(lab.servers(args.predis, args.base_port, folder, 4, proxy=True, founding=founding)) as nodes:
            for node in nodes[:3]:
                node.start()
            settle(args.predis, nodes[:3])
            if "compare" in args.parts:
                compare(args, nodes[:3], folder, checks)
            if "kill" in args.parts:
                kill(args, nodes, checks)
            if "backup" in args.parts:
                backup(args, nodes[0], folder, checks)
        checks.finish()


if __name__ == "__main__":
    main()
