"""`aclfile`, `user` lines and `rename-command`."""

import shutil

import pytest

from harness import wait_until
from harness.nodes import address
from harness.peers import Peer

from .raw import Connection

USERS = "user ann on >secret ~* +get +set\nuser bob on >secret ~* +get\n"


def may(node, user, command):
    with Connection(node.port) as client:
        return client(f"AUTH {user} secret") == "OK" and not str(client(command)).startswith("NOPERM")


@pytest.fixture
def aclfile(lab):
    path = lab.directory / "users.acl"
    path.write_text(USERS)
    return path


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_restart_with_a_stale_file_restores_nothing(lab, aclfile, mode):
    nodes = lab.cluster("--aclfile", aclfile, mode=mode)
    assert all(may(node, "ann", "SET a 1") and may(node, "bob", "GET a") for node in nodes)
    with Connection(nodes[1].port) as admin:
        assert [admin("ACL SETUSER ann -set"), admin("ACL DELUSER bob")] == ["OK", 1]
    nodes.stop()
    nodes.start()
    for node in nodes:
        assert (may(node, "ann", "GET a"), may(node, "ann", "SET a 1"), may(node, "bob", "GET a")) == (True, False, False)
        assert (
            'newer than this node\'s configuration: ACL LOAD applies the file, and ACL SAVE updates it users="ann bob"'
            in node.log()
        )

    assert nodes[2].client.acl_load()
    assert all(may(node, "ann", "SET a 1") and may(node, "bob", "GET a") for node in nodes)


@pytest.mark.quick
def test_an_edited_file_applies_at_the_next_start(lab, aclfile):
    node = lab.standalone("--aclfile", aclfile)
    node.stop()
    aclfile.write_text("user ann on >secret ~* +del\n")
    node.start()
    assert (may(node, "ann", "DEL a"), may(node, "ann", "GET a"), may(node, "bob", "GET a")) == (True, False, False)


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_a_temporary_grant_ends_when_the_file_returns_to_its_earlier_content(lab, aclfile, mode):
    nodes = lab.cluster("--aclfile", aclfile, mode=mode)
    aclfile.write_text(USERS.replace("+set", "+@all") + "user visitor on >secret ~* +@all\n")
    assert nodes[1].client.acl_load()
    aclfile.write_text(USERS)
    for node in nodes:
        node.stop()
        node.start()
        nodes.settle()
    assert not any(may(node, "ann", "DEL a") or may(node, "visitor", "GET a") for node in nodes)


def test_a_rollout_to_new_disks_revokes_what_no_file_has(lab, aclfile):
    nodes = lab.cluster("--aclfile", aclfile, mode="standalone")
    aclfile.write_text(USERS + "user visitor on >secret ~* +@all\n")
    assert all(node.client.acl_load() for node in nodes)
    aclfile.write_text(USERS)
    for index, node in enumerate(nodes):
        assert may(node, "visitor", "GET a")
        node.stop()
        shutil.rmtree(node.directory)
        node.flags = ["--aclfile", aclfile, "--join", address(nodes[index - 1].port)]
        node.start()
        nodes.wait_for_voters().settle()
    assert not any(may(node, "visitor", "GET a") for node in nodes)


@pytest.mark.quick
@pytest.mark.parametrize("name", ["admin", "josé", "v-token-" + "x" * 200], ids=["admin", "utf-8", "long"])
def test_any_user_name_works_in_a_closed_cluster(lab, aclfile, name):
    aclfile.write_text(f"user default off\nuser {name} on >secret ~* &* +@all -@timeseries\n")
    node = lab.standalone("--aclfile", aclfile, "--require-auth")
    token = (node.data_dir / "admin.token").read_text().strip()
    for _ in range(2):
        client = node.connect(username=name, password="secret")
        assert client.acl_whoami() == name
        assert client.acl_setuser("other", enabled=True) and client.acl_load() and client.acl_save()
        assert node.connect(username="admin", password=token).ping()
        node.stop()
        node.start()


@pytest.mark.quick
def test_what_a_role_adds_to_the_rules_is_logged_and_can_be_avoided(lab):
    node = lab.node("server").start()
    for name, extra in [("ann", ""), ("bob", "+ping")]:
        node.client.execute_command(f"ACL SETUSER {name} on >a-long-password-of-{name} ~* &* +@read +@write {extra}")
    node.wait_logged("The role adds these commands")
    [warning] = [line for line in node.log().splitlines() if "The role adds" in line]
    assert all(word in warning for word in ['"ann"', " eval ", " publish "])
    with Connection(node.port, "bob", "a-long-password-of-bob") as bob:
        assert [bob("SET a 1"), bob("PUBLISH a 1")[:6]] == ["OK", "NOPERM"]


def test_redis_and_predis_read_each_others_files(lab, aclfile):
    rules = "on >secret %R~a* %W~b &news +@read -keys +select|0 (~c* +set) (&x +publish)"
    node = lab.standalone("--aclfile", aclfile)
    node.client.execute_command(f"ACL SETUSER cy {rules}")
    assert node.client.acl_save()
    assert aclfile.stat().st_mode & 0o077 == 0
    redis = Peer(lab, "--aclfile", aclfile)
    assert redis.client.acl_list()[:3] == node.client.acl_list()[:3]
    redis.client.execute_command(f"ACL SETUSER dan {rules}")
    assert redis.client.acl_save()
    assert node.client.acl_load()
    assert node.client.acl_list()[:3] == redis.client.acl_list()[:3]
    assert may(node, "dan", "SET c 1")


def test_a_bad_file_changes_nothing_and_its_error_shows_no_password(lab, aclfile):
    node = lab.standalone("--aclfile", aclfile)
    with Connection(node.port) as admin:
        before = admin("ACL LIST")
        aclfile.write_text("user ann on >secret ~* +@all\nuser bob on hunter2\n")
        error = admin("ACL LOAD")
        assert f"{aclfile}:2: " in error
        assert "hunter2" not in error
        node_error = lab.node("standalone", "--aclfile", aclfile).failed_start()
        assert node_error.endswith(f"{aclfile}, line 2: Error in the rules of user 'bob': Syntax error")
        aclfile.unlink()
        assert "No such file" in admin("ACL LOAD")
        assert admin("ACL LIST") == before
    node.stop()
    assert "aclfile: cannot read" in node.failed_start()


@pytest.mark.root
def test_a_save_to_a_full_disk_keeps_the_file(lab):
    disk = lab.small_disk(4)
    path = lab.directory / "disk/users.acl"
    path.write_text(USERS)
    node = lab.standalone("--aclfile", path)
    disk.fill()
    with Connection(node.port) as admin:
        assert admin("ACL SAVE").startswith("ERR There was an error trying to save the ACLs")
    assert path.read_text() == USERS


def test_a_node_joins_a_server_without_a_default_user_and_without_config(lab):
    flags = ["--user", "default", "off", "--user", "ops", "on", ">secret", "~*", "+@all", "--rename-command", "CONFIG", ""]
    first = lab.standalone(*flags)
    assert "masteruser and masterauth" in lab.node("standalone", *flags, join=first).failed_start()
    second = lab.node("standalone", *flags, "--masteruser", "ops", "--masterauth", "secret", join=first).start()
    with Connection(second.port, "ops") as ops:
        wait_until(lambda: ops("SET a 1") == "OK", "the second node forwards")


def test_renamed_commands_have_only_their_new_names_on_every_node(lab):
    renames = [
        word for pair in [("FLUSHALL", ""), ("keys", "list-keys"), ("BLPOP", "take")] for word in ("--rename-command", *pair)
    ]
    for node in lab.cluster(*renames, mode="standalone"):
        with Connection(node.port) as client:
            for command in ("RPUSH a 1", "flushall now", "LIST-KEYS *", "KEYS *", "take a 0", "PARTITION FLUSH 0"):
                client.send(command)
            replies = [client.read() for _ in range(6)]
            assert replies[:3] == [1, "ERR unknown command 'flushall', with args beginning with: 'now' ", ["a"]]
            assert [replies[3][:19], replies[4], replies[5][:19]] == ["ERR unknown command", ["a", "1"], "ERR unknown command"]
            assert [client(line) for line in ("MULTI", "list-keys *", "EXEC")][-1] == [[]]
            assert [client(line) for line in ("MULTI", "FLUSHALL", "EXEC")][-1].startswith("EXECABORT")
            assert "Unknown Redis command" in client(["EVAL", "redis.call('flushall')", 0])
            assert client(["EVAL", "return redis.call('list-keys', '*')", 0]) == []
            assert client("COMMAND INFO flushall") == [None]


def test_the_internal_port_is_no_way_around_a_disabled_command(lab):
    node = lab.standalone("--requirepass", "secret", "--rename-command", "FLUSHALL", "")
    with Connection(node.cluster_port) as client:
        client.socket.sendall(b"AUTH secret\r\nFLUSHALL\r\n")
        assert [client.read(), client.read()[:19]] == ["OK", "ERR unknown command"]


@pytest.mark.parametrize("flags", [["--requirepass", "old"], ["--user", "default", "on", ">old", "~*", "&*", "+@all"]])
def test_a_restart_does_not_bring_back_a_removed_password_of_the_default_user(lab, flags):
    node = lab.standalone(*flags)
    with Connection(node.port, "default", "old") as admin:
        assert admin("ACL SETUSER default resetpass >new") == "OK"
    node.stop()
    with Connection(node.start().port) as client:
        assert [client("PING")[:6], client("AUTH old")[:9], client("AUTH new")] == ["NOAUTH", "WRONGPASS", "OK"]
        assert "requirepass has no effect" in node.log()
        assert client("CONFIG SET requirepass third") == "OK"
        assert [client("AUTH new")[:9], client("AUTH third")] == ["WRONGPASS", "OK"]
