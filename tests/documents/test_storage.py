"""JSON documents survive restarts, failovers and backups, and move to and from Redis."""

import pytest

from harness import wait_until
from moving.importing import LiveImport
from moving.peers import check_rdb, follow, wait_caught_up

SIZES = [0, 1, 20, 200, 3000, 100_000]
KEYS = [f"order:{size}" for size in SIZES]


def create(server):
    """The floats have at most 15 digits, because Redis can misread the last digit of a longer one."""
    for key, size in zip(KEYS, SIZES, strict=True):
        items = [{"name": f'é "{number}"\n', "count": number, "vector": [0.5, round(number / 7, 9)]} for number in range(size)]
        server.client.json().set(key, "$", {"version": 1.0, "items": items, "empty": {}})
    server.client.expireat(KEYS[-1], 4_000_000_000)


def edit(server):
    documents = server.client.json()
    for key in KEYS:
        documents.arrinsert(key, "$.items", 0, {"name": "x" * 10_000, "count": -1})
        documents.delete(key, "$.items[50:900]")
        documents.numincrby(key, "$.items[::700].count", 1000)
        documents.merge(key, "$", {"empty": None, "state": {"paid": True}})
    documents.mset([(key, "$.version", 2) for key in KEYS])


def contents(server):
    """Returns digests, because a failure would otherwise print megabytes. A new client does not parse the replies."""
    client = server.connect()
    texts = [client.execute_command("JSON.GET", key) for key in KEYS]
    return [(len(text), hash(text), client.expiretime(key)) for key, text in zip(KEYS, texts, strict=True)]


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_restart_keeps_documents(lab, appendonly):
    node = lab.standalone("--appendonly", appendonly, "--appendfsync", "always")
    create(node)
    edit(node)
    expected = contents(node)
    node.kill() if appendonly == "yes" else node.stop()
    assert contents(node.start()) == expected


def test_edits_during_a_join_survive_a_failover(lab, cluster):
    create(cluster[0])
    cluster.append(lab.node("server", join=cluster[0]).start())
    for _ in range(10):
        edit(cluster[1])
    cluster.settle()
    cluster.wait_for_voters().wait_replicated()
    expected = contents(cluster[0])
    cluster.primary_of(KEYS[-1]).kill()
    assert wait_until(lambda: contents(cluster.first_running()), "a replica has taken over") == expected


def test_a_backup_is_restored_and_converted(lab, standalone, cluster):
    create(standalone)
    edit(standalone)
    standalone.client.json().set(KEYS[-1], "$.padding", "x" * (40 << 20))
    backup = lab.directory / "backup"
    standalone.ctl("backup", "create", "--to", backup)
    cluster[0].ctl("backup", "restore", "--from", backup, "--other-cluster", "--overwrite")
    assert contents(cluster[1]) == contents(standalone)
    volume = lab.directory / "volume"
    volume.mkdir()
    cluster[0].ctl("export", volume / "dump.rdb")
    assert contents(lab.standalone(directory=volume)) == contents(standalone)


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_moving_in_and_out_on_one_volume(lab, start_redis, appendonly):
    volume = lab.directory / "volume"
    peer = start_redis("--appendonly", appendonly, directory=volume)
    create(peer)
    edit(peer)
    expected = contents(peer)
    peer.stop()
    node = lab.standalone("--appendonly", appendonly, directory=volume)
    assert contents(node) == expected
    edit(node)
    expected = contents(node)
    node.stop()
    check_rdb("redis", volume / "dump.rdb")
    assert contents(start_redis(directory=volume)) == expected


def test_moving_in_and_out_by_replication(lab, standalone, cluster, start_redis):
    old = start_redis()
    new = start_redis()
    create(old)
    follow(standalone, old)
    follow(new, standalone)
    importer = LiveImport(lab, cluster[0], old.url).wait_copied()
    edit(old)
    wait_caught_up(new, old)
    assert "counts verified" in importer.finish()
    assert [contents(server) for server in (standalone, new, cluster[0])] == [contents(old)] * 3
