"""A cluster of the previous release is upgraded one node at a time, under writes."""

import pytest
import redis

from durability.background import repeating
from harness import fill, missing_keys, wait_until
from harness.builds import METADATA_VERSION, from_releases
from harness.nodes import Cluster
from harness.writer import Writer
from ops.clusters import add_model, models
from search import catalog

KEYS = 5000


@pytest.mark.parametrize("appendonly", ["no", "yes"])
@from_releases("0.2.0", "0.2.1")
def test_a_rolling_upgrade_keeps_every_write_and_can_be_undone_until_the_last_node(lab, predis, old_predis, appendonly):
    cluster = lab.cluster(binary=old_predis)
    first, second, last = cluster
    old_version = first.status()["metadata_version"]
    first.ctl("config", "set", "appendonly", appendonly)
    fill(first.client, KEYS)
    writer = Writer(cluster, "live")

    def restart(node, binary, expected_version):
        node.stop()
        node.binary = binary
        node.start()
        cluster.settle()
        writer.wait_for_progress(200)
        assert {member.ctl_json("cluster", "status")["metadata_version"] for member in cluster} == {expected_version}

    with repeating(writer.write, interval=0.002):
        restart(first, predis, old_version)
        restart(second, predis, old_version)
        restart(first, old_predis, old_version)
        restart(first, predis, old_version)
        restart(last, predis, METADATA_VERSION)

    assert missing_keys(first.client, KEYS) == 0
    assert missing_keys(first.client, writer.acknowledged, prefix="live") == 0

    last.stop()
    last.binary = old_predis
    if old_version < METADATA_VERSION:
        assert "upgrade" in last.failed_start()
        last.binary = predis
    last.start()
    assert missing_keys(last.client, KEYS) == 0


@from_releases("0.2.0")
def test_a_rejected_model_keeps_its_source_once_all_nodes_are_upgraded(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    new = lab.node("server", join=old).start()
    earlier = add_model(new, 1)
    assert "trace-1.csv" in models(old)[earlier]["source"]
    assert "trace-1.csv" in models(new)[earlier]["source"]

    old.stop()
    old.binary = predis
    old.start()
    wait_until(lambda: new.status()["metadata_version"] == METADATA_VERSION, "the cluster is upgraded")
    later = add_model(new, 2)
    new.ctl("experiments", "start", later)
    new.ctl("experiments", "stop", later)
    assert models(new)[later]["status"] == "refused"
    assert "trace-2.csv" in models(new)[later]["source"]
    assert "trace-2.csv" in new.ctl("models", "list")


@from_releases("0.2.0")
def test_users_keep_their_reach_and_get_rules_once_all_nodes_are_upgraded(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    login = {"username": "app", "password": "a-token-of-some-length"}
    old.client.execute_command("ACL", "SETUSER", "app", "on", f">{login['password']}", "+@read", "+@write")
    new = lab.node("server", join=old).start()
    restricted = ["ACL", "SETUSER", "ann", "on", ">secret", "~a:*", "+get"]
    with pytest.raises(redis.ResponseError, match="until all nodes are upgraded"):
        new.client.execute_command(*restricted)
    assert all(node.connect(**login).mset({f"key:{number}": 1 for number in range(50)}) for node in (old, new))

    old.stop()
    old.binary = predis
    old.start()
    wait_until(lambda: new.status()["metadata_version"] == METADATA_VERSION, "the cluster is upgraded")
    new.client.execute_command(*restricted)
    for node in (old, new):
        assert wait_until(lambda node=node: node.connect(**login).set("any key", 1), "the old user writes")
        with pytest.raises(redis.exceptions.NoPermissionError):
            node.connect(username="ann", password="secret").get("any key")


@from_releases("0.2.0")
def test_standalone_nodes_with_a_user_line_are_upgraded_one_at_a_time(lab, predis, old_predis):
    line = ["--user", "default", "on", ">secret", "~*", "&*", "+@all"]
    first = lab.standalone(*line, binary=old_predis)
    nodes = [first, *(lab.standalone(*line, join=first, binary=old_predis) for _ in range(2))]
    for node in reversed(nodes):
        Cluster(nodes).wait_for_voters().settle()
        node.stop()
        node.binary = predis
        node.start()
        for other in nodes:
            assert wait_until(lambda other=other: other.connect(password="secret").incr("writes"), "every node forwards")
            with pytest.raises(redis.AuthenticationError):
                other.connect().ping()
        # An old primary announces no address, so the node names itself.
        port = node.connect(password="secret").execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]
        assert int(port) in [other.port for other in nodes if other.binary == predis]


@from_releases("0.2.0")
def test_json_is_held_back_until_all_nodes_are_upgraded(lab, predis, old_predis, standalone):
    standalone.client.json().set("document", "$", {"a": 1})
    payload = standalone.client.dump("document")
    old = lab.node("server", binary=old_predis).start()
    new = lab.node("server", join=old).start()
    cluster = Cluster([old, new])
    cluster.settle()
    key = cluster.keys_on(new)[0]
    for command in (["JSON.SET", key, "$", "1"], ["JSON.MSET", key, "$", "1"], ["RESTORE", key, 0, payload]):
        with pytest.raises(redis.ResponseError, match="until all nodes are upgraded"):
            new.client.execute_command(*command)

    old.stop()
    old.binary = predis
    old.start()
    wait_until(lambda: new.client.restore(key, 0, payload, replace=True), "the cluster is upgraded")
    assert old.client.json().get(key) == {"a": 1}


@from_releases("0.2.0")
def test_indexes_are_held_back_until_all_nodes_are_upgraded(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    new = lab.node("server", join=old).start()
    Cluster([old, new]).settle()
    catalog.add(old.client, range(100))
    with pytest.raises(redis.ResponseError, match="until all nodes are upgraded"):
        catalog.create(new.client)

    old.stop()
    old.binary = predis
    old.start()
    wait_until(lambda: catalog.create(new.client), "the cluster is upgraded")
    assert catalog.numbers(old.client) == list(range(100))


@from_releases("0.2.1")
def test_searches_span_both_releases_and_new_features_wait_for_the_upgrade(lab, predis, old_predis):
    old = lab.node("server", binary=old_predis).start()
    new = lab.node("server", join=old).start()
    Cluster([old, new]).settle()
    catalog.create(old.client)
    catalog.add(old.client, range(100))
    for number in range(255):
        new.client.execute_command(f"FT.CREATE {number} PREFIX 1 {number}: SCHEMA n TAG")
    scored = ["tea", "WITHSCORES", "NOCONTENT"]
    for node in (old, new):
        assert catalog.numbers(node.client) == list(range(100))
        assert catalog.search(node.client, *scored) == catalog.search(old.client, *scored)
        assert catalog.nearest(node.client, 7) == [7]
        assert catalog.info(node.client)["num_docs"] == 100
    held_back = ["FT.ALIASADD shop products", "FT.ALTER products SCHEMA ADD at GEO", "FT.AGGREGATE products *"]
    for command in held_back:
        with pytest.raises(redis.ResponseError, match="until all nodes are upgraded"):
            new.client.execute_command(command)
    with pytest.raises(redis.ResponseError, match="256"):
        new.client.execute_command("FT.CREATE more SCHEMA n TAG")

    old.stop()
    old.binary = predis
    old.start()
    for command in [*held_back, "FT.CREATE more SCHEMA n TAG"]:
        wait_until(lambda command=command: new.client.execute_command(command), "the cluster is upgraded")
