"""What takes several nodes, as a client of one proxy endpoint sees it.

usage: across.py PREDIS [PART ...]

broadcast    BCAST tells of keys on all nodes, and that all copies are old when a node dies
save         SAVE has every node save, and SWAPDB finds the node with the keys
long_values  strings of many MiB come back whole, also from the replica that takes over
collections  large collections and functions come through a new replica, a backup and a planned stop
"""

import argparse
import pathlib
import random
import time

import lab
import types_lab
from types_lab import Client, ask

KEYS = lab.partition_keys(16)
LIBRARY = "#!lua name=one\nredis.register_function('seven', function() return 7 end)"


def broadcast(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Also after longer than other nodes remember a prefix."""
    with types_lab.cluster(args, folder, 3, types_lab.QUORUM) as nodes:
        with Client(nodes[0].proxy) as tracker, Client(nodes[0].proxy) as listener:
            tracker.must("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a:", "REDIRECT", listener.must("CLIENT", "ID"))
            listener.must("SUBSCRIBE", "__redis__:invalidate")
            for pause_s in (17, 0):
                for key in KEYS:
                    ask(nodes[1].proxy, "MSET", f"b:{{{key}}}", 1, f"a:{{{key}}}", 1)
                    told = listener.reply()[2]
                    checks.that(told == [f"a:{{{key}}}".encode()], f"a write of a:{{{key}}} is told as {told}")
                time.sleep(pause_s)
            nodes[2].kill()
            checks.that(listener.reply()[2] is None, "a node's death drops no copies")


def unsaved_changes(node: lab.Server) -> int:
    """Returns how many changes the node has applied since its last snapshot."""
    return int(ask(node.resp, "INFO").split(b"since_last_save:")[1].split()[0])


def save(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Through each node."""
    with types_lab.cluster(args, folder, 3, ["--partitions", "1"]) as nodes:
        ask(nodes[0].proxy, "SET", "k", 1)
        for node, size in zip(nodes, (0, 1, 0), strict=True):
            with Client(node.proxy) as client:
                client.must("SWAPDB", 0, 1)
                client.must("WAIT", 1, 0)
            checks.that(ask(node.proxy, "DBSIZE") == size, "SWAPDB swaps nothing")
            # WAIT returns once the replica has received a change. It applies the change a moment later.
            lab.until("the replica has applied the changes", 30, lambda: len(set(sorted(map(unsaved_changes, nodes))[1:])) == 1)
            ask(node.proxy, "SAVE")
            checks.that(all(b"since_last_save:0" in ask(one.resp, "INFO") for one in nodes), "a node has not saved")


def long_values(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Of lengths around those at which they travel otherwise."""
    dice = random.Random(1)
    values = {key: dice.randbytes((1 << 18 + at // 2) - at % 2 * 40) for at, key in enumerate(KEYS)}
    with types_lab.cluster(args, folder, 3, types_lab.QUORUM) as nodes, Client(nodes[0].proxy) as client:
        client.all_of(["SET", key, value] for key, value in values.items())
        for when in ("at once", "after a failover"):
            checks.that(client.all_of(["GET", key] for key in KEYS) == list(values.values()), f"values differ {when}")
            if nodes[1].alive():
                nodes[1].kill()


def collections(args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Each node in turn is killed, and gets its copies anew."""

    def content(port: int) -> types_lab.Words:
        ranges = [ask(port, *words.split()) for words in ("LRANGE list 0 -1", "ZRANGE zset 0 -1", "XRANGE stream - +")]
        return [*ranges, sorted(ask(port, "HGETALL", "hash")), ask(port, "FCALL", "seven", 0)]

    with types_lab.cluster(args, folder, 3, types_lab.QUORUM) as nodes:
        port, backup = nodes[0].proxy, str(folder / "backup")
        ask(port, "FUNCTION", "LOAD", LIBRARY)
        for key, call in (("list", "'RPUSH', k"), ("zset", "'ZADD', k, -i"), ("stream", "'XADD', k, '*', 'f'"), ("hash", "'HSET', k, i")):
            ask(port, "EVAL", f"local k = KEYS[1] for i = 1, 100000 do redis.call({call}, i) end", 1, key)
        expected = content(port)
        for node in nodes:
            node.kill()
            types_lab.start(args.predis, nodes)
        checks.that(content(port) == expected, "new replicas differ")
        lab.ctl(args.predis, nodes[0].grpc, "backup", "create", "--to", backup)
    with types_lab.cluster(args, folder, 1, types_lab.ONE_PARTITION) as nodes:
        for more in ([], ["--overwrite"]):
            lab.ctl(args.predis, nodes[0].grpc, "backup", "restore", "--from", backup, "--other-cluster", *more)
            checks.that(content(port) == expected, "what is restored differs")
        nodes[0].terminate()
        types_lab.start(args.predis, nodes)
        checks.that(content(port) == expected, "what was saved differs")


def main() -> None:
    """Runs the parts."""
    parts = {part.__name__: part for part in (broadcast, save, long_values, collections)}
    args, checks = types_lab.arguments(types_lab.parser(__doc__, 13301, parts)), lab.Checks("across")
    with lab.workplace("across") as folder:
        for part in args.parts:
            with types_lab.attempt(part, checks):
                parts[part](args, folder, checks)
        types_lab.no_panics(folder, checks)
        checks.finish()


if __name__ == "__main__":
    main()
