"""arq: plain and deferred jobs, and a job id that can be enqueued only once."""

from typing import Any

import rounds
from arq import create_pool
from arq.connections import RedisSettings

SETTINGS = RedisSettings.from_dsn(rounds.URL)


async def add(_context: dict[str, Any], left: int, right: int) -> int:
    """Adds two numbers."""
    return left + right


class WorkerSettings:
    """What `arq arq_app.WorkerSettings` runs."""

    functions = [add]
    redis_settings = SETTINGS


class Producer:
    """Enqueues jobs through one connection pool."""

    pool: Any = None

    async def job(self, number: int) -> None:
        """Runs one round."""
        if self.pool is None:
            self.pool = await create_pool(SETTINGS)
        jobs = [
            await self.pool.enqueue_job("add", number, 1),
            await self.pool.enqueue_job("add", number, 2, _defer_by=0.1),
            await self.pool.enqueue_job("add", number, 3, _job_id=f"unique:{number}"),
        ]
        rounds.expect("duplicate job", await self.pool.enqueue_job("add", 0, 0, _job_id=f"unique:{number}"), None)
        results = [await one.result(timeout=rounds.JOB_TIMEOUT_S) for one in jobs]
        rounds.expect("results", results, [number + 1, number + 2, number + 3])


if __name__ == "__main__":
    rounds.supervise_worker("arq", "arq_app.WorkerSettings")
    rounds.run_async(Producer().job)
