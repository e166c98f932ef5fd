"""Random JSON commands get the replies of Redis 8.8, and leave the same documents.

The exceptions are the differences that docs/guides/json.md lists.
"""

import json
import os
import random
import socket

import pytest

from access.raw import Connection, Error

CASES = int(os.environ.get("JSON_CASES", "10000"))
NAMES = ["a", "b", "c-d"]
SCALARS = [None, True, False, 0, 1, -2, 1.0, 2.5, 0.1, 1e20, "", "a", "ab", 'é"\\\n\x01😀']
READS = "GET P; GET; GET INDENT _ NEWLINE / SPACE ~ P; MGET missing P; TYPE P; TYPE; RESP P; STRLEN P; ARRLEN P; OBJLEN P"
READS += "; OBJKEYS P; ARRINDEX P V; ARRINDEX P V I I"
WRITES = "SET P V; SET P V NX; SET P V XX; SET $ X; MSET P V; MERGE P V; DEL P; FORGET; CLEAR P; NUMINCRBY P N; NUMMULTBY P V"
WRITES += "; NUMPOWBY P N; TOGGLE P; STRAPPEND P V; STRAPPEND V; ARRAPPEND P V V; ARRINSERT P I V; ARRPOP; ARRPOP P I"
WRITES += "; ARRTRIM P I I"
RESP3_ONLY = "GET FORMAT EXPAND P P; GET FORMAT EXPAND1 P; ARRPOP FORMAT EXPAND P"


class Resp3Connection(Connection):
    def read(self):
        kind = self.file.peek(1)[:1]
        if kind not in (b"_", b"#", b",", b"%"):
            return super().read()
        text = self.file.readline()[1:-2]
        return {self.read(): self.read() for _ in range(int(text))} if kind == b"%" else kind + text


class Generator(random.Random):
    def value(self, depth):
        if self.randrange(1 + 3 * depth) == 0:
            return self.choice(SCALARS)
        if self.randrange(2):
            return {name: self.value(depth - 1) for name in self.sample(NAMES, self.randrange(4))}
        elements = [self.value(depth - 1) for _ in range(self.randrange(5))]
        # Redis converts the elements of an array of numbers to a common type.
        return [*elements, "a"] if elements and all(type(element) in (int, float) for element in elements) else elements

    def condition(self):
        left = self.choice(["@", "@.a", "@[0]", "@.*", "$.b"])
        right = self.choice(["1", "2.5", "'a'", '"^a.*"', "true", "null", "@.b", "$.a"])
        comparison = f"{left} {self.choice(['==', '!=', '<', '<=', '>', '>=', '=~'])} {right}"
        if self.randrange(4) == 0:
            return f"{comparison} {self.choice(['&&', '||'])} {self.condition()}"
        return self.choice([left, comparison, f"({comparison})"])

    def step(self):
        name = self.choice(NAMES)
        steps = [f".{name}", f"['{name}']", '["b","a"]', ".*", "[*]", f"[{self.index()}]", "[2,0]", "[::2]"]
        return self.choice([*steps, f"[{self.index()}:{self.index()}]", f"[?({self.condition()})]"])

    def index(self):
        return self.randint(-5, 5)

    def path(self, name, count_matches):
        """Most random paths match nothing, so it usually draws several."""
        for _ in range(self.choice([1, 10, 10])):
            steps = self.steps(name)
            if matches := count_matches("$" + steps):
                break
        may_be_legacy = matches < 2 or name not in ("ARRINSERT", "ARRPOP", "ARRTRIM")
        return steps or "." if may_be_legacy and self.randrange(3) == 0 else "$" + steps

    def steps(self, name):
        steps = [self.step() for _ in range(self.choice([0, 1, 1, 1, 1, 2, 2, 2, 3]))]
        # The results of these commands depend on the order in which nested matches are edited.
        if steps and self.randrange(3) == 0 and name not in ("CLEAR", "MERGE", "ARRPOP"):
            steps[-1] = ".." + steps[-1].removeprefix(".")
        return "".join(steps)

    def damaged_text(self):
        text = json.dumps(self.value(2), indent=self.choice([None, 1]))
        at = self.randrange(len(text))
        return text[:at] + self.choice(["", *',:"\\]}-.e x\n']) + text[at + self.choice([0, 1, 1, 1000]) :]

    def command(self, templates, key, count_matches):
        name, *words = self.choice(templates).split()
        makers = {
            "P": lambda: self.path(name, count_matches),
            "V": lambda: json.dumps(self.value(self.choice([0, 0, 1, 2]))),
            "X": self.damaged_text,
            "I": self.index,
            "N": lambda: self.choice([0, 2, -1, 0.5, 2**62]),
        }
        return [f"JSON.{name}", key, *(makers[word]() if word in makers else word for word in words)]


def outcome(call, document, command):
    """Returns the reply, without the code that many of Redis's errors lack, and the document afterwards."""
    key = command[1]
    for step in (["JSON.SET", key, "$", document] if document else ["DEL", key], ["JSON.GET", key], command, ["JSON.GET", key]):
        call.send(step)
    _, before, reply, after = (call.read() for _ in range(4))
    if isinstance(reply, Error):
        reply = Error(reply.removeprefix("ERR ").removeprefix("Err "))
    if after == before:
        return reply, "unchanged"
    # Redis moves an object's last member into the place of a removed one.
    is_reordered = isinstance(after, str) and command[0] in ("JSON.DEL", "JSON.MERGE")
    return reply, json.dumps(json.loads(after), sort_keys=True) if is_reordered else after


@pytest.mark.parametrize("protocol", [2, 3])
def test_random_commands_agree_with_redis(node, start_redis, protocol):
    generator = Generator(protocol)
    templates = "; ".join([READS, WRITES, *([RESP3_ONLY] if protocol == 3 else [])]).split("; ")
    differences = []
    with Resp3Connection(node.port) as ours, Resp3Connection(start_redis().port) as theirs:
        for call in (ours, theirs):
            call.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            call(["HELLO", protocol])

        def count_matches(path):
            return len(theirs(["JSON.DEBUG", "MEMORY", "probe", path]))

        for case in range(CASES):
            document = json.dumps(generator.value(generator.randrange(4))) if generator.randrange(20) else None
            theirs(["JSON.SET", "probe", "$", document or 0])
            command = generator.command(templates, f"key:{case % 16}", count_matches)
            reply, after = outcome(theirs, document, command)
            expected = (reply, "unchanged" if isinstance(reply, Error) else after)
            if (found := outcome(ours, document, command)) != expected:
                differences.append(f"{document} {command}: {found}, but Redis has {expected}")
    print(*sorted(differences, key=len)[:40], sep="\n")
    assert len(differences) == 0
