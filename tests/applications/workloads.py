"""Runs the programs in programs/, and counts what they saw. To add one, describe it in APPLICATIONS.

A program follows the protocol of compat/running.py, and handles one new item in each round: a job, or a key. It prints
`acknowledged ITEM TIME` when the server has accepted the item, and `completed ITEM TIME` when the job has run or the key has been
read back. So the evidence does not depend on the server.
"""

import json
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from compat.running import PROGRAMS, Program
from harness.nodes import kill_group

SOURCES = Path(__file__).parent / "programs"
PROGRESS_ITEMS = 20

# Celery's default queue. It is also BullMQ's hash tag, so that one node of a sharded cluster is the primary of both queues.
QUEUE_KEY = "celery"
BULLMQ_QUEUE = f"{{{QUEUE_KEY}}}"

# The errors that a program reports, and those that a Celery worker logs.
ERROR = re.compile(
    r"^(?:round error: |round wrong: |error event: |\[.*: (?:ERROR|CRITICAL)/\S+\] |.*(?=Connection to broker lost))(.*)",
    re.MULTILINE,
)
# Celery logs only the class of the error that ends a worker. Its text follows the last of the chained tracebacks.
FATAL = "Unrecoverable error: "
TRACEBACK = r"Traceback.*\n(?: .*\n)+"
FATAL_PREAMBLE = re.compile(rf"{FATAL}.*\n(?:{TRACEBACK}.*\n\n(?:During handling|The above).*\n\n)*{TRACEBACK}")


def reserved_celery_jobs(client):
    return {json.loads(entry)[0]["headers"]["id"] for entry in client.hvals("unacked")}


def reserved_bullmq_jobs(client):
    prefix = f"bull:{BULLMQ_QUEUE}"
    return {client.hget(f"{prefix}:{job_id}", "name") for job_id in client.lrange(f"{prefix}:active", 0, -1)}


@dataclass(frozen=True)
class Application:
    # The entry of compat's PROGRAMS whose interpreter and packages it uses.
    library: str
    source: str
    arguments: tuple = ()
    # Returns the jobs that the server has handed to a worker. An application without it has keys as its items.
    reserved_jobs: Callable | None = None


APPLICATIONS = {
    "celery": Application("celery", "celery_jobs.py", reserved_jobs=reserved_celery_jobs),
    "bullmq": Application("bullmq", "bullmq_jobs.js", (BULLMQ_QUEUE,), reserved_jobs=reserved_bullmq_jobs),
    "cache": Application("django", "django_requests.py", ("cache",)),
    "sessions": Application("django", "django_requests.py", ("sessions",)),
}

# Queues whose keys have no hash tag, so that their scripts and transactions span nodes.
UNTAGGED_QUEUES = {
    "bullmq_flows": Application("bullmq", "bullmq_flows.js"),
    "celery": APPLICATIONS["celery"],
    "rq": Application("rq", "rq_jobs.py"),
    "sidekiq": Application("sidekiq", "sidekiq_jobs.rb"),
}


def absent_keys(client, keys):
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.exists(key)
    return {key for key, exists in zip(keys, pipeline.execute(), strict=True) if not exists}


class Workload(Program):
    """One running application."""

    def __init__(self, lab, name):
        self.application = (APPLICATIONS | UNTAGGED_QUEUES)[name]
        interpreter, packages, *_ = PROGRAMS[self.application.library]
        self.lab = lab
        self.name = name
        self.command = [*interpreter(packages), SOURCES / self.application.source, *self.application.arguments]
        self.exits = 0
        self.hangs = 0

    def restart(self, server, sentinel_ports):
        """Replaces a program that has exited or hangs, as a liveness probe would."""
        if self.process.poll() is None:
            self.hangs += 1
        else:
            self.exits += 1
        kill_group(self.process)
        self.spawn(server, sentinel_ports)

    def records(self, state):
        return [(item, float(at)) for item, at in re.findall(rf"^{state} (\S+) ([\d.]+)\n", self.log(), re.MULTILINE)]

    def acknowledged_before(self, moment):
        return {item for item, at in self.records("acknowledged") if at < moment}

    def completions(self):
        return Counter(item for item, _ in self.records("completed"))

    def has_progressed_since(self, moment):
        """The queues are FIFO, so this also means that no earlier job is still waiting in one."""
        return len(self.completions().keys() - self.acknowledged_before(moment)) >= PROGRESS_ITEMS

    def keys_written_before(self, moment):
        return set() if self.application.reserved_jobs else self.acknowledged_before(moment)

    def errors(self):
        texts = ERROR.findall(FATAL_PREAMBLE.sub(FATAL, self.log()))
        # redis-py appends a long description of each Sentinel's client.
        return Counter(text.partition(" : <redis.")[0] for text in texts)

    def longest_delay_s(self, since):
        """Returns the longest time in which no item was completed."""
        times = sorted(at for _, at in self.records("completed") if at > since)
        return max(later - earlier for earlier, later in pairwise([since, *times]))

    def counts(self, client, old_keys, until):
        """Counts everything that has gone wrong, except the loss of `old_keys`."""
        # A worker that has given up counts even if it gets stuck in its shutdown.
        worker_exits = max(self.worker_restarts(), self.log().count(FATAL))
        counts = Counter(errors=self.errors().total(), exits=self.exits + worker_exits, hangs=self.hangs)
        if self.application.reserved_jobs:
            reserved = self.application.reserved_jobs(client)
            completions = self.completions()
            missing = self.acknowledged_before(until) - completions.keys()
            counts["lost_jobs"] = len(missing - reserved)
            # These would run after the test: BullMQ requeues them within a minute, and Celery after an hour.
            counts["stalled_jobs"] = len(missing & reserved)
            counts["repeated_jobs"] = completions.total() - len(completions)
        else:
            counts["lost_recent_keys"] = len(absent_keys(client, self.keys_written_before(until) - old_keys))
        return counts
