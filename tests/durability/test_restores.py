"""A restore or an import that exits with 0 is complete, one that cannot work writes nothing, and a backup says what it lacks."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from harness import fill, missing_keys, wait_until
from harness.nodes import address

from .background import repeating

MANY_KEYS = 100_000


def ctl(node, *words):
    return node.run("ctl", "--addr", address(node.grpc_port), *words)


@pytest.fixture(params=["restore", "import"])
def copy_of(request, lab):
    """Returns a function that saves the keys of `fill`, and returns the words of the command that loads them."""

    def save(count, size=100):
        if request.param == "import":
            peer = request.getfixturevalue("peer")
            fill(peer.client, count, size=size)
            peer.client.save()
            return ["import", lab.directory / "dump.rdb"]
        source = lab.standalone()
        fill(source.client, count, size=size)
        source.ctl("backup", "create", "--to", lab.directory / "backup")
        source.kill()
        return ["backup", "restore", "--from", lab.directory / "backup", "--other-cluster", "--overwrite"]

    return save


def test_keys_are_sent_again_after_a_failover(copy_of, cluster):
    load = copy_of(MANY_KEYS)
    victim = cluster[1]
    own = victim.connect(port=victim.cluster_port)
    with ThreadPoolExecutor() as pool:
        loading = pool.submit(ctl, cluster[0], *load)
        wait_until(lambda: own.dbsize() > MANY_KEYS // 20, "the victim has some keys", interval=0.002)
        victim.kill()
        result = loading.result()
    assert result.returncode == 0, result.stderr
    assert "keys again" in result.stdout + result.stderr
    assert missing_keys(cluster[0].client, MANY_KEYS) == 0


@pytest.mark.parametrize(
    ("policy", "advice"),
    [("noeviction", "its policy is noeviction"), ("volatile-lru", "cannot evict them"), ("lru", "--allow-partial")],
)
def test_keys_that_cannot_fit_are_refused_before_the_first_write(lab, copy_of, policy, advice):
    load = copy_of(3000, size=1000)
    node = lab.cluster("--memory", "2mb", size=1, bootstrap_flags=["--policy", policy])[0]
    result = ctl(node, *load)
    assert result.returncode == 1
    assert advice in result.stderr
    assert node.client.dbsize() == 0

    partial = ctl(node, *load, "--allow-partial")
    assert (partial.returncode == 0, node.client.dbsize() > 0) == (policy == "lru", policy == "lru"), partial.stderr


def test_a_node_that_never_evicts_needs_room_only_for_new_keys(lab, copy_of):
    load = copy_of(2500, size=1000)
    node = lab.cluster("--memory", "4mb", size=1, bootstrap_flags=["--policy", "noeviction"])[0]
    assert [ctl(node, *load).returncode for _ in range(2)] == [0, 0]

    node.client.flushall()
    fill(node.client, 2500, prefix="other", size=1000)
    result = ctl(node, *load)
    assert "more memory" in result.stderr
    with pytest.raises(redis.OutOfMemoryError):
        fill(node.client, 5000, prefix="other", size=1000)
    result = ctl(node, *load)
    assert result.returncode == 1
    assert "noeviction" in result.stderr
    assert missing_keys(node.client, 2500, size=1000) == 2500


def test_evicted_keys_are_reported_although_other_keys_make_up_the_count(lab, copy_of):
    load = copy_of(2500, size=1000)
    node = lab.cluster("--memory", "4mb", size=1, bootstrap_flags=["--policy", "random"])[0]
    fill(node.client, 3000, prefix="other", size=1000)
    result = ctl(node, *load, "--json")
    assert result.returncode == 1
    assert json.loads(result.stdout)["missing"] == missing_keys(node.client, 2500, size=1000) > 0


def test_the_rehearsal_on_one_node_works_for_every_kind_of_tenant(lab, cluster):
    kinds = {
        "quorum": ["--ack", "quorum"],
        "colocated": ["--placement", "colocated", "--ack", "quorum", "--policy", "noeviction"],
        "limited": ["--memory", "8mb", "--max-ops", "1000", "--max-connections", "4"],
    }
    for name, flags in kinds.items():
        cluster[0].ctl("tenants", "create", name, *flags)
        client = cluster[0].connect(**cluster[0].create_user(name, "--tenant", name, "--role", "read_write"))
        for number in range(200):
            client.set(number, name)
    cluster[0].ctl("backup", "create", "--to", lab.directory / "backup")

    node = lab.cluster(size=1)[0]
    restored = node.ctl_json("backup", "restore", "--from", lab.directory / "backup", "--other-cluster")
    assert (restored["set"], restored["missing"], len(restored["notes"])) == (600, 0, 2)
    for name in kinds:
        client = node.connect(**node.create_user(name, "--tenant", name, "--role", "read_write"))
        assert (client.dbsize(), client.get(7)) == (200, name)


def test_keys_that_expire_meanwhile_are_not_missing(lab):
    node = lab.standalone()
    node.client.set("lasting", 1)
    node.client.set("brief", 1, px=1500)
    node.client.hset("fields", "brief", 1)
    node.client.hpexpire("fields", 1500, "brief")
    node.ctl("backup", "create", "--to", lab.directory / "backup")
    wait_until(lambda: node.client.dbsize() == 1, "two keys have expired")
    assert node.ctl_json("backup", "restore", "--from", lab.directory / "backup", "--overwrite")["missing"] == 0


def test_a_backup_during_a_loss_is_marked_incomplete(lab):
    cluster = lab.cluster(bootstrap_flags=["--replication-factor", "1"])
    node = cluster[0]
    node.ctl("config", "set", "lost-after", "2s")
    fill(node.client, 3000)
    lost = cluster.member(cluster[2])["primaries"]
    cluster[2].kill()
    directory = lab.directory / "backup"
    restore = ["backup", "restore", "--from", directory, "--overwrite"]
    for words in (["backup", "create", "--to", directory], ["backup", "verify", directory], restore):
        result = ctl(node, *words)
        assert result.returncode == 1
        assert f"the backup is incomplete: {lost} partitions lost data" in result.stderr
    assert len(node.ctl_json("backup", "show", directory)["lost_partitions"]) == lost
    assert "the backup is incomplete" in node.ctl(*restore, "--allow-partial")

    node.ctl("backup", "create", "--to", lab.directory / "later")
    assert node.ctl_json("backup", "show", lab.directory / "later")["format"] == 3


def test_an_import_into_a_quorum_tenant_without_a_replica_is_refused(lab, peer):
    fill(peer.client, 10)
    peer.client.save()
    node = lab.node("server", "--ack", "quorum").spawn().wait_serving()
    result = ctl(node, "import", lab.directory / "dump.rdb")
    assert result.returncode == 1
    assert "the tenant uses quorum" in result.stderr
    assert "nothing was imported" in result.stderr


def test_a_live_import_copies_the_keys_whose_writes_a_failover_lost(lab, peer, cluster):
    lists = [f"list:{number}" for number in range(200)]
    peer.client.config_set("repl-diskless-sync-delay", 0)
    command = [lab.binary, "ctl", "--addr", address(cluster[0].grpc_port), "import", f"redis://{address(peer.port)}"]
    importing = lab.spawn("import", *command)
    wait_until(lambda: "following" in (lab.directory / "import.log").read_text(), "the import follows the source")

    def push():
        pipeline = peer.client.pipeline(transaction=False)
        for key in lists:
            pipeline.rpush(key, "element")
        pipeline.execute()

    with repeating(push, interval=0.02):
        wait_until(lambda: cluster[0].client.llen(lists[0]) > 20, "writes are replayed")
        # While one node is paused, the other two acknowledge writes that it lacks. It is then promoted without them.
        with cluster[2].paused():
            cluster[1].kill()
        wait_until(lambda: cluster.member(cluster[1])["status"] != "up", "the node is declared down")
    importing.send_signal(signal.SIGINT)
    assert importing.wait(120) == 0
    assert [cluster[0].client.llen(key) for key in lists] == [peer.client.llen(key) for key in lists]
