"""Celery with Redis as its broker and result backend: a task, a chain and a chord."""

import rounds
from celery import Celery, chord

URL = ";".join(f"sentinel://{host}:{port}" for host, port in rounds.SENTINELS) or rounds.URL

app = Celery("celery_app", broker=URL, backend=URL)
if rounds.SENTINELS:
    app.conf.broker_transport_options = {"master_name": "mymaster"}
    app.conf.result_backend_transport_options = {"master_name": "mymaster"}


@app.task
def add(left: int, right: int) -> int:
    """Adds two numbers."""
    return left + right


@app.task
def total(numbers: list[int]) -> int:
    """Adds the results of a chord's header."""
    return sum(numbers)


def job(number: int) -> None:
    """Runs one round."""
    timeout_s = rounds.JOB_TIMEOUT_S
    rounds.expect("task", add.delay(number, 4).get(timeout_s), number + 4)
    rounds.expect("chain", (add.s(number, 1) | add.s(2))().get(timeout_s), number + 3)
    header = [add.s(number, index) for index in range(10)]
    rounds.expect("chord", chord(header)(total.s()).get(timeout_s), 10 * number + 45)


def batch(number: int) -> None:
    """Runs one round of plain tasks."""
    results = [add.delay(number, 0) for _ in range(rounds.BATCH)]
    rounds.expect("results", {result.get(rounds.JOB_TIMEOUT_S) for result in results}, {number})


if __name__ == "__main__":
    rounds.supervise_worker("celery", "-A", "celery_app", "worker")
    rounds.run(batch if rounds.BATCH else job)
