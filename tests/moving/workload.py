"""Writes to every type with most kinds of commands, and compares servers without relying on their serialization."""

import random
import threading
import time
from contextlib import contextmanager
from itertools import zip_longest

import redis

from harness import wait_until

DATABASES = [0, 3]
HOUR_MS = 3_600_000
# Keys and fields with this lifetime expire while the writes go on. They are gone before servers are compared.
SHORT_MS = 150

SCRIPT = "redis.call('incr', KEYS[1]); redis.call('rpush', KEYS[2], ARGV[1]); return redis.call('spop', KEYS[3])"
LIBRARY = """#!lua name={name}
redis.register_function('{name}_bump', function(keys) return redis.call('hincrby', keys[1], 'calls', {step}) end)"""


def commands(rng):
    """Returns a few random commands. Some fail or have no effect, as in an application."""

    def key(kind):
        return f"{kind}:{rng.randrange(12)}"

    def word():
        return rng.choice([f"w{rng.randrange(300)}", str(rng.randrange(-50, 300)), "x" * rng.randrange(200), b"\x00\xff\r\n"])

    def words(count):
        return [word() for _ in range(count)]

    def field():
        return f"f{rng.randrange(40)}"

    def pairs(count):
        return [item for _ in range(count) for item in (field(), word())]

    def scores(count):
        return [item for _ in range(count) for item in (rng.choice([rng.random() * 1e3, rng.randrange(9), "inf"]), word())]

    stream = key("stream")
    lifetime = rng.choice([SHORT_MS, HOUR_MS])
    end = rng.choice(["LEFT", "RIGHT"])
    index = rng.randrange(-5, 5)
    consumer = f"c{rng.randrange(3)}"
    group = f"g{rng.randrange(3)}"
    # Redis and Valkey do not always replicate the creation of a consumer by a command that gives it no entry.
    add_consumer = ["XGROUP", "CREATECONSUMER", stream, group, consumer]
    choices = [
        [["SET", key("string"), word()]],
        [["SET", key("string"), word(), "PX", lifetime]],
        [["MSET", key("string"), word(), key("string"), word()]],
        [["APPEND", key("string"), word()], ["SETRANGE", key("string"), rng.randrange(99), word()]],
        [["SETBIT", key("string"), rng.randrange(9999), 1], ["GETEX", key("string"), "PERSIST"]],
        [["INCR", key("counter")], ["INCRBYFLOAT", key("float"), 0.25]],
        [["PFADD", key("hll"), *words(5)]],
        [["HSET", key("hash"), *pairs(6)], ["HDEL", key("hash"), field()]],
        [["HPEXPIRE", key("hash"), lifetime, "FIELDS", 2, field(), field()]],
        [["HPERSIST", key("hash"), "FIELDS", 1, field()], ["HINCRBY", key("hash"), "n", 2]],
        [["RPUSH", key("list"), *words(6)], ["LPUSH", key("list"), *words(2)]],
        [["LPOP", key("list"), 2], ["RPOP", key("list")], ["LMOVE", key("list"), key("list"), end, "RIGHT"]],
        [["LSET", key("list"), index, word()], ["LREM", key("list"), index, word()]],
        [["LINSERT", key("list"), "BEFORE", f"w{rng.randrange(300)}", word()], ["LTRIM", key("list"), 1, 300]],
        [["SADD", key("set"), *words(8)], ["SREM", key("set"), word()], ["SPOP", key("set")]],
        [["SUNIONSTORE", key("set"), key("set"), key("set")], ["SMOVE", key("set"), key("set"), word()]],
        [["ZADD", key("zset"), *scores(6)], ["ZINCRBY", key("zset"), 1.5, word()], ["ZPOPMIN", key("zset")]],
        [["GEOADD", key("geo"), rng.uniform(-90, 90), rng.uniform(-80, 80), word()]],
        [["XADD", stream, "*", *pairs(2)], ["XADD", stream, "MAXLEN", 150, "*", *pairs(1)]],
        [["XGROUP", "CREATE", stream, group, rng.choice(["0", "$"]), "MKSTREAM"]],
        [add_consumer, ["XREADGROUP", "GROUP", group, consumer, "COUNT", 2, "STREAMS", stream, ">"]],
        [add_consumer, ["XAUTOCLAIM", stream, group, consumer, 0, "0", "COUNT", 2]],
        [["EVAL", ACKNOWLEDGE, 1, stream, group]],
        [["XGROUP", "DELCONSUMER", stream, "g2", consumer]],
        [["EVAL", SCRIPT, 3, key("counter"), key("list"), key("set"), word()]],
        [["MULTI"], ["INCR", key("counter")], ["RPUSH", key("list"), word()], ["EXEC"]],
        [["PEXPIRE", key(rng.choice(["string", "list", "hash", "zset"])), lifetime], ["PERSIST", key("list")]],
        [["FCALL", "first_bump", 1, key("hash")]],
    ]
    kind = rng.choice(["string", "list", "hash", "set", "zset", "stream"])
    name = rng.choice(["first", "second"])
    rare = [
        [["DEL", key(kind)]],
        [["RENAME", key(kind), key(kind)]],
        [["COPY", key(kind), key(kind), "REPLACE"]],
        [["FUNCTION", "LOAD", "REPLACE", LIBRARY.format(name=name, step=rng.randrange(9))]],
        [["FUNCTION", "DELETE", "second"]],
    ]
    return rng.choice(rare if rng.random() < 0.02 else choices)


# Acknowledges the oldest pending entry, and deletes the newest entry.
ACKNOWLEDGE = """
local pending = redis.call('xpending', KEYS[1], ARGV[1], '-', '+', 1)[1]
if pending then redis.call('xack', KEYS[1], ARGV[1], pending[1]) end
local newest = redis.call('xrevrange', KEYS[1], '+', '-', 'COUNT', 1)[1]
if newest and #newest[2] == 2 then redis.call('xdel', KEYS[1], newest[1]) end
"""


def raw_client(server, database=0):
    client = server.connect(db=database, decode_responses=False, protocol=2)
    client.response_callbacks.clear()
    return client


class Workload:
    """Writes to one server at a time. The seed fixes the commands, but not where a move interrupts them."""

    def __init__(self, seed=1):
        self.rng = random.Random(seed)
        self.batches = 0

    def write(self, server, batches=40):
        clients = [raw_client(server, database) for database in DATABASES]
        for _ in range(batches):
            self.write_batch(clients)

    def write_batch(self, clients):
        pipeline = self.rng.choice(clients).pipeline(transaction=False)
        for _ in range(25):
            for command in commands(self.rng):
                pipeline.execute_command(*command)
        pipeline.execute(raise_on_error=False)
        self.batches += 1

    @contextmanager
    def running(self, server):
        """Writes continuously, from before the block begins until after it ends."""
        server.client.function_load(LIBRARY.format(name="first", step=1), replace=True)
        stopped = threading.Event()
        errors = []

        def run():
            clients = [raw_client(server, database) for database in DATABASES]
            try:
                while not stopped.is_set():
                    self.write_batch(clients)
            except redis.RedisError as error:
                errors.append(error)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            self.wait_for_batches(errors)
            yield
            self.wait_for_batches(errors)
        finally:
            stopped.set()
            thread.join()
        assert not errors

    def wait_for_batches(self, errors):
        wanted = self.batches + 60
        wait_until(lambda: errors or self.batches >= wanted, "the workload has progressed")


def as_dict(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def read_stream(call, key):
    info = as_dict(call("XINFO", "STREAM", key, "FULL", "COUNT", 0))
    groups = {}
    for group in map(as_dict, info[b"groups"]):
        consumers = sorted(as_dict(consumer)[b"name"] for consumer in group[b"consumers"])
        pending = [(entry, owner, deliveries) for entry, owner, _, deliveries in group[b"pending"]]
        groups[group[b"name"]] = (group[b"last-delivered-id"], consumers, pending)
    return info[b"entries"], info[b"last-generated-id"], info[b"entries-added"], groups


def read_hash(call, key):
    fields = as_dict(call("HGETALL", key))
    times = call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
    return {name: (value, at) for (name, value), at in zip(fields.items(), times, strict=True)}


def read_string(call, key):
    # Servers may encode the same registers differently, and PFCOUNT caches its result in the value.
    return call("PFCOUNT", key) if key.startswith(b"hll:") else call("GET", key)


READERS = {
    b"string": read_string,
    b"list": lambda call, key: call("LRANGE", key, 0, -1),
    b"set": lambda call, key: sorted(call("SMEMBERS", key)),
    b"zset": lambda call, key: [
        (name, float(score)) for name, score in as_dict(call("ZRANGE", key, 0, -1, "WITHSCORES")).items()
    ],
    b"hash": read_hash,
    b"stream": read_stream,
}


def contents(server, databases=DATABASES):
    """Returns all keys with their values and expiry times, and the function libraries."""
    time.sleep(2 * SHORT_MS / 1000)
    found = {}
    for database in databases:
        call = raw_client(server, database).execute_command
        for key in call("KEYS", "*"):
            # A hash whose last fields have expired may not have been deleted yet.
            if (kind := call("TYPE", key)) == b"hash" and not call("HGETALL", key):
                continue
            found[database, key] = (READERS[kind](call, key), call("PEXPIRETIME", key))
    for library in map(as_dict, call("FUNCTION", "LIST", "WITHCODE")):
        found["library", library[b"library_name"]] = library[b"library_code"]
    return found


def first_difference(expected, actual, path=()):
    """Returns the innermost parts that differ, with the keys and indexes that lead to them."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        place = next(key for key in expected.keys() | actual.keys() if expected.get(key) != actual.get(key))
        return first_difference(expected.get(place), actual.get(place), (*path, place))
    if isinstance(expected, list | tuple) and isinstance(actual, list | tuple):
        for index, pair in enumerate(zip_longest(expected, actual)):
            if pair[0] != pair[1]:
                return first_difference(*pair, (*path, index))
    return f"at {path}: expected {expected!r}, got {actual!r}"


def assert_same(expected, actual):
    assert len(expected) > 50
    assert expected == actual, first_difference(expected, actual)
