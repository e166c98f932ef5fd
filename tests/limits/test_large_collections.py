"""A collection that is larger than one change survives everything that moves it. `-s` shows how long other clients wait."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import redis

from harness import Cluster, wait_until
from harness.nodes import address
from harness.peers import Peer
from harness.streams import OLD_MAX_ELEMENTS, assert_stream_can_be_consumed, fill_stream

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

ELEMENTS = 2_200_000
FILL_BATCH = 50_000
KEY = "{large}collection"
NEIGHBOUR = "{large}neighbour"
FLAGS = ("--memory", "64gb", "--policy", "noeviction")
LENGTH_COMMANDS = {"list": "LLEN", "set": "SCARD", "hash": "HLEN", "zset": "ZCARD", "stream": "XLEN"}
TRIM_TO_TEN = {"list": ("LTRIM", KEY, -10, -1), "zset": ("ZREMRANGEBYRANK", KEY, 0, -11), "stream": ("XTRIM", KEY, "MAXLEN", 10)}

FILL_SCRIPT = """
    local kind, first, last = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
    local command = ({list = 'RPUSH', set = 'SADD', hash = 'HSET', zset = 'ZADD'})[kind]
    local args = {}
    for number = first, last do
        local element = string.format('%d', number)
        if kind == 'stream' then
            redis.call('XADD', KEYS[1], element .. '-1', 'field', element)
        else
            if kind == 'hash' or kind == 'zset' then args[#args + 1] = element end
            args[#args + 1] = element
            if #args >= 1000 or number == last then
                redis.call(command, KEYS[1], unpack(args))
                args = {}
            end
        end
    end
"""


def retry(client, *command):
    """Returns the first reply that is not an error."""
    return wait_until(lambda: [client.execute_command(*command)], f"{command[0]} succeeds")[0]


class Collection:
    """Fills KEY with the numbers below `length`. A stream also gets a group with three pending entries."""

    def __init__(self, client, kind):
        self.kind = kind
        self.length = 0
        self.rng = random.Random(1)
        while self.length < ELEMENTS:
            self.grow(client, FILL_BATCH)
        if kind == "stream":
            client.xgroup_create(KEY, "workers", 0)
            client.xreadgroup("workers", "first", {KEY: ">"}, count=3)

    def grow(self, client, count):
        client.eval(FILL_SCRIPT, 1, KEY, self.kind, self.length, self.length + count - 1)
        self.length += count

    def verify(self, client):
        """Compares the length, both ends, and 2000 random elements."""
        assert retry(client, LENGTH_COMMANDS[self.kind], KEY) == self.length
        for number in [0, self.length - 1, *self.rng.choices(range(self.length), k=2000)]:
            match self.kind:
                case "list":
                    assert retry(client, "LINDEX", KEY, number) == str(number)
                case "set":
                    assert retry(client, "SISMEMBER", KEY, number)
                case "hash":
                    assert retry(client, "HGET", KEY, number) == str(number)
                case "zset":
                    assert retry(client, "ZRANK", KEY, number) == number
                case "stream":
                    assert retry(client, "XRANGE", KEY, number, number) == [(f"{number}-1", {"field": str(number)})]
        if self.kind == "stream":
            pending = {"pending": 3, "min": "0-1", "max": "2-1", "consumers": [{"name": "first", "pending": 3}]}
            assert retry(client, "XPENDING", KEY, "workers") == pending


@contextmanager
def reading_neighbour(node, step):
    """Keeps reading a key in the collection's partition, and prints the longest wait."""
    done = threading.Event()

    def read():
        slowest = 0
        while not done.wait(0.02):
            began = time.monotonic()
            assert retry(node.client, "GET", NEIGHBOUR) is None
            slowest = max(slowest, time.monotonic() - began)
        return slowest

    with ThreadPoolExecutor() as pool:
        reader = pool.submit(read)
        try:
            yield
        finally:
            done.set()
    print(f"{step}: the slowest GET took {reader.result() * 1000:.0f} ms")


@pytest.fixture
def node(lab):
    return lab.node("server", *FLAGS).start()


@pytest.mark.parametrize("kind", LENGTH_COMMANDS)
def test_a_collection_survives_a_sync_a_failover_a_drain_a_restart_and_a_restore(lab, node, kind):
    collection = Collection(node.client, kind)
    collection.verify(node.client)

    with reading_neighbour(node, "full sync"):
        cluster = Cluster([node, *(lab.node("server", *FLAGS, join=node).start() for _ in range(2))]).settle()
    collection.verify(node.client)

    cluster.wait_for_voters()
    failed = cluster.primary_of(KEY)
    failed.kill()
    collection.verify(cluster.first_running().client)
    failed.start()
    cluster.activate().settle()

    drained = cluster.primary_of(KEY)
    with reading_neighbour(node, "drain"):
        node.ctl("cluster", "drain", drained.name, "--timeout", "5m")
    assert cluster.member(drained)["seats"] == 0
    collection.verify(node.client)

    cluster.stop()
    for member in cluster:
        member.spawn()
    collection.verify(node.client)

    with reading_neighbour(node, "backup, DEL and restore"):
        node.ctl("backup", "create", "--to", lab.directory / "backup")
        collection.verify(node.client)
        assert node.client.delete(KEY) == 1
        node.ctl("backup", "restore", "--from", lab.directory / "backup")
    collection.verify(node.client)

    if kind in TRIM_TO_TEN:
        with reading_neighbour(node, "trim"):
            retry(node.client, *TRIM_TO_TEN[kind])
            cluster.wait_replicated()
        assert node.client.execute_command(LENGTH_COMMANDS[kind], KEY) == 10


# The limit for lists and streams is four times as high.
@pytest.mark.parametrize("kind", ["set", "hash", "zset"])
def test_the_whole_collection_can_be_renamed_but_not_copied(node, kind):
    collection = Collection(node.client, kind)
    for command in [("COPY", KEY, NEIGHBOUR), ("DUMP", KEY)]:
        with pytest.raises(redis.ResponseError, match="this command may process at most"):
            node.client.execute_command(*command)
    assert node.client.rename(KEY, NEIGHBOUR) and node.client.move(NEIGHBOUR, 1)
    assert node.connect(db=1).move(NEIGHBOUR, 0) and node.client.rename(NEIGHBOUR, KEY)
    collection.verify(node.client)


@pytest.mark.parametrize("kind", LENGTH_COMMANDS)
def test_a_collection_is_imported_from_a_running_redis_and_from_its_file(lab, node, kind):
    source = Peer(lab, "--repl-diskless-sync-delay", 0)
    collection = Collection(source.client, kind)
    with reading_neighbour(node, "live import"):
        url = f"redis://{address(source.port)}"
        importer = lab.spawn("import", lab.binary, "ctl", "--addr", address(node.grpc_port), "import", url)
        wait_until(lambda: "following" in (lab.directory / "import.log").read_text(), "the snapshot is imported", timeout=300)
        collection.grow(source.client, 1000)
        importer.terminate()
        assert importer.wait() == 0
    collection.verify(node.client)

    source.client.bgsave()
    wait_until((lab.directory / "dump.rdb").exists, "the peer has saved")
    assert node.client.delete(KEY) == 1
    with reading_neighbour(node, "RDB import"):
        node.ctl("import", lab.directory / "dump.rdb")
    collection.verify(node.client)


def test_the_old_limit_holds_while_an_old_member_remains(lab, predis_0_1):
    old = lab.node("server", "--policy", "noeviction", binary=predis_0_1).start()
    new = lab.node("server", "--policy", "noeviction", join=old).start()
    key = Cluster([old, new]).settle().keys_on(new)[0]
    with pytest.raises(redis.ResponseError, match="until all nodes are upgraded"):
        fill_stream(new.client, key)
    assert new.client.xlen(key) == OLD_MAX_ELEMENTS
    assert_stream_can_be_consumed(new.client, key)
