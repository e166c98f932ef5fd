"""Failing persistence is loud, and a node with a bad disk steps aside and comes back by itself."""

import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from harness import fill, missing_keys, wait_until

LOG = ["--appendonly", "yes"]
NO_SAVE = ["--save", ""]


def misconf():
    return pytest.raises(redis.ResponseError, match="MISCONF")


def is_healthy(node):
    return node.run("health", "--data-dir", node.directory).returncode == 0


def break_snapshots(node):
    fill(node.client, 300, size=10_000)
    node.limit_file_size(1 << 20)


def assert_read_only(node):
    client = node.client
    for command in [
        ["SET", "a", 1],
        ["PING"],
        ["EVAL", "return redis.call('set', 'a', 1)", 0],
        ["EVAL", "return redis.call('set', KEYS[1], 1)", 1, "a"],
        ["EVAL", "#!lua\nreturn 1", 0],
    ]:
        with misconf():
            client.execute_command(*command)
    with misconf():
        client.pipeline().set("a", 1).execute()
    read = "return redis.call('exists', KEYS[1])"
    # The second run of a script takes another path, because it is cached.
    for script in [read, read, f"#!lua flags=no-writes\n{read}"]:
        assert client.eval(script, 1, "key:0") == 1
    assert client.pipeline().eval(read, 1, "key:0").exists("a").execute() == [1, 0]
    assert not node.is_ready() and not is_healthy(node)


@pytest.mark.quick
def test_a_failed_snapshot_stops_writes_until_one_succeeds(lab):
    node = lab.standalone()
    break_snapshots(node)
    node.client.bgsave()
    wait_until(lambda: node.persistence("rdb_last_bgsave_status") == "err", "the snapshot has failed")
    assert_read_only(node)
    for name, off, on in [("stop-writes-on-bgsave-error", "no", "yes"), ("save", "", "3600 1")]:
        node.client.config_set(name, off)
        assert node.client.set("b", 1) and node.client.ping()
        node.client.config_set(name, on)
        assert_read_only(node)
    node.limit_file_size()
    assert is_healthy(node.wait_writable())


@pytest.mark.quick
@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_an_unwritable_log_stops_writes_and_acknowledges_none_that_waited(lab, appendfsync):
    node = lab.standalone(*LOG, *NO_SAVE, "--appendfsync", appendfsync)
    fill(node.client, 1)
    node.limit_file_size(0)
    # This exceeds the log's queue, so its reply waits for the disk under every policy.
    with pytest.raises(redis.ResponseError):
        node.client.set("large", "v" * (20 << 20))
    assert_read_only(node)
    node.limit_file_size()
    assert is_healthy(node.wait_writable())


@pytest.mark.quick
def test_a_server_that_cannot_save_does_not_stop(lab):
    node = lab.standalone()
    break_snapshots(node)
    node.process.terminate()
    node.wait_logged("cannot be saved before stopping")
    with pytest.raises(redis.ResponseError, match="Errors trying to SHUTDOWN"):
        node.client.shutdown()
    assert node.client.dbsize() == 300
    node.limit_file_size()
    node.stop()
    assert missing_keys(node.start().client, 300, size=10_000) == 0


@pytest.mark.quick
@pytest.mark.parametrize("option", ["force", "nosave"])
def test_shutdown_can_be_forced_and_keeps_the_last_snapshot(lab, option):
    node = lab.standalone()
    node.client.set("saved", 1)
    node.client.save()
    break_snapshots(node)
    node.client.shutdown(**{option: True})
    assert node.wait_exit() == 0
    assert node.start().client.keys() == ["saved"]


@pytest.mark.quick
def test_a_stop_under_writes_keeps_every_acknowledged_one(lab):
    node = lab.standalone()
    fill(node.client, 2000, size=10_000)

    def count_until_stopped():
        for acknowledged in itertools.count():
            try:
                node.client.incr("counter")
            except redis.RedisError:
                return acknowledged

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(count_until_stopped) for _ in range(4)]
        wait_until(lambda: node.client.get("counter"), "the writers have begun")
        node.stop()
    assert int(node.start().client.get("counter")) == sum(writer.result() for writer in writers)


@pytest.mark.root
@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("appendonly", ["yes", "no"])
@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_server_that_runs_alone_starts_on_a_full_disk(lab, mode, appendonly, end):
    disk = lab.small_disk(64)
    node = lab.node(mode, directory=disk.path / "data").start()
    node.client.config_set("appendonly", appendonly)
    fill(node.client, 1000)
    node.client.execute_command("WAITAOF 1 0 0" if appendonly == "yes" else "SAVE")
    getattr(node, end)()
    for _ in range(2):
        node.kill()
        disk.fill()
        node.spawn().wait_while_running(lambda: missing_keys(node.client, 1000) == 0, "serves its keys")
    disk.free()
    node.wait_writable().stop()
    assert node.start().client.dbsize() == 1001


@pytest.mark.quick
def test_a_server_that_cannot_store_its_metadata_acknowledges_no_change_to_it(lab):
    node = lab.standalone()
    fill(node.client, 100)
    node.stop()
    node.launcher = ["sh", "-c", 'ulimit -S -f 0 && exec "$@"', "sh"]
    assert missing_keys(node.start().client, 100) == 0
    library = "#!lua name=a\nredis.register_function('f', function() return 1 end)"
    with pytest.raises(redis.ResponseError, match="cannot store the cluster metadata"):
        node.client.function_load(library)
    node.limit_file_size()
    node.client.function_load(library)
    node.kill()
    assert node.start().client.fcall("f", 0) == 1


@pytest.mark.root
def test_a_member_waits_for_space_before_it_takes_part(lab):
    disk = lab.small_disk(64)
    node, other, _ = nodes = lab.cluster(first_directory=disk.path / "data")
    fill(node.client, 1000)
    node.stop()
    disk.fill()
    node.spawn().wait_logged("waiting for disk space")
    with pytest.raises(redis.RedisError):
        node.client.get("key:0")
    assert missing_keys(other.wait_ready().client, 1000) == 0
    disk.free()
    node.wait_ready()
    nodes.settle()
    assert missing_keys(node.client, 1000) == 0


def writes_everywhere(node):
    fill(node.client, 2000, prefix="later")
    return True


@pytest.mark.root
@pytest.mark.parametrize("fault", ["full", "unwritable"])
@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_node_with_a_bad_disk_steps_aside_and_comes_back(lab, mode, appendfsync, fault):
    disk = lab.small_disk(64)
    node, other, _ = nodes = lab.cluster(mode=mode, first_directory=disk.path / "data")
    node.client.config_set("appendfsync", appendfsync, "appendonly", "yes")
    fill(node.client, 1000)
    if fault == "full":
        disk.fill()
    else:
        node.limit_file_size(0)
    wait_until(lambda: writes_everywhere(other) and not node.is_ready(), "the node is unready")
    wait_until(lambda: writes_everywhere(other), "other nodes accept all writes")
    assert missing_keys(other.client, 1000) == 0

    if fault == "full":
        disk.free()
        node.wait_logged("takes partitions again")
    else:
        node.limit_file_size()
    node.wait_ready()
    nodes.settle()
    other.kill()
    wait_until(lambda: missing_keys(node.client, 1000) + missing_keys(node.client, 2000, "later") == 0, "all keys are served")


@pytest.mark.root
def test_a_primary_that_cannot_take_snapshots_steps_aside(lab):
    disk = lab.small_disk(64)
    node, other, _ = lab.cluster(mode="standalone", first_directory=disk.path)
    fill(node.client, 1000)
    disk.fill()
    node.client.bgsave()
    node.wait_logged("rejecting writes")
    other.wait_writable()
    disk.free()
    assert missing_keys(node.wait_ready().client, 1000) == 0


@pytest.mark.root
def test_reads_continue_when_all_disks_are_full(lab):
    disk = lab.small_disk(128)
    first = lab.standalone(*LOG, directory=disk.path / "a")
    nodes = [first, *(lab.standalone(join=first, directory=disk.path / name) for name in "bc")]
    fill(first.client, 1000)
    disk.fill()
    for node in nodes:
        node.wait_logged("handing this node's partitions")
    assert all(missing_keys(node.client, 1000) == 0 for node in nodes)
    disk.free()
    assert missing_keys(first.wait_writable().client, 1000) == 0


@pytest.mark.root
@pytest.mark.slow
def test_a_disk_of_four_times_the_budget_survives_overwrites_and_crashes(lab):
    disk = lab.small_disk(128)
    node = lab.standalone(*LOG, *NO_SAVE, "--maxmemory", "32mb", directory=disk.path)
    batches = [{f"{batch}:{i}": "v" * 10_000 for i in range(100)} for batch in range(29)]
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(node.client.mset, batches * 20))
    log = node.data_dir / "append-log"
    for _ in range(8):
        wait_until(lambda: node.client.bgrewriteaof(), "a compaction begins")
        # Each interrupted compaction leaves most of a snapshot behind.
        while node.persistence("aof_rewrite_in_progress"):
            newest = max(log.glob("*.log"))
            if len(list(log.glob("*.log"))) > 1 and newest.stat().st_size > 20 << 20:
                break
        node.kill()
        node.start()
    assert all(map(node.client.mset, batches * 5)) and node.client.dbsize() == 2900
