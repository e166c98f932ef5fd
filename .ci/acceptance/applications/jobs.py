"""Python's applications for applications.py: `jobs.py NAME` plays rounds on APP_URL until it is killed."""

import concurrent.futures
import itertools
import os
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import redis

URL, IS_CLUSTER = os.environ["APP_URL"], os.environ["APP_WAY"] == "cluster"
LIMIT_S = 30
# Takes the number of the round.
Round = Callable[[int], None]


class Wrong(Exception):
    """What no kill excuses."""


def expect(what: str, got: Any, wanted: Any) -> None:
    """They are equal."""
    if got != wanted:
        raise Wrong(f"{what}: {got!r}, not {wanted!r}")


def soon(holds: Callable[[], Any]) -> bool:
    """Whether it holds within the limit."""
    end = time.monotonic() + LIMIT_S
    while not holds():
        if time.monotonic() > end:
            return False
        time.sleep(0.05)
    return True


def await_jobs(jobs: list[Any], is_done: Callable[[Any], bool]) -> None:
    """Jobs in a worker's hands at the kill are given out again only much later; those in the queue must be done."""
    if not soon(lambda: all(map(is_done, jobs))):
        missing = sum(not is_done(job) for job in jobs)
        raise (Wrong if missing > 3 else TimeoutError)(f"{missing} of {len(jobs)} jobs are not done")


def connect(**options: Any) -> Any:
    """A client for the way."""
    return (redis.RedisCluster if IS_CLUSTER else redis.Redis).from_url(URL, **options)


def celery() -> Round:
    """Tasks, a chain, a chord, a delay and remote control."""
    from celery import chord
    from celery_tasks import app, double, total

    subprocess.Popen(
        [sys.executable, "-m", "celery", "-A", "celery_tasks", "worker", "--concurrency=1", "--prefetch-multiplier=1"]
    )

    def play(number: int) -> None:
        jobs = [double.delay(number + at) for at in range(10)]
        await_jobs(jobs, lambda job: job.ready())
        expect("results", [job.get(LIMIT_S) for job in jobs], [2 * (number + at) for at in range(10)])
        expect("chain", (double.s(number) | double.s())().get(LIMIT_S), 4 * number)
        expect("chord", chord(double.s(at) for at in range(4))(total.s()).get(LIMIT_S), 12)
        expect("delayed", double.apply_async([4], countdown=0.05).get(LIMIT_S), 8)
        if not app.control.ping(timeout=10, limit=1):
            raise TimeoutError("the worker does not answer")

    return play


def rq() -> Round:
    """Jobs, one that depends on another, and one that fails."""
    from rq import Queue

    # A worker ends at most errors of its connection, and counts on being started again.
    again = 'while :; do "$0" -m rq.cli worker --quiet --url "$APP_URL"; echo "round error: the worker ended"; done'
    subprocess.Popen(["sh", "-c", again, sys.executable])
    queue = Queue(connection=connect())

    def play(number: int) -> None:
        jobs = [queue.enqueue("operator.add", number, at) for at in range(5)]
        jobs.append(queue.enqueue("operator.add", number, 5, depends_on=jobs[-1]))
        failing = queue.enqueue("operator.truediv", 1, 0)
        await_jobs([*jobs, failing], lambda job: job.is_failed if job is failing else job.is_finished)
        expect("results", [job.return_value() for job in jobs], [number + at for at in range(6)])
        expect("among the failed", failing.id in queue.failed_job_registry, True)

    return play


def django() -> Round:
    """Django's own cache and django-redis; a login from before the kill stays."""
    from django.conf import settings

    backends = {"default": "django.core.cache.backends.redis.RedisCache", "other": "django_redis.cache.RedisCache"}
    settings.configure(
        SECRET_KEY="test",
        CACHES={name: {"BACKEND": path, "LOCATION": URL, "KEY_PREFIX": name} for name, path in backends.items()},
    )
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import caches

    logins: list[tuple[str, int]] = []

    def play(number: int) -> None:
        for cache in (caches[name] for name in backends):
            values, counter = {f"{number}:{at}": [at] for at in range(10)}, f"{number}:count"
            cache.set_many(values, 600)
            expect("get_many", cache.get_many(values), values)
            expect("add and incr", [cache.add(counter, 1), cache.add(counter, 9), cache.incr(counter, 2)], [True, False, 3])
            expect("touch", cache.touch(counter, 100), True)
            cache.delete_many(values)
            expect("delete_many", cache.get_many(values), {})
        with caches["other"].lock(f"lock:{number}", timeout=LIMIT_S):
            caches["other"].delete_pattern(f"{number}:*")
        expect("delete_pattern", caches["other"].get(counter), None)
        login = SessionStore()
        login["user"] = number
        login.save()
        login.cycle_key()
        logins.append((login.session_key, number))
        for key, user in (logins[0], logins[-1]):
            # Django takes an error of the cache for a missing login.
            expect("login", soon(lambda key=key, user=user: SessionStore(key).get("user") == user), True)

    return play


def locks() -> Round:
    """Threads count by GET and SET under a lock."""
    client = connect()

    def count(key: str) -> None:
        with client.lock(f"{key}:lock", timeout=60, sleep=0.005, blocking_timeout=10) as lock:
            client.set(key, int(client.get(key) or 0) + 1)
            lock.extend(1)
            lock.reacquire()

    def play(number: int) -> None:
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(count, [f"{{app}}{number}"] * 8))
        expect("count", client.get(f"{{app}}{number}"), b"8")

    return play


def pipelines() -> Round:
    """Pipelines over all nodes, and transactions on several types."""
    client, acknowledged = connect(), set()

    def play(number: int) -> None:
        pipe = client.pipeline(transaction=False)
        for at in range(30):
            pipe.zadd(f"scores:{at}", {"m": number}).zscore(f"scores:{at}", "m")
        expect("scores", pipe.execute()[1::2], [number] * 30)
        pipe = client.pipeline(transaction=True)
        pipe.rpush("{app}list", number).xadd("{app}stream", {"n": number}).hincrby("{app}hash", "n")
        length, _, count, entries, items = pipe.xlen("{app}stream").lrange("{app}list", 0, -1).execute()
        acknowledged.add(number)
        expect("whole transactions", [count, entries], [length] * 2)
        expect("lost", acknowledged - set(map(int, items)), set())

    return play


def caching() -> Round:
    """redis-py's cache on the client's side is used, and told of changes."""
    from redis.cache import CacheConfig, CacheFactory

    cache = CacheFactory(CacheConfig()).get_cache()
    reader, writer = connect(protocol=3, cache=cache), connect()

    def play(number: int) -> None:
        value = b"%d" % number
        for key in ("{app}", "a", "b", "c"):
            writer.set(key, value)
            writer.hset(f"{key}:hash", "f", value)
            is_fresh = soon(lambda key=key: reader.get(key) == reader.hget(f"{key}:hash", "f") == value)
            expect(f"the copy of {key} is dropped", is_fresh, True)
        if not cache.size:
            raise LookupError("nothing is cached")

    return play


def main() -> None:
    """One line a round."""
    play = {make.__name__: make for make in (celery, rq, django, locks, pipelines, caching)}[sys.argv[1]]()
    for number in itertools.count(1):
        try:
            play(number)
            said = "ok"
        except Wrong as error:
            said = f"wrong: {error}"
        except Exception as error:
            said = f"error: {type(error).__name__}: {error}"
        # In one write, and on a line of its own: workers share the file.
        os.write(1, f"\nround {said}\n".encode())
        time.sleep(0.01 if said == "ok" else 0.2)


if __name__ == "__main__":
    main()
