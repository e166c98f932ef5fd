"""Enqueues Celery jobs at a steady rate. Like a web application, it does not wait for their results."""

import os
import time

import journal
import rounds
from celery_app import app


@app.task(name="complete")
def complete(item: str) -> None:
    journal.record("completed", item)


def enqueue(number: int) -> None:
    item = f"{rounds.INSTANCE}-{number}"
    complete.apply_async([item], task_id=item)
    journal.record("acknowledged", item)
    time.sleep(journal.INTERVAL_S)


if __name__ == "__main__":
    os.chdir(os.path.dirname(__file__))
    rounds.supervise_worker("celery", "-A", "celery_jobs", "worker")
    rounds.run(enqueue)
