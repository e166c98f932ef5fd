"""JSON commands work with the server's other features, in standalone mode and at the proxy endpoint."""

import json
import os
import subprocess
import sys

import pytest
import redis

from access.raw import Connection
from harness import wait_until
from harness.tools import REPOSITORY, require_path

KEYS = [f"document:{number}" for number in range(12)]


@pytest.mark.quick
def test_replies_have_their_shapes_alone_in_transactions_and_in_scripts(node):
    with Connection(node.port) as call:
        for key in KEYS:
            replies = {
                f'JSON.SET {key} $ {{"a":1.0,"b":[]}}': "OK",
                f"JSON.NUMINCRBY {key} $.* 2": "[3.0,null]",
                f"JSON.NUMINCRBY {key} a 1e30": "1e30",
                f"JSON.TYPE {key} b": "array",
                f"JSON.TYPE {key} $.*": ["number", "array"],
                f"JSON.MGET {key} missing $.b": ["[[]]", None],
            }
            assert {line: call(line) for line in replies} == replies
            assert [call(line) for line in ["MULTI", *replies, "EXEC"]][-1] == list(replies.values())
            script = ["EVAL", "return redis.call(unpack(ARGV))", 1, key]
            assert {line: call(script + line.split()) for line in replies} == replies


@pytest.mark.quick
def test_mset_writes_all_documents_or_none(node):
    documents = node.client.json()
    assert documents.mset([(key, "$", {"n": number}) for number, key in enumerate(KEYS)])
    with pytest.raises(redis.ResponseError, match="created at the root"):
        documents.mset([(key, "$.n", -1) for key in [*KEYS, "missing"]])
    assert documents.mget(KEYS, "n") == list(range(len(KEYS)))
    node.client.rename(KEYS[1], KEYS[2])
    assert documents.mget(KEYS[1:3], "n") == [None, 1]
    assert len(list(node.client.scan_iter(_type="ReJSON-RL"))) == len(KEYS) - 1


def test_floats_come_back_exactly(node):
    floats = [number / 7 for number in range(3000)]
    node.client.json().set("floats", "$", floats)
    assert node.client.json().get("floats") == floats


def test_limits_are_errors_and_change_nothing(node):
    deepest = "[" * 127 + "]" * 127
    with Connection(node.port) as call:
        for key in KEYS[:4]:
            assert call(["JSON.SET", key, "$", deepest]) == "OK"
            assert "127 levels" in call(["JSON.ARRAPPEND", key, "$", deepest])
            assert "64 MiB" in call(["JSON.SET", key, "$", json.dumps("x" * (64 << 20))])
            assert "too long" in call(["JSON.DEL", key, "$" + "..*" * 20])
            assert "too many levels" in call(["JSON.RESP", key])
            assert isinstance(call(["JSON.RESP", key, "$" + "[0]" * 71]), list)
            assert call(["JSON.GET", key]) == deepest


def test_writes_are_notified_and_abort_watchers(standalone):
    standalone.client.config_set("notify-keyspace-events", "Kd")
    with Connection(standalone.port) as subscriber, Connection(standalone.port) as call:
        subscriber("SUBSCRIBE __keyspace@0__:k")
        for line in ("JSON.SET k $ [1]", "WATCH k", "JSON.DEL k $.missing", "JSON.ARRAPPEND k $ 2", "MULTI", "PING"):
            call(line)
        assert call("EXEC") is None
        call("JSON.FORGET k")
        assert [subscriber.read()[2] for _ in range(3)] == ["json.set", "json.arrappend", "json.del"]


def test_acl_rules_cover_every_key(lab):
    node = lab.standalone("--user", "ann", "on", ">secret", "~own:*", "%R~shared:*", "+@json")
    with Connection(node.port, "ann") as call:
        assert call("JSON.SET own:1 $ 1") == "OK"
        assert call("JSON.MGET own:1 shared:1 .") == ["1", None]
        for line in ("GET own:1", "JSON.MGET own:1 other .", "JSON.MSET own:1 $ 2 shared:1 $ 2", "JSON.DEBUG MEMORY other"):
            assert call(line).startswith("NOPERM"), line


def test_documents_are_evicted(lab):
    node = lab.standalone("--maxmemory", "16mb", "--maxmemory-policy", "allkeys-lru")
    for number in range(600):
        node.client.json().set(number, "$", ["x" * 100_000])
    wait_until(lambda: 100 < node.client.dbsize() < 168, "the documents fit into the budget")
    assert node.client.json().strlen(599, "[0]") == 100_000


def test_the_module_can_be_named_and_is_listed(lab):
    node = lab.standalone("--loadmodule", "/usr/local/lib/redis/modules/rejson.so")
    for modules in (node.client.module_list(), node.client.info()["modules"]):
        assert [(module["name"], module["ver"]) for module in modules] == [("ReJSON", 80800), ("search", 80000)]
    assert "json.set" in node.client.command_list(module="ReJSON")


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_json_tests(lab, node, protocol):
    source = require_path("REDIS_PY_SOURCE", "a checkout of redis-py")
    outcomes = lab.directory / "outcomes"
    url = f"redis://127.0.0.1:{node.port}/0"
    command = [sys.executable, "-m", "pytest", "tests/test_json.py", "tests/test_asyncio/test_json.py", "-q", "-rs", "--tb=short"]
    command += ["-p", "confined", "-p", "no:cacheprovider", f"--redis-url={url}", f"--redis-mod-url={url}"]
    command += [f"--protocol={protocol}"]
    variables = {
        "PYTHONPATH": str(REPOSITORY / ".ci/acceptance/suites"),
        "SUITE_PORT": str(node.port),
        "SUITE_OUTCOMES": str(outcomes),
    }
    result = subprocess.run(command, cwd=source, env=os.environ | variables, capture_output=True, text=True, check=False)
    print(result.stdout[-5000:])
    assert result.returncode == 0
    assert sum(not reason for _, reason in map(json.loads, outcomes.read_text().splitlines())) >= 90
