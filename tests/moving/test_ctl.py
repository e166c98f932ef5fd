"""The sources of `predis ctl import`, and `predis ctl export`."""

import pytest
import redis

from harness import fill, missing_keys, wait_until

from .importing import LiveImport
from .peers import BOTH, Certificates, Server, check_rdb, redis_cluster
from .test_files import rdb, strings
from .workload import Workload, assert_same, contents

NO_PSYNC = ["--rename-command", "PSYNC", ""]


@pytest.fixture
def node(lab):
    return lab.node("server").start()


def test_a_source_with_tls_is_verified(lab, node):
    certificates = Certificates(lab)
    port = lab.port()
    fill(Server(lab, "redis", "--tls-port", port, *certificates.directives).client, 100)
    url = f"rediss://127.0.0.1:{port}"
    identity = ["--source-tls-certificate", certificates.certificate, "--source-tls-key", certificates.key]
    assert "nothing was imported" in LiveImport(lab, node, url, *identity).failure()
    LiveImport(lab, node, url, "--source-tls-ca", certificates.ca, *identity).wait_copied().finish()
    assert missing_keys(node.client, 100) == 0


@pytest.mark.parametrize("flags", [[], NO_PSYNC], ids=["psync", "scan"])
def test_all_primaries_of_a_redis_cluster_are_imported_once(lab, node, flags):
    servers = redis_cluster(lab, *flags)
    client = redis.RedisCluster("127.0.0.1", servers[0].port)

    def count():
        for number in range(300):
            client.incr(f"counter:{number}")
            client.restore(f"copy:{number}", 0, client.dump(f"counter:{number}"), replace=True)

    count()
    for server in servers:
        server.client.function_load("#!lua name=lib\nredis.register_function('f', function() return 7 end)")
    importer = LiveImport(lab, node, servers[1].url).wait_copied()
    assert "3 primaries" in importer.log()
    assert "another import" in LiveImport(lab, node, servers[2].url).failure()
    count()
    assert "600 keys and 1 libraries" in importer.finish()
    assert list(strings(node).values()) == ["2"] * 600


@pytest.mark.parametrize("event", ["flush", "reshard"])
def test_a_change_to_a_redis_cluster_fails_the_import(lab, node, event):
    first, second, _ = servers = redis_cluster(lab)
    importer = LiveImport(lab, node, first.url).wait_copied()
    if event == "flush":
        wait_until(lambda: second.client.info("replication")["slave0"]["state"] == "online", "the sync has ended")
        second.client.flushall()
    else:
        for server in servers:
            server.client.cluster("setslot", 0, "node", second.client.cluster("myid"))
        importer.process.terminate()
    assert "start the import again" in importer.failure()


@BOTH
@pytest.mark.parametrize("restriction", [NO_PSYNC, ["--user", "default", "on", "nopass", "~*", "&*", "+@all", "-psync"]])
def test_scan_copies_a_source_that_forbids_replication(lab, node, flavor, restriction):
    source = Server(lab, flavor, *restriction)
    with Workload().running(source):
        importer = LiveImport(lab, node, source.url).wait_copied()
    source.client.delete(*source.client.keys("set:*"))
    expected = contents(source)
    output = importer.finish()
    assert "copying with SCAN" in output and "counts verified" in output
    assert_same(expected, contents(node))


def test_a_source_that_allows_no_method_changes_nothing(lab, node):
    node.client.set("a", "own")
    source = Server(lab, "redis", *NO_PSYNC, "--rename-command", "DUMP", "")
    assert "neither PSYNC nor DUMP" in LiveImport(lab, node, source.url, "--replace").failure()
    assert strings(node) == {"a": "own"}


@pytest.mark.quick
def test_replace_deletes_keys_only_for_a_valid_file(lab, node):
    node.client.set("a", "own")
    file = lab.directory / "dump.rdb"
    file.write_bytes(rdb(b="new")[:-3])
    with pytest.raises(ChildProcessError, match="nothing was imported"):
        node.ctl("import", "--replace", file)
    assert strings(node) == {"a": "own"}
    file.write_bytes(rdb(b="new"))
    node.ctl("import", "--replace", file)
    assert strings(node) == {"b": "new"}


@pytest.mark.quick
def test_one_tenant_of_a_backup_is_exported_without_a_cluster(lab, node):
    node.client.set("secret", 1)
    node.ctl("tenants", "create", "shop")
    fill(node.connect(**node.create_user("ann", "--tenant", "shop", "--role", "read_write")), 500)
    node.ctl("backup", "create", "--to", lab.directory / "backup")
    node.stop()
    (volume := lab.directory / "volume").mkdir()
    export = ["export", volume / "dump.rdb", "--backup", lab.directory / "backup", "--tenant"]
    with pytest.raises(ChildProcessError, match="the tenants are: default, shop"):
        node.ctl(*export, "shoq")
    assert node.ctl_json(*export, "shop")["keys"] == 500
    with pytest.raises(ChildProcessError, match="--force"):
        node.ctl(*export, "default")
    loaded = lab.standalone(directory=volume)
    assert (loaded.client.dbsize(), missing_keys(loaded.client, 500)) == (500, 0)


@BOTH
def test_large_collections_are_exported_whole_while_they_change(lab, standalone, flavor):
    fill(standalone.client, 3000, size=10_000)
    for first in range(0, 200_000, 10_000):
        names = [f"{number:060}" for number in range(first, first + 10_000)]
        standalone.client.rpush("list", *names)
        standalone.client.hset("hash", mapping=dict.fromkeys(names, 1))
        standalone.client.zadd("zset", dict.fromkeys(names, first))
    standalone.client.hexpire("hash", 1000, names[0])
    (volume := lab.directory / "volume").mkdir()
    with Workload().running(standalone):
        standalone.ctl("export", volume / "dump.rdb", "--dialect", flavor)
    check_rdb(flavor, volume / "dump.rdb")
    peer = Server(lab, flavor, directory=volume).client
    assert missing_keys(peer, 3000, size=10_000) == 0
    assert peer.lrange("list", 0, -1) == standalone.client.lrange("list", 0, -1)
    assert (peer.hlen("hash"), peer.zcard("zset"), peer.httl("hash", names[0])[0] > 0) == (200_000, 200_000, True)


@pytest.mark.root
@pytest.mark.parametrize("size_mib", [4, 16])
def test_an_export_to_a_full_disk_leaves_nothing_behind(lab, node, size_mib):
    fill(node.client, 1000, size=10_000)
    disk = lab.small_disk(size_mib)
    with pytest.raises(ChildProcessError, match="No space left"):
        node.ctl("export", disk.path / "dump.rdb")
    assert list(disk.path.iterdir()) == []
    wait_until(lambda: node.ctl("export", lab.directory / "dump.rdb"), "the next export works", timeout=5)
