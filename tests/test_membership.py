"""The voters follow the members, and a node that knows its peers never bootstraps a second cluster."""

import shutil
import time

import pytest

from harness import Cluster, wait_until
from harness.nodes import address
from moving.peers import Certificates


def voter_ids(cluster):
    return {member["id"] for member in cluster.status()["nodes"] if member["role"] in ("leader", "voter")}


def test_five_nodes_survive_the_crash_of_two(lab):
    cluster = lab.cluster(size=5, bootstrap_flags=["--replication-factor", 3])
    assert len(voter_ids(cluster)) == 5
    Cluster(cluster[:2]).crash()
    cluster[2].wait_writable()


@pytest.mark.parametrize(("size", "stopped"), [(4, 2), (5, 3), (7, 4)])
def test_voters_that_stop_together_leave_a_majority_behind(lab, size, stopped):
    cluster = lab.cluster(size=size, bootstrap_flags=["--partitions", 16])
    Cluster(cluster[:stopped]).stop()
    wait_until(lambda: cluster[-1].ctl("config", "set", "lost-after", "1m"), "the metadata can be changed")
    wait_until(lambda: len(voter_ids(cluster)) == 3, "three voters are left")


def test_one_of_five_loses_its_vote_if_it_stays_stopped_and_regains_it(lab):
    cluster = lab.cluster(size=5, bootstrap_flags=["--partitions", 16])
    stopped = cluster.member(cluster[4])["id"]
    cluster[4].stop()
    wait_until(lambda: stopped not in voter_ids(cluster), "the node no longer votes")
    cluster[4].start()
    assert len(voter_ids(cluster.settle())) == 5


def test_a_replacement_gets_the_vote_of_its_predecessor(lab):
    cluster = lab.cluster(size=4)
    replaced = cluster[2]
    replaced.kill()
    shutil.rmtree(replaced.directory)
    replaced.start()
    assert voter_ids(cluster.settle()) == {1, 2, 5}


@pytest.mark.parametrize("mode", ["server", "standalone"])
def test_the_bootstrap_node_waits_for_every_peer(lab, mode):
    cluster = Cluster(lab.node(mode) for _ in range(3))
    first, second, late = cluster
    peers = [address(node.grpc_port if mode == "server" else node.port) for node in cluster]
    for node in cluster:
        node.flags = ["--bootstrap-node", first.name, "--join", ",".join(peers)]
    second.spawn()
    first.spawn().wait_logged(f'awaited="{peers[2]}"')
    assert "bootstrapping a new cluster" not in first.log()
    late.spawn()
    for node in cluster:
        node.wait_ready()
    keys = [f"key:{number}" for number in range(500)]
    first.client.mset(dict.fromkeys(keys, 1))
    cluster.wait_replicated()

    first.stop()
    Cluster([second, late]).stop()
    shutil.rmtree(first.directory)
    first.log_path.unlink()
    first.spawn().wait_logged("not bootstrapping yet")
    Cluster([second, late]).start()
    assert first.wait_ready().client.exists(*keys) == len(keys)


def test_bootstrap_with_peers_joins_their_cluster(lab):
    first = lab.node("server").start()
    second = lab.node("server", "--bootstrap", join=first).start()
    assert second.status()["cluster"] == first.status()["cluster"]


def test_a_tls_port_that_replies_late_is_not_taken_for_a_grpc_port(lab):
    port, directives = lab.port(), Certificates(lab).directives
    first = lab.standalone("--tls-port", port, *directives)
    second = lab.node("standalone", "--tls-port", lab.port(), *directives, "--join", address(port))
    with first.paused():
        second.spawn().wait_logged("starting Predis")
        # The attempt with TLS times out after 2 s, and the one without it is then answered.
        time.sleep(3)
    assert second.wait_ready().status()["cluster"] == first.status()["cluster"]
