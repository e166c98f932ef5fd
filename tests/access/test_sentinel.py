"""Standalone nodes answer the queries of Sentinel clients. `compat/test_sentinel_clients.py` has the client libraries."""

import pytest
from redis.driver_info import DriverInfo

from harness import assert_stays, wait_until

from .raw import Connection, ask, pairs


def primary_port(node, name="any-name"):
    return int(node.client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name)[1])


def with_sentinel_ports(lab, *flags):
    cluster = lab.cluster(*flags, mode="standalone")
    for node in cluster:
        node.sentinel_port = lab.port()
        node.client.config_set("sentinel-port", node.sentinel_port)
    return cluster


@pytest.mark.quick
def test_every_node_describes_the_primary_and_the_replicas_and_announces_a_failover(lab):
    primary, *replicas = cluster = with_sentinel_ports(lab)
    for node in cluster:
        with Connection(node.sentinel_port) as call:
            assert call("SENTINEL GET-MASTER-ADDR-BY-NAME cache") == ["127.0.0.1", str(primary.port)]
            [master] = map(pairs, call("SENTINEL MASTERS"))
            expected = {
                "name": "mymaster",
                "port": str(primary.port),
                "flags": "master",
                "num-slaves": "2",
                "num-other-sentinels": "2",
            }
            assert expected.items() <= master.items()
            assert [int(pairs(entry)["port"]) for entry in call("SENTINEL REPLICAS cache")] == [
                replica.port for replica in replicas
            ]
            others = [other.sentinel_port for other in cluster if other is not node]
            assert [int(pairs(entry)["port"]) for entry in call("SENTINEL SENTINELS cache")] == others
            assert call("SENTINEL CKQUORUM cache").startswith("OK 3 usable")

    with Connection(replicas[0].sentinel_port) as subscriber:
        subscriber("SUBSCRIBE +switch-master")
        primary.kill()
        messages = [subscriber.read()[2].split() for _ in range(2)]
    new_port = primary_port(replicas[0])
    assert messages == [[name, "127.0.0.1", str(primary.port), "127.0.0.1", str(new_port)] for name in ("cache", "mymaster")]
    with Connection(replicas[0].sentinel_port) as call:
        flags = {int(entry["port"]): entry["flags"] for entry in map(pairs, call("SENTINEL REPLICAS cache"))}
        assert flags.pop(primary.port) == "s_down,slave,disconnected"
        assert list(flags.values()) == ["slave"]

        replicas[1].kill()
        wait_until(lambda: call("SENTINEL CKQUORUM cache").startswith("NOQUORUM"), "the last node has lost its lease")
        assert call("SENTINEL GET-MASTER-ADDR-BY-NAME cache") is None
        assert pairs(call("SENTINEL MASTER cache"))["flags"] == "s_down,master,disconnected"


def test_only_a_client_that_has_asked_for_replicas_is_told_that_a_node_is_one(lab):
    primary, replica, other = lab.cluster(mode="standalone")
    with Connection(replica.port) as earlier:
        assert earlier("ROLE")[0] == "master"
        ask(other.port, "SENTINEL REPLICAS mymaster")
        assert earlier("ROLE")[0] == "master"
    wait_until(lambda: ask(replica.port, "ROLE")[:4] == ["slave", "127.0.0.1", primary.port, "connected"], "the role is slave")
    assert "role:slave" in ask(replica.port, "INFO replication")
    assert ask(primary.port, "ROLE")[0] == "master"
    assert ask(replica.port, "SET key 1") == "OK"


def test_the_sentinel_port_has_its_own_password_and_gives_no_access_to_data(lab):
    port = lab.port()
    node = lab.node("standalone", "--requirepass", "secret", "--sentinel-port", port).start()
    assert ask(node.port, "SENTINEL MASTERS").startswith("NOAUTH")
    with Connection(node.port, "default") as admin, Connection(port) as call, Connection(port) as subscriber:
        assert call("ROLE") == ["sentinel", ["mymaster"]]
        assert f"master0:name=mymaster,status=ok,address=127.0.0.1:{node.port}" in call("INFO")
        assert "used_memory" not in call("INFO everything")
        for login in ("PING", "AUTH secret", "HELLO 2 AUTH default secret", "RESET"):
            assert not str(call(login)).startswith(("ERR", "WRONG"))
            for command in (
                "GET key",
                "CONFIG GET requirepass",
                "ACL LIST",
                "CLIENT LIST",
                "PUBLISH a b",
                "EVAL return 0",
                "SYNC",
            ):
                assert call(command).startswith("NOPERM"), command
        subscriber("PSUBSCRIBE *")
        assert admin("PUBLISH news hello") == 0

        assert admin("CONFIG SET sentinel-requirepass other") == "OK"
        with Connection(port) as later:
            assert later("SENTINEL MASTERS").startswith("NOAUTH")
            assert later("AUTH secret").startswith("WRONGPASS")
            assert later("AUTH other") == "OK"
            assert len(later("SENTINEL MASTERS")) == 1
        assert ask(node.port, "AUTH other").startswith("WRONGPASS")


def test_clients_of_the_sentinel_port_cannot_use_up_maxclients(lab):
    port = lab.port()
    node = lab.standalone("--maxclients", 10, "--sentinel-port", port)
    connections = [lab.cleanup.enter_context(Connection(port)) for _ in range(10)]
    assert [connection.is_closed() or connection("PING") for connection in connections[:5]] == ["PONG"] * 5
    assert connections[-1].read() == "ERR max number of clients reached"
    assert node.client.ping()


def test_an_announced_address_reaches_the_other_nodes(lab):
    primary, replica = lab.cluster(mode="standalone", size=2)
    assert ask(primary.port, "CONFIG SET slave-announce-ip cache-0.example.org replica-announce-port 7000") == "OK"
    assert ask(replica.port, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == ["cache-0.example.org", "7000"]


def test_a_sharded_cluster_explains_that_it_has_no_single_primary(lab):
    assert "no single primary" in ask(lab.node("server").start().port, "SENTINEL MASTERS")


def masters(cluster, **options):
    return [node.port for node in cluster if node.connect(**options).info("replication")["role"] == "master"]


@pytest.mark.quick
def test_a_library_that_needs_one_master_finds_the_primary_and_others_write_anywhere(lab):
    cluster = lab.cluster(mode="standalone")
    glide = {"driver_info": DriverInfo(name="GlidePy")}
    assert (masters(cluster, **glide), len(masters(cluster))) == ([cluster[0].port], 3)
    assert cluster[1].connect(**glide).set("a", 1)
    for role, count in [("master", 3), ("replica", 1)]:
        for node in cluster:
            node.client.config_set("replica-role", role)
        assert len(masters(cluster, **glide)) == len(masters(cluster)) == count


@pytest.mark.quick
def test_failover_moves_the_primary_for_good_and_loses_no_write(lab, standalone):
    with Connection(standalone.port) as call:
        assert call("SENTINEL FAILOVER mymaster").startswith("NOGOODSLAVE")
    cluster = with_sentinel_ports(lab)
    reader = cluster[0].create_user("reader", "--role", "read_write")
    with Connection(cluster[0].port, reader["username"], reader["password"]) as call:
        assert call("SENTINEL FAILOVER mymaster").startswith("NOPERM")
    for port in (cluster[2].sentinel_port, cluster[2].port):
        before, count = primary_port(cluster[2]), int(cluster[2].client.get("count") or 0)
        with Connection(port) as call:
            assert call("SENTINEL FAILOVER mymaster") == "OK"
        while primary_port(cluster[2]) == before:
            count += 1
            assert cluster[2].client.incr("count") == count
        after = primary_port(cluster[2])
        assert_stays(lambda after=after: primary_port(cluster[2]) == after, "the new primary stays", 1.5)
        assert cluster[0].client.incr("count") == count + 1
        cluster.settle()
