"""A real job queue survives crashes of its server."""

import os
import sys
from pathlib import Path

import pytest

from harness import wait_until

from . import logs

JOBS = 10_000
WORKER = [sys.executable, "-m", "celery", "-A", "celery_queue", "worker", "--pool", "solo", "--without-mingle"]


@pytest.mark.slow
def test_every_job_runs_after_crashes_with_a_full_queue_and_within_a_job(lab):
    node = logs.logging_standalone(lab, "--auto-aof-rewrite-min-size", "1mb")
    record = lab.directory / "finished"
    environment = os.environ | {
        "APP_URL": f"redis://127.0.0.1:{node.port}",
        "APP_RECORD": str(record),
        "PYTHONPATH": str(Path(__file__).parent),
    }
    assert lab.spawn("producer", sys.executable, "-m", "celery_queue", JOBS, env=environment).wait() == 0
    logs.sync_log(node)
    node.kill()
    assert node.start().client.llen("celery") == JOBS

    # Celery loses a job if it dies between popping and recording it, also with Redis. So it is killed within a job.
    worker = lab.spawn("worker", *WORKER, env=environment | {"APP_HANG_AT": str(JOBS // 2)})
    wait_until(record.with_suffix(".hanging").exists, "the worker is half done", timeout=300)
    logs.sync_log(node)
    node.kill()
    worker.kill()

    node.start()
    lab.spawn("worker", *WORKER, env=environment)
    wait_until(lambda: set(map(int, record.read_text().split())) == set(range(JOBS)), "every job has run", timeout=300)
