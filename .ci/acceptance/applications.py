"""Applications at their ordinary jobs on three nodes under quorum, while the node that has their keys is killed.

usage: applications.py PREDIS [APPLICATION ...] [--way proxy|colocated|cluster] [--on-redis --redis-server PATH]

The programs in applications/ work in rounds, and say of each `round ok`, `round error` or `round wrong`. Around the kill
there may be errors, which are counted; then the same processes must go on without. Nothing may ever be wrong: a false
result, or acknowledged work that is gone. With --on-redis a Redis that logs every write is killed and started again.

What is missing is skipped with a message: `pip install celery rq django django-redis`, and `npm install bullmq ioredis
redis socket.io socket.io-client @socket.io/redis-adapter` in a folder whose node_modules NODE_PATH names.
"""

import argparse
import contextlib
import importlib.util
import os
import pathlib
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import lab
import types_lab

PROGRAMS = pathlib.Path(__file__).resolve().with_suffix("")
# The program, a package that it needs, and its ways: the proxy endpoint, the same as a colocated tenant, the cluster port.
APPLICATIONS = {
    "celery": ("jobs.py", "celery", ["colocated"]),
    "rq": ("jobs.py", "rq", ["colocated"]),
    "django": ("jobs.py", "django_redis", ["colocated"]),
    "locks": ("jobs.py", "redis", ["proxy", "cluster"]),
    "pipelines": ("jobs.py", "redis", ["proxy", "cluster"]),
    "caching": ("jobs.py", "redis", ["proxy", "cluster"]),
    "bullmq": ("jobs.js", "bullmq", ["colocated", "proxy", "cluster"]),
    "socketio": ("jobs.js", "@socket.io/redis-adapter", ["proxy", "cluster"]),
    "socketio-sharded": ("jobs.js", "@socket.io/redis-adapter", ["proxy", "cluster"]),
}
ROUNDS = 5
# An address, and what kills a server behind it and waits until keys are served again.
Target = tuple[str, Callable[[], None]]


@contextlib.contextmanager
def on_predis(args: argparse.Namespace, way: str, folder: pathlib.Path) -> Iterator[Target]:
    """The address is that of a node which stays."""
    with types_lab.cluster(args, folder, 3, types_lab.QUORUM) as nodes:
        login: list[str] = []
        if way == "colocated":
            token = folder / "token"
            lab.ctl(args.predis, nodes[0].grpc, "tenants", "create", "app", "--placement", "colocated", "--ack", "quorum")
            lab.ctl(args.predis, nodes[0].grpc, "users", "create", "app", "--tenant", "app", "--token-out", str(token))
            login = ["app", types_lab.text(token).split()[-1]]
            lab.until("the user is known", 20, lambda: all(types_lab.ask(node.proxy, "AUTH", *login) for node in nodes))
        victim = types_lab.primary(nodes, "{app}", login)
        entry = next(node for node in nodes if node is not victim)

        def kill() -> None:
            victim.kill()
            lab.until("all partitions are served", 30, lambda: types_lab.ask(entry.proxy, "MGET", *lab.partition_keys(16)), 0.1)

        yield f"redis://{':'.join(login)}{'@' if login else ''}127.0.0.1:{entry.resp if way == 'cluster' else entry.proxy}", kill


@contextlib.contextmanager
def on_redis(args: argparse.Namespace, way: str, folder: pathlib.Path) -> Iterator[Target]:
    """It comes back with all that it acknowledged."""
    kind = types_lab.redis_cluster if way == "cluster" else types_lab.redis
    with kind(args.redis_server, args.base_port + 10, folder, "--appendonly", "yes", "--appendfsync", "no") as server:

        def kill() -> None:
            server.process.kill()
            server.process.start()
            lab.until("Redis is back", 30, lambda: types_lab.ask(server.port, "SET", "back", 1), 0.1)

        yield f"redis://127.0.0.1:{server.port}", kill


def is_there(program: str, package: str) -> bool:
    """Whether the package is installed."""
    if program.endswith(".py"):
        return importlib.util.find_spec(package) is not None
    look = ["node", "-e", f"require.resolve('{package}')"]
    return bool(shutil.which("node")) and subprocess.run(look, capture_output=True, check=False).returncode == 0


def exercise(args: argparse.Namespace, name: str, way: str, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Good rounds, the kill, and good rounds again."""
    program, log = APPLICATIONS[name][0], folder / "application.log"
    command = [sys.executable if program.endswith(".py") else "node", PROGRAMS / program, name]

    def rounds() -> list[str]:
        return [line for line in types_lab.text(log).split("\n")[:-1] if line.startswith("round ")]

    def await_good(child: subprocess.Popen, since: int, fatal: tuple[str, ...]) -> None:
        def look() -> bool:
            said = rounds()
            if bad := [line for line in said if line.startswith(fatal)]:
                raise lab.Ended(f"{'after' if since else 'before'} the kill: {bad[0]:.300}")
            if child.poll() is not None:
                raise lab.Ended(types_lab.text(log)[-400:])
            if said[since:][-ROUNDS:] != ["round ok"] * ROUNDS:
                raise lab.Failed(types_lab.text(log)[-300:])
            return True

        lab.until(f"good rounds {'after' if since else 'before'} the kill", args.limit_seconds, look, 0.1)

    with (on_redis if args.on_redis else on_predis)(args, way, folder) as (url, kill):
        env = {**os.environ, "APP_URL": url, "APP_WAY": way, "APP_PORT": str(args.base_port + 20), "PYTHONPATH": str(PROGRAMS)}
        with types_lab.family(command, log, env=env, cwd=folder) as child:
            await_good(child, 0, ("round wrong", "round error"))
            began = time.monotonic()
            kill()
            await_good(child, len(rounds()) + 1, ("round wrong",))
    errors = [line for line in rounds() if line != "round ok"]
    checks.that(True, name)
    first = f", first: {errors[0]:.150}" if errors else ""
    print(f"  {name}, {way}: good again {time.monotonic() - began:.1f} s after the kill, {len(errors)} errors{first}", flush=True)


def main() -> None:
    """Each application on each of its ways, on a new cluster."""
    parser = types_lab.parser(__doc__, 11401, APPLICATIONS)
    parser.add_argument("--way", choices=["proxy", "colocated", "cluster"])
    parser.add_argument("--redis-server", type=types_lab.existing)
    parser.add_argument("--on-redis", action="store_true", help="Redis 7.4 or later in the place of Predis, to try this script")
    parser.add_argument("--limit-seconds", type=int, default=90)
    args, checks = types_lab.arguments(parser), lab.Checks("applications")
    if args.on_redis and not args.redis_server:
        parser.error("--on-redis needs --redis-server")
    with lab.workplace("applications") as folder:
        for name in args.parts:
            program, package, ways = APPLICATIONS[name]
            if not is_there(program, package):
                print(f"{name}: skipped, there is no {package}", flush=True)
                continue
            for way in (way for way in ways if args.way in (None, way)):
                with types_lab.attempt(f"{name}, {way}", checks):
                    exercise(args, name, way, types_lab.fresh(folder, f"{name}-{way}"), checks)
        types_lab.no_panics(folder, checks)
        checks.finish()


if __name__ == "__main__":
    main()
