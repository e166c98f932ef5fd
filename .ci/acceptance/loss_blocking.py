"""Cases of loss.py in which a command is blocked at the proxy while its partition fails over."""

import concurrent.futures
import contextlib
import time

import lab
from loss_lab import TIMEOUT_S, Case, Client


def await_blocked(node: lab.Server, count: int) -> None:
    """Waits until this many commands are blocked on a node."""
    line = b"blocked_clients:%d\r\n" % count
    lab.until(f"{count} blocked clients", 10, lambda: line in Client(node.resp).call("INFO", "clients"))


def add_after_failover(survivors: list[lab.Server], keys: list[str], entry_id: str) -> None:
    """Adds an entry to each stream directly at its new primary, so as to get there before the proxy's retry."""
    pending = set(keys)
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(Client(node.resp).connect()) for node in survivors]

        def add() -> bool:
            for connection in connections:
                batch = sorted(pending)
                replies = connection.pipeline([("XADD", key, entry_id, "field", 1) for key in batch])
                pending.difference_update(key for key, reply in zip(batch, replies, strict=True) if reply == entry_id.encode())
            return not pending

        lab.until("XADD at the new primaries", TIMEOUT_S, add, 0.002)


def xread_resolves_last_id_once(case: Case) -> None:
    """XREAD BLOCK with `$` returns the first entry added after it began, even if that comes before the proxy's retry."""
    with case.cluster(3) as cluster, contextlib.ExitStack() as stack:
        client, primary = cluster.client(), cluster.nodes[2]
        keys = cluster.keys_on(primary)[:40]
        for key in keys:
            case.expect("XADD", client.call("XADD", key, "1-0", "field", 1), b"1-0")
        cluster.await_replication()
        readers = {key: stack.enter_context(client.connect()) for key in keys}
        for key, reader in readers.items():
            reader.send(lab.encode("XREAD", "COUNT", 1, "BLOCK", 60_000, "STREAMS", key, "$"))
        await_blocked(primary, len(keys))

        primary.kill()
        add_after_failover(cluster.nodes[:2], keys, "2-0")
        # A reader that has skipped that entry is blocked again by now, and returns the next one.
        time.sleep(3)
        for key, reader in readers.items():
            case.expect("XADD", client.call("XADD", key, "3-0", "field", 1), b"3-0")
            case.expect("XREAD", reader.reply(), [[key.encode(), [[b"2-0", [b"field", b"1"]]]]])


def blocking_timeout_keeps_counting(case: Case) -> None:
    """A command whose primary is killed halfway through its timeout still returns nil when that timeout ends."""
    timeout_s = 12
    with case.cluster(3) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        client, primary = cluster.client(), cluster.nodes[2]
        key = cluster.keys_on(primary)[0]
        commands: list[tuple[object, ...]] = [
            ("BLPOP", f"{{{key}}}list", timeout_s),
            ("BLMOVE", f"{{{key}}}list", f"{{{key}}}other", "LEFT", "RIGHT", timeout_s),
            ("BZPOPMIN", f"{{{key}}}zset", timeout_s),
            ("XREAD", "BLOCK", 1000 * timeout_s, "STREAMS", f"{{{key}}}stream", "$"),
        ]

        def timed_call(command: tuple[object, ...]) -> tuple[object, float]:
            began = time.monotonic()
            return client.call(*command), time.monotonic() - began

        results = pool.map(timed_call, commands)
        await_blocked(primary, len(commands))
        time.sleep(timeout_s / 2)
        primary.kill()

        # A timeout that started again would end more than half a timeout late.
        for command, (reply, took_s) in zip(commands, results, strict=True):
            case.expect(str(command[0]), reply, None)
            is_on_time = timeout_s - 0.1 <= took_s <= timeout_s + 3
            case.checks.that(is_on_time, f"{command[0]} with a timeout of {timeout_s} s returned after {took_s:.1f} s")


CASES = [xread_resolves_last_id_once, blocking_timeout_keeps_counting]
