"""`--join` and `ctl import` with the certificates and users of a Redis deployment."""

import pytest

from harness.nodes import address

from .peers import Certificates
from .test_files import rdb

REPLICA_USER = ["--user", "default", "off", "--user", "replica-user", "on", ">secret", "+psync", "+replconf", "+ping"]
REPLICA_LOGIN = ["--masteruser", "replica-user", "--masterauth", "secret"]


def with_tls(lab, *flags):
    node = lab.node("standalone")
    node.flags = ["--port", 0, "--tls-port", node.port, *flags]
    return node


@pytest.mark.quick
def test_a_certificate_problem_is_named(lab):
    ours, other = Certificates(lab), Certificates(lab, "other")
    first = with_tls(lab, *ours.directives).start()
    join = ["--join", address(first.port)]
    assert "its certificate is not accepted here" in with_tls(lab, *other.directives, *join).failed_start()
    mixed = [*other.directives, "--tls-ca-cert-file", ours.ca]
    assert "it does not accept this node's certificate" in with_tls(lab, *mixed, *join).failed_start()
    assert "it uses TLS" in lab.node("standalone", *join).failed_start()
    with_tls(lab, *ours.directives, *join).start()
    with_tls(lab, *ours.directives, "--join", address(first.grpc_port)).start()


@pytest.mark.quick
def test_the_user_for_replicas_may_join_but_not_follow(lab):
    first = lab.standalone(*REPLICA_USER)
    assert "--join" in lab.node("standalone", *REPLICA_LOGIN, "--replicaof", "127.0.0.1", first.port).failed_start()
    denials = first.log().count("access denied")
    lab.standalone(*REPLICA_USER, *REPLICA_LOGIN, join=first)
    assert first.log().count("access denied") == denials


@pytest.mark.quick
def test_a_login_that_only_the_old_redis_knew_does_not_stop_a_join(lab):
    lab.standalone("--requirepass", "own", *REPLICA_LOGIN, join=lab.standalone("--requirepass", "own"))


@pytest.mark.quick
@pytest.mark.parametrize("rules", ["off", "on >other ~* +@all", "on nopass ~* +@all -@dangerous", "on nopass ~app:* +@all"])
def test_an_import_works_whatever_the_default_user_may_do(lab, rules):
    node = lab.standalone("--user", "default", *rules.split(), "--user", "boss", "on", ">secret", "~*", "+@all")
    (path := lab.directory / "dump.restore").write_bytes(rdb(source="file"))
    node.run("ctl", "--dir", node.directory, "import", "--replace", path).check_returncode()
    boss = node.connect(username="boss", password="secret")
    assert (boss.get("source"), boss.acl_users()) == ("file", ["boss", "default"])
