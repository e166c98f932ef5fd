"""Large values are renamed while a full sync, a log's rewrite, a backup or an upgrade has passed only some of their keys."""

import random

import pytest
import redis

from harness import Cluster, wait_until
from harness.builds import METADATA_VERSION, from_releases
from harness.peers import Peer
from harness.waiting import Progress

from .background import repeating

KEYS = [f"{{swap}}{number}" for number in range(60)]
SPARE = "{swap}spare"
MEMBERS = 3000
COMPACTED = "compacted the append-only log"


def fill(client):
    """Gives each key a value that names its number: a sorted set, or for every third a long string."""
    for number, key in enumerate(KEYS):
        if number % 3:
            client.zadd(key, {f"member:{member}": number for member in range(MEMBERS)})
        else:
            client.set(key, f"{number:02}" * MEMBERS)


def number_in(client, key):
    """Returns the number of the value in a key, which must be whole."""
    if client.type(key) == "string":
        value = client.get(key)
        assert value == value[:2] * MEMBERS
        return int(value[:2])
    members = client.zrange(key, 0, -1, withscores=True)
    assert (len(members), members[0][1]) == (MEMBERS, members[-1][1])
    return int(members[0][1])


def arrangement(client):
    """Returns the number in each key. Swaps are atomic, so each value exists exactly once at any time."""
    wait_until(lambda: client.exists(SPARE) == 0, "the keys are served")
    numbers = [number_in(client, key) for key in KEYS]
    assert sorted(numbers) == list(range(len(KEYS)))
    return numbers


class Swapper(Progress):
    """Exchanges the values of random keys through any node that is running."""

    def __init__(self, *nodes):
        super().__init__(stride=100)
        self.nodes = nodes
        self.rng = random.Random(1)

    def swap(self):
        one, other = self.rng.sample(KEYS, 2)
        try:
            self.rng.choice(self.nodes).client.pipeline().rename(one, SPARE).rename(other, one).rename(SPARE, other).execute()
            self.acknowledged += 1
        except redis.RedisError:
            pass


def test_replicas_that_join_meanwhile_get_every_value(lab):
    primary = lab.standalone("--appendonly", "yes")
    fill(primary.client)
    swapper = Swapper(primary)
    with repeating(swapper.swap):
        swapper.wait_for_progress()
        cluster = Cluster([primary, *(lab.standalone("--appendonly", "yes", join=primary) for _ in range(2))]).settle()
    cluster.wait_for_voters().wait_replicated()
    expected = arrangement(primary.client)
    cluster.primary_of(SPARE).kill()
    assert arrangement(cluster.first_running().client) == expected


def test_logs_that_are_rewritten_meanwhile_recover_every_value(lab):
    cluster = lab.cluster("--appendonly", "yes", mode="standalone")
    client = cluster[0].client
    fill(client)
    swapper = Swapper(cluster[0])
    with repeating(swapper.swap):
        swapper.wait_for_progress()
        rewrites = [node.log().count(COMPACTED) for node in cluster]
        client.bgrewriteaof()
        for node, before in zip(cluster, rewrites, strict=True):
            wait_until(lambda node=node, before=before: node.log().count(COMPACTED) > before, "the log is rewritten")
        swapper.wait_for_progress()
    expected = arrangement(client)
    assert client.pipeline(transaction=False).set("last", 1).waitaof(1, 2, 20_000).execute() == [True, [1, 2]]
    cluster.crash()
    cluster.start()
    assert arrangement(client) == expected
    cluster.settle().primary_of(SPARE).kill()
    assert arrangement(cluster.first_running().client) == expected


def test_a_backup_and_a_snapshot_have_every_value_once(lab):
    node = lab.standalone()
    fill(node.client)
    swapper = Swapper(node)
    with repeating(swapper.swap):
        swapper.wait_for_progress()
        node.ctl("backup", "create", "--to", lab.directory / "backup")
        node.client.save()
    node.kill()
    arrangement(node.start().client)
    node.client.delete(*KEYS)
    node.ctl("backup", "restore", "--from", lab.directory / "backup")
    arrangement(node.client)


def test_a_redis_that_replicates_the_node_follows_renames_and_moves(lab):
    node = lab.standalone()
    fill(node.client)
    swapper = Swapper(node)
    with repeating(swapper.swap):
        replica = Peer(lab, "--replicaof", "127.0.0.1", node.port).client
        wait_until(lambda: replica.info("replication")["master_link_status"] == "up", "Redis has synchronized")
        swapper.wait_for_progress()
    expected = arrangement(node.client)
    node.client.rpush("list", *range(MEMBERS))
    assert node.client.move("list", 3)
    wait_until(lambda: replica.info("keyspace").get("db3"), "Redis has moved the list")
    assert (arrangement(replica), replica.exists("list")) == (expected, 0)


@pytest.mark.parametrize("mode", ["server", "standalone"])
@from_releases("0.2.1")
def test_a_cluster_is_upgraded_meanwhile(lab, predis, old_predis, mode):
    cluster = lab.cluster(mode=mode, binary=old_predis)
    cluster[0].ctl("config", "set", "appendonly", "yes")
    fill(cluster[0].client)
    swapper = Swapper(*cluster)
    with repeating(swapper.swap, interval=0.002):
        for node in cluster:
            node.stop()
            node.binary = predis
            node.start()
            cluster.settle()
            swapper.wait_for_progress()
    assert cluster[0].status()["metadata_version"] == METADATA_VERSION
    cluster.wait_replicated()
    expected = arrangement(cluster[0].client)
    cluster.primary_of(SPARE).kill()
    assert arrangement(cluster.first_running().client) == expected
