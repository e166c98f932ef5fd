"""Cases of loss.py in which every process stays alive: paused nodes and long commands."""

import heapq
import os
import time
from unittest import mock

import lab
from loss_lab import Case, Cluster, Dataset, Json, check_list, partition_of, paused, unsorted_elements


def incarnations(status: Json) -> list[int]:
    """Each node's incarnation, which grows when it is declared dead and returns."""
    return [member["incarnation"] for member in status["nodes"]]


def staggered_pauses_keep_keys(case: Case) -> None:
    """Under quorum, two nodes lose their leases one after the other, faster than a full sync could finish."""
    with case.cluster(3, "--ack", "quorum") as cluster:
        dataset = cluster.fill(Dataset(value_bytes=1000))
        # The low rate makes a full sync as slow as that of a much larger dataset.
        cluster.ctl("config", "set", "copy-rate", "2mb")
        for node in cluster.nodes[1:]:
            with paused(node):
                time.sleep(2.5)
            time.sleep(2)
        dataset.check(case.checks, cluster.client(), "after the pauses")
        case.expect("partitions lost", cluster.status()["partitions_lost"], 0)
        case.expect("running nodes", sum(node.alive() for node in cluster.nodes), 3)


def long_read_keeps_keys(case: Case) -> None:
    """SORT_RO of two million elements gets its reply through the proxy, and no node is declared dead for it."""
    elements = unsorted_elements(2_000_000)
    smallest = heapq.nsmallest(10, elements)
    # With more worker threads, a spare one could renew the lease by luck.
    with mock.patch.dict(os.environ, TOKIO_WORKER_THREADS="2"), case.cluster(3) as cluster:
        client = cluster.client()
        dataset = cluster.fill(Dataset())
        client.push_all("big", elements, batch=50_000)
        cluster.await_replication()
        before = cluster.status()

        for attempt in range(1, 6):
            case.expect(f"SORT_RO {attempt}", client.call("SORT_RO", "big", "ALPHA", "LIMIT", 0, 10), smallest)

        cluster.settle()
        case.expect("incarnations", incarnations(cluster.status()), incarnations(before))
        check_list(case.checks, client, "big", elements)
        dataset.check(case.checks, client, "after SORT_RO")


def long_stream_read_gets_its_reply(case: Case) -> None:
    """XREAD and XREADGROUP of two million entries get their replies through the proxy, with and without BLOCK."""
    count = 2_000_000
    with case.cluster(3) as cluster:
        key, client = cluster.keys_on(cluster.nodes[1])[0], cluster.client()
        for _ in range(20):
            client.call("EVAL", "for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'f', i) end", 1, key, count // 20)
        case.expect("XGROUP CREATE", client.call("XGROUP", "CREATE", key, "group", 0), "OK")
        reads = [
            ("XREAD", "STREAMS", key, 0),
            ("XREAD", "BLOCK", 100, "STREAMS", key, 0),
            ("XREADGROUP", "GROUP", "group", "worker", "BLOCK", 100, "NOACK", "STREAMS", key, ">"),
        ]
        for read in reads:
            reply = client.call(*read)
            case.expect(f"entries of {read}", len(reply[0][1]) if isinstance(reply, list) else reply, count)


def check_busy_timeout(case: Case, cluster: Cluster, key: str, command: tuple[object, ...], timeout_s: int) -> None:
    """Sends a command that occupies the partition of `key` for too long. The partition must fail over, exactly once."""
    client = cluster.client()
    dataset = cluster.fill(Dataset(count=20_000))
    client.retry("SET", key, "committed")
    cluster.ctl("config", "set", "busy-timeout", f"{timeout_s}s")
    before = cluster.status()
    primary = partition_of(before, key)["primary"]

    with client.connect() as connection:
        began = time.monotonic()
        connection.send(lab.encode(*command))
        # A script is aborted after 30 s, which would free the partition without a failover.
        lab.until("the failover", 20, lambda: partition_of(cluster.status(), key)["primary"] not in (primary, None), 0.05)
        took_s = time.monotonic() - began
        case.checks.that(took_s >= timeout_s, f"the partition failed over after only {took_s:.1f} s")
        case.expect("the key after the failover", client.retry("GET", key), b"committed")
        reply = connection.reply()
        case.checks.that(isinstance(reply, lab.RespError), f"{command[0]}: {reply!r:.100}, expected an error")

    # If the proxy had replayed the command, the new primary would have exceeded the timeout too.
    logs = "".join(node.log.read_text(encoding="utf-8") for node in cluster.nodes)
    case.expect("log lines about the timeout", logs.count("exceeded busy-timeout"), 1)
    after = cluster.status()
    case.expect("incarnations", incarnations(after), incarnations(before))
    case.expect("partitions lost", after["partitions_lost"], 0)
    dataset.check(case.checks, client, "after the failover")


def busy_timeout_fails_command_over(case: Case) -> None:
    """A partition that one command occupies beyond `busy-timeout` moves to its replica, with its keys."""
    with case.cluster(3, "--ack", "quorum") as cluster:
        key = cluster.keys_on(cluster.nodes[2])[0]
        big = f"{{{key}}}big"
        # The common prefix slows every comparison down, so that the sort takes seconds on a fast machine too.
        elements = [element.rjust(100, b".") for element in unsorted_elements(2_000_000)]
        cluster.client().push_all(big, elements, batch=50_000)
        check_busy_timeout(case, cluster, key, ("SORT_RO", big, "ALPHA", "LIMIT", 0, 10), timeout_s=1)
        check_list(case.checks, cluster.client(), big, elements)


def busy_timeout_fails_script_over(case: Case) -> None:
    """The same for an endless script, whose unfinished writes are discarded."""
    with case.cluster(3, "--ack", "quorum") as cluster:
        key = cluster.keys_on(cluster.nodes[2])[0]
        script = "redis.call('SET', KEYS[1], 'unfinished') while true do end"
        check_busy_timeout(case, cluster, key, ("EVAL", script, 1, key), timeout_s=3)


CASES = [
    staggered_pauses_keep_keys,
    long_read_keeps_keys,
    long_stream_read_gets_its_reply,
    busy_timeout_fails_command_over,
    busy_timeout_fails_script_over,
]
