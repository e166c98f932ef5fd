"""Enqueues RQ jobs on two queues at a steady rate."""

import os
import time

import journal
import rounds
from redis import Redis
from rq import Queue

QUEUES = [Queue(name, connection=Redis.from_url(rounds.URL)) for name in ("high", "default")]
MAX_BACKLOG = 50


def enqueue(number: int) -> None:
    if sum(map(len, QUEUES)) < MAX_BACKLOG:
        item = f"{rounds.INSTANCE}-{number}"
        QUEUES[number % 2].enqueue("journal.record", "completed", item)
        journal.record("acknowledged", item)
    time.sleep(journal.INTERVAL_S)


if __name__ == "__main__":
    os.chdir(os.path.dirname(__file__))
    for _ in range(2):
        rounds.supervise_worker("rq.cli", "worker", "--quiet", "--url", rounds.URL, "high", "default")
    rounds.run(enqueue)
