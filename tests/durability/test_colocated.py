"""A colocated tenant has all its keys in one partition, and is limited only by its node. Needs 2 GB of memory and of disk."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
import redis

from harness import assert_stays, wait_until
from lab import Resp

from .background import repeating
from .datasets import full_sync_pages, retry

MIB = 1 << 20
VALUE_BYTES = 1000

# The heavy writers keep 256 MB of values.
WRITERS = 16
BLOCKS = 250
KEYS_PER_BLOCK = 64
PIPELINE_DEPTH = 4

# A reader buffers at most 128 MiB of changes. The rest is for connections, file buffers and the allocator.
MAX_GROWTH_BYTES = 300 * MIB


def create_tenant(node, *flags):
    """Returns the login of the tenant's user."""
    node.ctl("tenants", "create", "jobs", "--placement", "colocated", *flags)
    return node.create_user("worker", "--tenant", "jobs", "--role", "read_write")


def direct_client(node, login):
    return node.connect(port=node.cluster_port, **login)


def primary_of(cluster, login):
    port = direct_client(cluster[0], login).execute_command("CLUSTER", "SLOTS")[0][2][1]
    return next(node for node in cluster if node.cluster_port == port)


def accepts(client, total_bytes):
    """Writes this many bytes of values, and returns false as soon as one is rejected."""
    pipeline = client.pipeline(transaction=False)
    for first in range(0, total_bytes // VALUE_BYTES, 200):
        for i in range(first, first + 200):
            pipeline.set(f"fill:{i}", "." * VALUE_BYTES)
        try:
            pipeline.execute()
        except redis.OutOfMemoryError:
            return False
    return True


@pytest.mark.parametrize("policy", ["noeviction", "lru"])
@pytest.mark.parametrize("size", [1, 3])
def test_the_tenant_fills_a_node_and_keeps_its_keys_through_a_join_and_a_failover(lab, size, policy):
    budget = 64 * MIB
    cluster = lab.cluster("--memory", "64mb", size=size)
    login = create_tenant(cluster[0], "--memory", "64mb", "--policy", policy)
    client = direct_client(primary_of(cluster, login), login)
    retry(client.ping)
    assert accepts(client, 2 * budget) == (policy == "lru")
    assert client.info()["maxmemory"] == budget
    assert_stays(lambda: client.info()["used_memory"] == pytest.approx(budget, rel=0.01), "the budget is used", seconds=3)
    keys = client.dbsize()
    assert keys * VALUE_BYTES >= 0.85 * budget

    cluster.append(lab.node("server", "--memory", "64mb", join=cluster[0]).start())
    cluster.wait_replicated()
    # Of only two nodes, neither could take over without the other.
    if size > 1:
        primary_of(cluster, login).kill()
    survivor = cluster.first_running().connect(**login)
    # A full cache may evict the key by which its last write exceeded the budget.
    minimum = keys - 1 if policy == "lru" else keys
    assert_stays(lambda: retry(survivor.dbsize) >= minimum, f"{minimum} keys are left", seconds=3)


class Writer:
    """Overwrites its own keys in rounds, so that any point in time can be recognized.

    Round R sets all keys of the block R % BLOCKS, and the key `round`, to R with a single MSET.
    """

    def __init__(self, number, connection):
        self.connection = connection
        self.round_key = b"%d:round" % number
        self.blocks = [[b"%d:%d:%d" % (number, block, i) for i in range(KEYS_PER_BLOCK)] for block in range(BLOCKS)]
        self.templates = [self.template([*keys, self.round_key]) for keys in self.blocks]
        self.last_round = -1

    @staticmethod
    def template(keys):
        """Joining these parts with a value gives a whole MSET, which is fast enough to saturate a node."""
        parts = [b"\r\n$%d\r\n%b\r\n$%d\r\n" % (len(key), key, VALUE_BYTES) for key in keys]
        return [b"*%d\r\n$4\r\nMSET%b" % (1 + 2 * len(keys), parts[0]), *parts[1:], b"\r\n"]

    @staticmethod
    def value(round_number):
        return str(round_number).ljust(VALUE_BYTES)

    def write(self):
        rounds = range(self.last_round + 1, self.last_round + 1 + PIPELINE_DEPTH)
        self.connection.send(b"".join(self.value(r).encode().join(self.templates[r % BLOCKS]) for r in rounds))
        assert [self.connection.reply() for _ in rounds] == ["OK"] * PIPELINE_DEPTH
        self.last_round = rounds[-1]

    def stored_round(self, client):
        """Checks that the keys show one point in time, and returns its round."""
        last = int(retry(client.get, self.round_key))
        for block, keys in enumerate(self.blocks):
            assert set(client.mget(keys)) == {self.value(last - (last - block) % BLOCKS)}
        return last


@contextmanager
def heavy_writes(node, login):
    """Writes every key once, and then keeps writing during the block."""
    with ExitStack() as connections:
        writers = [Writer(number, connections.enter_context(Resp(node.cluster_port, 90))) for number in range(WRITERS)]
        for writer in writers:
            assert writer.connection.call("AUTH", login["username"], login["password"]) == "OK"
        with repeating(*(writer.write for writer in writers)):
            wait_until(lambda: all(writer.last_round >= BLOCKS for writer in writers), "every key is written")
            yield writers


@contextmanager
def bounded_memory(node):
    samples = [node.memory_bytes()]
    with repeating(lambda: samples.append(node.memory_bytes()), interval=0.02):
        yield
    assert max(samples) - samples[0] <= MAX_GROWTH_BYTES


def test_a_backup_under_heavy_writes_restores_one_point_in_time(lab):
    node = lab.node("server").start()
    login = create_tenant(node)
    with heavy_writes(node, login) as writers, bounded_memory(node):
        rounds_before = {writer: writer.last_round for writer in writers}
        summary = node.ctl_json("backup", "create", "--to", lab.directory / "backup")
    assert summary["changes"] > 0
    assert summary["size_bytes"] <= 3.2 * WRITERS * BLOCKS * KEYS_PER_BLOCK * VALUE_BYTES + 128 * MIB

    client = direct_client(node, login)
    client.flushall()
    node.ctl("backup", "restore", "--from", lab.directory / "backup")
    for writer in writers:
        assert writer.stored_round(client) >= rounds_before[writer]


def test_a_snapshot_under_heavy_writes_and_during_a_backup_restores_one_point_in_time(lab):
    node = lab.node("server").start()
    login = create_tenant(node)
    with heavy_writes(node, login) as writers, ThreadPoolExecutor() as pool:
        with bounded_memory(node):
            node.client.save()
        rounds_before = {writer: writer.last_round for writer in writers}
        directory = lab.directory / "backup"
        backup = pool.submit(node.ctl, "backup", "create", "--to", directory)
        wait_until(lambda: any(path.stat().st_size > MIB for path in directory.rglob("*")), "the backup has begun")
        assert node.client.bgsave(schedule=False)
        wait_until(lambda: not node.persistence("rdb_bgsave_in_progress"), "the snapshot has ended")
        backup.result()
        assert node.persistence("rdb_last_bgsave_status") == "ok"
    node.kill()
    client = direct_client(node.start(), login)
    for writer in writers:
        assert writer.stored_round(client) >= rounds_before[writer]


def test_new_replicas_get_in_sync_under_heavy_writes_and_take_over_with_every_write(lab):
    (primary,) = cluster = lab.cluster("--partitions", 1, "--copies", 3, size=1)
    login = create_tenant(primary)
    with heavy_writes(primary, login) as writers:
        with bounded_memory(primary):
            cluster.extend(lab.node("server", join=primary).spawn() for _ in range(2))
            wait_until(lambda: len(primary.status()["partitions"][0]["in_sync"]) == 3, "the replicas are in sync")
        pages = full_sync_pages(primary)
        assert_stays(lambda: full_sync_pages(primary) == pages, "no further full sync begins", seconds=5)
    cluster.wait_replicated()
    primary.kill()
    client = cluster[1].connect(**login)
    for writer in writers:
        assert writer.stored_round(client) == writer.last_round


def test_a_replica_that_misses_150_mb_needs_no_full_sync(lab):
    cluster = lab.cluster("--partitions", 1, "--copies", 3, "--memory", "4gb")
    login = create_tenant(cluster[0])
    primary = primary_of(cluster, login)
    replica = next(node for node in reversed(cluster) if node is not primary)
    client = direct_client(primary, login)
    retry(client.set, "first", 1)
    cluster.wait_replicated()
    pages = full_sync_pages(primary)

    def has_applied_everything():
        replicated_bytes = direct_client(replica, login).info()["used_memory_copies"]
        return replicated_bytes == pytest.approx(client.info()["used_memory"], abs=500_000)

    for pause_s in [0.5, 6]:
        with replica.paused():
            resume_at = time.monotonic() + pause_s
            for i in range(150):
                retry(client.set, f"{pause_s}:{i}", "." * 1_000_000)
            time.sleep(max(0, resume_at - time.monotonic()))
        cluster.activate().wait_replicated()
        # The replica applies the last entries only when it learns that they are committed.
        wait_until(has_applied_everything, "the replica uses as much memory as the primary")
        assert full_sync_pages(primary) == pages


EXPIRING = {
    "keys": "for i = 1, 10000 do redis.call('set', ARGV[1] .. ':' .. i, 1, 'exat', ARGV[2]) end",
    "hash fields": """
        for i = 1, 10000 do
            local key = ARGV[1] .. ':' .. i % 100
            redis.call('hset', key, i, 1)
            redis.call('hexpireat', key, ARGV[2], 'fields', 1, i)
        end
    """,
}


@pytest.mark.parametrize("kind", EXPIRING)
def test_600_000_items_that_expire_together_are_removed_without_being_read(lab, kind):
    node = lab.node("server").start()
    client = direct_client(node, create_tenant(node))
    expires_at = int(time.time()) + 20
    for batch in range(60):
        client.eval(EXPIRING[kind], 0, batch, expires_at)
    assert client.dbsize() > 0
    # DBSIZE does not touch the hashes, and each is deleted with its last field.
    wait_until(lambda: client.dbsize() == 0, "all are removed", timeout=65)
