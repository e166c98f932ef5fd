"""Cases of append_log.py about recovery: what a log restores, how fast, and catching up from peers."""

import dataclasses
import pathlib
import random
import re
import time
from collections.abc import Iterator
from typing import Any

import lab
import types_lab
from append_log_lab import MIB, Fsync, LogCase, LogCluster, sync_standalone
from loss_lab import TIMEOUT_S, Dataset, process_of
from types_lab import FAR, Words

DATABASES = (0, 1, 2, 15)
LARGE_ELEMENTS = 40_000
BATCH_KEYS = 1000

# A node converts expiry times between the wall clock and its steady clock, which rounds them.
EXPIRY_TOLERANCE_MS = 20

# How much more each key may cost when there are ten times as many. Timing needs room for a busy machine.
MAX_TIME_GROWTH = 2.0
MAX_MEMORY_GROWTH = 1.3


def large_keys() -> Iterator[Words]:
    """Commands that make a string and collections of several megabytes each."""
    yield ["SET", "huge:string", random.randbytes(20 * MIB)]
    for first in range(0, LARGE_ELEMENTS, 5000):
        members = [b"%0100d" % number for number in range(first, first + 5000)]
        numbered = [word for pair in enumerate(members, first) for word in pair]
        yield ["RPUSH", "huge:list", *members]
        yield ["SADD", "huge:set", *members]
        yield ["HSET", "huge:hash", *numbered]
        yield ["ZADD", "huge:zset", *numbered]
        yield ["XADD", "huge:stream", "*", *numbered]


def edits(number: int) -> list[Words]:
    """Commands whose records need the key's earlier value, remove data, or depend on time or chance."""
    return [
        ["APPEND", "huge:string", "end"],
        ["SETRANGE", "huge:string", number * MIB, "middle"],
        ["LPOP", "huge:list", 100],
        ["LSET", "huge:list", 20_000, "replaced"],
        ["SPOP", "huge:set", 100],
        ["HDEL", "huge:hash", number],
        ["HEXPIRE", "huge:hash", 3600, "FIELDS", 1, 100 + number],
        ["ZPOPMIN", "huge:zset", 100],
        ["XREADGROUP", "GROUP", "g", "three", "COUNT", 5, "STREAMS", "stream:large", ">"],
        ["XAUTOCLAIM", "stream:large", "g", "idle", 0, 0, "COUNT", 2],
        ["INCRBYFLOAT", "float", 0.1],
        ["DEL", f"string:{number + 5}"],
        ["SET", f"relative:{number}", "value", "EX", 3600],
        ["SELECT", 1],
        ["RPUSH", "list:small", number],
        ["SET", f"moved:{number}", "value", "EXAT", FAR],
        ["MOVE", f"moved:{number}", 15],
        ["SELECT", 2],
        ["FLUSHDB"],
        ["SET", f"after-flush:{number}", "value"],
        ["SELECT", 0],
    ]


def read_everything(cluster: LogCluster) -> dict[str, Words]:
    """The type, content and expiry time of every key."""
    keys = {}
    with cluster.connect() as client:
        for database in DATABASES:
            client.must("SELECT", database)
            for key in client.must("KEYS", "*"):
                keys[f"{key!r} in database {database}"] = [*types_lab.content(client, key), types_lab.expiry(client, key)]
    return keys


def is_same(expected: Any, actual: Any) -> bool:
    """Compares nested replies. Integers as large as a Unix time in milliseconds may differ by the tolerance."""
    if expected == actual:
        return True
    if isinstance(expected, list | tuple) and isinstance(actual, list | tuple):
        return len(expected) == len(actual) and all(map(is_same, expected, actual))
    are_times = isinstance(expected, int) and isinstance(actual, int) and expected > 10**12
    return are_times and abs(expected - actual) <= EXPIRY_TOLERANCE_MS


def check_types(case: LogCase, cluster: LogCluster) -> None:
    """Recovers every kind of data from changes alone, from a snapshot alone, and from both."""

    def crash_and_compare(when: str) -> None:
        expected = read_everything(cluster)
        cluster.crash()
        actual = read_everything(cluster)
        case.expect(f"{when}: missing or surplus keys", sorted(expected.keys() ^ actual.keys()), [])
        for key in sorted(expected.keys() & actual.keys()):
            if not is_same(expected[key], actual[key]):
                case.checks.that(False, f"{when}: {key}: {types_lab.contrast(expected[key], actual[key])}")
        case.expect(f"{when}: FCALL", cluster.client().call("FCALL", "answer", 0), 42)

    cluster.configure("auto-aof-rewrite-percentage", "0")
    with cluster.connect() as client:
        types_lab.populate(client, large=500)
        client.all_of([*large_keys(), *edits(1)])
    crash_and_compare("before BGREWRITEAOF")
    cluster.compact()
    crash_and_compare("after BGREWRITEAOF")
    with cluster.connect() as client:
        client.all_of([["BGREWRITEAOF"], *edits(2)])
        cluster.await_log()
        client.all_of(edits(3))
    crash_and_compare("with changes during and after BGREWRITEAOF")


def types_standalone(case: LogCase) -> None:
    """A standalone server that redis.conf configures recovers every kind of data."""
    conf = case.folder / "redis.conf"
    conf.write_text("appendonly yes\nappendfsync always\n", encoding="ascii")
    with case.standalone(str(conf)) as cluster:
        cluster.await_log()
        with cluster.connect() as client:
            client.all_of([["SET", "original", "value"], ["RENAME", "original", "renamed"], ["SWAPDB", 0, 15]])
        check_types(case, cluster)


def types_cluster(case: LogCase) -> None:
    """Three nodes recover every kind of data."""
    with case.logging_cluster(3, Fsync.ALWAYS) as cluster:
        check_types(case, cluster)


def downtime_counts_for_ttls(case: LogCase) -> None:
    """Keys and fields expire while the node is down, unless a later record has removed their TTL."""
    ttl_s = 2
    with case.logging_cluster(1, Fsync.ALWAYS) as cluster:
        with cluster.connect() as client:
            for key in ("expired", "persisted"):
                client.all_of([["SET", key, "a", "EX", ttl_s], ["APPEND", key, "b"]])
                client.all_of([["HSET", "hash", key, "a"], ["HEXPIRE", "hash", ttl_s, "FIELDS", 1, key]])
            client.all_of([["PERSIST", "persisted"], ["HPERSIST", "hash", "FIELDS", 1, "persisted"]])
        cluster.kill_all()
        time.sleep(ttl_s)
        cluster.start_all()
        case.expect("the strings", cluster.client().call("MGET", "expired", "persisted"), [None, b"ab"])
        case.expect("the hash", cluster.client().call("HGETALL", "hash"), [b"persisted", b"a"])


def clean_stop_loses_nothing(case: LogCase) -> None:
    """SIGTERM syncs the log, whatever `appendfsync` and `save` are."""
    with case.logging_cluster(3, Fsync.NO) as cluster:
        cluster.ctl("config", "set", "save", "no")
        dataset = cluster.fill(Dataset(count=5000))
        cluster.stop_all(case.checks)
        cluster.start_all()
        dataset.check(case.checks, cluster.client(), "after the restart")
        case.expect("partitions lost", cluster.status()["partitions_lost"], 0)


def full_sync_pages(nodes: list[lab.Server]) -> float:
    """How many pages these nodes have sent in full syncs."""
    metrics = [lab.http(node.metrics, "/metrics")[1] for node in nodes]
    return sum(float(re.findall(r"^predis_replication_pages_total\S* (\S+)", text, re.MULTILINE)[0]) for text in metrics)


def restarted_node_catches_up(case: LogCase) -> None:
    """A killed node loads its log, gets only the changes that it missed, and logs those too."""
    # With a replica of everything on each node, the others have nothing to copy while one is down.
    with case.logging_cluster(3, Fsync.ALWAYS, "--replication-factor", "3") as cluster:
        datasets = [cluster.fill(Dataset(count=20_000))]
        # The backlogs of a new cluster reach back to its first write, so even an empty node could catch up from them.
        cluster.crash()
        for fsync, victim in zip((Fsync.ALWAYS, Fsync.EVERYSEC), cluster.nodes[1:], strict=True):
            cluster.enable_log(fsync)
            datasets.append(cluster.fill(Dataset(count=2000, prefix=f"{fsync}:before")))
            pages_before = full_sync_pages([node for node in cluster.nodes if node is not victim])
            victim.kill()
            datasets.append(Dataset(count=2000, prefix=f"{fsync}:missed"))
            datasets[-1].write(cluster.client())
            cluster.start_all()
            case.expect(f"{fsync}: pages of full syncs", full_sync_pages(cluster.nodes) - pages_before, 0)
            # The node is the primary of its share again, so these reads reach it.
            for dataset in datasets:
                dataset.check(case.checks, cluster.client(), f"{fsync}: after catching up")
        cluster.crash()
        for dataset in datasets:
            dataset.check(case.checks, cluster.client(), "after a crash of all nodes")


@dataclasses.dataclass(frozen=True)
class Recovery:
    """What a start after a crash cost."""

    load_s: float
    peak_bytes: int


def measure_recovery(case: LogCase, cluster: LogCluster, key_count: int) -> Recovery:
    """Kills a standalone server, and measures its next start."""
    (node,) = cluster.nodes
    sync_standalone(cluster)
    cluster.kill_all()
    node.log = case.folder / f"node-{key_count}-keys.log"
    started_at = time.monotonic()
    node.start()
    node.await_log("loaded the append-only log", 5 * TIMEOUT_S)
    load_s = time.monotonic() - started_at
    case.expect("DBSIZE", cluster.client().retry("DBSIZE"), key_count)
    served_s = time.monotonic() - started_at
    status = pathlib.Path(f"/proc/{process_of(node).pid}/status").read_text(encoding="ascii")
    peak_bytes = int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) * 1024
    print(f"{key_count} keys: loaded in {load_s:.2f} s, served after {served_s:.2f} s, peak {peak_bytes // MIB} MiB", flush=True)
    return Recovery(load_s, peak_bytes)


def recovery_is_linear(case: LogCase) -> None:
    """Ten times the keys take about ten times the time and the memory to recover."""
    tenth = max(1, case.args.keys // BATCH_KEYS // 10)
    # Encoding each key in Python would take longer than the rest of the case.
    template = lab.encode("MSET", *(word for number in range(BATCH_KEYS) for word in (f"key:########:{number:03}", "v" * 32)))
    recoveries = []
    with case.standalone("--appendonly", "yes", "--auto-aof-rewrite-percentage", "0") as cluster:
        for batches in (range(tenth), range(tenth, 10 * tenth)):
            with cluster.connect() as client:
                for batch in batches:
                    client.send(template.replace(b"########", b"%08d" % batch))
                    if (reply := client.reply()) != "OK":
                        raise lab.Failed(f"MSET: {reply}")
            recoveries.append(measure_recovery(case, cluster, batches.stop * BATCH_KEYS))
        case.expect_text("the node's output", types_lab.text(cluster.nodes[0].log), "loading the append-only log")
    small, large = recoveries
    case.checks.that(large.load_s <= 10 * MAX_TIME_GROWTH * small.load_s, "the time grows faster than the keys")
    case.checks.that(large.peak_bytes <= 10 * MAX_MEMORY_GROWTH * small.peak_bytes, "the memory grows faster than the keys")


CASES = [
    types_standalone,
    types_cluster,
    downtime_counts_for_ttls,
    clean_stop_loses_nothing,
    restarted_node_catches_up,
    recovery_is_linear,
]
