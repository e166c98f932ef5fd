"""Data goes from Redis or Valkey to Predis and back, and every server ends with the same contents."""

import shutil

import pytest

from harness import wait_until

from .importing import LiveImport
from .peers import BOTH, Server, check_rdb, follow, wait_caught_up
from .workload import Workload, assert_same, contents

LOG_ON_AND_OFF = pytest.mark.parametrize("appendonly", ["no", "yes"])


@BOTH
@LOG_ON_AND_OFF
def test_by_replication(lab, flavor, appendonly):
    workload = Workload()
    old = Server(lab, flavor, "--appendonly", appendonly)
    node = lab.standalone("--appendonly", appendonly)
    new = Server(lab, flavor, "--appendonly", appendonly)
    with workload.running(old):
        follow(node, old)
        follow(new, node)
    wait_caught_up(new, old)
    expected = contents(old)
    assert_same(expected, contents(node))
    assert_same(expected, contents(new))

    node.client.replicaof("NO", "ONE")
    with workload.running(node):
        follow(old, node)
        node.client.save()
        check_rdb(flavor, node.directory / "dump.rdb")
    wait_caught_up(new, node)
    wait_caught_up(old, node)
    expected = contents(node)
    assert_same(expected, contents(old))
    assert_same(expected, contents(new))
    assert node.client.info("stats")["sync_full"] == 2
    node.stop()
    assert_same(expected, contents(node.start()))


@BOTH
@LOG_ON_AND_OFF
def test_on_one_volume(lab, flavor, appendonly):
    workload = Workload()
    volume = lab.directory / "volume"
    log = ["--appendonly", appendonly]
    peer = Server(lab, flavor, *log, directory=volume)
    with workload.running(peer):
        peer.client.bgrewriteaof() if appendonly == "yes" else peer.client.bgsave()
    expected = contents(peer)
    peer.stop()

    node = lab.standalone(*log, directory=volume)
    assert_same(expected, contents(node))
    with workload.running(node):
        node.client.bgsave()
        wait_until(lambda: not node.persistence("rdb_bgsave_in_progress"), "the snapshot is complete")
        check_rdb(flavor, volume / "dump.rdb")
    expected = contents(node)
    node.stop()
    check_rdb(flavor, volume / "dump.rdb")

    # These are the manual's steps back.
    assert not (volume / "appendonlydir").exists()
    if appendonly == "yes":
        shutil.copy(volume / "dump.rdb", volume / "appendonly.aof")
    shutil.move(node.data_dir, lab.directory / "retired")
    peer = Server(lab, flavor, *log, directory=volume)
    assert_same(expected, contents(peer))
    workload.write(peer)
    expected = contents(peer)
    peer.stop()
    assert_same(expected, contents(node.start()))


@BOTH
def test_growing_to_a_sharded_cluster_and_leaving_it(lab, flavor):
    workload = Workload()
    node = lab.standalone()
    cluster = lab.cluster()
    with workload.running(node):
        importer = LiveImport(lab, cluster[0], f"redis://127.0.0.1:{node.port}").wait_copied()
    expected = contents(node)
    assert "counts verified" in importer.finish()
    assert_same(expected, contents(cluster[1]))

    volume = lab.directory / "volume"
    volume.mkdir()
    cluster[2].ctl("export", volume / "dump.rdb", "--dialect", flavor)
    assert [path.name for path in volume.iterdir()] == ["dump.rdb"]
    check_rdb(flavor, volume / "dump.rdb")
    assert_same(expected, contents(Server(lab, flavor, directory=volume)))
