"""The Celery application of jobs.py and of its worker."""

import os

from celery import Celery

app = Celery("celery_tasks", broker=os.environ["APP_URL"], backend=os.environ["APP_URL"])


@app.task
def double(number: int) -> int:
    """A job."""
    return 2 * number


@app.task
def total(numbers: list[int]) -> int:
    """The end of a chord."""
    return sum(numbers)
