"""python-redis-lock: threads take turns at one lock, and lose no update of a counter."""

from concurrent.futures import ThreadPoolExecutor

import redis_lock
import rounds
from redis import Redis

THREADS = 3

connection = Redis.from_url(rounds.URL)


def increment(key: str) -> None:
    """Increments a counter with two commands, which is only safe under the lock."""
    with redis_lock.Lock(connection, "counters"):
        connection.set(key, int(connection.get(key) or 0) + 1)


def job(number: int) -> None:
    """Runs one round."""
    key = f"counter:{rounds.INSTANCE}:{number}"
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(increment, [key] * THREADS))
    rounds.expect("counter", int(connection.get(key)), THREADS)


if __name__ == "__main__":
    rounds.run(job)
