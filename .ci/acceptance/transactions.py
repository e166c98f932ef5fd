"""Transactions, held against what Redis does: MULTI, EXEC, DISCARD, WATCH and UNWATCH.

usage: transactions.py PREDIS [--base-port 23601] [--redis-server PATH] [--only PART ...] [--seconds 3]

Parts:

  words      the scripts of transactions_words.py, whose replies must be Redis's byte for byte, to a node, to the proxy
             endpoint and, on any keys, to a colocated tenant; to a redis-server too where there is one, since what it
             says is the measure. Then long and large transactions, every command in one, and one without memory
  slots      keys of other nodes and of several slots, through nodes and through the proxy endpoint
  atomic     readers never see half a transaction, and no increment under WATCH is lost
  libraries  redis-py, Django, django-redis, ioredis and node-redis, unchanged

Run it with a Python that has redis-py. The other libraries are skipped with a message where they are missing: `pip
install django django-redis`, and `npm install ioredis redis` in a folder whose node_modules NODE_PATH names. Locks of
redis-py and django-redis, and django-redis's incr(), are left out: they need scripts.
"""

import argparse
import importlib.util
import json
import pathlib
import shutil
import subprocess
import threading
import time

import lab
import transactions_words
from redis import Redis
from redis.cluster import RedisCluster
from redis.exceptions import RedisClusterException, RedisError, ResponseError, WatchError
from transactions_words import Target

PROGRAMS = pathlib.Path(__file__).resolve().parent / "transactions"
MIB = 1 << 20
# They end the transaction, or the connection.
ENDS = {"multi", "exec", "discard", "watch", "quit", "reset"}
# These would take a made-up argument for the address of another server. tests/moving covers them.
CONNECTS = {"migrate", "replicaof", "slaveof"}


class Place:
    """A cluster of three, and who may talk to it how."""

    def __init__(self, args, folder, checks):
        self.predis, self.base, self.checks, self.seconds = args.predis, args.base_port, checks, args.seconds
        self.proxy, self.grpc = self.base + 100, self.base + 200
        self.up = lab.Process(self.predis, ["up", "--base-port", self.base], folder / "up.log")
        self.redis, self.redis_port = None, self.base + 50
        if args.redis_server:
            flags = ["--port", self.redis_port, "--bind", "127.0.0.1", "--save", "", "--dir", folder]
            self.redis = lab.Process(args.redis_server, flags, folder / "redis.log")
        self.token_path, self.owners, self.login = folder / "cola.token", {}, ()

    def start(self):
        """Starts all, waits until partitions stay where they are, and makes a colocated tenant."""
        self.up.start()
        if self.redis:
            self.redis.start()
            lab.until("redis-server is up", 10, lambda: lab.Resp(self.redis_port).call("PING") == "PONG", 0.1)
        self.up.await_log("is up")
        lab.until("the partitions are spread", 60, self.spread, 0.2)
        self.owners = {slot: port for first, last, port in lab.slot_map(self.base) for slot in range(first, last + 1)}
        lab.ctl(self.predis, self.grpc, "tenants", "create", "together", "--placement", "colocated")
        words = ["users", "create", "cola", "--tenant", "together", "--token-out", str(self.token_path)]
        lab.ctl(self.predis, self.grpc, *words)
        self.login = ("cola", self.token_path.read_text(encoding="ascii").split()[-1])
        lab.until("cola may come in", 10, lambda: self.together().connect().call("SET", "x", 1) == "OK", 0.1)
        with lab.Resp(self.proxy) as client:
            said = client.call("MULTI")
            if said != "OK":
                raise lab.Failed(f"there are no transactions here: MULTI: {said}")

    def spread(self):
        """Whether every node has its share."""
        now = lab.status(self.predis, self.grpc)
        fair, shares = now["partition_count"] / 3, [node["primaries"] for node in now["nodes"]]
        return now["slots_served"] == lab.SLOTS and all(abs(share - fair) <= 0.1 * fair + 1 for share in shares)

    def keys(self, node, count):
        """Keys in as many slots of this node, 0 to 2."""
        found = {}
        for number in range(100_000):
            key = f"k{number}"
            if self.owners[lab.key_slot(key)] == self.base + node:
                found.setdefault(lab.key_slot(key), key)
                if len(found) == count:
                    return list(found.values())
        raise lab.Failed(f"node {node} has no {count} slots")

    def node(self, node):
        """A node, and keys in one of its slots."""
        return Target(f"node {node}", self.base + node, t=f"{{{self.keys(node, 1)[0]}}}")

    def through_proxy(self, node):
        """The proxy endpoint, which is node 0's, and keys in a slot of this node."""
        return Target(f"proxy to node {node}", self.proxy, t=f"{{{self.keys(node, 1)[0]}}}")

    def together(self):
        """The colocated tenant, where keys are in any slot."""
        return Target("colocated tenant", self.proxy, self.login, t="")

    def together_on_node(self):
        """The same on the node that has its keys."""
        return Target("colocated tenant on its node", lab.slot_map(self.base, auth=self.login)[0][2], self.login, t="")


def words(place):
    """What Redis says."""
    checks = place.checks
    targets = [place.node(1), place.through_proxy(0), place.through_proxy(2), place.together(), place.together_on_node()]
    if place.redis:
        targets.insert(0, Target("redis-server", place.redis_port, t=""))
    else:
        print("skipped the redis-server: there is none (see --redis-server)")
    for target in targets:
        transactions_words.compare(checks, target, transactions_words.conformance())
        large(checks, target)
        broken(checks, target)
    for target in targets[1 if place.redis else 0 :]:
        every_command(checks, target)
    # Last, since Predis drops all keys of the tenant.
    for target in [place.through_proxy(1)] + targets[: 1 if place.redis else 0]:
        without_memory(checks, target)
    lab.until("all have memory again", 10, lambda: all(has_memory(place.base + node) for node in range(3)))


def large(checks, target):
    """Transactions of 10,000 commands, of large values, and a thousand of them in one write."""
    key = target.fill("{t}x")
    with target.connect() as client:
        client.call("DEL", key)
        replies = client.pipeline([["MULTI"], *[["INCR", key]] * 9999, ["GET", key], ["EXEC"]])
        expected = ["OK", *["QUEUED"] * 10_000, [*range(1, 10_000), b"9999"]]
        checks.that(replies == expected, f"{target.name}: 10,000 commands: {replies[:2]} ... {str(replies[-1])[-100:]}")
        keys = [target.fill(f"{{t}}large:{number}") for number in range(16)]
        values = [bytes([65 + number]) * MIB for number in range(16)]
        sets = [["SET", key, value] for key, value in zip(keys, values, strict=True)]
        replies = client.pipeline([["MULTI"], *sets, ["EXEC"], ["MULTI"], *[["GET", key] for key in keys], ["EXEC"]])
        checks.that(replies[17] == ["OK"] * 16, f"{target.name}: values of 1 MiB, written: {str(replies[17])[:200]}")
        checks.that(replies[-1] == values, f"{target.name}: values of 1 MiB, read: {str(replies[-1])[:200]}")
        client.call("SET", key, 0)
        replies = client.pipeline([["MULTI"], ["INCR", key], ["INCR", key], ["EXEC"]] * 1000)
        expected = [[2 * number + 1, 2 * number + 2] for number in range(1000)]
        checks.that(replies[3::4] == expected, f"{target.name}: a thousand transactions in one write: {str(replies)[:200]}")
        client.pipeline([["DEL", each] for each in [key, *keys]])


def broken(checks, target):
    """A transaction that comes in pieces, and one typed by hand."""
    key = target.fill("{t}x")
    with target.connect() as client:
        client.call("DEL", key)
        for byte in b"".join(lab.encode(*each) for each in [["MULTI"], ["INCR", key], ["EXEC"]]):
            client.send(bytes([byte]))
        came = [client.reply() for _ in range(3)]
        checks.that(came == ["OK", "QUEUED", [1]], f"{target.name}: byte by byte: {came}")
        client.send(f"MULTI\r\nINCR {key}\r\nEXEC\r\n".encode())
        came = [client.reply() for _ in range(3)]
        checks.that(came == ["OK", "QUEUED", [2]], f"{target.name}: inline commands: {came}")


def every_command(checks, target):
    """Whatever is queued, EXEC answers once for each, or aborts, and the connection goes on."""
    with target.connect() as client:
        names = client.call("COMMAND", "LIST")
        about = client.call("COMMAND", "INFO", *names)
    wrong = []
    for name, known in zip(names, about, strict=True):
        command = name.decode().split("|")
        if command[0] in ENDS | CONNECTS:
            continue
        # As many arguments as it takes at least.
        command += ["1"] * (abs(known[1]) - len(command) if known else 0)
        with target.connect() as client:
            try:
                came = client.pipeline([["MULTI"], command, ["EXEC"], ["PING"]])
            except OSError as error:
                wrong.append((" ".join(command), repr(error)))
                continue
        began, queued, done, after = came
        aborted = isinstance(queued, lab.RespError) and str(done).startswith("EXECABORT")
        carried_out = queued == "QUEUED" and isinstance(done, list) and len(done) == 1
        if began != "OK" or not (aborted or carried_out) or after != "PONG":
            wrong.append((" ".join(command), str(came)[:300]))
    first = f"MULTI, {wrong[0][0]}, EXEC, PING: {wrong[0][1]}; so do {[name for name, _ in wrong[1:]]}" if wrong else ""
    checks.that(not wrong, f"{target.name}: {first}")


def without_memory(checks, target):
    """What does not fit is refused, in the queue or when it is carried out; reading and DISCARD work."""
    key = target.fill("{t}x")
    with target.connect() as client:
        policy = client.call("CONFIG", "GET", "maxmemory-policy")[1]
        client.call("CONFIG", "SET", "maxmemory-policy", "noeviction")
        client.call("DEL", key)
        client.call("CONFIG", "SET", "maxmemory", 1)
        try:
            lab.until(f"{target.name} has no memory", 10, lambda: str(client.call("SET", key, 1)).startswith("OOM"))
            *_, discarded = client.pipeline([["MULTI"], ["SET", key, 1], ["DISCARD"]])
            checks.that(discarded == "OK", f"{target.name}: DISCARD without memory: {discarded}")
            came = client.pipeline([["MULTI"], ["SET", key, 1], ["EXEC"]])
            checks.that("OOM" in str(came[1:]), f"{target.name}: SET without memory: {came}")
            came = client.pipeline([["MULTI"], ["GET", key], ["PING"], ["EXEC"]])
            # An earlier SET may have come before the bound.
            checks.that(came[3] in ([None, "PONG"], [b"1", "PONG"]), f"{target.name}: GET without memory: {came}")
        finally:
            client.call("CONFIG", "SET", "maxmemory", 0)
            client.call("CONFIG", "SET", "maxmemory-policy", policy)


def has_memory(port):
    """Whether a node knows that keys are not bounded any more."""
    with lab.Resp(port) as client:
        return client.call("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"0"]


def slots(place):
    """Where keys are."""
    checks = place.checks
    for node in range(3):
        (near, also), far = place.keys(node, 2), place.keys((node + 1) % 3, 1)[0]
        moved = f"-MOVED {lab.key_slot(far)} 127.0.0.1:{place.base + (node + 1) % 3}"
        target = Target(f"node {node}", place.base + node, near=near, also=also, far=far, moved=moved)
        transactions_words.compare(checks, target, transactions_words.cases(transactions_words.SLOTS))
    keys = [key for node in range(3) for key in place.keys(node, 20)]
    with lab.Resp(place.proxy, 30) as client, lab.Resp(place.proxy, 30) as other:
        # Transactions on many slots with plain commands between them: all in order.
        client.pipeline([["DEL", key] for key in keys])
        commands = [[["SET", key, 1], ["MULTI"], ["INCR", key], ["GET", key], ["EXEC"], ["INCR", key]] for key in keys]
        came = client.pipeline([command for each in commands for command in each])
        expected = ["OK", "OK", "QUEUED", "QUEUED", [2, b"2"], 3] * len(keys)
        checks.that(came == expected, f"proxy: transactions on {len(keys)} slots in one write: {came[:12]}")
        for one, two in [place.keys(0, 2), place.keys(1, 2), (place.keys(0, 1)[0], place.keys(1, 1)[0])]:
            across(checks, client, other, one, two)


def across(checks, client, other, one, two):
    """Through the proxy endpoint: a transaction on two slots is applied as a whole, and a WATCH on another one holds."""
    what = f"proxy, slots {lab.key_slot(one)} and {lab.key_slot(two)}"
    client.pipeline([["DEL", one], ["DEL", two]])
    came = client.pipeline([["MULTI"], ["SET", one, 1], ["SET", two, 1], ["EXEC"]])
    checks.that(came == ["OK", "QUEUED", "QUEUED", ["OK", "OK"]], f"{what}: {came}")
    left = client.pipeline([["GET", one], ["GET", two], ["DEL", one], ["DEL", two]])[:2]
    checks.that(left == [b"1", b"1"], f"{what}: EXEC did not write both keys: {left}")
    client.call("WATCH", one)
    other.call("SET", one, "theirs")
    came = client.pipeline([["MULTI"], ["SET", two, 1], ["EXEC"]])
    checks.that(not isinstance(came[2], list), f"{what}: a WATCH on the other slot is passed over: {came}")
    checks.that(client.call("GET", two) is None, f"{what}: a WATCH on the other slot is passed over")


class Crowd:
    """Clients at the same time, each in a thread, until the time is up."""

    def __init__(self, seconds):
        self.end, self.threads, self.errors, self.counts = time.monotonic() + seconds, [], [], {}

    def add(self, name, target, turn):
        """Calls `turn` with a client again and again; counts how often it answered true."""
        self.threads.append(threading.Thread(target=self.work, args=(name, target, turn), daemon=True))

    def work(self, name, target, turn):
        """One client."""
        count = 0
        try:
            with target.connect() as client:
                while time.monotonic() < self.end:
                    count += bool(turn(client))
        except (OSError, lab.Failed) as error:
            self.errors.append(f"{name} at {target.name}: {error!r}")
        # Each thread has a number of its own.
        self.counts[name, threading.get_ident()] = count

    def run(self):
        """All of them, and how often each kind answered true."""
        for thread in self.threads:
            thread.start()
        for thread in self.threads:
            thread.join(60)
            if thread.is_alive():
                self.errors.append("a client hangs")
        totals = {}
        for (name, _), count in list(self.counts.items()):
            totals[name] = totals.get(name, 0) + count
        return totals


def expect(came, right):
    """Fails when a reply is not what it has to be."""
    if not right:
        raise lab.Failed(f"came {str(came)[:300]}")


def atomic(place):
    """Several clients at once."""
    for targets in [place.node(1), place.through_proxy(1)], [place.together(), place.together_on_node()]:
        halves(place, targets)
        increments(place, targets)


def halves(place, targets):
    """Two keys that are always written together are always read alike."""
    one, two = targets[0].fill("{t}a"), targets[0].fill("{t}b")
    crowd, torn, numbers = Crowd(place.seconds), [], iter(range(1 << 60))

    def write(client):
        value = next(numbers)
        came = client.pipeline([["MULTI"], ["SET", one, value], ["SET", two, value], ["EXEC"]])
        expect(came, came[3] == ["OK", "OK"])
        return True

    def judge(how, values):
        expect(values, isinstance(values, list) and len(values) == 2)
        if values[0] != values[1]:
            torn.append((how, values))
        return True

    def read(client):
        return judge("MGET", client.call("MGET", one, two))

    def read_in_one(client):
        return judge("MULTI", client.pipeline([["MULTI"], ["GET", one], ["GET", two], ["EXEC"]])[3])

    with targets[0].connect() as client:
        client.call("DEL", one, two)
    for target in targets:
        for name, turn in [("write", write), ("write", write), ("MGET", read), ("MULTI GET GET", read_in_one)]:
            crowd.add(name, target, turn)
    totals = crowd.run()
    names = " and ".join(target.name for target in targets)
    place.checks.that(not crowd.errors, f"{names}: {crowd.errors[:3]}")
    place.checks.that(not torn, f"{names}: {len(torn)} readers saw half a transaction: {torn[:3]}")
    place.checks.that(all(totals.values()), f"{names}: somebody did nothing: {totals}")
    print(f"  {names}: {totals}", flush=True)


def increments(place, targets):
    """Eight clients read, add one and write under WATCH, two others use INCR: none is lost or counted twice."""
    key = targets[0].fill("{t}n")
    crowd, lost = Crowd(place.seconds), []

    def compare_and_set(client):
        watched, value = client.pipeline([["WATCH", key], ["GET", key]])
        expect([watched, value], watched == "OK" and isinstance(value, bytes))
        came = client.pipeline([["MULTI"], ["SET", key, int(value) + 1], ["EXEC"]])
        expect(came, came[2] in (None, ["OK"]))
        if came[2] is None:
            lost.append(1)
        return came[2] is not None

    def increment(client):
        # Slowly, or nobody else succeeds.
        time.sleep(0.002)
        return client.call("INCR", key)

    with targets[0].connect() as client:
        client.call("SET", key, 0)
        for number in range(8):
            crowd.add("WATCH", targets[number % len(targets)], compare_and_set)
        for target in targets:
            crowd.add("INCR", target, increment)
        totals = crowd.run()
        value = int(client.call("GET", key))
    names = " and ".join(target.name for target in targets)
    place.checks.that(not crowd.errors, f"{names}: {crowd.errors[:3]}")
    place.checks.that(value == sum(totals.values()), f"{names}: the counter is {value} after {totals}")
    place.checks.that(lost and all(totals.values()), f"{names}: nobody was in anybody's way: {totals}, {len(lost)} refused")
    print(f"  {names}: {totals}, {len(lost)} refused", flush=True)


def libraries(place):
    """What people use."""
    user, token = place.login
    together = {"port": place.proxy, "username": user, "password": token}
    uses = [(node_js, place, "ioredis", "ioredis.js"), (node_js, place, "redis", "node_redis.js")]
    for protocol in (2, 3):
        spread = {"port": place.proxy, "protocol": protocol}
        uses.append((redis_py, place.checks, f"redis-py, RESP{protocol}", spread, "{py}"))
        uses.append((redis_py, place.checks, f"redis-py, colocated, RESP{protocol}", {**together, **spread}, ""))
    uses.append((redis_py_cluster, place.checks, place.base))
    uses.append((django, place.checks, f"redis://{user}:{token}@127.0.0.1:{place.proxy}/0"))
    for use, *args in uses:
        try:
            use(*args)
        except RedisError as error:
            place.checks.that(False, f"{use.__name__}: {type(error).__name__}: {error}")


def outcome(call, *args, **more):
    """What a call of redis-py gives, or the error it raises."""
    try:
        return call(*args, **more)
    except RedisError as error:
        return error


def redis_py(checks, name, how, tag):
    """pipeline() as it comes, and transaction()."""
    client, other = Redis(**how), Redis(**how)
    one, two = f"{tag}one", f"{tag}two"
    client.delete(one, two)
    came = outcome(client.pipeline().set(one, 1).incr(two).incr(one).mget(one, two).execute)
    checks.that(came == [True, 1, 2, [b"2", b"1"]], f"{name}: pipeline(): {came}")
    came = outcome(client.pipeline().set(one, "a").incr(one).incr(two).execute)
    checks.that(isinstance(came, ResponseError) and "not an integer" in str(came), f"{name}: an error inside: {came}")
    checks.that(client.mget(one, two) == [b"a", b"2"], f"{name}: an error inside stops the rest")
    came = outcome(client.pipeline().set(two, 5).execute_command("NOSUCH", one).execute)
    checks.that("unknown command" in str(came) and client.get(two) == b"2", f"{name}: an unknown command: {came}")
    with client.pipeline() as pipe:
        pipe.watch(one, two)
        other.set(two, 10)
        pipe.multi()
        pipe.set(one, 1)
        came = outcome(pipe.execute)
        checks.that(isinstance(came, WatchError), f"{name}: a watched key changed: {came}")
    client.set(one, 0)

    def add(pipe):
        value = int(pipe.get(one))
        pipe.multi()
        pipe.set(one, value + 1)

    crowd = [threading.Thread(target=lambda: [Redis(**how).transaction(add, one) for _ in range(25)]) for _ in range(4)]
    for thread in crowd:
        thread.start()
    for thread in crowd:
        thread.join(60)
    checks.that(client.get(one) == b"100", f"{name}: transaction() a hundred times: {client.get(one)}")


def redis_py_cluster(checks, port):
    """The cluster client's transactions, which it has since 6.2."""
    client = RedisCluster(host="127.0.0.1", port=port)
    try:
        pipe = client.pipeline(transaction=True)
    except RedisClusterException as error:
        print(f"skipped redis-py's cluster transactions: {error}")
        return
    wrong = []
    for number in range(20):
        one, two = f"{{cluster:{number}}}one", f"{{cluster:{number}}}two"
        client.delete(one, two)
        came = outcome(pipe.incr(one).incr(two).incr(one).execute)
        wrong += [] if came == [1, 1, 2] else [came]
        pipe.reset()
        outcome(pipe.watch, one)
        client.set(one, 7)
        pipe.multi()
        came = outcome(pipe.set(two, 8).execute)
        wrong += [] if isinstance(came, WatchError) else [f"a watched key changed: {came}"]
        pipe.reset()
    checks.that(not wrong, f"redis-py's cluster client, pipeline(transaction=True): {wrong[:2]}")


def django(checks, url):
    """Django's cache and django-redis, whose set_many is a transaction on keys of any slots."""
    if not importlib.util.find_spec("django"):
        print("skipped Django: it is not installed")
        return
    from django.conf import settings
    from django.core.cache import caches

    backends = {"django": "django.core.cache.backends.redis.RedisCache"}
    if importlib.util.find_spec("django_redis"):
        backends["django-redis"] = "django_redis.cache.RedisCache"
    else:
        print("skipped django-redis: it is not installed")
    # Django insists on one of this name.
    kinds = {"default": {"BACKEND": "django.core.cache.backends.dummy.DummyCache"}}
    kinds |= {name: {"BACKEND": backend, "LOCATION": url, "KEY_PREFIX": name} for name, backend in backends.items()}
    settings.configure(CACHES=kinds)
    for name in backends:
        cache, pairs = caches[name], {f"key:{number}": {"number": number} for number in range(50)}
        for timeout in (60, None):
            came = outcome(cache.set_many, pairs, timeout=timeout)
            checks.that(not came, f"{name}: set_many with timeout {timeout}: {came}")
            checks.that(cache.get_many(pairs) == pairs, f"{name}: get_many with timeout {timeout}")
        if name == "django":
            cache.set("counter", 1)
            came = outcome(cache.incr, "counter", 2)
            checks.that(came == 3 and cache.get("counter") == 3, f"{name}: incr: {came}")
        came = outcome(cache.delete_many, list(pairs))
        checks.that(cache.get_many(pairs) == {}, f"{name}: delete_many: {came}")


def node_js(place, package, program):
    """A program that says what it saw."""
    there = shutil.which("node") and subprocess.run(
        ["node", "-e", f"require.resolve('{package}')"], capture_output=True, check=False, cwd=PROGRAMS
    )
    if not there or there.returncode != 0:
        print(f"skipped {program}: there is no {'node' if not there else f'package {package} on NODE_PATH'}")
        return
    command = ["node", PROGRAMS / program, str(place.proxy), str(place.base)]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    except subprocess.TimeoutExpired:
        place.checks.that(False, f"{program}: no end after 60 s")
        return
    if not done.stdout.startswith("["):
        place.checks.that(False, f"{program}: {(done.stdout + done.stderr)[-1000:]}")
        return
    for what, held, came in json.loads(done.stdout):
        place.checks.that(held, f"{program}: {what}: {str(came)[:500]}")


PARTS = {part.__name__: part for part in (words, slots, atomic, libraries)}


def main():
    """Runs the parts against one `predis up`."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--base-port", type=int, default=23601)
    parser.add_argument("--redis-server", default=shutil.which("redis-server"))
    parser.add_argument("--only", nargs="*", choices=list(PARTS), default=list(PARTS))
    parser.add_argument("--seconds", type=float, default=3.0)
    args = parser.parse_args()
    checks = lab.Checks("transactions")
    with lab.workplace("transactions") as folder:
        place = Place(args, folder, checks)
        with lab.running([process for process in (place.up, place.redis) if process]):
            try:
                place.start()
                for name in args.only:
                    print(f"- {name}", flush=True)
                    try:
                        PARTS[name](place)
                    except (lab.Failed, OSError, RedisError) as failure:
                        checks.that(False, f"{name}: {type(failure).__name__}: {failure}")
                code, took_s = place.up.terminate()
                checks.that(code == 0 and took_s < 5, f"SIGTERM ended predis up with {code} after {took_s:.1f} s")
            except (lab.Failed, OSError) as failure:
                checks.that(False, str(failure))
        log = place.up.log.read_text(encoding="utf-8")
        checks.that("panicked" not in log, f"it panicked: {place.up.tail()}")
        checks.finish()


if __name__ == "__main__":
    main()
