"""`predis ctl backup schedule`: when it backs up, what it removes, and what it reports."""

import json
import time
from urllib.request import urlopen

from harness import assert_stays, fill, missing_keys, wait_until
from harness.nodes import Process, address

from .conftest import SMALL_KEYS, start_node
from .stores import BUCKET, Relay, Store


class Schedule(Process):
    def __init__(self, lab, node, store, *flags, name="schedule"):
        self.port = lab.port()
        words = ["ctl", "--addr", address(node.grpc_port), "backup", "schedule", "--to", store.url]
        super().__init__(lab, name, [*words, "--metrics", address(self.port), *flags])
        self.launcher = ["env", "-i", *(f"{variable}={value}" for variable, value in store.environment().items())]

    def page(self, path):
        with urlopen(f"http://{address(self.port)}{path}") as response:
            return response.read().decode()

    def is_ready(self):
        return self.page("/healthz") == "ok\n"

    def metric(self, name):
        return next(
            float(line.split()[-1]) for line in self.page("/metrics").splitlines() if line.startswith(f"predis_backup_{name}")
        )

    def last_success(self):
        return self.metric("last_success_timestamp_seconds")


def listed(store, node, state="complete"):
    backups = json.loads(store.ctl(node, "backup", "list", store.url, "--json"))["backups"]
    return [backup["name"] for backup in backups if backup["state"] == state]


def test_a_restart_neither_repeats_nor_skips_a_backup(lab, source, s3, prefix):
    store = s3.store(prefix)
    schedule = Schedule(lab, source, store).start()
    first = wait_until(schedule.last_success, "the first backup is complete")
    assert (schedule.metric("build_info"), schedule.metric("interval_seconds")) == (1, 86400)
    schedule.stop()
    schedule.start()
    assert wait_until(schedule.last_success, "the store has been read") == first
    assert_stays(lambda: len(listed(store, source)) == 1, "there is one backup", 2)
    assert schedule.metric("failures_total") == 0
    schedule.stop()

    schedule.start("--every", "2s")
    wait_until(lambda: schedule.last_success() > first, "the overdue backup is complete")


def test_only_its_own_old_backups_are_removed(lab, source, s3, prefix):
    store = s3.store(prefix)
    store.ctl(source, "backup", "create", "--to", f"{store.url}/by-hand")
    s3.client.put_object(Bucket=BUCKET, Key=f"{prefix}/20200101T000000Z-00000000/partition-00000.pbk", Body=b"theirs")
    foreign = set(s3.keys(prefix))
    schedule = Schedule(lab, source, store, "--every", "1s", "--keep", "2").start()
    wait_until(lambda: schedule.log().count("removed the old backup") >= 2, "backups have been pruned")
    schedule.stop()
    assert len(listed(store, source)) in (2, 3)
    assert foreign <= set(s3.keys(prefix))


def test_a_killed_upload_displaces_nothing_and_is_cleaned_up(lab, source, s3, prefix):
    relay = Relay(lab, s3.port)
    store = s3.store(prefix)
    schedule = Schedule(lab, source, s3.store(prefix, relay.port), "--keep", "1").start()
    first = wait_until(schedule.last_success, "the first backup is complete")
    [complete] = listed(store, source)
    schedule.stop()
    relay.stall_after(10 << 20)
    schedule.start("--every", "1s")
    relay.wait_stalled()
    schedule.kill()
    [unfinished] = listed(store, source, "unfinished")
    assert s3.uploads(prefix)
    assert json.loads(store.ctl(source, "backup", "verify", store.url, "--json"))["directory"] == f"{store.url}/{complete}"

    relay.restore()
    schedule.start("--every", "20s")
    wait_until(lambda: schedule.last_success() > first, "the lease has expired, and a new backup is complete")
    schedule.wait_logged(f"removed the old backup {complete}")
    assert s3.keys(f"{prefix}/{unfinished}") == s3.uploads(prefix) == []
    assert schedule.metric("failures_total") == 0


def test_a_backup_from_the_future_is_ignored_and_a_damaged_newest_one_is_reported(lab, source, s3, prefix):
    store = s3.store(prefix)
    schedule = Schedule(lab, source, store).start()
    first = wait_until(schedule.last_success, "the first backup is complete")
    schedule.stop()
    [oldest] = listed(store, source)
    for key in s3.keys(prefix):
        s3.client.copy({"Bucket": BUCKET, "Key": key}, BUCKET, key.replace(oldest, f"2999{oldest[4:]}"))
    schedule.start("--every", "8s")
    wait_until(lambda: schedule.last_success() > first, "a second backup is complete")
    assert_stays(lambda: schedule.log().count("backed up to") <= 2, "no further backup is due", 2)
    schedule.stop()
    _, newest, _ = listed(store, source)
    assert json.loads(store.ctl(source, "backup", "verify", store.url, "--json"))["directory"] == f"{store.url}/{newest}"
    s3.client.delete_object(Bucket=BUCKET, Key=f"{prefix}/{newest}/partition-00000.pbk")
    assert f"the newer backup {newest} cannot be used" in store.ctl(source, "backup", "verify", store.url, status=1)


def test_failures_are_counted_and_retried(lab, source, s3, prefix):
    store = s3.store(prefix)
    source.stop()
    schedule = Schedule(lab, source, store).start()
    wait_until(lambda: schedule.metric("failures_total") >= 1, "a failure is counted")
    assert schedule.last_success() == 0
    source.start()
    first = wait_until(schedule.last_success, "a backup is complete")
    source.stop()
    schedule.stop()
    assert wait_until(schedule.start().last_success, "the store has been read without the cluster") == first


def test_two_instances_take_turns(lab, source, s3, prefix):
    store = s3.store(prefix)
    pair = [Schedule(lab, source, store, name=name).spawn() for name in ("one", "two")]
    wait_until(lambda: all(schedule.last_success() for schedule in pair), "both know of a backup")
    assert_stays(lambda: len(listed(store, source)) == 1, "there is one backup", 3)
    assert [schedule.metric("failures_total") for schedule in pair] == [0, 0]


def test_a_rotated_token_is_followed(lab):
    node = start_node(lab)
    node.create_user("old", "--role", "admin")
    token = lab.directory / f"{node.name}-old.token"
    store = Store(str(lab.directory / "missing/parent"), {})
    schedule = Schedule(lab, node, store, "--every", "1s", "--token-file", token).start()
    wait_until(schedule.last_success, "a backup is complete")
    node.ctl("users", "update", "old", "--disable")
    wait_until(lambda: schedule.metric("failures_total") >= 1, "the old token is rejected")
    rotated_at = time.time()
    token.write_text(node.create_user("new", "--role", "admin")["password"])
    wait_until(lambda: schedule.last_success() > rotated_at, "a backup is made with the new token")


def test_a_replacement_cluster_keeps_and_restores_the_lost_ones_backups(lab, s3, prefix):
    store = s3.store(prefix)
    lost = start_node(lab)
    fill(lost.client, SMALL_KEYS)
    schedule = Schedule(lab, lost, store, name="before").start()
    wait_until(schedule.last_success, "the backup is complete")
    schedule.stop()
    lost.kill()

    replacement = start_node(lab)
    schedule = Schedule(lab, replacement, store, "--every", "1s", "--keep", "1").start()
    schedule.wait_logged("removed the old backup").stop()
    store.ctl(replacement, "backup", "restore", "--from", store.url, "--other-cluster")
    assert missing_keys(replacement.client, SMALL_KEYS) == 0
