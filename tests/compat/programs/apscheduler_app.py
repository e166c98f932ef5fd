"""APScheduler's Redis job store, which changes a hash and a sorted set in one transaction."""

import urllib.parse

import rounds
from apscheduler.jobstores.redis import RedisJobStore
from apscheduler.schedulers.background import BackgroundScheduler

address = urllib.parse.urlsplit(rounds.URL)
scheduler = BackgroundScheduler(jobstores={"default": RedisJobStore(host=address.hostname, port=address.port)})
runs: list[str] = []


def record(name: str) -> None:
    """Records that a job has run."""
    runs.append(name)


def job(number: int) -> None:
    """Runs one round."""
    repeated, paused = f"repeated:{number}", f"paused:{number}"
    scheduler.add_job(record, "interval", [paused], hours=1, id=paused).pause()
    scheduler.add_job(record, "interval", [repeated], seconds=0.2, id=repeated)
    rounds.wait_for("two runs of the job", lambda: runs.count(repeated) >= 2)
    scheduler.remove_job(repeated)
    rounds.expect("removed job", scheduler.get_job(repeated), None)
    rounds.expect("next run of the paused job", scheduler.get_job(paused).next_run_time, None)


if __name__ == "__main__":
    scheduler.start()
    rounds.run(job)
