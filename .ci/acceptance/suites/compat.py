"""Runs the cases of resp-compatibility by its own runner, and prints each outcome as a line of JSON.

usage: compat.py CHECKOUT PORT {standalone,cluster}

The cases are written for RESP2, which is not redis-py's default any more. Each has a connection of its own with a
time limit, so that none is spoilt by the one before.
"""

import argparse
import functools
import importlib
import json
import pathlib
import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry


def main() -> None:
    """All cases up to 7.0.0."""
    checkout, port, mode = sys.argv[1:]
    sys.path.insert(0, checkout)
    suite = importlib.import_module("resp_compatibility")
    options = {"protocol": 2, "socket_timeout": 10, "retry": Retry(NoBackoff(), 0)}
    clients = {name: functools.partial(getattr(redis, name), **options) for name in ("Redis", "RedisCluster")}
    suite.redis = argparse.Namespace(**clients)
    suite.args = argparse.Namespace(cluster=mode == "cluster", specific_version="7.0.0")
    suite.create_client("127.0.0.1", int(port), "", False, suite.args.cluster)
    # The cluster client would merge these replies of all nodes, which it cannot once the suite has removed its parsers.
    for name in ("PUBSUB NUMSUB", "PUBSUB SHARDNUMSUB") if suite.args.cluster else ():
        suite.r.result_callbacks[name] = lambda _, replies, **__: next(iter(replies.values()))
    for case in json.loads(pathlib.Path(checkout, "cts.json").read_text(encoding="utf-8")):
        suite.g_results.clear()
        suite.run_test(case)
        for result in suite.g_results.values():
            print(
                json.dumps([case["name"], "".join(f"{failed.reason} in {case['command']}" for failed in result.failed)]),
                flush=True,
            )
        if suite.args.cluster:
            suite.r.disconnect_connection_pools()
        else:
            suite.r.connection_pool.disconnect()


if __name__ == "__main__":
    main()
