"""The same random commands, right and wrong, to Redis 8 and to three Predis nodes under quorum.

usage: differential.py PREDIS [FAMILY ...] --redis-server PATH [--seed 1] [--steps 2000] [--proxy | --any-slots] [--against PATH]

Each family runs in RESP2 and RESP3. Replies are compared with their types, but for free order, clocks and chance. A kind
of difference is printed once, and the keys are made equal again. After each round the DUMP of every key is restored into
the other server, and the keys are set aside. At the end the primary is killed: its replica must have them all.
"""

import argparse
import collections
import contextlib
import pathlib
import re
from typing import Any

import lab
import types_lab
from differential_commands import KEYS, PATTERNS, STRING, Dice
from types_lab import FAR, Words, contrast, pairs

ROUND = 250
SPARE = "{t}spare"
UNORDERED = {"HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF"}
DRAWS = {"HRANDFIELD": "HGET", "SRANDMEMBER": "SISMEMBER", "SPOP": "SISMEMBER", "ZRANDMEMBER": "ZSCORE"}
# Fields of XINFO that tell of clocks or of Redis's own structures, and those that came after 7.4.
FREE_FIELDS = (b"radix-tree", b"idle", b"inactive", b"seen-time", b"active-time")
LATER_FIELDS = (b"idmp-", b"pids-", b"iids-", b"nacked-")
# Differences that are counted and do not fail, as patterns of "command -> Redis's reply -> ours".
KNOWN = {
    r"-> '?\"?-[A-Z]+ .* -> '?\"?-[A-Z]+ ": "both refuse, in other words",
    r"^SET .* IFEQ .*(NX|XX).* -> .-ERR syntax error": "Redis takes NX or XX after IFEQ, though not before it",
    r"^LSET .* 1099511627776 ": "Redis cuts the index to 32 bits",
    r"^Z(INTER|UNION).* WEIGHTS .*[',]-0'": "the sign of a zero",
    r"^X.*  1 ": "Redis takes a space before an id",
    r"^XCLAIM .* (\S+) (.* )?\1 ": "an id that is named twice is claimed once",
    r"^XINFO .*b'lag', -": "Redis gives a negative lag",
    r"^BITFIELD .*SAT .*-9223372036854775808 ": "Redis saturates the lowest integer upwards",
    r"^EVAL.* -> -9223372036854775808 -> 9223372036854775807$": "Redis wraps a number beyond the highest integer",
    r"^SORT.* -> .*can't be converted.* -> ": "an empty string sorts as 0, as in Redis 7",
}


class Client(types_lab.Client):
    """With --any-slots, it replaces the keys' hash tag by a plain prefix of the same length."""

    prefix = b"{t}"

    def send(self, data: bytes) -> None:
        super().send(data.replace(b"{t}", self.prefix))


class Typed(Client):
    """Replies keep their types: a bulk is bytes, an integer int, an aggregate a list after its sign, any other its line."""

    def reply(self) -> Any:
        line = self.line()
        kind, rest = line[:1].decode(), line[1:]
        if kind == ":":
            return int(rest)
        if kind in "$=" and rest != b"-1":
            data = self.file.read(int(rest) + 2)[:-2]
            return data if kind == "$" else f"={data!r}"
        if kind in "*~%>" and rest != b"-1":
            return [kind, *(self.reply() for _ in range(int(rest) * (2 if kind == "%" else 1)))]
        return line.decode(errors="replace")


def leaves(reply: Any) -> Words:
    """What a reply holds, without nesting."""
    return [leaf for item in reply[1:] for leaf in leaves(item)] if isinstance(reply, list) else [reply]


def outline(reply: Any) -> Any:
    """A reply without its strings and scores."""
    if isinstance(reply, list):
        return [outline(item) for item in reply]
    return b"" if isinstance(reply, bytes) else "," if str(reply).startswith(",") else reply


def rounded(reply: Any) -> Any:
    """Coordinates and distances, whose last digits differ between versions of Redis."""
    if isinstance(reply, (list, tuple)):
        return [rounded(item) for item in reply]
    if isinstance(reply, float):
        return reply if reply.is_integer() else float(f"{reply:.9g}")
    found = re.fullmatch(r"(b'|,)(-?\d+\.\d{7,}(?:e-\d+)?)'?", str(reply))
    return f"{found[1]}{float(found[2]):.9f}" if found else reply


def timeless(reply: Any) -> Any:
    """A reply of XINFO without clocks."""
    if not isinstance(reply, list):
        return "time" if isinstance(reply, int) and reply > 10**12 else reply
    if reply[1:2] not in ([b"length"], [b"name"]) or len(reply) % 2 == 0:
        return [timeless(item) for item in reply]
    fields = [(name, value) for name, value in pairs(reply[1:]) if not name.startswith(LATER_FIELDS)]
    return [reply[0], *((name, "free" if name.startswith(FREE_FIELDS) else timeless(value)) for name, value in fields)]


def field_time(number: Any, in_second: int) -> Any:
    """When a field expires, unless that was counted from the server's clock."""
    return "time" if isinstance(number, int) and 0 < number < FAR * in_second else number


def normal(words: Words, reply: Any) -> Any:
    """A reply without what may differ."""
    name = words[0]
    if not isinstance(reply, list):
        return reply
    kind, *items = reply
    if name in UNORDERED or (name == "HGETALL" and len(items) % 2 == 0):
        return [kind, *sorted(pairs(items) if name == "HGETALL" else items, key=repr)]
    if name in ("HTTL", "HPTTL", "HEXPIRETIME", "HPEXPIRETIME"):
        return [field_time(item, 1000 if name.startswith("HP") else 1) for item in reply]
    if name == "XPENDING" and len(words) > 3:
        return [[*item[:3], "time", *item[4:]] if isinstance(item, list) else item for item in reply]
    if name == "XINFO":
        return timeless(reply)
    return rounded(reply) if name.startswith("GEO") else reply


def scanned(client: Typed, words: Words) -> Any:
    """All that a scan finds, or its error."""
    found = set()
    for _ in range(10_000):
        reply = client.call(*words)
        if not isinstance(reply, list):
            return reply
        cursor, *page = leaves(reply)
        found.update(page if words[0] == "SSCAN" or "NOVALUES" in words else zip(page[::2], page[1::2], strict=False))
        if cursor == b"0":
            return sorted(found, key=repr)
        words = [*words[:2], cursor, *words[3:]]
    return "a scan without end"


def state(client: Client, key: str) -> Any:
    """All that can be told of a key."""
    try:
        kind, held = types_lab.content(client, key)
        if kind == "hash":
            held = [(field, field_time(end, 1000)) for field, end in held]
        elif kind == "zset":
            held = [(member, rounded(score)) for member, score in held]
        elif kind == "string" and held.startswith(b"HYLL"):
            held = client.must("PFCOUNT", key)
        return [kind, held, types_lab.expiry(client, key)]
    except lab.Failed as error:
        return f"-{error}"


def shape(reply: Any) -> str:
    """What tells one kind of difference from another."""
    if isinstance(reply, str):
        return re.sub(r"'.*|[0-9a-f]{40}|[\d.]+", "", reply)[:60]
    return type(reply).__name__


class Comparison:
    """Two servers that are told the same."""

    def __init__(self, ports: tuple[int, int], checks: lab.Checks) -> None:
        self.ports, self.checks = ports, checks
        self.theirs, self.ours = (Client(port) for port in ports)
        self.kinds: collections.Counter[tuple[str, ...]] = collections.Counter()
        self.known: collections.Counter[str] = collections.Counter()
        self.where = ""
        self.aside: list[str] = []

    def same(self, kind: str, words: Words, expected: Any, got: Any) -> bool:
        """One check, which fails only for the first of its kind."""
        if expected == got:
            return self.checks.that(True, "")
        told = f"{' '.join(map(str, words))} -> {expected!r} -> {got!r}"
        if why := next((why for pattern, why in KNOWN.items() if re.search(pattern, told)), None):
            self.known[why] += 1
            return False
        key = (kind, "" if "unknown command" in shape(got) else shape(expected), shape(got))
        self.kinds[key] += 1
        if self.kinds[key] == 1:
            shown = " ".join(f"{word!s:.{90 if ' ' in str(word) else 24}}" or "''" for word in words[:18])
            self.checks.that(False, f"{self.where}: {kind}: {shown}{' ...' * (len(words) > 18)}\n    {contrast(expected, got)}")
        return False

    def mend(self, key: str) -> None:
        """Makes a key equal again: as Redis has it or, failing that, gone."""
        if payload := self.theirs.call("DUMP", key):
            self.ours.call("RESTORE", key, max(self.theirs.call("PEXPIRETIME", key), 0), payload, "REPLACE", "ABSTTL")
        if state(self.theirs, key) != state(self.ours, key):
            for client in (self.theirs, self.ours):
                client.call("DEL", key)

    def draw(self, words: Words, theirs: Typed, ours: Typed) -> bool:
        """What is drawn has the form of Redis's reply, and was there."""
        name, key, *options = words
        got = ours.call(*words)
        expected = theirs.pipeline([["COPY", key, SPARE], [name, SPARE, *options], ["DEL", SPARE]])[1]
        if not self.same(name, words, outline(expected), outline(got)):
            return False
        if isinstance(got, str) or not (drawn := leaves(got)):
            return True
        members = drawn[::2] if options[1:] else drawn
        there = theirs.pipeline([[DRAWS[name], key, member] for member in members])
        self.same(f"{name}, members", words, [], [one for one, its in zip(members, there, strict=True) if its in (0, "_", "$-1")])
        if options[1:]:
            self.same(f"{name}, values", words, there, drawn[1::2])
        if options and int(options[0]) > 0:
            self.same(f"{name}, distinct", words, len(members), len(set(members)))
        if name == "SPOP":
            theirs.call("SREM", key, *members)
        return True

    def step(self, words: Words, theirs: Typed, ours: Typed, writers: set[str]) -> None:
        """One command, and what it left of its keys."""
        name = " ".join(map(str, words[: 2 if words[0] in ("XINFO", "XGROUP") else 1]))
        if name in DRAWS and words[1:]:
            is_same = self.draw(words, theirs, ours)
        elif name.endswith("SCAN"):
            # What a cursor other than 0 finds is free.
            words = [0 if at == 2 and re.fullmatch(r"[ -]\d+", str(word)) else word for at, word in enumerate(words)]
            is_same = self.same(name, words, scanned(theirs, words), scanned(ours, words))
        else:
            expected, got = (normal(words, client.call(*words)) for client in (theirs, ours))
            if name == "EVAL" and words[1:] and "unknown command" not in shape(got):
                name += f" of {str(words[1]).rpartition('return ')[2]:.24}"
            is_same = self.same(name, words, expected, got)
        if words[0] in writers or not is_same:
            for key in sorted({word for word in words if str(word).startswith("{t}")}):
                if not (is_same and self.same(f"keys after {name}", words, state(self.theirs, key), state(self.ours, key))):
                    self.mend(key)

    def exchange(self, key: str) -> None:
        """Each restores what the other dumps."""
        for what, source, target in (("RESTORE", self.theirs, self.ours), ("DUMP, restored by Redis,", self.ours, self.theirs)):
            expected, payload = state(source, key), source.call("DUMP", key)
            end = max(source.call("PEXPIRETIME", key), 0)
            said = target.call("RESTORE", SPARE, end, payload, "ABSTTL") if isinstance(payload, bytes) else payload
            self.same(f"{what} of a {expected[0]}", [key], expected, state(target, SPARE) if said == "OK" else said)
            target.call("DEL", SPARE)

    def end_round(self) -> None:
        """Compares all keys, and sets them aside."""
        for key in sorted({key.decode() for client in (self.theirs, self.ours) for key in client.must("KEYS", "{t}*")}):
            if self.same("keys after a round", [key], state(self.theirs, key), state(self.ours, key)):
                self.exchange(key)
            self.aside.append(f"{len(self.aside)}:{key}")
            for client in (self.theirs, self.ours):
                client.call("RENAME", key, self.aside[-1])

    def play(self, family: str, protocol: int, seed: int, steps: int) -> None:
        """Rounds that begin without keys."""
        writers = {name.decode().split("|")[0].upper() for name in self.theirs.must("ACL", "CAT", "write")} | {"EVAL"}
        dice = Dice(family, f"{seed} {family} {protocol}")
        with Typed(self.ports[0]) as theirs, Typed(self.ports[1], 10) as ours:
            for first in range(0, steps, ROUND):
                # Streams grow by one entry a command.
                entries = [dice.making() for _ in range(dice.random.choice([0, 300]) if family == "stream" else 0)]
                entries += [["XGROUP", "CREATE", key, "g1", 0] for key in KEYS["stream"] if entries]
                for client in (theirs, ours):
                    client.pipeline([["HELLO", protocol], ["SET", STRING, "text"], *entries])
                for step in range(first, min(first + ROUND, steps)):
                    self.where, words = f"{family}, RESP{protocol}, step {step}", dice.command()
                    try:
                        self.step(words, theirs, ours, writers)
                    except OSError as error:
                        raise lab.Failed(f"{self.where}: {words!r:.300}: {error!r}") from error
                    if words[0] == "XREADGROUP":
                        pending = self.theirs.call("XPENDING", KEYS["stream"][0], "g1", "-", "+", 12)
                        dice.delivered = [entry[0].decode() for entry in pending] if isinstance(pending, list) else []
                self.end_round()

    def fail_over(self, nodes: list[lab.Server]) -> None:
        """The replica has what the primary had."""
        before = {key: state(self.ours, key) for key in self.aside}
        # Without quorum, a write may still be on its way to the replica.
        self.ours.pipeline([*(["PERSIST", f"absent:{n}"] for n in range(200)), ["WAIT", 1, 0]])
        types_lab.primary(nodes, "t").kill()
        port = next(node.proxy for node in nodes if node.alive())
        lab.until("the replica serves", 30, lambda: types_lab.ask(port, "SET", SPARE, 1), 0.1)
        self.where = "after the kill"
        with Client(port) as client:
            for key, expected in before.items():
                self.same(f"a {expected[0]}", [key], expected, state(client, key))


def compare(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """All families on one pair of servers."""
    with contextlib.ExitStack() as stack:
        # Redis ends waits on its own ticks, and sorts by the locale.
        flags, nodes = ["--hz", 200, "--locale-collate", "C"], []
        theirs = stack.enter_context(types_lab.redis(args.redis_server, args.base_port + 10, folder, *flags)).port
        if args.against:
            flags += [word for kind in ("hash", "set") for word in (f"--{kind}-max-listpack-entries", 2)]
            ours = stack.enter_context(types_lab.redis(args.against, args.base_port + 11, folder, *flags)).port
        else:
            founding = ("--partitions", "16") if args.any_slots else types_lab.QUORUM
            nodes = stack.enter_context(types_lab.cluster(args, folder, 3, founding))
            owner = types_lab.primary(nodes, "t")
            ours = next(node.proxy for node in nodes if node is not owner) if args.proxy or args.any_slots else owner.resp
        comparison = Comparison((theirs, ours), checks)
        for family in args.parts:
            before = comparison.kinds.total()
            for protocol in (2, 3):
                comparison.play(family, protocol, args.seed, args.steps)
            print(f"  {family}: {comparison.kinds.total() - before} differences in {2 * args.steps} commands", flush=True)
        for why, count in comparison.known.items():
            print(f"  known, {count} times: {why}")
        if nodes:
            comparison.fail_over(nodes)


def main() -> None:
    """Compares, where there is a Redis 8."""
    parser = types_lab.parser(__doc__, 11801, PATTERNS)
    parser.add_argument("--redis-server", type=types_lab.existing)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=2000, help="for each family and protocol")
    parser.add_argument("--proxy", action="store_true", help="through the proxy endpoint of another node")
    parser.add_argument("--any-slots", action="store_true", help="the same, without quorum and with keys in different slots")
    parser.add_argument(
        "--against", type=types_lab.existing, help="a Redis with other encodings in the place of Predis, to try this script"
    )
    args, checks = types_lab.arguments(parser), lab.Checks("differential")
    if args.any_slots:
        Client.prefix = b"<t>"
    if not args.redis_server or not re.match(r"Redis (7\.4|8\.)", types_lab.version(args.redis_server)):
        print("differential: skipped, it needs a --redis-server of version 7.4 or 8")
        return
    if not re.match(r"Redis 8\.([4-9]|\d\d)", types_lab.version(args.redis_server)):
        print("differential: hash8 and string8 are skipped, they need Redis 8.4 or later")
        args.parts = [family for family in args.parts if not family.endswith("8")]
    with lab.workplace("differential") as folder:
        with types_lab.attempt("cut short", checks):
            compare(args, folder, checks)
        types_lab.no_panics(folder, checks)
        checks.finish(f"seed {args.seed}")


if __name__ == "__main__":
    main()
