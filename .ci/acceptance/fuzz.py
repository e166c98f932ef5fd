"""Mutated input for one node. A finding is a panic, a crash, a hang or memory without bound; any refusal is right.

usage: fuzz.py PREDIS [PART ...] --redis-server PATH ... [--redis-source CHECKOUT] [--minutes 0.5] [--seed 1]

dump     DUMP payloads of these servers, with a right checksum, to RESTORE; what is taken is read, changed and dumped
rdb      their RDB files, and the older ones among Redis's tests, to `predis ctl import`
scripts  generated and mutated Lua to EVAL and FUNCTION LOAD; one that runs on gets SCRIPT KILL. Needs no Redis

The input of each finding is kept beside the logs, and the node is started anew.
"""

import argparse
import contextlib
import itertools
import pathlib
import random
import re
import select
import subprocess
import threading
import time
from collections.abc import Iterator

import lab
import types_lab
from differential_commands import SCRIPTS
from types_lab import Client, Endpoint

MEMORY = "256mb"
MOST_BYTES = 2 << 30
MOST_FINDINGS = 5
# Lengths and encodings that mean something in RDB, listpacks and ziplists.
EDGES = [
    bytes.fromhex(word)
    for word in """00 01 3f 40 7f 80 c0 c2 c3 f0 f4 fe ff ffff 7fff 00000000 ffffffff ffffff7f 807fffffff 80ffffffff
    81ffffffffffffffff 810000010000000000 000000000000f87f""".split()
]
USES = {
    "string": "PFCOUNT k; PFADD k a b; PFMERGE other k; BITCOUNT k; INCR k; APPEND k x",
    "list": "LINDEX k -2; LINSERT k AFTER a b; LREM k -1 a; LSET k 0 x; SORT k ALPHA; RPOP k 3; LTRIM k 1 -2",
    "set": "SRANDMEMBER k -5; SADD k 5 x; SREM k 1 a; SUNIONSTORE other k k; SSCAN k 0; SPOP k 3",
    "hash": "HRANDFIELD k 3 WITHVALUES; HINCRBY k b 1; HPERSIST k FIELDS 1 a; HEXPIRE k 9 FIELDS 1 c; HDEL k a 1; HSCAN k 0",
    "zset": "ZRANK k a; ZINCRBY k 1 a; ZRANGEBYLEX k - +; GEOPOS k a 1; ZUNION 2 k k; ZREMRANGEBYSCORE k 0 2; ZPOPMAX k 3",
    "stream": """XINFO STREAM k FULL; XREVRANGE k + -; XADD k * f v; XREADGROUP GROUP g one STREAMS k 0; XAUTOCLAIM k g new 0 0;
        XREADGROUP GROUP g one STREAMS k >; XACK k g 1-2; XDEL k 1-2; XGROUP DELCONSUMER k g two; XTRIM k MAXLEN 1""",
}
ATOMS = r"""nil true false 0 1 -1 0.5 255 2^31 -2^31 2^53 2^63 1e308 0/0 1/0 a b t _G KEYS ARGV KEYS[1] ARGV[1] ARGV[2] {} '' 'a'
    '\0\255' '%s%d' '(.-)%1' '%b()' '[^' '>I4c0' '!8i16s' 'c99999999' '{"a":[1e999,"\\ud800"]}' '\221\255\255\255\255' '\27Lua'
    cjson.null redis string ('['):rep(5000) ('\145'):rep(5000)""".split()
FUNCTIONS = """tostring tonumber type unpack select next pcall xpcall error assert rawget rawset setmetatable getmetatable
    loadstring load getfenv setfenv collectgarbage string.rep string.format string.find string.gsub string.sub string.byte
    string.char string.dump table.concat table.insert table.remove table.sort math.random math.randomseed math.floor
    coroutine.wrap coroutine.create coroutine.resume coroutine.yield cjson.encode cjson.decode cmsgpack.pack cmsgpack.unpack
    cmsgpack.unpack_one cmsgpack.unpack_limit struct.pack struct.unpack struct.size bit.tohex bit.lshift bit.band bit.bswap
    redis.call redis.pcall redis.sha1hex redis.error_reply redis.status_reply redis.setresp redis.set_repl
    redis.acl_check_cmd""".split()
# `@` is an expression, `$` a statement, `?` a function.
GRAMMAR = {
    "@": """?(@); ?(@); ?(@, @); ?(@, @); ?(@, @, @); {pcall(?, @, @)}; {@, @}; {[@] = @}; {ok = @}; {err = @}; {map = @}; {set = @};
        {double = @}; {big_number = @}; {verbatim_string = {format = @, string = @}}; (@ .. @); (@ + @); (@ or @); #(@); ?;
        function(...) $ return @ end; setmetatable({}, {__index = @, __tostring = @}); redis.pcall('RPUSH', KEYS[2], @);
        redis.pcall('ZADD', KEYS[3], @, @); redis.pcall('HSET', KEYS[1], @, @); redis.call('LRANGE', KEYS[2], @, @)""".split(";"),
    "$": """a = @; b = @; t[#t + 1] = @; pcall(function() $ end); pcall(function() $ end); if @ then $ else $ end; t[1] = t;
        for i = 1, 9 do $ end; for i = 1, 3000 do t = {t} end; redis.setresp(3)""".split(";"),
    "?": FUNCTIONS,
}
ENDLESS = [
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "coroutine.wrap(function() while true do end end)()",
    "local function f() return 1 + f() end return f()",
    "local t = {} while true do t[#t + 1] = {} end",
]
# Redis bounds none of these.
GREEDY = [
    "local s = 'x' while true do s = s .. s end",
    "return string.rep('many', 2^30)",
    "local t = {} for i = 1, 60 do t = {t, t} end return t",
    "local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)",
    "return string.find(('a'):rep(200), ('a*'):rep(30) .. 'b')",
]


def crc_of_byte(crc: int) -> int:
    """An entry of the table of CRC-64/Jones."""
    for _ in range(8):
        crc = (crc >> 1) ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def sealed(data: bytes) -> bytes:
    """With its checksum."""
    crc = 0
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ (crc >> 8)
    return data + crc.to_bytes(8, "little")


def mutated(dice: random.Random, data: bytes, other: bytes) -> bytes:
    """With a few changes, most of which keep the length, so that they get past the outer checks."""
    changed = bytearray(data)
    for _ in range(dice.choice([1, 1, 1, 2, 3, 8])):
        size = max(len(changed), 1)
        at = dice.choice([dice.randrange(size), dice.randrange(min(size, 32)), size - 1 - dice.randrange(min(size, 200))])
        byte, start = changed[at] if changed else 0, dice.randrange(len(other))
        near = dice.choice([byte ^ 1 << dice.randrange(8), byte + 1, byte - 1, dice.randrange(32)]) % 256
        piece = dice.choices([bytes([near]), dice.choice(EDGES), other[start : start + dice.randrange(24)]], [4, 3, 1])[0]
        changed[at : at + dice.choices([len(piece), 0, 1, 9, size], [24, 1, 3, 1, 1])[0]] = piece
    return bytes(changed)


def lua(dice: random.Random, pattern: str, depth: int) -> str:
    """The pattern, filled in."""

    def fill(sign: re.Match[str]) -> str:
        if sign[0] != "?" and (depth == 0 or dice.random() < 0.25):
            return f" {dice.choice(ATOMS)} " if sign[0] == "@" else ""
        return lua(dice, dice.choice(GRAMMAR[sign[0]]), depth - 1)

    return re.sub(r"[@$?]", fill, pattern)


@contextlib.contextmanager
def bounded(child: subprocess.Popen) -> Iterator[None]:
    """Kills a process that takes too much memory, and fails then."""
    done, killed = threading.Event(), threading.Event()

    def watch() -> None:
        with contextlib.suppress(OSError):
            while not done.wait(0.05):
                found = re.search(r"VmRSS:\s*(\d+)", types_lab.text(pathlib.Path(f"/proc/{child.pid}/status")))
                if found and int(found[1]) * 1024 > MOST_BYTES:
                    killed.set()
                    child.kill()

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        done.set()
        if killed.is_set():
            raise lab.Failed(f"more than {MOST_BYTES >> 20} MiB of memory")


def use(client: Client, key: bytes) -> None:
    """Reads and changes a key."""
    with contextlib.suppress(lab.Failed):
        types_lab.content(client, key)
    uses = f"MEMORY USAGE k; DUMP k; COPY k other; {USES.get(client.call('TYPE', key), 'TTL k')}; DUMP k; DEL k other"
    client.pipeline([[key if word == "k" else word for word in command.split()] for command in uses.split(";")])


class Fuzzer:
    """For each part the inputs, and a way to try one that says whether it was taken."""

    def __init__(self, args: argparse.Namespace, folder: pathlib.Path) -> None:
        self.args, self.folder, self.dice = args, folder, random.Random(args.seed)
        self.payloads: list[bytes] = []
        self.files = (
            [path.read_bytes() for path in sorted(args.redis_source.glob("tests/assets/*.rdb"))] if args.redis_source else []
        )

    def collect(self, program: str) -> None:
        """What a real server makes of the samples."""
        flags = [word for kind in ("hash", "zset") for word in (f"--{kind}-max-ziplist-entries", 64)]
        with types_lab.redis(program, self.args.base_port + 10, self.folder, *flags) as server, Client(server.port) as client:
            types_lab.populate(client, 140)
            for compression in ("yes", "no"):
                client.all_of([["CONFIG", "SET", "rdbcompression", compression], ["SAVE"]])
                self.files.append((server.folder / "dump.rdb").read_bytes())
                self.payloads += client.all_of(["DUMP", key] for key in sorted(client.must("KEYS", "*")))
                # Uncompressed, these would draw most of the changes.
                client.must("DEL", "hll:dense", *client.must("KEYS", "*:long"))

    def dumps(self) -> Iterator[bytes]:
        """The version at the end stays."""
        while True:
            one, other = self.dice.choices(self.payloads, k=2)
            yield sealed(mutated(self.dice, one[:-10], other) + one[-10:-8])

    def rdbs(self) -> Iterator[bytes]:
        """Files before version 5 have no checksum."""
        while True:
            one, other = self.dice.choices(self.files, k=2)
            yield mutated(self.dice, one, other) if one[:9] < b"REDIS0005" else sealed(mutated(self.dice, one[:-8], other))

    def scripts(self) -> Iterator[bytes]:
        """First those that try the limits."""
        dice = self.dice
        yield from (script.encode() for script in ENDLESS + ([] if self.args.on_redis else GREEDY))
        while True:
            script = dice.choice(SCRIPTS) if dice.random() < 0.2 else lua(dice, "local a, b, t = 1, 'b', {} $ $ return @", 3)
            if dice.random() < 0.2:
                tokens = re.findall(r"'[^']*'|[\w.]+|\s+|.", script)
                tokens[dice.randrange(len(tokens))] = dice.choice(dice.choice([ATOMS, FUNCTIONS, tokens]))
                script = "".join(tokens)
            if dice.random() < 0.02:
                script = f"#!lua name=fuzz\nredis.register_function('f', function(KEYS, ARGV) {script} end)"
            yield mutated(dice, script.encode(), b"#!lua flags=no-writes\n") if dice.random() < 0.1 else script.encode()

    def restore(self, _: Endpoint, client: Client, data: bytes) -> bool:
        """A payload."""
        is_taken = client.call("RESTORE", "k", 0, data, "REPLACE") == "OK"
        if is_taken:
            use(client, b"k")
        return is_taken

    def load(self, server: Endpoint, client: Client, data: bytes) -> bool:
        """A file."""
        path, log = self.folder / "input.rdb", self.folder / "import.log"
        path.write_bytes(data)
        if self.args.on_redis:
            command = [pathlib.Path(self.args.on_redis).with_name("redis-check-rdb"), path]
        else:
            command = [self.args.predis, "ctl", "--addr", f"127.0.0.1:{server.process.grpc}", "import", path]
        with types_lab.family(command, log) as child, bounded(child):
            code = child.wait(self.args.hang_seconds)
        if code < 0 or types_lab.panic(types_lab.text(log)):
            raise lab.Failed(f"the import ended with {code}: {types_lab.text(log)[-300:]}")
        for key in client.must("KEYS", "*"):
            use(client, key)
        client.pipeline([["FLUSHALL"], ["FUNCTION", "FLUSH"]])
        return code == 0

    def evaluate(self, server: Endpoint, client: Client, data: bytes) -> bool:
        """A script or a library."""
        kind, words = "SCRIPT", ["EVAL", data]
        if data.startswith(b"#!lua name"):
            client.pipeline([["FLUSHALL"], ["SCRIPT", "FLUSH"], ["FUNCTION", "FLUSH"], ["FUNCTION", "LOAD", data]])
            kind, words = "FUNCTION", ["FCALL", "f"]
        client.call("HELLO", 2 + len(data) % 2)
        client.send(lab.encode(*words, 3, "hash", "list", "zset", "text", 7))
        end = time.monotonic() + self.args.hang_seconds
        while not select.select([client.socket], [], [], 0.3)[0]:
            if time.monotonic() > end:
                raise TimeoutError("the script goes on")
            with Client(server.port, self.args.hang_seconds) as other:
                other.call(kind, "KILL")
        is_taken, left = client.file.peek(1)[:1] != b"-", 1
        # Without recursion: replies may be nested thousands deep.
        while left:
            if time.monotonic() > end:
                raise TimeoutError("the reply goes on")
            line = client.line()
            count = int(line[1:]) if line[:1] in b"$=*~%" else -1
            if line[:1] in b"$=" and count >= 0:
                client.file.read(count + 2)
            left += max(count, 0) * {b"*": 1, b"~": 1, b"%": 2}.get(line[:1], 0) - 1
        return is_taken

    def server(self) -> contextlib.AbstractContextManager[Endpoint]:
        """A new one."""
        if self.args.on_redis:
            return types_lab.redis(self.args.on_redis, self.args.base_port + 10, self.folder, "--sanitize-dump-payload", "yes")
        return types_lab.single(self.args, self.folder, "--memory", MEMORY)

    def play(self, part: str, checks: lab.Checks) -> None:
        """Until the time is up, or there are findings enough."""
        ways = {"dump": (self.dumps, self.restore), "rdb": (self.rdbs, self.load), "scripts": (self.scripts, self.evaluate)}
        make, give = ways[part]
        end, tried, taken, data = time.monotonic() + 60 * self.args.minutes, 0, 0, b""
        inputs = itertools.takewhile(lambda _: time.monotonic() < end, make())
        for _ in range(MOST_FINDINGS):
            with self.server() as server, Client(server.port, self.args.hang_seconds) as client:
                try:
                    with bounded(server.process.child), open(server.process.log, "rb") as log:
                        client.call("CONFIG", "SET", "busy-reply-threshold", 100)
                        for data in inputs:
                            tried += 1
                            taken += give(server, client, data)
                            if client.call("ECHO", tried) != b"%d" % tried or b"panicked" in log.read():
                                raise lab.Failed("a panic, or replies out of step")
                    break
                except (OSError, ValueError, lab.Failed, subprocess.TimeoutExpired) as error:
                    kept = self.folder / f"{part}-{tried}.input"
                    kept.write_bytes(data)
                    checks.that(
                        False, f"{kept}: {types_lab.panic(types_lab.text(server.process.log)) or repr(error)}\n    {data!r:.200}"
                    )
        checks.that(0 < taken < tried, f"{part}: {taken} of {tried} inputs were taken, which shows nothing")
        print(f"  {part}: {tried} inputs, {taken} taken", flush=True)


def main() -> None:
    """Each part for the given time."""
    parser = types_lab.parser(__doc__, 12201, ["dump", "rdb", "scripts"])
    parser.add_argument(
        "--redis-server", type=types_lab.existing, action="append", default=[], help="Redis or Valkey; may be repeated"
    )
    parser.add_argument("--redis-source", type=pathlib.Path)
    parser.add_argument("--minutes", type=float, default=0.5, help="for each part")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--hang-seconds", type=int, default=30)
    parser.add_argument(
        "--on-redis", type=types_lab.existing, metavar="PATH", help="Redis in the place of Predis, to try this script"
    )
    args, checks = types_lab.arguments(parser), lab.Checks("fuzz")
    with lab.workplace("fuzz") as folder:
        fuzzer = Fuzzer(args, folder)
        for program in args.redis_server:
            fuzzer.collect(program)
        for part in args.parts:
            if part == "scripts" or args.redis_server:
                fuzzer.play(part, checks)
            else:
                print(f"{part}: skipped, it needs a --redis-server", flush=True)
        checks.finish(f"seed {args.seed}")


if __name__ == "__main__":
    main()
