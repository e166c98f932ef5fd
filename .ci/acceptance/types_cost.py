"""What the types cost in memory and processor time, beside Valkey and Redis in one run.

usage: types_cost.py PREDIS [PART ...] --redis-server PATH --valkey-server PATH --redis-benchmark PATH [--only NAME ...]

bytes  growth of resident memory for each key, in a new server that has a fifth as many such keys already. Names are like
       `field:3`, values and members have 12 bytes by chance, scores are integers, stream entries have two fields
time   user and system time of all the server's threads for each command of redis-benchmark, over 1000 keys on 16
       connections. The servers take turns; the median of the rounds counts

Predis is one node with one copy and otherwise its defaults, on its cluster port. The ratio is to the better peer.
"""

import argparse
import contextlib
import ctypes
import hashlib
import pathlib
import random
import shlex
import statistics
import time
from collections.abc import Iterator

import lab
import types_lab
from types_lab import Client, Endpoint, Words

KEYS = 1000
# How many elements each has, and how many keys are measured: so many that what a server takes once is a few per cent.
SHAPES = {"hash": (10, 400_000), "set": (50, 125_000), "zset": (50, 100_000), "list": (100, 75_000), "stream": (1000, 2000)}
SCRIPT = (
    "redis.call('HSET', KEYS[1], 'a', ARGV[1]) redis.call('HINCRBY', KEYS[1], 'n', 1) return redis.call('HGET', KEYS[1], 'a')"
)
# The shape of the keys before, and the command, in which redis-benchmark makes each `#` a number of 12 digits.
COMMANDS = {
    "HSET": ("hash", "key:# field:5 #"),
    "HGET": ("hash", "key:# field:5"),
    "LPUSH": ("list", "key:# #"),
    "LPOP": ("list", "key:#"),
    "SADD": ("set", "key:# #"),
    "ZADD": ("zset", "key:# # #"),
    "ZRANGE": ("zset", "key:# 0 9"),
    "XADD": (None, "key:# * sensor # reading 17"),
    "EVALSHA": ("hash", f"{hashlib.sha1(SCRIPT.encode()).hexdigest()} 1 key:# #"),
}
# By commands ahead: the ratio to reach, and the requests of a round, which are too few to empty a list.
DEPTHS = {1: (1.0, 15_000), 16: (0.8, 48_000)}
BYTES_GOAL = 0.8
# Encoded commands, and how many they are.
Batch = tuple[bytes, int]


def making(shape: str, number: int, dice: random.Random) -> list[Words]:
    """The commands that make one key."""
    key, items = f"key:{number:012}", [b"v%011x" % dice.getrandbits(44) for _ in range(SHAPES[shape][0])]
    if shape == "hash":
        return [["HSET", key, *(word for at, item in enumerate(items) for word in (f"field:{at}", item))]]
    if shape == "zset":
        return [["ZADD", key, *(word for item in items for word in (dice.randrange(100_000), item))]]
    if shape == "stream":
        return [["XADD", key, f"{1_700_000_000_000 + 10 * at}-0", "sensor", item, "reading", at] for at, item in enumerate(items)]
    return [["SADD" if shape == "set" else "RPUSH", key, *items]]


def batches(shape: str, keys: range) -> list[Batch]:
    """The same for all servers, and too small to grow their buffers."""
    dice = random.Random(keys.start)
    commands = [lab.encode(*words) for number in keys for words in making(shape, number, dice)]
    return [(b"".join(part), len(part)) for part in (commands[at : at + 100] for at in range(0, len(commands), 100))]


def send(client: Client, load: list[Batch]) -> None:
    """None may be refused."""
    for data, count in load:
        client.send(data)
        for _ in range(count):
            if isinstance(reply := client.reply(), lab.RespError):
                raise lab.Failed(reply[:80])


@contextlib.contextmanager
def servers(args: argparse.Namespace, folder: pathlib.Path) -> Iterator[list[Endpoint]]:
    """Predis and its peers, all new."""
    with contextlib.ExitStack() as stack:
        if args.on_redis:
            ours = stack.enter_context(types_lab.redis(args.peers[-1], args.base_port, folder))
        else:
            (node,) = stack.enter_context(types_lab.cluster(args, folder, 1, ["--copies", "1", *args.flags]))
            ours = Endpoint(node, node.resp, folder)
        peers = [types_lab.redis(program, args.base_port + 10 + at, folder) for at, program in enumerate(args.peers)]
        yield [ours, *map(stack.enter_context, peers)]


def processor_ns(server: Endpoint) -> int:
    """By the clock of the process, since the ticks in /proc are too coarse."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(server.process.child.pid, ctypes.byref(clock)):
        raise lab.Ended(server.process.tail(3))
    return time.clock_gettime_ns(clock.value)


def bytes_of(args: argparse.Namespace, folder: pathlib.Path, shape: str) -> list[float]:
    """For each server."""
    count, found = SHAPES[shape][1], []
    first, measured = batches(shape, range(count, count + count // 5)), batches(shape, range(count))
    with servers(args, folder) as every:
        for server in every:
            with Client(server.port) as client:
                send(client, first)
                before = server.process.rss_bytes()
                send(client, measured)
                found.append((server.process.rss_bytes() - before) / count)
    return found


def microseconds_of(args: argparse.Namespace, every: list[Endpoint], name: str, depth: int) -> list[float]:
    """For each server."""
    (shape, rest), requests = COMMANDS[name], DEPTHS[depth][1]
    load = batches(shape, range(KEYS)) if shape else []
    options = [
        "-h",
        "127.0.0.1",
        "-q",
        "-c",
        16,
        "-P",
        depth,
        "-n",
        requests,
        "-r",
        KEYS,
        name,
        *rest.replace("#", "__rand_int__").split(),
    ]
    found: dict[int, list[float]] = {server.port: [] for server in every}
    for turn in (number % len(every) for number in range(args.rounds)):
        for server in every[turn:] + every[:turn]:
            with Client(server.port) as client:
                client.pipeline([["FLUSHALL", "SYNC"], ["SCRIPT", "LOAD", SCRIPT]])
                send(client, load)
            before = processor_ns(server)
            code, said = types_lab.run([args.redis_benchmark, "-p", server.port, *options], server.folder / "benchmark.log", 120)
            if code != 0:
                raise lab.Failed(said.strip()[-150:])
            found[server.port].append((processor_ns(server) - before) / 1000 / requests)
    return [statistics.median(rounds) for rounds in found.values()]


def row(what: str, figures: list[float], digits: int, goal: float) -> bool:
    """Prints it; whether the goal is reached."""
    ratio = figures[0] / min(figures[1:])
    cells = " | ".join(f"{figure:.{digits}f}" for figure in figures)
    print(f"| {what} | {cells} | {ratio:.2f} | {goal}{'' if ratio <= goal else ', missed'} |", flush=True)
    return ratio <= goal


def main() -> None:
    """Measures, and prints one table."""
    parser = types_lab.parser(__doc__, 13001, ["bytes", "time"])
    for name in ("redis-server", "valkey-server", "redis-benchmark"):
        parser.add_argument(f"--{name}", type=types_lab.existing, metavar="PATH")
    parser.add_argument("--only", nargs="+", choices=[*SHAPES, *COMMANDS], default=[*SHAPES, *COMMANDS])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--flags", type=shlex.split, default=[], help="for the node, as --flags='--policy s3fifo'")
    parser.add_argument("--on-redis", action="store_true", help="Redis in the place of Predis, which shows the noise")
    args, checks, reached = types_lab.arguments(parser), lab.Checks("types_cost"), []
    args.peers = [program for program in (args.valkey_server, args.redis_server) if program]
    if not args.peers or not args.redis_benchmark:
        print("types_cost: skipped, it needs --redis-benchmark, and --redis-server or --valkey-server")
        return
    names = ["Redis again" if args.on_redis else "Predis", *map(types_lab.version, args.peers), "ratio", "goal"]
    print(f"| | {' | '.join(names)} |\n|---|{'---:|' * len(names)}", flush=True)
    with lab.workplace("types-cost") as folder:
        for shape in (shape for shape in SHAPES if shape in args.only and "bytes" in args.parts):
            with types_lab.attempt(shape, checks):
                reached.append(row(f"bytes, {shape} of {SHAPES[shape][0]}", bytes_of(args, folder, shape), 0, BYTES_GOAL))
        for name in (name for name in COMMANDS if name in args.only and "time" in args.parts):
            with types_lab.attempt(name, checks), servers(args, folder) as every:
                for depth, (goal, _) in DEPTHS.items():
                    reached.append(row(f"µs, {name}, {depth} ahead", microseconds_of(args, every, name, depth), 2, goal))
        checks.that(args.on_redis or all(reached), f"{reached.count(False)} of {len(reached)} goals are missed")
        checks.finish()


if __name__ == "__main__":
    main()
