"""Runs the programs in programs/, and reads their outcomes.

A program gets a server's address in APP_URL, or ports in APP_SENTINEL_PORTS, and leaves every other setting of its library at the
default. It repeats a job until it is killed, and prints one line for each round: `round ok`, `round error: ...` if the library
reported a failure or the job timed out, or `round wrong: ...` if the library reported success with a wrong result.
"""

import os
from pathlib import Path

from harness import wait_until
from harness.nodes import address

from .libraries import go, node, php, python, ruby

SOURCES = Path(__file__).parent / "programs"
GOOD_ROUNDS = 5
JOB_TIMEOUT_S = 20
OK = "round ok"

REDIS_PY = "redis==8.2.1"
DJANGO = "django==5.2.20"
IOREDIS = "ioredis@6.2.0"

# Each program's interpreter, packages and command line. Debian replaces a package with each security update, so only the
# upstream series can be pinned.
PROGRAMS = {
    "apscheduler": (python, ["apscheduler==3.11.4", REDIS_PY], "apscheduler_app.py"),
    "arq": (python, ["arq==0.28.0", "redis==5.3.1"], "arq_app.py"),
    "bull": (node, ["bull@4.16.5"], "bull_app.js"),
    "bullmq": (node, ["bullmq@6.9.14", IOREDIS], "bullmq_app.js"),
    "cacheops": (python, ["django-cacheops==7.2", DJANGO, REDIS_PY], "cacheops_app.py"),
    "cashews": (python, ["cashews[redis]==7.6.0", REDIS_PY], "cashews_app.py"),
    "celery": (python, ["celery[redis]==5.7.0", "kombu==5.7.0", REDIS_PY], "celery_app.py"),
    "channels": (python, ["channels_redis==4.3.0", REDIS_PY], "channels_app.py"),
    "django": (python, [DJANGO, REDIS_PY], "django_app.py", "django.core.cache.backends.redis.RedisCache"),
    "django-redis": (python, ["django-redis==7.0.0", DJANGO, REDIS_PY], "django_app.py", "django_redis.cache.RedisCache"),
    "dramatiq": (python, ["dramatiq[redis]==2.2.1", REDIS_PY], "dramatiq_app.py"),
    "go-redis-sentinel": (go, ["github.com/redis/go-redis/v9@v9.22.0"], "go_redis_sentinel_app.go"),
    "ioredis": (node, [IOREDIS], "ioredis_app.js"),
    "ioredis-sentinel": (node, [IOREDIS], "ioredis_sentinel_app.js"),
    "keyv": (node, ["keyv@6.3.0", "@keyv/redis@6.3.0"], "keyv_app.js"),
    "litellm": (python, ["litellm[proxy]==1.106.12"], "litellm_app.py"),
    "node-redis": (node, ["redis@6.4.0"], "node_redis_app.js"),
    "redis-lock": (python, ["python-redis-lock==4.0.1", REDIS_PY], "redis_lock_app.py"),
    "redis-py": (python, [], "redis_py_app.py"),
    "redis-py-sentinel": (python, [], "redis_py_sentinel_app.py"),
    "rq": (python, ["rq==3.1.0", REDIS_PY], "rq_app.py"),
    "sidekiq": (ruby, ["ruby-sidekiq=6.4.*"], "sidekiq_app.rb"),
    "symfony": (php, ["php-symfony-cache=5.4.*", "php-cli", "php-redis=5.3.*"], "symfony_app.php"),
}


class Program:
    """A program whose libraries are installed."""

    def __init__(self, lab, name, copy=""):
        interpreter, packages, source, *arguments = PROGRAMS[name]
        self.lab = lab
        self.name = f"{name}{copy}"
        self.command = [*interpreter(packages), SOURCES / source, *arguments]

    def start(self, server, sentinel_ports=()):
        """Returns once the first rounds have succeeded."""
        self.spawn(server, sentinel_ports)
        self.wait_for_good_rounds()
        self.assert_undisturbed()

    def spawn(self, server, sentinel_ports=(), batch=0):
        """With `batch`, each round of a job queue consists of that many plain jobs."""
        variables = {
            "APP_URL": f"redis://{address(server.port)}",
            "APP_SENTINEL_PORTS": " ".join(map(str, sentinel_ports)),
            "APP_BATCH": str(batch),
            "APP_JOB_TIMEOUT_S": str(JOB_TIMEOUT_S),
            "PYTHONPATH": str(SOURCES),
            "PYTHONDONTWRITEBYTECODE": "1",
        }
        self.process = self.lab.spawn(self.name, *self.command, env=os.environ | variables)

    def log(self):
        return (self.lab.directory / f"{self.name}.log").read_text(errors="replace")

    def rounds(self):
        complete_lines = self.log().split("\n")[:-1]
        return [line for line in complete_lines if line.startswith("round ")]

    def worker_restarts(self):
        return self.log().splitlines().count("worker exited")

    def assert_running(self):
        assert self.process.poll() is None, "the program has exited"

    def assert_undisturbed(self):
        failures = set(self.rounds()) - {OK}
        assert not failures, failures
        assert self.worker_restarts() == 0, "the worker has exited"

    def wait_for_good_rounds(self):
        """Waits for GOOD_ROUNDS successes in a row after the round in progress. Errors may precede them, but no wrong result."""
        first = len(self.rounds()) + 1

        def has_succeeded():
            rounds = self.rounds()[first:]
            wrong = [outcome for outcome in rounds if outcome.startswith("round wrong")]
            assert not wrong, wrong[0]
            self.assert_running()
            return rounds[-GOOD_ROUNDS:] == [OK] * GOOD_ROUNDS

        wait_until(has_succeeded, f"{GOOD_ROUNDS} rounds in a row succeed", timeout=6 * JOB_TIMEOUT_S)
