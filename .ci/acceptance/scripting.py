"""Lua scripts on a cluster of three nodes, with joins and failovers.

- PUBLISH and PUBSUB in a script count the subscribers of all nodes, and do not wait for a node that hangs.
- INFO in a script works on every node, although the script occupies one of the node's partitions.
- Scripts of SCRIPT LOAD survive any number of EVALs, and the loss of every node that was there when they were loaded.
  At the size limit, SCRIPT LOAD fails instead.
- With --redis-server, cjson and the library tables give the same replies and errors as in Redis 8.
"""

import argparse
import contextlib
import pathlib
import random
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import lab

CALL = "return redis.call(unpack(ARGV))"

# Keys of different partitions, so that scripts run on every node.
KEYS = lab.partition_keys(16)

# Prints a value with sorted keys, so that the order of a hash table does not matter.
SHOW = """
local function show(value)
    if type(value) == 'number' and value ~= value then return 'nan' end
    if type(value) == 'userdata' then return 'null' end
    if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
    local fields = {}
    for key, field in pairs(value) do fields[#fields + 1] = show(key) .. '=' .. show(field) end
    table.sort(fields)
    return '{' .. table.concat(fields, ',') .. '}'
end
"""

SETTINGS = [
    "encode_sparse_array",
    "encode_max_depth",
    "decode_max_depth",
    "encode_number_precision",
    "encode_keep_buffer",
    "encode_invalid_numbers",
    "decode_invalid_numbers",
    "decode_array_with_array_mt",
]
SETTING_ARGUMENTS = [
    *["", "nil", "true", "false", "'on'", "'off'", "'null'", "'x'", "{}", "0", "1", "2.7", "'3'", "14", "15", "-1"],
    *["true, 0", "true, 1, 0", "false, 3, 20", "nil, nil, 2", "true, -1", "true, 'x'", "1, 2, 3, 4"],
]
VALUES = [
    *["math.pi", "-1e-7", "123456789012345", "2^53", "{0/0}", "{1/0, -1/0}", "{[1.5] = 1}", "{[1/0] = 1, a = 1}"],
    *["{[2] = 1}", "{[11] = 1}", "{[25] = 1}", "{{{1}}}", "{}", "{[true] = 1}", "tostring", "'a/\\0\\127\\200'"],
    *["c.decode('[[],{}]')", "c.decode('[0x10,-inf]')", "setmetatable({a = 1}, {__is_cjson_array = true})"],
]
JSON_PIECES = [
    *'{ } [ ] [ ] , , : "a" "b": " true false null nul 0 1 -1 01 +1 1.5 .5 1. e e5 E-2 0x1F p2 - inf NaN Infinity'.split(),
    *[" ", "\n", "\f", "\0", "\\", '"\\n\\/"', '"\\u00e9"', '"\\ud83d\\ude00"', '"\\ud83d"', '"\\u12"', '"\\x"'],
]
LIBRARIES = ["cjson", "cjson.new()", "redis", "string", "table", "math", "bit", "struct", "coroutine", "os"]


def expect(checks: lab.Checks, what: str, actual: object, expected: object) -> None:
    """Counts one comparison."""
    checks.that(actual == expected, f"{what}: {actual!r} instead of {expected!r}")


def field(info: bytes, prefix: str) -> int:
    """Returns the number that follows a prefix in the text of INFO."""
    found = re.search(re.escape(prefix) + r"(\d+)", info.decode())
    if not found:
        raise lab.Failed(f"INFO has no {prefix}")
    return int(found[1])


def in_scripts(node: lab.Server, *command: str) -> list[Any]:
    """Returns the distinct replies that scripts get to a command, on all partitions through a node's proxy."""
    with lab.Resp(node.proxy, timeout_s=20) as client:
        replies = [client.call("EVAL", CALL, 1, key, *command) for key in KEYS]
    return [reply for index, reply in enumerate(replies) if reply not in replies[:index]]


def await_in_scripts(node: lab.Server, expected: object, *command: str) -> None:
    """Waits until scripts on all partitions get the expected reply to a command."""
    lab.until(f"{command} in scripts is {expected!r}", 30, lambda: in_scripts(node, *command) == [expected], 0.1)


def subscribe(node: lab.Server, *command: str) -> lab.Resp:
    """Returns a new connection to a node's proxy that has subscribed to one name."""
    client = lab.Resp(node.proxy)
    client.call(*command)
    return client


def check_counts(checks: lab.Checks, nodes: list[lab.Server]) -> None:
    """A subscriber counts on every node as soon as it has its confirmation."""
    with contextlib.ExitStack() as stack:
        subscribers = [stack.enter_context(subscribe(node, "SUBSCRIBE", "news")) for node in nodes]
        stack.enter_context(subscribe(nodes[1], "PSUBSCRIBE", "n*"))
        stack.enter_context(subscribe(nodes[2], "PSUBSCRIBE", "n*"))
        stack.enter_context(subscribe(nodes[2], "SSUBSCRIBE", "news"))
        for command, expected in [
            ("PUBSUB NUMSUB news other", [b"news", 3, b"other", 0]),
            ("PUBSUB SHARDNUMSUB news", [b"news", 1]),
            ("PUBSUB CHANNELS", [b"news"]),
            ("PUBSUB SHARDCHANNELS x*", []),
            ("PUBSUB NUMPAT", 1),
            ("PUBLISH news hello", 5),
            ("SPUBLISH news hello", 1),
        ]:
            expect(checks, command, in_scripts(nodes[0], *command.split()), [expected])
        for subscriber in subscribers:
            expect(checks, "messages", [subscriber.reply()[2] for _ in KEYS], [b"hello"] * len(KEYS))
    await_in_scripts(nodes[0], 0, "PUBLISH", "news", "closed connections do not count")

    with lab.Resp(nodes[1].proxy) as subscriber, lab.Resp(nodes[0].proxy) as client:
        counts = []
        for key in KEYS * 10:
            for command in ("SUBSCRIBE", "UNSUBSCRIBE"):
                subscriber.call(command, "flapping")
                counts.append(client.call("EVAL", CALL, 1, key, "PUBSUB", "NUMSUB", "flapping")[1])
        expect(checks, "counts right after each confirmation", counts, [1, 0] * len(KEYS) * 10)


def check_info(checks: lab.Checks, nodes: list[lab.Server]) -> None:
    """INFO in a script describes the node that runs it, in the mode of the endpoint that the client uses."""
    script = "redis.call('set', KEYS[1], 1) return redis.call('info', 'everything'):match('redis_mode:%a+')"
    with lab.Resp(nodes[0].proxy) as client:
        modes = {client.call("EVAL", script, 1, key) for key in KEYS}
        expect(checks, "the mode in INFO", modes, {b"redis_mode:standalone"})
        script = "return redis.call('info', 'server', 'keyspace')"
        infos = [client.call("EVAL", script, 1, key) for key in KEYS]
        sizes = {field(info, "node_id:"): field(info, "db0:keys=") for info in infos}
        expect(checks, "nodes and keys in INFO", [len(sizes), sum(sizes.values())], [3, client.call("DBSIZE")])


def check_hung_node(checks: lab.Checks, nodes: list[lab.Server]) -> None:
    """A node that hangs does not stall scripts that publish, and its subscribers count only until it is declared down."""
    with subscribe(nodes[2], "SUBSCRIBE", "news"), lab.Resp(nodes[0].proxy) as client:
        assert nodes[2].child
        nodes[2].child.send_signal(signal.SIGSTOP)
        started = time.monotonic()
        receivers = [client.call("EVAL", CALL, 0, "PUBLISH", "news", "hello") for _ in range(10)]
        elapsed = time.monotonic() - started
        checks.that(receivers == [1] * 10 and elapsed < 1, f"with a hung node: {receivers} in {elapsed:.1f} s")
        # The first confirmation waits 100 ms for the hung node, which must not delay the second subscription.
        with lab.Resp(nodes[0].proxy) as hasty:
            for channel in ("first", "second"):
                hasty.send(lab.encode("SUBSCRIBE", channel))
                time.sleep(0.025)
            expect(checks, "a SUBSCRIBE behind an unconfirmed one", client.call("EVAL", CALL, 0, "PUBLISH", "second", "x"), 1)
        nodes[2].kill()
        await_in_scripts(nodes[0], 0, "PUBLISH", "news", "hello")


def restart(predis: str, node: lab.Server, nodes: list[lab.Server]) -> None:
    """Kills a node if it runs, starts it again, and waits for the cluster."""
    if node.alive():
        node.kill()
    node.start()
    lab.await_cluster(predis, nodes, limit_s=120)


def cached_scripts(node: lab.Server) -> int:
    """Returns the number of scripts that one node has, without making it fetch any."""
    with lab.Resp(node.resp) as client:
        return field(client.call("INFO", "memory"), "number_of_cached_scripts:")


def check_loaded_scripts(checks: lab.Checks, predis: str, nodes: list[lab.Server]) -> None:
    """A loaded script that nobody uses is passed on to nodes that start, and is never evicted there."""
    with lab.Resp(nodes[0].proxy) as client:
        client.call("SCRIPT", "FLUSH")
        digest = client.call("SCRIPT", "LOAD", "return 'loaded'")
    expect(checks, "nodes that have the script after SCRIPT LOAD", [cached_scripts(node) for node in nodes], [1] * 3)
    for node in nodes:
        restart(predis, node, nodes)
        lab.until("a restarted node has the script", 10, lambda node=node: cached_scripts(node) == 1)
    for node in nodes:
        with lab.Resp(node.proxy, timeout_s=20) as client:
            for number in range(40):
                client.call("EVAL", f"return {number} --" + "x" * 1_000_000, 0)
        checks.that(cached_scripts(node) < 36, f"node {node.number} keeps every script of EVAL")
    with lab.Resp(nodes[1].proxy) as client:
        expect(checks, "EVALSHA", {client.call("EVALSHA", digest, 1, key) for key in KEYS}, {b"loaded"})


def check_load_limit(checks: lab.Checks, nodes: list[lab.Server]) -> None:
    """SCRIPT LOAD fails at the tenant's limit, whichever node gets it, and loses none of the loaded scripts."""
    scripts = [f"return {number} --" + "x" * 1_000_000 for number in range(68)]
    with lab.Resp(nodes[0].proxy, timeout_s=20) as first, lab.Resp(nodes[1].proxy, timeout_s=20) as second:
        first.call("SCRIPT", "FLUSH")
        digests = [first.call("SCRIPT", "LOAD", script) for script in scripts[:-1]]
        error = second.call("SCRIPT", "LOAD", scripts[-1])
        checks.that(str(error).startswith("ERR the loaded scripts would exceed the limit"), f"at the limit: {error!r}")
        expect(checks, "loading a script again at the limit", second.call("SCRIPT", "LOAD", scripts[0]), digests[0])
        expect(checks, "scripts at the limit", [second.call("EVALSHA", sha, 0) for sha in digests], list(range(67)))
        first.call("SCRIPT", "FLUSH")
        checks.that(isinstance(second.call("SCRIPT", "LOAD", scripts[-1]), bytes), "SCRIPT LOAD fails after SCRIPT FLUSH")


def lua_cases() -> Iterator[tuple[str, ...]]:
    """Yields scripts, each followed by its arguments, that have the same result in Redis and in Predis."""
    for setting in SETTINGS:
        for arguments in SETTING_ARGUMENTS:
            change = f"{SHOW} local c = cjson.new() local result = {{c.{setting}({arguments})}}"
            yield (f"{change} return show(result)",)
            for value in VALUES:
                yield (f"{change} return c.encode({value})",)
    rng = random.Random(1)
    for _ in range(10_000):
        text = "".join(rng.choices(JSON_PIECES, k=rng.randint(0, 5)))
        is_lenient = rng.choice(["true", "false"])
        decode = f"local c = cjson.new() c.decode_invalid_numbers({is_lenient}) return show(c.decode(ARGV[1]))"
        yield (SHOW + decode, rng.choice(["%s", "[%s]", '{"k":%s}']) % text)
    for library in LIBRARIES:
        names = f"local names = {{}} for name, value in pairs({library}) do names[name] = type(value) end"
        yield (f"{SHOW} {names} return show(names)",)
        yield (f"local library = {library} library[next(library)] = 1",)


def compare_with_redis(checks: lab.Checks, node: lab.Server, program: str, port: int, folder: pathlib.Path) -> None:
    """Runs the same scripts on Redis and on Predis."""
    command = [program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            with lab.until("Redis listens", 10, lambda: lab.Resp(port)) as redis, lab.Resp(node.proxy) as predis:
                if redis.call("EVAL", "return type(cjson.decode_array_with_array_mt)", 0) != b"function":
                    print("skipped: the comparison needs the cjson of Redis 8")
                    return
                for script, *arguments in lua_cases():
                    request = ("EVAL", script, 0, *arguments)
                    what = f"{script.removeprefix(SHOW)} {arguments}"
                    expect(checks, what, predis.call(*request), redis.call(*request))
        finally:
            process.kill()


def main() -> None:
    """Runs all checks on one cluster."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--redis-server", help="the Redis 8 to compare with")
    parser.add_argument("--base-port", type=int, default=13501)
    args = parser.parse_args()
    checks = lab.Checks("scripting")
    with lab.workplace("scripting") as folder:
        nodes = lab.servers(args.predis, args.base_port, folder, proxy=True, founding=["--partitions", "16"])
        try:
            nodes[0].start()
            lab.until("the first node is ready", 30, nodes[0].ready)
            if args.redis_server:
                compare_with_redis(checks, nodes[0], args.redis_server, args.base_port + 50, folder)
            with subscribe(nodes[0], "SUBSCRIBE", "early"):
                for node in nodes[1:]:
                    node.start()
                lab.await_cluster(args.predis, nodes, limit_s=120)
                await_in_scripts(nodes[1], 1, "PUBLISH", "early", "nodes that join learn of this subscriber")
            check_counts(checks, nodes)
            check_info(checks, nodes)
            check_hung_node(checks, nodes)
            restart(args.predis, nodes[2], nodes)
            check_loaded_scripts(checks, args.predis, nodes)
            check_load_limit(checks, nodes)
        finally:
            for node in nodes:
                if node.alive():
                    node.kill()
        checks.finish()


if __name__ == "__main__":
    main()
