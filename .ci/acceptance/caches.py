"""Cache libraries, with their default settings, through the proxy endpoint of a sharded cluster of three nodes.

usage: caches.py PREDIS [PROGRAM ...] [--cache DIRECTORY] [--on-redis REDIS_SERVER]

Each library wraps commands on arbitrary keys in MULTI and EXEC. Some of them hide errors, so the programs read back
what they wrote, and this script checks that no node has replied with CROSSSLOT.

The libraries are installed from PyPI and npm. One that cannot be installed is skipped with the reason.
"""

import argparse
import contextlib
import pathlib
from collections.abc import Iterator

import lab
import programs_lab
import types_lab
from programs_install import Language, Runtime
from programs_lab import Program

PROGRAMS = {
    "django": Program(Language.PYTHON, "django_app.py", ("django", "redis"), ("django.core.cache.backends.redis.RedisCache",)),
    "django-redis": Program(Language.PYTHON, "django_app.py", ("django-redis",), ("django_redis.cache.RedisCache",)),
    "redis-py": Program(Language.PYTHON, "redis_py_app.py", ("redis",)),
    "node-redis": Program(Language.NODE, "node_redis_app.js", ("redis",)),
    "keyv": Program(Language.NODE, "keyv_app.js", ("keyv", "@keyv/redis")),
    "cashews": Program(Language.PYTHON, "cashews_app.py", ("cashews[redis]",)),
    "apscheduler": Program(Language.PYTHON, "apscheduler_app.py", ("apscheduler", "redis")),
}


@contextlib.contextmanager
def endpoints(args: argparse.Namespace, folder: pathlib.Path) -> Iterator[list[int]]:
    """Starts the servers, and yields the ports that serve all keys."""
    if args.on_redis:
        with types_lab.redis(args.on_redis, args.base_port, folder) as server:
            yield [server.port]
    else:
        with types_lab.cluster(args, folder, 3, founding=()) as nodes:
            yield [node.proxy for node in nodes]


def cross_slot_errors(ports: list[int]) -> int:
    """Returns how many CROSSSLOT replies the servers have sent."""
    prefix = "errorstat_CROSSSLOT:count="
    lines = [line for port in ports for line in types_lab.ask(port, "INFO", "errorstats").decode().splitlines()]
    return sum(int(line.removeprefix(prefix)) for line in lines if line.startswith(prefix))


def exercise(args: argparse.Namespace, program: Program, runtime: Runtime, ports: list[int], folder: pathlib.Path) -> None:
    """Runs a program on an empty keyspace, and raises an error unless all its rounds succeed."""
    types_lab.ask(ports[0], "FLUSHALL")
    errors_before = cross_slot_errors(ports)
    with programs_lab.start(args, program, runtime, ports[0], folder) as running:
        running.await_good_rounds()
    if hidden := cross_slot_errors(ports) - errors_before:
        raise lab.Failed(f"the library hid {hidden} CROSSSLOT errors")
    if types_lab.ask(ports[0], "DBSIZE") == 0:
        raise lab.Failed("the program stored nothing on the server")


def main() -> None:
    """Runs the selected programs, one after another, on one cluster."""
    parser = types_lab.parser(__doc__, 11401, PROGRAMS)
    programs_lab.add_arguments(parser)
    args = types_lab.arguments(parser)
    checks = lab.Checks("caches")
    skips = programs_lab.Skips(args, checks)
    with lab.workplace("caches") as folder:
        with endpoints(args, folder) as ports:
            for name in args.parts:
                if runtime := programs_lab.install(args, name, PROGRAMS[name], skips):
                    with types_lab.attempt(name, checks):
                        exercise(args, PROGRAMS[name], runtime, ports, types_lab.fresh(folder, name))
                        checks.that(True, name)
                        print(f"  {name} {runtime.version}: ok", flush=True)
        types_lab.no_panics(folder, checks)
        checks.finish(skips.summary())


if __name__ == "__main__":
    main()
