"""The Celery application of test_log_celery.py. As a program, it enqueues as many jobs as its argument says.

Each job appends its number to the file APP_RECORD, so the evidence does not depend on the server. The job APP_HANG_AT
never finishes.
"""

import os
import pathlib
import sys
import threading

from celery import Celery

RECORD = pathlib.Path(os.environ["APP_RECORD"])

app = Celery("celery_queue", broker=os.environ["APP_URL"])
# A new worker takes over the job of a killed one at once, instead of after an hour.
app.conf.update(task_acks_late=True, broker_transport_options={"visibility_timeout": 0.1})


@app.task(name="record")
def record(number: int) -> None:
    """Records that this job has run."""
    if str(number) == os.environ.get("APP_HANG_AT"):
        RECORD.with_suffix(".hanging").touch()
        threading.Event().wait()
    with RECORD.open("a", encoding="ascii") as file:
        file.write(f"{number}\n")


if __name__ == "__main__":
    for job in range(int(sys.argv[1])):
        record.delay(job)
