"""RQ: jobs on two queues, a job that depends on another, and a job that fails."""

import rounds
from redis import Redis
from rq import Queue
from rq.registry import ReadyJobRegistry

connection = Redis.from_url(rounds.URL)
default = Queue(connection=connection)
high = Queue("high", connection=connection)


def job(number: int) -> None:
    """Runs one round."""
    first = default.enqueue("operator.add", number, 1)
    urgent = high.enqueue("operator.add", number, 2)
    dependent = default.enqueue("operator.add", number, 3, depends_on=first)
    failing = default.enqueue("operator.truediv", number, 0)
    jobs = [first, urgent, dependent]

    def have_ended() -> bool:
        # If two workers release dependent jobs at once, RQ leaves one of them to its periodic maintenance, also on Redis.
        ReadyJobRegistry(queue=default).cleanup()
        return all(one.is_finished for one in jobs) and failing.is_failed

    rounds.wait_for("the jobs", have_ended)
    rounds.expect("results", [one.return_value() for one in jobs], [number + 1, number + 2, number + 3])
    rounds.wait_for("the registry of failed jobs", lambda: failing.id in default.failed_job_registry)


def batch(number: int) -> None:
    """Runs one round of plain jobs."""
    jobs = [default.enqueue("operator.add", number, 0) for _ in range(rounds.BATCH)]
    rounds.wait_for("the jobs", lambda: all(one.is_finished for one in reversed(jobs)))


if __name__ == "__main__":
    rounds.supervise_worker("rq.cli", "worker", "--url", rounds.URL, "high", "default")
    rounds.run(batch if rounds.BATCH else job)
