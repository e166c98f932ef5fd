"""ACL rules hold on every node, whichever way a command reaches its keys."""

import pytest

from harness import wait_until

from .raw import Connection, pairs

NO_KEY = "NOPERM No permissions to access a key"


@pytest.fixture
def admin(nodes):
    with Connection(nodes[0].port) as connection:
        yield connection
        connection("ACL DELUSER ann")


def test_a_user_needs_no_permission_for_the_commands_that_the_proxy_sends(nodes, admin):
    rules = "+mset +mget +dbsize +scan +multi +exec +watch +set +wait +select +xread +info"
    assert admin(["ACL", "SETUSER", "ann", "on", b">\xff\x00", "~ann:*", *rules.split()]) == "OK"
    for node in nodes:
        with Connection(node.port, "ann", b"\xff\x00") as ann:
            assert [ann("SELECT 3"), ann("MSET ann:1 a ann:2 b ann:3 c")] == ["OK", "OK"]
            assert [ann("MGET ann:1 ann:2 ann:3"), ann("DBSIZE"), ann("WAIT 1 30000") >= 1] == [["a", "b", "c"], 3, True]
            assert "db3:keys=3" in ann("INFO keyspace")
            assert ann("XREAD BLOCK 1 STREAMS ann:stream $") is None
            replies = [ann(line) for line in ("WATCH ann:1", "MULTI", "SET ann:1 a", "SET ann:2 b", "EXEC")]
            assert replies[-1] == ["OK", "OK"]
            assert [ann("MGET ann:1 other"), ann("WATCH other")] == [NO_KEY, NO_KEY]
            assert ann("PARTITION EXEC 0 0 2 GET ann:1").startswith("NOPERM")
            assert ann("PARTITION FLUSH 0").startswith("NOPERM")


@pytest.mark.parametrize("user", ["ann", "default"])
def test_a_forwarded_script_has_its_users_permissions(nodes, admin, user):
    assert admin(f"ACL SETUSER {user} on nopass resetkeys ~{{a}}own +@all -del") == "OK"
    try:
        for node in nodes:
            with Connection(node.port, None if user == "default" else user) as client:

                def call(*words, function="call", client=client):
                    return client(["EVAL", f"return redis.{function}(unpack(ARGV))", 1, "{a}own", *words])

                assert call("SET", "{a}own", 1) == "OK"
                assert "No permissions to access a key" in call("GET", "{a}other")
                assert f"User {user} has no permissions to run the 'del' command" in call("DEL", "{a}own")
                assert [call("GET", key, function="acl_check_cmd") for key in ("{a}own", "{a}other")] == [1, None]
    finally:
        assert admin("ACL SETUSER default reset on nopass ~* &* +@all") == "OK"


def test_a_change_reaches_blocked_clients_subscribers_and_queued_transactions(nodes, admin):
    for node in nodes:
        assert admin("ACL SETUSER ann reset on >secret ~* &* +@all") == "OK"
        blocked, patient, subscriber, queued = (Connection(node.port, "ann") for _ in range(4))
        with blocked, patient, subscriber, queued:
            blocked.send("BLPOP jobs 0")
            patient.send("BLPOP kept 0")
            assert subscriber("SUBSCRIBE news") == ["subscribe", "news", 1]
            assert [queued("MULTI"), queued("SET jobs 1")] == ["OK", "QUEUED"]
            wait_until(lambda node=node: node.client.info("clients")["blocked_clients"] >= 2, "both clients are blocked")

            assert admin("ACL SETUSER ann resetkeys resetchannels ~kept") == "OK"
            assert [admin("RPUSH jobs 1"), admin("RPUSH kept 2"), admin("PUBLISH news text")] == [1, 1, 0]
            assert [blocked.read(), patient.read()] == [NO_KEY, ["kept", "2"]]
            assert subscriber.is_closed()
            assert queued("EXEC") == f"EXECABORT Transaction discarded because of: {NO_KEY}"
            assert admin("LPOP jobs") == "1"


def test_a_connection_outlives_its_password_but_not_its_user(nodes, admin):
    for node in nodes:
        assert admin("ACL SETUSER ann on >secret ~* +@all") == "OK"
        with Connection(node.port, "ann") as ann:
            assert admin("ACL SETUSER ann off resetpass") == "OK"
            assert ann("AUTH ann secret").startswith("WRONGPASS")
            assert ann("MSET a 1 b 2 c 3 d 4") == "OK"
            assert admin("ACL DELUSER ann") == 1
            assert ann.is_closed()


def test_a_failed_setuser_changes_nothing(admin):
    assert admin("ACL SETUSER ann on >secret ~a +get") == "OK"
    before = admin("ACL LIST")
    too_many = [f"~{number:040}" for number in range(2000)]
    for name, rules in [("ann", ["+set", ">other", "+nonsense"]), ("ann", ["+set", *too_many]), ("bob", ["on", "(+get"])]:
        assert admin(["ACL", "SETUSER", name, *rules]).startswith("ERR ")
    assert admin("ACL LIST") == before


def test_concurrent_changes_on_several_nodes_all_apply(nodes, admin):
    connections = [Connection(node.port) for node in nodes for _ in range(5)]
    for number, connection in enumerate(connections):
        connection.send(f"ACL SETUSER ann ~key-{number}")
    for connection in connections:
        with connection:
            assert connection.read() == "OK"
    assert len(pairs(admin("ACL GETUSER ann"))["keys"].split()) == len(connections)


def test_only_a_user_who_may_change_users_sees_digests(nodes, admin):
    assert admin("ACL SETUSER ann on >secret +acl -acl|setuser") == "OK"
    (digest,) = pairs(admin("ACL GETUSER ann"))["passwords"]
    with Connection(nodes[1].port, "ann") as ann:
        shown = [ann("ACL LIST"), ann("ACL GETUSER ann"), nodes[0].ctl("users", "list", "--json"), nodes[0].ctl("audit")]
    assert all("ann" in str(text) or "+acl" in str(text) for text in shown)
    assert digest not in str(shown) + "".join(node.log() for node in nodes)


def test_rules_stay_within_a_tenant(nodes, admin):
    nodes[0].ctl("tenants", "create", "shop")
    login = nodes[0].create_user("owner", "--tenant", "shop", "--role", "admin")
    assert [admin("SET private 1"), admin("ACL SETUSER ann on >secret")] == ["OK", "OK"]
    with Connection(nodes[0].port, "owner", login["password"]) as owner:
        assert owner("ACL SETUSER clerk on >secret ~* &* +@all") == "OK"
    for node in nodes:
        with Connection(node.port, "clerk") as clerk:
            assert [clerk("GET private"), clerk("ACL USERS"), clerk("ACL DELUSER ann")] == [None, ["clerk", "owner"], 0]
            for line in ("ACL SETUSER ann +@all", "ACL SETUSER default off"):
                assert clerk(line).startswith("ERR "), line
            for line in ("ACL LOG", "ACL LOAD", "CONFIG SET timeout 1", "ACL SETUSER owner >mine"):
                assert clerk(line).startswith("NOPERM "), line


@pytest.mark.parametrize("mode", ["standalone", "server"])
def test_rules_survive_a_failover_and_a_restart(lab, mode):
    nodes = lab.cluster(mode=mode)
    nodes[0].client.execute_command("ACL SETUSER ann on >secret ~ann:* +get +set +eval")
    nodes[0].client.execute_command("ACL SETUSER default >other")

    def has_rules(node):
        with Connection(node.port) as anonymous, Connection(node.port, "ann") as ann:
            assert anonymous("GET a").startswith("NOAUTH")
            assert ann("SET other 1") == NO_KEY
            return all(ann(f"SET ann:{number} 1") == "OK" for number in range(20))

    nodes[0].kill()
    for node in nodes[1:]:
        wait_until(lambda node=node: has_rules(node), "the others serve the user")
    nodes[0].start()
    wait_until(lambda: has_rules(nodes[0]), "the restarted node serves the user")


@pytest.mark.quick
def test_a_password_opens_only_resp_and_makes_no_token(lab):
    node = lab.standalone("--requirepass", "secret", "--require-auth")
    password = "a-password-of-some-length"
    with Connection(node.port, "default") as default:
        assert default(f"ACL SETUSER ann on >{password} ~* &* +@all") == "OK"
    with Connection(node.port, "ann", password) as ann:
        assert ann(f"ACL SETUSER bob on >{password}-2 ~* &* +@all") == "OK"
        assert ann("ACL SETUSER admin >mine").startswith("NOPERM")
        assert ann("ACL SETUSER default nopass") == "OK"
    with Connection(node.port) as anonymous:
        assert anonymous("GET a").startswith("NOAUTH"), "no rule opens a cluster that requires authentication"
    for secret in (password, f"{password}-2"):
        (lab.directory / "token").write_text(secret)
        with pytest.raises(ChildProcessError, match="token is unknown"):
            node.ctl("--token-file", lab.directory / "token", "users", "list")


def test_requirepass_is_a_password_of_the_default_user(lab):
    nodes = [lab.standalone("--requirepass", "first")]
    nodes.append(lab.node("standalone", "--requirepass", "first", join=nodes[0]).start())

    def accepted():
        results = []
        for node in nodes:
            with Connection(node.port) as client:
                results.append([word for word in ("first", "second", "third") if client(["AUTH", "default", word]) == "OK"])
        assert results[0] == results[1]
        return results[0]

    with Connection(nodes[0].port, "default", "first") as client:
        for command, expected in [
            ("ACL SETUSER default >second", ["first", "second"]),
            ("ACL SETUSER default <first", ["second"]),
            ("CONFIG SET requirepass third", ["third"]),
            ("ACL SETUSER default nopass", ["first", "second", "third"]),
        ]:
            assert client(command) == "OK"
            assert accepted() == expected, command


def test_the_operator_can_restore_a_default_user_who_locked_everyone_out(standalone):
    standalone.client.execute_command("ACL SETUSER default off")
    standalone.ctl("users", "remove", "default")
    wait_until(standalone.connect().ping, "clients are accepted again")


def test_locked_slots_are_not_committed_after_the_rules_have_changed(lab):
    node = lab.node("server", "--partitions", 1).start()
    with Connection(node.cluster_port) as admin:
        assert admin("ACL SETUSER ann on >secret ~* +@all") == "OK"
        with Connection(node.cluster_port, "ann") as ann:
            assert ann("PARTITION LOCK 10 6 0 0 3 set key 1") == "OK"
            assert admin("ACL SETUSER ann -set") == "OK"
            assert ann("PARTITION COMMIT").startswith("TRYAGAIN")
        assert admin("GET key") is None
