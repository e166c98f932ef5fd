"""Databases are swapped, and large hashes get their first expiry time, beside syncs, saves, backups and upgrades."""

import pytest
import redis

from harness import Cluster, wait_until
from harness.builds import from_releases
from harness.peers import Peer
from harness.waiting import Progress
from search import catalog

from .background import repeating

DATABASES = range(3)
KEYS = 20_000
FIELDS = 5000


def fill(node, value_bytes=500):
    """Gives each database strings and a large hash that name its number."""
    for database in DATABASES:
        client = node.connect(db=database)
        for start in range(0, KEYS, 1000):
            client.mset({f"key:{number}": str(database) * value_bytes for number in range(start, start + 1000)})
        client.hset("hash", mapping=dict.fromkeys(range(FIELDS), database))


def contents(node):
    """Returns for each database the number in all its values, and the fields of its hash that expire."""
    found = []
    for database in DATABASES:
        client = node.connect(db=database)
        wait_until(lambda client=client: client.dbsize() == KEYS + 1, "the keys are served")
        strings = client.mget(f"key:{number}" for number in range(KEYS))
        fields = client.hgetall("hash")
        (number,) = {value[0] for value in strings} | set(fields.values())
        times = client.hexpiretime("hash", *range(FIELDS))
        found.append((number, [field for field, time in enumerate(times) if time != -1]))
        assert len(fields) == FIELDS
    assert sorted(int(number) for number, _ in found) == list(DATABASES)
    return found


class Rotation(Progress):
    """Keeps swapping database 0 with the others, and lets one more field of its hash expire each time."""

    def __init__(self, node):
        super().__init__()
        self.client = node.connect()

    def step(self):
        try:
            field, database = self.acknowledged % FIELDS, 1 + self.acknowledged % 2
            self.client.pipeline().hexpire("hash", 10_000, field).swapdb(0, database).execute()
            self.acknowledged += 1
        except redis.ConnectionError:
            pass


def test_replicas_and_logs_that_begin_meanwhile_have_every_database(lab):
    primary = lab.standalone("--appendonly", "yes")
    fill(primary)
    rotation = Rotation(primary)
    with repeating(rotation.step, interval=0.002):
        cluster = Cluster([primary, *(lab.standalone("--appendonly", "yes", join=primary) for _ in range(2))]).settle()
        primary.client.bgrewriteaof()
        primary.wait_logged("compacted the append-only log")
        rotation.wait_for_progress()
    cluster.wait_for_voters()
    expected = contents(primary)
    assert primary.client.pipeline(transaction=False).set("last", 1).delete("last").waitaof(1, 2, 20_000).execute()[2] == [1, 2]
    cluster.crash()
    cluster.start()
    assert contents(primary) == expected
    cluster.settle().primary_of("hash").kill()
    assert contents(cluster.first_running()) == expected


def test_a_redis_replica_an_rdb_file_and_a_backup_have_the_swapped_numbers(lab):
    node = lab.standalone()
    fill(node)
    rotation = Rotation(node)
    with repeating(rotation.step, interval=0.002):
        replica = Peer(lab, "--replicaof", "127.0.0.1", node.port)
        wait_until(lambda: replica.client.info("replication")["master_link_status"] == "up", "Redis has synchronized")
        node.client.save()
        rotation.wait_for_progress()
    expected = contents(node)
    wait_until(lambda: contents(replica) == expected, "Redis has all swaps")
    node.ctl("backup", "create", "--to", lab.directory / "backup")
    node.kill()
    contents(node.start())
    node.client.flushall()
    node.ctl("backup", "restore", "--from", lab.directory / "backup")
    assert contents(node) == expected


@pytest.mark.quick
def test_blocked_clients_caches_and_indexes_follow_a_swap(standalone):
    client = standalone.client
    other = standalone.connect(db=1)
    catalog.create(client)
    catalog.add(client, range(5))
    catalog.add(other, range(10, 13))
    other.rpush("queue", "job")
    assert catalog.numbers(client) == list(range(5))
    caching, blocked = (standalone.connect(protocol=3).connection_pool.get_connection() for _ in range(2))
    for command in ["CLIENT TRACKING ON", "GET absent"]:
        caching.send_command(command)
        caching.read_response()
    blocked.send_command("BLPOP queue 0")
    wait_until(lambda: client.info("clients")["blocked_clients"] == 1, "the client is blocked")

    client.swapdb(0, 1)
    assert blocked.read_response() == ["queue", "job"]
    assert caching.can_read(timeout=10), "the client gets an invalidation"
    wait_until(lambda: catalog.numbers(client) == [10, 11, 12], "the index has the other database's documents")
    catalog.add(client, [20])
    catalog.add(other, [30])
    assert catalog.numbers(client) == [10, 11, 12, 20]


@from_releases("0.2.1")
def test_a_cluster_is_upgraded_meanwhile(lab, predis, old_predis):
    cluster = lab.cluster(mode="standalone", binary=old_predis)
    fill(cluster[0], value_bytes=1)
    for node in cluster:
        node.stop()
        node.binary = predis
        node.start()
        cluster.settle()
        for step in range(3):
            node.client.hexpire("hash", 10_000, step)
            node.client.swapdb(0, 1 + step % 2)
    cluster.wait_replicated()
    expected = contents(cluster[0])
    cluster.primary_of("hash").kill()
    assert contents(cluster.first_running()) == expected
