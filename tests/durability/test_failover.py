"""What the clients of the proxy endpoint see when a primary is killed."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wait_until
from lab import Resp, encode

from .datasets import Strings, assert_kept


@pytest.mark.quick
def test_replicas_take_over_with_every_acknowledged_write(lab):
    # With the default timeouts, a debug build on a busy machine keeps losing its Raft majority.
    flags = ["--round-trip-ms", 300, "--ack", "quorum", "--replication-factor", 3, "--partitions", 16]
    victim, survivor, _ = cluster = lab.cluster(bootstrap_flags=flags)
    before = Strings(1000, "before").write(victim.client)
    wait_until(lambda: cluster.activate().keys_on(victim), "the victim is a primary")
    victim.kill()
    assert_kept(survivor.client, before)
    after = Strings(1000, "after").write(survivor.client)

    victim.start()
    cluster.activate().settle()
    assert_kept(victim.client, before, after)
    assert cluster.status()["partitions_lost"] == 0


def wait_for_blocked_clients(node, count):
    client = node.connect(port=node.cluster_port)
    wait_until(lambda: client.info("clients")["blocked_clients"] == count, f"{count} clients are blocked")


def add_at_new_primaries(survivors, keys, entry_id):
    """Bypasses the proxy, so as to get there before its retry."""
    clients = [node.connect(port=node.cluster_port) for node in survivors]
    pending = set(keys)

    def add_pending():
        for client in clients:
            batch = list(pending)
            pipeline = client.pipeline(transaction=False)
            for key in batch:
                pipeline.xadd(key, {"field": 1}, entry_id)
            replies = pipeline.execute(raise_on_error=False)
            pending.difference_update(key for key, reply in zip(batch, replies, strict=True) if reply == entry_id)
        return not pending

    wait_until(add_pending, "the new primaries have the entries", interval=0.002)


def test_a_blocked_xread_gets_an_entry_that_is_added_before_the_proxy_retries(lab, cluster):
    node, _, primary = cluster
    keys = cluster.keys_on(primary)[:40]
    for key in keys:
        node.client.xadd(key, {"field": 1}, "1-0")
    cluster.wait_replicated()
    readers = {key: lab.cleanup.enter_context(Resp(node.port, 90)) for key in keys}
    for key, reader in readers.items():
        reader.send(encode("XREAD", "COUNT", 1, "BLOCK", 60_000, "STREAMS", key, "$"))
    wait_for_blocked_clients(primary, len(keys))

    primary.kill()
    add_at_new_primaries(cluster[:2], keys, "2-0")
    for key, reader in readers.items():
        assert reader.reply() == [[key.encode(), [[b"2-0", [b"field", b"1"]]]]]
        assert node.client.xadd(key, {"field": 1}, "3-0") == "3-0"


def test_the_timeout_of_a_blocked_command_does_not_start_again(cluster):
    node, _, primary = cluster
    tag = f"{{{cluster.keys_on(primary)[0]}}}"
    timeout_s = 12
    commands = [
        ["BLPOP", f"{tag}list", timeout_s],
        ["BLMOVE", f"{tag}list", f"{tag}other", "LEFT", "RIGHT", timeout_s],
        ["BZPOPMIN", f"{tag}zset", timeout_s],
        ["XREAD", "BLOCK", 1000 * timeout_s, "STREAMS", f"{tag}stream", "$"],
    ]

    def block(command):
        with Resp(node.port, 90) as connection:
            assert connection.call(*command) is None
        return time.monotonic()

    with ThreadPoolExecutor(len(commands)) as pool:
        began_at = time.monotonic()
        ends = pool.map(block, commands)
        wait_for_blocked_clients(primary, len(commands))
        time.sleep(timeout_s / 2)
        killed_at = time.monotonic()
        primary.kill()
        for ended_at in ends:
            assert began_at + timeout_s - 0.1 <= ended_at < killed_at + timeout_s
