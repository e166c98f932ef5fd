"""Torn and damaged logs, and `predis append-log`."""

import json
import os
import re

from harness import wait_until

from . import logs
from .datasets import Strings, assert_kept, retry

DAMAGED = "the append-only log is damaged"

# Searching for this value finds its record, so the tests need not know the format.
MARKER = "the value whose record gets damaged"
BEFORE = Strings(4000, "before")
AFTER = Strings(4000, "after")


def find_marker(node):
    """Returns the segment that has MARKER and an offset within it, or None."""
    for segment in reversed(logs.segments(node.data_dir)):
        if (offset := segment.read_bytes().find(MARKER.encode())) >= 0:
            return segment, offset + len(MARKER) // 2
    return None


def kill_and_damage(node, key):
    """Writes BEFORE, a key and AFTER. Then kills the node, and flips one bit in its record of that key."""
    BEFORE.write(node.client)
    node.client.set(key, MARKER)
    AFTER.write(node.client)
    node.kill()
    segment, offset = find_marker(node)
    content = bytearray(segment.read_bytes())
    content[offset] ^= 1
    segment.write_bytes(content)
    return segment, offset


def append_log(node, *words, status=0):
    result = node.run("append-log", *words)
    assert result.returncode == status, result
    return result.stdout


def assert_names_position(output, segment, offset):
    named = re.findall(rf"{re.escape(segment.name)}, offset (\d+)", output)
    assert any(0 <= offset - int(start) < 4096 for start in named), output


def test_a_torn_transaction_is_dropped_whole_and_the_log_stays_usable(lab):
    node = logs.logging_standalone(lab, "--appendfsync", "no")
    BEFORE.write(node.client)
    logs.sync_log(node)
    node.client.pipeline().set("first", "value").set("second", MARKER).execute()
    segment, offset = wait_until(lambda: find_marker(node), "the transaction is written")
    node.kill()
    os.truncate(segment, offset)
    append_log(node, "check", node.directory)

    node.start().wait_logged("cutting a torn write off the end of the append-only log")
    assert node.client.exists("first", "second") == 0
    AFTER.write(node.client)
    logs.sync_log(node)
    node.kill()
    assert_kept(node.start().client, BEFORE, AFTER)


def test_a_node_without_replicas_does_not_start_until_its_log_is_repaired(lab):
    (node,) = logs.logging_cluster(lab, "always", size=1)
    segment, offset = kill_and_damage(node, "damaged")
    content = segment.read_bytes()
    assert node.spawn().wait_exit() > 0
    assert DAMAGED in node.log()
    assert_names_position(node.log(), segment, offset)
    for directory in [node.data_dir, segment.parent]:
        assert_names_position(append_log(node, "check", directory, status=1), segment, offset)
    assert segment.name in str(json.loads(append_log(node, "check", node.data_dir, "--json", status=1)))
    assert node.run("append-log", "repair", node.data_dir).returncode != 0
    assert segment.read_bytes() == content

    append_log(node, "repair", node.data_dir, "--yes")
    append_log(node, "check", node.data_dir)
    assert_kept(node.start().client, BEFORE)
    assert node.client.dbsize() == BEFORE.count
    assert node.status()["partitions_lost"] > 0


def test_a_repair_can_skip_only_the_damaged_write(lab):
    (node,) = logs.logging_cluster(lab, "always", size=1)
    kill_and_damage(node, "damaged")
    append_log(node, "repair", node.data_dir, "--yes", "--skip-damaged")
    append_log(node, "check", node.data_dir)
    assert_kept(node.start().client, BEFORE, AFTER)
    assert node.client.get("damaged") is None


def test_a_member_resyncs_and_has_a_sound_log_afterwards(lab):
    first, _, node = cluster = logs.logging_cluster(lab, "always")
    key = cluster.keys_on(node)[0]
    segment, offset = kill_and_damage(node, key)
    for _ in range(2):
        logs.recover(cluster)
        assert_kept(first.client, BEFORE, AFTER)
        assert retry(first.client.get, key) == MARKER
        assert cluster.status()["partitions_lost"] == 0
        cluster.crash()
        append_log(node, "check", node.data_dir)
    assert DAMAGED in node.log()
    assert_names_position(node.log(), segment, offset)
