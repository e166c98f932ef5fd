"""`dump.rdb` and Redis's append-only files in the directory of a standalone server."""

import os
import shlex
import shutil
import subprocess

import pytest
import redis

from harness import fill, missing_keys, wait_until
from harness.builds import from_releases
from harness.snapshots import contents as files_below
from harness.snapshots import cut_in_half, flip_a_bit
from lab import encode

from .peers import BOTH, Server, check_rdb, tool
from .workload import Workload, assert_same, contents

LOG = ["--appendonly", "yes"]
NO_PERSISTENCE = ["--save", "", "--appendonly", "no"]


def rdb(**keys):
    """Returns an RDB file with short strings. A checksum of zero is not verified."""
    records = (b"\0" + b"".join(bytes([len(text)]) + text.encode() for text in pair) for pair in keys.items())
    return b"REDIS0009\xfe\0" + b"".join(records) + b"\xff" + bytes(8)


def strings(node):
    return {key: node.client.get(key) for key in node.client.keys()}


def new_node(lab, files, *flags, **options):
    """Returns a node that has not been started, in a directory with these files."""
    node = lab.node("standalone", *flags, **options)
    for name, content in files.items():
        (node.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (node.directory / name).write_bytes(content)
    return node


def backup_of(node, **keys):
    """Makes the node save these keys, and returns its file."""
    node.client.mset(keys)
    node.client.save()
    return (node.directory / "dump.rdb").read_bytes()


@pytest.mark.quick
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_lone_server_loads_its_own_older_backup_whatever_its_time(lab, end):
    node = lab.standalone()
    backup = backup_of(node, a="old")
    node.client.function_load("#!lua name=later\nredis.register_function('f', function() return 1 end)")
    backup_of(node, a="new", b="new")
    getattr(node, end)()
    (node.directory / "dump.rdb").write_bytes(backup)
    os.utime(node.directory / "dump.rdb", (0, 0))
    for _ in range(2):
        assert strings(node.start()) == {"a": "old"}
        assert node.client.function_list() == []
        node.kill()
    assert (node.directory / "dump.rdb").read_bytes() == backup


@pytest.mark.quick
def test_a_copied_directory_is_no_restore(lab):
    node = lab.standalone(*LOG)
    backup_of(node, a="saved")
    node.client.set("a", "logged")
    node.client.execute_command("WAITAOF", 1, 0, 0)
    node.kill()
    copy = lab.node("standalone", *LOG, name=node.name, directory=lab.directory / "copy")
    shutil.copytree(node.directory, copy.directory, copy_function=shutil.copy)
    assert strings(copy.start()) == {"a": "logged"}


@pytest.mark.parametrize("setup", [pytest.param("log", marks=pytest.mark.quick), "replicas"])
def test_a_restore_beside_newer_keys_is_rejected_with_commands_that_work(lab, setup):
    node = lab.standalone(*LOG) if setup == "log" else lab.cluster(mode="standalone")[0]
    backup = backup_of(node, a="old")
    backup_of(node, a="new", b="new")
    node.stop()
    (node.directory / "dump.rdb").write_bytes(backup)
    _, move, _, restore, *_ = node.failed_start().split("`")
    subprocess.run(shlex.split(move), check=True)
    assert strings(node.start()) == {"a": "new", "b": "new"}
    assert node.run(*shlex.split(restore)[1:]).returncode == 0
    assert strings(node) == {"a": "old"}


@pytest.mark.quick
def test_a_restore_works_as_in_redis_by_turning_the_log_off(lab):
    node = lab.node("standalone").start(*LOG)
    backup = backup_of(node, a="old")
    node.client.set("b", "new")
    node.stop()
    (node.directory / "dump.rdb").write_bytes(backup)
    assert strings(node.start("--appendonly", "no")) == {"a": "old"}
    node.kill()
    assert strings(node.start(*LOG)) == {"a": "old"}


@pytest.mark.quick
@pytest.mark.parametrize("damage", [cut_in_half, flip_a_bit])
def test_a_damaged_restore_changes_nothing(lab, damage):
    node = lab.standalone()
    fill(node.client, 100)
    backup = backup_of(node, a="old")
    node.client.set("a", "new")
    node.stop()
    file = node.directory / "dump.rdb"
    latest = file.read_bytes()
    file.write_bytes(backup)
    damage(file)
    assert f"cannot load {file}" in node.failed_start()
    file.write_bytes(latest)
    assert node.start().client.get("a") == "new"


@pytest.mark.quick
def test_without_its_rdb_file_a_server_starts_empty_as_redis_does(standalone):
    standalone.client.set("a", 1)
    standalone.stop()
    (standalone.directory / "dump.rdb").unlink()
    assert standalone.start().client.dbsize() == 0
    assert "the RDB file has been removed" in standalone.log()


@pytest.mark.quick
def test_a_restore_keeps_the_keys_of_other_tenants(standalone):
    standalone.ctl("tenants", "create", "shop", "--placement", "colocated")
    login = standalone.create_user("ann", "--tenant", "shop", "--role", "read_write")
    standalone.connect(**login).set("cart", "full")
    standalone.client.set("a", "new")
    standalone.stop()
    assert b"cart" not in (standalone.directory / "dump.rdb").read_bytes()
    (standalone.directory / "dump.rdb").write_bytes(rdb(a="old"))
    for _ in range(2):
        assert strings(standalone.start()) == {"a": "old"}
        assert standalone.connect(**login).get("cart") == "full"
        standalone.kill()


@pytest.mark.quick
@pytest.mark.parametrize("flags", [[], LOG])
def test_a_file_that_does_not_fit_stays_untouched_until_it_does(lab, flags):
    source = lab.standalone()
    fill(source.client, 3000, size=10_000)
    file = backup_of(source, a="1")
    node = new_node(lab, {"dump.rdb": file}, *flags)
    assert "maxmemory" in node.failed_start("--maxmemory", "8mb")
    assert (node.directory / "dump.rdb").read_bytes() == file
    assert missing_keys(node.start().client, 3000, size=10_000) == 0


@pytest.mark.parametrize("flags", [[], LOG])
@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_an_interrupted_import_begins_again(lab, flags, end):
    source = lab.standalone()
    fill(source.client, 300_000)
    node = new_node(lab, {"dump.rdb": backup_of(source, a="1")}, *flags)
    node.spawn()
    wait_until(lambda: "loading keys" in node.log(), "the import has begun", interval=0.002)
    getattr(node.process, end)()
    node.wait_exit()
    assert node.start().client.dbsize() == 300_001


@pytest.mark.parametrize("flags", [[], LOG])
@pytest.mark.parametrize("end", ["stop", "kill"])
@from_releases("0.2.0")
def test_the_previous_releases_directory_wins_over_the_file_from_the_migration(lab, old_predis, flags, end):
    node = new_node(lab, {"dump.rdb": rdb(a="migrated")}, *flags, binary=old_predis).start().wait_serving()
    node.client.set("a", "current")
    node.client.save()
    getattr(node, end)()
    (node.directory / "appendonly.aof").write_bytes(encode("SET", "a", "stale"))
    node.binary = lab.binary
    for _ in range(2):
        assert strings(node.start()) == {"a": "current"}
        node.kill()
    assert [path.read_bytes() for path in node.directory.glob("dump.rdb.*")] == [rdb(a="migrated")]
    assert not (node.directory / "appendonly.aof").exists()
    node.start().stop()
    assert b"current" in (node.directory / "dump.rdb").read_bytes()


@pytest.mark.quick
def test_a_node_that_joins_sets_the_files_of_redis_aside(lab, standalone):
    standalone.client.set("a", "cluster")
    files = {"dump.rdb": rdb(a="stale"), "appendonly.aof": encode("SET", "a", "stale")}
    node = new_node(lab, files, *LOG, join=standalone).start()
    assert strings(node) == {"a": "cluster"}
    assert set(files.values()) <= files_below(node.directory)


def test_save_rules_keep_the_file_current_on_every_node(lab):
    nodes = lab.cluster("--save", "1 1", mode="standalone")
    nodes[0].client.set("a", "replicated")
    for node in nodes:
        wait_until(lambda: b"replicated" in (node.directory / "dump.rdb").read_bytes(), "the node has saved")  # noqa: B023
        check_rdb("redis", node.directory / "dump.rdb")


@BOTH
def test_a_setting_selects_the_dialect_of_expiring_fields(lab, flavor):
    node = lab.standalone("--rdb-dialect", flavor)
    node.client.hset("h", "f", "v")
    node.client.hexpire("h", 1000, "f")
    node.stop()
    assert Server(lab, flavor, directory=node.directory).client.httl("h", "f")[0] > 900


@BOTH
@pytest.mark.parametrize("preamble", ["yes", "no"])
@pytest.mark.parametrize("layout", ["directory", "one file"])
def test_the_append_only_files_of_a_crash_are_read(lab, flavor, preamble, layout):
    workload = Workload()
    peer = Server(lab, flavor, *LOG, "--aof-use-rdb-preamble", preamble, "--aof-timestamp-enabled", "yes")
    workload.write(peer)
    peer.client.bgrewriteaof()
    wait_until(
        lambda: peer.client.info("persistence")["aof_rewrites"] and not peer.client.info()["aof_rewrite_in_progress"], "a rewrite"
    )
    workload.write(peer)
    peer.kill()
    directory = peer.directory / "appendonlydir"
    with next(directory.glob("*.incr.aof")).open("ab") as last:
        last.write(encode("MULTI") + encode("SET", "torn", "1")[:-3])
    if layout == "one file":
        (peer.directory / "appendonly.aof").write_bytes(
            b"".join(path.read_bytes() for path in sorted(directory.glob("*.aof.2.*")))
        )
        shutil.rmtree(directory)
    original = shutil.copytree(peer.directory, lab.directory / "original")
    expected = contents(Server(lab, flavor, *LOG, directory=shutil.copytree(original, lab.directory / "reference")))

    node = lab.standalone(*LOG, directory=peer.directory)
    assert "incomplete command or transaction" in node.log()
    node.kill()
    assert_same(expected, contents(node.start()))
    assert files_below(original) <= files_below(peer.directory)
    assert not {"appendonlydir", "appendonly.aof"} & set(os.listdir(peer.directory))

    cluster_node = lab.node("server").start()
    cluster_node.ctl("import", original / ("appendonlydir" if layout == "directory" else "appendonly.aof"))
    assert_same(expected, contents(cluster_node))


MANIFEST = b"file a.aof.1.base.rdb seq 1 type b\nfile a.aof.1.incr.aof seq 1 type i\n"
DIRECTORY = {
    "appendonlydir/a.aof.manifest": MANIFEST,
    "appendonlydir/a.aof.1.base.rdb": rdb(a="1"),
    "appendonlydir/a.aof.1.incr.aof": encode("INCR", "a"),
}
NAMED_LOG = [*LOG, "--appendfilename", "a.aof"]


@pytest.mark.quick
@pytest.mark.parametrize(
    ("name", "content", "cause"),
    [
        ("a.aof.1.incr.aof", None, "cannot open"),
        ("a.aof.manifest", None, "manifest is missing"),
        ("a.aof.manifest", b"file ../../etc/passwd seq 1 type b\n", "same directory"),
        ("a.aof.1.base.rdb", rdb(a="1")[:-10], "a.aof.1.base.rdb cannot be loaded"),
        ("a.aof.1.incr.aof", b"garbage" + encode("INCR", "a"), "after byte 0"),
        ("a.aof.1.incr.aof", encode("CONFIG", "SET", "dir", "/"), "cannot be replayed"),
    ],
)
def test_damaged_append_only_files_change_nothing(lab, name, content, cause):
    files = DIRECTORY | {"dump.rdb": rdb(a="older"), f"appendonlydir/{name}": content}
    files = {name: content for name, content in files.items() if content is not None}
    node = new_node(lab, files, *NAMED_LOG)
    assert cause in node.failed_start()
    assert {name: (node.directory / name).read_bytes() for name in files} == files
    assert sorted(os.listdir(node.directory)) == ["appendonlydir", "dump.predis", "dump.rdb"]


@pytest.mark.quick
def test_the_files_of_another_server_in_the_same_directory_stay(lab):
    other = {name.replace("a.aof", "b.aof"): content for name, content in DIRECTORY.items()}
    node = new_node(lab, DIRECTORY | other, *NAMED_LOG).start()
    assert strings(node) == {"a": "2"}
    assert [(node.directory / name).exists() for name in DIRECTORY | other] == [False] * 3 + [True] * 3


@pytest.mark.quick
def test_append_only_files_never_replace_a_nodes_own_keys(lab):
    node = new_node(lab, DIRECTORY | {"dump.rdb": rdb(a="1")}, "--appendfilename", "a.aof").start()
    assert strings(node) == {"a": "1"}
    assert "appendonly is not yes" in node.log()
    node.stop()
    assert "this node has keys of its own" in node.failed_start(*LOG)


@pytest.mark.root
@pytest.mark.parametrize("state", ["read-only", "full"])
def test_a_cache_needs_no_writable_directory(lab, state):
    disk = lab.small_disk(4)
    (disk.path / "dump.rdb").write_bytes(rdb(a="baked in"))
    disk.fill()
    if state == "read-only":
        subprocess.run(["mount", "-o", "remount,ro", disk.path], check=True)
    node = lab.node("standalone", directory=disk.path)
    assert '--save "" --appendonly no' in node.failed_start()
    for _ in range(2):
        assert strings(node.start(*NO_PERSISTENCE)) == {"a": "baked in"}
        fill(node.client, 1000)
        with pytest.raises(redis.ResponseError):
            node.client.save()
        copy = lab.directory / "copy.rdb"
        subprocess.run([tool("redis", "cli"), "-p", str(node.port), "--rdb", copy], check=True, capture_output=True)
        check_rdb("redis", copy)
        node.stop()


@pytest.mark.root
def test_a_save_that_fills_the_disk_keeps_the_previous_file(lab):
    disk = lab.small_disk(32)
    node = lab.standalone(directory=disk.path)
    saved = backup_of(node, a="saved")
    fill(node.client, 4000, size=10_000)
    with pytest.raises(redis.ResponseError):
        node.client.save()
    assert sorted(os.listdir(disk.path)) == ["dump.predis", "dump.rdb"]
    assert (disk.path / "dump.rdb").read_bytes() == saved
    node.kill()
    disk.fill()
    (disk.path / "dump.rdb").write_bytes(rdb(a="restored"))
    disk.fill()
    assert strings(node.start()) == {"a": "restored"}


@from_releases("0.2.0", "0.2.1")
def test_one_member_upgrades_saves_and_rolls_back(lab, old_predis):
    first, _, node = nodes = lab.cluster(mode="standalone", binary=old_predis)
    fill(first.client, 1000)
    for binary in [lab.binary, old_predis]:
        node.stop()
        node.binary = binary
        node.start()
        nodes.activate().wait_replicated()
        node.client.save()
        assert missing_keys(node.client, 1000) == 0
    check_rdb("redis", node.directory / "dump.rdb")
