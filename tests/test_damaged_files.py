"""A node never starts empty over data, and never deletes the only copy."""

import shutil

import pytest

from harness import fill, missing_keys, wait_until
from harness.snapshots import DAMAGES, contents, cut_in_half, snapshot_bytes, snapshot_files

LOG = ["--appendonly", "yes"]
NO_SAVE = ["--save", ""]


@pytest.mark.quick
@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("has_segments", [False, True])
def test_a_standalone_server_refuses_to_start_until_its_snapshot_is_whole(lab, damage, has_segments):
    node = lab.standalone()
    if has_segments:
        node.ctl("tenants", "create", "shop", "--placement", "colocated")
        node.connect(**node.create_user("ann", "--tenant", "shop", "--role", "read_write")).set("cart", 1)
    fill(node.client, 600, size=10_000)
    node.stop()
    for path in snapshot_files(node):
        # The RDB file is complete without the index, and removing it is how Redis is told to start empty.
        is_rdb = path.name == "dump.rdb"
        if (damage == "missing" and (is_rdb or not has_segments)) or (is_rdb and has_segments):
            continue
        whole = path.read_bytes()
        DAMAGES[damage](path)
        error = node.failed_start()
        assert str(path) in error and "move" in error
        path.unlink(missing_ok=True)
        path.write_bytes(whole)
    assert missing_keys(node.start().client, 600, size=10_000) == 0


@pytest.mark.quick
def test_the_rdb_file_is_loaded_without_its_index(standalone):
    fill(standalone.client, 100)
    standalone.stop()
    (standalone.data_dir / "keys").unlink()
    assert missing_keys(standalone.start().client, 100) == 0


@pytest.mark.quick
def test_moving_a_damaged_snapshot_away_starts_empty(lab):
    node = lab.standalone()
    fill(node.client, 100)
    node.stop()
    cut_in_half(snapshot_files(node)[-1])
    node.failed_start()
    for path in snapshot_files(node):
        path.unlink()
    assert node.start().client.dbsize() == 0


@pytest.mark.parametrize("which", [0, -1])
def test_a_damaged_snapshot_does_not_matter_beside_an_intact_log(lab, which):
    node = lab.standalone(*LOG)
    fill(node.client, 100)
    node.client.save()
    node.stop()
    cut_in_half(snapshot_files(node)[which])
    assert missing_keys(node.start().client, 100) == 0
    assert node.client.save()


@pytest.mark.parametrize("which", [0, -1])
def test_a_primary_with_a_damaged_snapshot_takes_the_keys_from_a_replica(lab, which):
    nodes = lab.cluster(mode="standalone")
    fill(nodes[0].client, 1000)
    wait_until(lambda: nodes[0].client.save() and all(snapshot_bytes(node) > 50_000 for node in nodes), "all have saved")
    nodes[0].client.save()
    nodes.crash()
    for node in nodes[:2]:
        cut_in_half(snapshot_files(node)[which])
    assert missing_keys(nodes.start()[0].client, 1000) == 0


@pytest.mark.parametrize("which", [0, -1])
def test_a_cluster_node_sets_damaged_files_aside(lab, which):
    node = lab.node("server").start()
    fill(node.client, 1000, size=10_000)
    node.stop()
    files = snapshot_files(node)
    cut_in_half(files[which])
    kept = {path.read_bytes() for path in [files[which], *files[1:]]}
    for _ in range(2):
        fill(node.start().client, 1000, prefix="new")
        node.stop()
    assert kept <= contents(node.data_dir)
    assert len(list(node.data_dir.glob("damaged-*"))) == 1


@pytest.mark.quick
@pytest.mark.parametrize("flags", [[], [*LOG, *NO_SAVE], [*LOG, *NO_SAVE, "--append-log-dir", "log"]])
def test_a_standalone_server_without_its_identity_names_the_way_out(lab, flags):
    node = lab.standalone(*flags)
    fill(node.client, 100)
    node.stop()
    identity = node.data_dir / "node.json"
    identity.unlink()
    assert f"rename {identity}.rebuilt" in node.failed_start()
    identity.with_name("node.json.rebuilt").rename(identity)
    assert missing_keys(node.start().client, 100) == 0


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_member_without_its_identity_sets_its_files_aside_and_joins_again(lab, mode):
    first, _, node = nodes = lab.cluster(mode=mode)
    first.client.config_set("appendonly", "yes")
    fill(first.client, 1000)
    first.client.save()
    node.stop()
    kept = {path.read_bytes() for path in snapshot_files(node)} | contents(node.data_dir / "append-log")
    (node.data_dir / "node.json").unlink()
    node.start()
    nodes.settle()
    assert missing_keys(node.client, 1000) == 0
    node.stop()
    assert kept <= contents(node.directory)


@pytest.mark.quick
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_start_without_the_log_keeps_its_keys(lab, end):
    node = lab.node("standalone", *NO_SAVE).start(*LOG)
    fill(node.client, 1000)
    node.stop()
    node.start("--appendonly", "no").wait_logged("deleted the append-only log")
    getattr(node, end)()
    assert missing_keys(node.start(*LOG).client, 1000) == 0


@pytest.mark.root
@pytest.mark.parametrize("then", ["restart", "turn on", "wait"])
def test_a_log_that_is_turned_off_on_a_full_disk_stays_until_a_snapshot_succeeds(lab, then):
    disk = lab.small_disk(64)
    node = lab.standalone(*LOG, *NO_SAVE, directory=disk.path)
    fill(node.client, 1000)
    node.client.execute_command("WAITAOF", 1, 0, 0)
    disk.fill()
    node.client.config_set("appendonly", "no")
    node.wait_logged("keeping its files").wait_writable()
    disk.free()
    if then == "turn on":
        node.client.config_set("appendonly", "yes")
        wait_until(lambda: not node.persistence("aof_rewrite_in_progress"), "the log is complete")
    elif then == "wait":
        node.wait_logged("deleted the append-only log")
    node.kill()
    assert missing_keys(node.start().client, 1000) == 0
    assert then == "restart" or node.client.exists("probe")


@pytest.mark.quick
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_an_older_log_does_not_replace_a_newer_snapshot(lab, appendonly):
    node = lab.node("standalone").start(*LOG)
    node.client.set("version", "old")
    node.stop()
    log = node.data_dir / "append-log"
    shutil.copytree(log, lab.directory / "old")
    node.start("--appendonly", appendonly).client.set("version", "new")
    node.client.save()
    node.kill()
    shutil.rmtree(log)
    shutil.copytree(lab.directory / "old", log)
    for _ in range(2):
        assert node.start(*LOG).client.get("version") == "new"
        node.kill()


def test_an_older_log_does_not_replace_the_logs_of_replicas(lab):
    nodes = lab.cluster(*LOG, *NO_SAVE, mode="standalone")
    node = nodes[0]
    node.client.set("version", "old")
    node.stop()
    log = node.data_dir / "append-log"
    shutil.copytree(log, lab.directory / "old")
    node.start()
    nodes.settle()
    node.client.set("version", "new")
    node.client.execute_command("WAITAOF", 1, 2, 0)
    nodes.crash()
    shutil.rmtree(log)
    shutil.copytree(lab.directory / "old", log)
    assert nodes.start()[0].client.get("version") == "new"


@pytest.mark.quick
def test_a_start_on_the_logs_previous_directory_is_refused(lab):
    node = lab.standalone(*LOG, *NO_SAVE)
    node.stop()
    shutil.copytree(node.data_dir / "append-log", node.directory / "moved")
    node.start("--append-log-dir", "moved").client.set("a", 1)
    node.stop()
    assert str(node.directory / "moved") in node.failed_start()


FLUSHES = {
    "command": lambda client: client.flushall(),
    "transaction": lambda client: client.pipeline().flushall().execute(),
    "script": lambda client: client.eval("redis.call('flushall')", 0),
}


@pytest.mark.quick
@pytest.mark.parametrize("flags", [[], NO_SAVE, LOG])
def test_a_crash_does_not_undo_flushall(lab, flags):
    node = lab.standalone(*flags)
    for name, flush in FLUSHES.items():
        fill(node.client, 100)
        node.client.save()
        flush(node.client)
        node.kill()
        assert node.start().client.dbsize() == 0, name


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_crash_of_all_nodes_does_not_undo_flushall(lab, mode):
    nodes = lab.cluster(mode=mode)
    fill(nodes[0].client, 1000)
    nodes[0].client.save()
    nodes[1].client.flushall()
    nodes.crash()
    assert nodes.start()[0].client.dbsize() == 0


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("appendonly", ["yes", "no"])
@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_the_files_of_the_previous_release_open(lab, old_predis, mode, appendonly, end):
    node = lab.node(mode, binary=old_predis).start()
    node.client.config_set("appendonly", appendonly)
    fill(node.client, 1000, size=10_000)
    for _ in range(2):
        node.client.execute_command("WAITAOF 1 0 0" if appendonly == "yes" else "SAVE")
    node.binary = lab.binary
    for _ in range(2):
        getattr(node, end)()
        assert missing_keys(node.start().client, 1000, size=10_000) == 0
