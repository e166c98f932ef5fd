"""MULTI, EXEC and WATCH across slots at the proxy endpoint of a sharded cluster. Each case starts its own nodes.

usage: cross_slot.py PREDIS [CASE ...] [--base-port 14501]

`--help` lists the cases; without a name, all of them run. The case `latency` only measures. Needs only the standard library.
"""

import concurrent.futures
import random
import statistics
import threading
import time
from collections.abc import Sequence
from typing import Any

import lab
from loss_lab import Case, Client, Cluster, name_of, paused, run_cases

Command = Sequence[object]
ACCOUNTS = [f"account:{number}" for number in range(12)]


def transact(connection: lab.Resp, *commands: Command) -> Any:
    """Sends a transaction in one write, and returns the reply to EXEC."""
    return connection.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


def one_key_per_node(cluster: Cluster) -> list[str]:
    """A key for each node, of which that node is the primary."""
    return [cluster.keys_on(node)[0] for node in cluster.nodes]


def replies_are_those_of_redis(case: Case) -> None:
    """Split commands, scripts, SELECT, errors and large values in one transaction over three nodes."""
    with case.cluster(3) as cluster, cluster.client().connect() as connection:
        a, b, c = one_key_per_node(cluster)
        large = b"x" * (1 << 20)
        script = "return redis.call('INCR', KEYS[1])"
        steps: list[tuple[Command, object]] = [
            (("MSET", a, large, b, large, c, 1), "OK"),
            (("PING",), "PONG"),
            (("EVAL", script, 1, c), 2),
            (("MGET", c, a, "absent", b), [b"2", large, None, large]),
            (("INCR", a), "ERR value is not an integer or out of range"),
            (("SELECT", 1), "OK"),
            (("EXISTS", a, b, c), 0),
            (("HSET", b, "field", "value"), 1),
            (("HGETALL", b), [b"field", b"value"]),
            (("BLPOP", a, 1), None),
            (("EVAL", "return 7", 0), 7),
        ]
        case.expect("EXEC", transact(connection, *(command for command, _ in steps)), [reply for _, reply in steps])
        case.expect("SELECT lasts beyond EXEC", connection.call("TYPE", b), "hash")
        case.expect("WAIT", connection.call("WAIT", 1, 5000), 1)
        case.expect("database 0", cluster.client().call("EXISTS", a, b, c), 3)

        keys = [f"many:{number}" for number in range(20_000)]
        case.expect("20,000 commands", transact(connection, *(("SET", key, 1) for key in keys)), ["OK"] * len(keys))
        case.expect("one DEL of them", transact(connection, ("DEL", *keys)), [len(keys)])
        reply = transact(connection, ("SET", a, 1), ("RENAME", a, c))
        case.checks.that(str(reply).startswith("EXECABORT"), f"RENAME across slots: {reply!r}")


def watch_covers_every_node(case: Case) -> None:
    """A change to any watched key discards the whole transaction."""
    with case.cluster(3) as cluster, cluster.client().connect() as connection:
        keys = one_key_per_node(cluster)
        writes = [("INCR", key) for key in keys]
        for changed in keys:
            case.expect("WATCH", connection.call("WATCH", *keys), "OK")
            cluster.client().call("SET", changed, 0)
            case.expect(f"EXEC after a write to {changed}", transact(connection, *writes), None)
        connection.call("WATCH", *keys)
        case.expect("EXEC without a change", transact(connection, *writes), [1, 1, 1])


def rejection_applies_nothing(case: Case) -> None:
    """If one node has no memory for its part, no part runs. A quorum tenant gets CROSSSLOT."""
    with case.cluster(3, "--memory", "16mb") as cluster, cluster.client().connect() as connection:
        a, b, c = one_key_per_node(cluster)
        reply = transact(connection, ("SET", a, 1), ("SET", b, b"x" * (20 << 20)), ("SET", c, 1))
        case.checks.that("OOM" in str(reply), f"an oversized part: {reply!r:.200}")
        case.expect("keys written", connection.call("EXISTS", a, b, c), 0)
        cluster.ctl("tenants", "update", "default", "--ack", "quorum")
        lab.until("CROSSSLOT", 10, lambda: str(transact(connection, ("GET", a), ("GET", b))).startswith("CROSSSLOT"), 0.1)


def transfer_until(stop: threading.Event, client: Client, seed: int) -> tuple[int, list[str]]:
    """Transfers and audits. Returns the number of transactions, and what was wrong with any of them."""
    rng, count, faults = random.Random(seed), 0, []
    with client.connect() as connection:
        while not stop.is_set():
            source, target = rng.sample(ACCOUNTS, 2)
            amount = rng.randrange(1, 1000)
            moved = transact(connection, ("DECRBY", source, amount), ("INCRBY", target, amount))
            audit = transact(connection, ("MGET", *ACCOUNTS))
            count += 2
            total = sum(int(value or 0) for value in audit[0]) if isinstance(audit, list) else None
            if not isinstance(moved, list) or total != 0:
                faults.append(f"{moved!r}, {audit!r}")
    return count, faults


def transfers_are_isolated_during_a_drain(case: Case) -> None:
    """Twelve clients on three proxies transfer between twelve accounts while a node is drained. None sees an error."""
    with case.cluster(3) as cluster, concurrent.futures.ThreadPoolExecutor(12) as pool:
        stop = threading.Event()
        runs = [pool.submit(transfer_until, stop, Client(cluster.nodes[seed % 3].proxy), seed) for seed in range(12)]
        try:
            time.sleep(3)
            cluster.ctl("cluster", "drain", name_of(cluster.nodes[2]))
            time.sleep(3)
        finally:
            stop.set()
        for run in runs:
            count, faults = run.result()
            case.checks.that(count > 0 and not faults, f"{len(faults)} faults in {count} transactions: {faults[:2]}")


def silent_coordinator_blocks_nobody(case: Case) -> None:
    """Locks end with their connection, or after a second if it stays open. A late commit then executes nothing."""
    with case.cluster(3) as cluster:
        node, client = cluster.nodes[1], cluster.client()
        key = cluster.keys_on(node)[0]
        partition = lab.key_slot(key) * cluster.status()["partition_count"] // lab.SLOTS
        lock = ("PARTITION", "LOCK", 0, 6, partition, 0, 3, "SET", key, "late")
        with Client(node.resp).connect() as coordinator:
            began = time.monotonic()
            case.expect("LOCK", coordinator.call(*lock), "OK")
            case.expect("GET", client.call("GET", key), None)
            case.checks.that(time.monotonic() - began >= 1, "GET did not wait for the lock")
            case.expect("COMMIT", coordinator.call("PARTITION", "COMMIT").split()[0], "TRYAGAIN")
            case.expect("LOCK again", coordinator.call(*lock), "OK")
        case.expect("GET after a disconnect", client.call("GET", key), None)


def transaction_outlasts_a_failover(case: Case) -> None:
    """A transaction that cannot lock a paused node applies nothing there, and runs once after the failover."""
    with case.cluster(3) as cluster, cluster.client().connect() as connection:
        writes = [("INCR", key) for key in one_key_per_node(cluster)]
        case.expect("before", transact(connection, *writes), [1, 1, 1])
        cluster.await_replication()
        with paused(cluster.nodes[2]):
            case.expect("during the pause", transact(connection, *writes), [2, 2, 2])
        cluster.settle()
        case.expect("afterwards", transact(connection, *writes), [3, 3, 3])


def latency(case: Case) -> None:
    """Prints the median time of three SETs in one slot, and on three nodes."""
    with case.cluster(3) as cluster, cluster.client().connect() as connection:
        keys = one_key_per_node(cluster)
        kinds = {f"one slot on {name_of(node)}": [key] * 3 for node, key in zip(cluster.nodes, keys, strict=True)}
        kinds["three nodes"] = keys
        times: dict[str, list[float]] = {kind: [] for kind in kinds}
        for _ in range(5000):
            for kind, names in kinds.items():
                began = time.perf_counter()
                reply = transact(connection, *(("SET", name, 1) for name in names))
                times[kind].append(time.perf_counter() - began)
                if reply != ["OK"] * 3:
                    raise lab.Failed(f"{kind}: {reply!r}")
        *single, across = medians = [statistics.median(samples) for samples in times.values()]
        for kind, median in zip(kinds, medians, strict=True):
            print(f"  {kind}: {median * 1e6:.0f} us")
        print(f"  ratio to the mean of the single-slot medians: {across / statistics.mean(single):.2f}")


CASES = [
    replies_are_those_of_redis,
    watch_covers_every_node,
    rejection_applies_nothing,
    transfers_are_isolated_during_a_drain,
    silent_coordinator_blocks_nobody,
    transaction_outlasts_a_failover,
    latency,
]


if __name__ == "__main__":
    run_cases("cross_slot", CASES, 14501)
