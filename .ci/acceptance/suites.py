"""Other people's test suites against Predis, beside what they pass on Redis.

usage: suites.py PREDIS [PART ...] --redis-server PATH [--unit NAME ...] [--failures FILE] [--cache FILE] [OPTION ...]

compat      --compat CHECKOUT of tair-opensource/resp-compatibility, at 7.0.0: all but five cases in each mode, and every
            case on `predis standalone` without settings (the unit standalone-mode)
tcl         --redis-source CHECKOUT of Redis 7.2, in external mode: 97 % of Redis's passes in every unit, none aborted;
            the tests in EXPECTED_FAILURES are reported, but do not count towards that share
redis-py    --redis-py CHECKOUT, the tests that speak to one plain server: 97 % of Redis's passes in all
benchmarks  --redis-benchmark PATH and --memtier PATH run to their end

A part is skipped without what it needs. Every unit has a new server: one node with one partition and Redis's default
policy, by its proxy endpoint, or three nodes for cluster mode. Only tests that pass on Redis count;
--redis-server should be a 7.2, with its redis-cli beside it.
"""

import argparse
import collections
import contextlib
import dataclasses
import json
import os
import pathlib
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator

import lab
import types_lab

HELPERS = pathlib.Path(__file__).resolve().with_suffix("")
SHARE = 0.97
STANDALONE_MODE = "standalone-mode"
DENIED_TAGS = "-needs:debug -needs:repl -needs:save"
PYTHON_UNITS = """commands hash pipeline pubsub scripting function lock encoding monitor cache keyspace_notifications
    connection_pool multiprocessing""".split()
PYTHON_MARKS = "not (onlycluster or redismod or ssl or replica or cp_integration)"
# No test is to make the server connect to something else.
NO_REPLICATION = ["--rename-command", "replicaof", "", "--rename-command", "slaveof", ""]
# The tests of Redis's suite that depend on its internals, in units that are too small to allow for them. Each has its reason.
EXPECTED_FAILURES = {
    "LATENCY of expire events are correctly collected": "there is no `expire-cycle` event",
    "LATENCY GRAPH can output the expire event graph": "there is no `expire-cycle` event",
    "Non-interactive non-TTY CLI: Test command-line hinting - latest server": "SET has the options of Redis 8",
    "CONFIG SET with multiple args": "CONFIG SET does not accept `repl-backlog-size`",
    "CONFIG SET rollback on apply error": "`port` cannot be changed at run time",
    "CONFIG GET hidden configs": "there is no `key-load-delay`",
    "UNLINK can reclaim memory in background": "it needs an empty server's `used_memory` to be above 0",
    "FLUSHDB ASYNC can reclaim memory in background": "it needs an empty server's `used_memory` to be above 0",
    "lazy free a stream with all types of metadata": "`lazyfreed_objects` is always 0",
    "Test the randomkey command will not cause the server to get into an infinite loop during the client pause write": (
        "it expects the expired key that Redis returns when it gives up its search, and Predis returns nil"
    ),
    "query buffer resized correctly": "an idle connection has no query buffer",
    "query buffer resized correctly with fat argv": "an idle connection has no query buffer",
}


@dataclasses.dataclass
class Outcome:
    """Of one unit: each test with why it failed, or with nothing; what cut it short; the test that never ended."""

    tests: dict[str, str] = dataclasses.field(default_factory=dict)
    aborts: list[str] = dataclasses.field(default_factory=list)
    hung: str = ""

    def add(self, results: Iterable[tuple[str, str]]) -> "Outcome":
        """Tests of the same name are numbered."""
        seen: collections.Counter[str] = collections.Counter()
        for name, why in results:
            seen[name] += 1
            self.tests[name + (f" #{seen[name]}" if seen[name] > 1 else "")] = why
        return self


# Runs a unit on a port, without the tests that are named.
Runner = Callable[[str, int, list[str]], Outcome]


def brief(said: str) -> str:
    """One line, with the beginning and the end of a long one."""
    line = "".join(char if char.isprintable() else "?" for char in " ".join(said.split()))
    return line if len(line) <= 400 else f"{line[:250]} ... {line[-150:]}"


def tcl_outcome(said: str) -> Outcome:
    """Reads the output of test_helper.tcl."""
    outcome, results = Outcome(), []
    pieces = re.split(r"^\[(ok|err|exception|TIMEOUT|skip|ignore|[\d/]+ done)\]: ", said.split("  The End\n")[0], flags=re.M)
    for kind, body in types_lab.pairs(pieces[1:]):
        failed = re.match(r"(.*) in tests/\S+\.tcl\n((?s:.*))", body)
        if kind == "ok":
            results.append((re.sub(r" \(\d+ ms\)$", "", body.splitlines()[0]), ""))
        elif kind == "TIMEOUT":
            hung = re.search(r"\(IN PROGRESS\) (.*)", body)
            outcome.hung = hung[1] if hung else ""
            outcome.aborts.append(f"hangs: {outcome.hung or body}")
        elif kind == "err" and failed:
            results.append((failed[1], tcl_reason(failed[2])))
        elif kind in ("err", "exception"):
            outcome.aborts.append(f"after {results[-1][0] if results else 'the start'}: {tcl_reason(body)}")
    return outcome.add(results)


def tcl_reason(said: str) -> str:
    """An assertion with its line, or an error with the command that got it."""
    if "\n    while executing" in said:
        command = re.search(r'^"((?:r|\$r\w*|assert\w*) .*)', said, flags=re.M)
        return said.split("\n    while executing")[0].splitlines()[-1] + (f' in "{command[1]}' if command else "")
    return re.sub(r"\(context: type \w+ (line \d+) (?:file \S+ )?cmd (.*?) proc ::.*", r"(\1: \2)", said, flags=re.S) or "failed"


class Suites:
    """The parts."""

    def __init__(self, args: argparse.Namespace, folder: pathlib.Path, checks: lab.Checks) -> None:
        self.args, self.folder, self.checks = args, folder, checks
        self.log = folder / "suite.log"

    @contextlib.contextmanager
    def server(self, unit: str, redis: str | None) -> Iterator[int]:
        """The port of an empty server for a unit: this Redis, or Predis."""
        args, port = self.args, self.args.base_port + 10
        is_cluster = unit == "cluster"
        if redis and is_cluster:
            with types_lab.redis_cluster(redis, port, self.folder):
                yield port
        elif redis:
            with types_lab.redis(redis, port, self.folder, *NO_REPLICATION):
                yield port
        elif args.port:
            yield args.port
        elif unit == STANDALONE_MODE:
            place = types_lab.fresh(self.folder, "standalone")
            words = ["standalone", "--bind", "127.0.0.1", "--port", port, "--dir", place / "data"]
            node = lab.Process(args.predis, words, place / "node-1.log")
            with lab.running([node]):
                node.start()
                lab.until("the node replies", 60, lambda: types_lab.ask(port, "PING"), 0.1)
                yield port
        elif is_cluster:
            with types_lab.cluster(args, self.folder, 3, ["--partitions", "16"]) as nodes:
                yield nodes[0].resp
        else:
            with types_lab.single(args, self.folder, "--policy", "noeviction") as one:
                yield one.port if args.endpoint == "proxy" else one.process.resp

    def play(self, runner: Runner, unit: str, redis: str | None) -> Outcome:
        """A unit, and again without a test that hangs."""
        hung: list[str] = []
        while True:
            with self.server(unit, redis) as port:
                outcome = runner(unit, port, hung)
            if not outcome.hung or len(hung) == self.args.hangs:
                outcome.aborts += [f"hangs: {name}" for name in hung]
                return outcome
            hung.append(outcome.hung)

    def cached(self) -> dict[str, list[str]]:
        """The passes of Redis that are known."""
        return json.loads(types_lab.text(self.args.cache)) if self.args.cache.exists() else {}

    def passes_of_redis(self, part: str, runner: Runner, unit: str, redis: str) -> list[str]:
        """From the cache, or into it."""
        key = f"{part}, {unit}, {types_lab.version(redis)}"
        if (known := self.cached().get(key)) is not None:
            return known
        outcome = self.play(runner, unit, redis)
        passes = [name for name, why in outcome.tests.items() if not why]
        if self.checks.that(not outcome.aborts, f"{key}: aborted: {brief(str(outcome.aborts))}") and not self.args.only:
            self.args.cache.write_text(json.dumps({**self.cached(), key: passes}), encoding="utf-8")
        return passes

    def report(self, lines: list[str]) -> None:
        """Adds to the file of failures."""
        with open(self.args.failures, "a", encoding="utf-8") as out:
            out.writelines(f"{line}\n" for line in lines)

    def table(self, part: str, runner: Runner, units: list[str], redis: str) -> dict[str, tuple[int, int]]:
        """Prints the passes of Predis and of Redis by unit. Returns them, with expected failures left out of Redis's."""
        args, rows, aborted, total = self.args, {}, [], 0
        units = [unit for unit in units if not args.unit or unit in args.unit]
        self.checks.that(units, f"{part}: there is no such unit")
        print(f"| {part} | passed | on {types_lab.version(redis)} | seconds | |\n|---|---:|---:|---:|---|", flush=True)
        for unit in units:
            if not (wanted := self.passes_of_redis(part, runner, unit, redis)):
                continue
            began, outcome = time.monotonic(), self.play(runner, unit, redis if args.on_redis else None)
            reached = [name for name in wanted if name in outcome.tests]
            wanted = reached if args.only else wanted
            failed = [f"{unit}: {name}\n    {brief(outcome.tests[name])}" for name in reached if outcome.tests[name]]
            self.report(failed + [f"{unit}: ABORTED {brief(why)}" for why in outcome.aborts])
            if missed := [name for name in wanted if name not in outcome.tests]:
                self.report([f"{unit}: {len(missed)} not reached, first: {missed[0]}"])
            passed = len(reached) - len(failed)
            excused = sum(name in EXPECTED_FAILURES and outcome.tests.get(name) != "" for name in wanted)
            rows[unit] = passed, len(wanted) - excused
            total += len(wanted)
            aborted += [unit] if outcome.aborts else []
            note = "aborted" if outcome.aborts else "too few" if passed < SHARE * rows[unit][1] else ""
            print(f"| {unit} | {passed} | {len(wanted)} | {time.monotonic() - began:.0f} | {note} |", flush=True)
        print(f"| all | {sum(row[0] for row in rows.values())} | {total} | | |\n", flush=True)
        self.checks.that(rows and not aborted, f"{part}: {len(aborted)} of {len(rows)} units aborted")
        return rows

    def compat(self) -> None:
        """One partition, `predis standalone`, and cluster mode."""

        def runner(unit: str, port: int, _: list[str]) -> Outcome:
            mode = "cluster" if unit == "cluster" else "standalone"
            command = [sys.executable, HELPERS / "compat.py", self.args.compat, port, mode]
            code, said = types_lab.run(command, self.log, self.args.unit_seconds)
            results = (json.loads(line) for line in said.splitlines() if line.startswith('["'))
            return Outcome(aborts=[] if code == 0 else [said[-300:]]).add(results)

        units = ["standalone", STANDALONE_MODE, "cluster"]
        for unit, (ours, theirs) in self.table("compat", runner, units, self.args.redis_server).items():
            allowed_failures = 0 if unit == STANDALONE_MODE else 5
            self.checks.that(ours >= theirs - allowed_failures, f"compat, {unit}: {ours} of {theirs}")

    def tcl(self) -> None:
        """In a copy of the tests, since they write beside themselves."""
        args, place = self.args, self.folder / "tcl"
        shutil.copytree(pathlib.Path(args.redis_source, "tests"), place / "tests")
        (place / "src").symlink_to(pathlib.Path(args.redis_server).parent)
        helper = ["tclsh", "tests/test_helper.tcl"]
        options = [word for name in args.only for word in ("--only", name)]
        options += ["--ignore-encoding"] * args.ignore_encoding + ["--singledb"] * args.singledb

        def runner(unit: str, port: int, without: list[str]) -> Outcome:
            command = [*helper, "--host", "127.0.0.1", "--port", port, "--single", unit, "--tags", DENIED_TAGS, "--durable"]
            command += ["--baseport", args.base_port + 60, "--portcount", 30, "--timeout", args.test_seconds, "--no-latency"]
            command += [*options, *(word for name in without for word in ("--skiptest", name))]
            _, said = types_lab.run(command, self.log, args.unit_seconds, cwd=place, env={**os.environ, "TERM": "dumb"})
            outcome = tcl_outcome(said)
            if "The End" not in said and not outcome.aborts:
                outcome.aborts.append(f"it did not end: {said[-200:]}")
            return outcome

        units = types_lab.run([*helper, "--list-tests"], self.log, 60, cwd=place)[1].split()
        rows = self.table("tcl in one database" if args.singledb else "tcl", runner, units, args.redis_server)
        short = [unit for unit, (ours, theirs) in rows.items() if ours < SHARE * theirs]
        self.checks.that(not short, f"tcl: too few passes in {len(short)} units")

    def redis_py(self) -> None:
        """A file is a unit."""
        args = self.args

        def runner(unit: str, port: int, _: list[str]) -> Outcome:
            outcomes, url = self.folder / "outcomes", f"redis://127.0.0.1:{port}/0"
            outcomes.write_bytes(b"")
            command = [
                sys.executable,
                "-m",
                "pytest",
                f"tests/{unit}.py",
                "-q",
                "--tb=line",
                "-p",
                "confined",
                "-m",
                PYTHON_MARKS,
            ]
            command += ["-p", "no:cacheprovider", f"--redis-url={url}", f"--redis-mod-url={url}", "-k", " or ".join(args.only)]
            env = {**os.environ, "PYTHONPATH": str(HELPERS), "SUITE_PORT": str(port), "SUITE_OUTCOMES": str(outcomes)}
            code, said = types_lab.run(command, self.log, args.unit_seconds, cwd=args.redis_py, env=env)
            # 1: some failed; 5: none was chosen.
            outcome = Outcome(aborts=[] if code in (0, 1, 5) and re.search(r" in [\d.]+s", said) else [said[-300:]])
            for name, why in map(json.loads, types_lab.text(outcomes).splitlines()):
                outcome.tests[name] = outcome.tests.get(name) or why
            return outcome

        units = [f"{within}test_{name}" for within in ("", "test_asyncio/") for name in PYTHON_UNITS]
        units = [unit for unit in units if pathlib.Path(args.redis_py, "tests", f"{unit}.py").exists()]
        rows = self.table("redis-py", runner, units, args.redis_py_server or args.redis_server).values()
        ours, theirs = sum(row[0] for row in rows), sum(row[1] for row in rows)
        self.checks.that(ours >= SHARE * theirs, f"redis-py: {ours} of {theirs}")

    def benchmarks(self) -> None:
        """Their default tests, with fewer requests."""
        args = self.args
        tools = [
            ("redis-benchmark", args.redis_benchmark, ["-h", "127.0.0.1", "-q", "-n", args.requests], "MSET"),
            ("memtier_benchmark", args.memtier, ["-s", "127.0.0.1", "--hide-histogram", "-n", args.requests // 20], "Totals"),
        ]
        for name, program, options, last in tools:
            if not program:
                print(f"{name}: skipped, there is none", flush=True)
                continue
            with self.server(name, args.redis_server if args.on_redis else None) as port:
                code, said = types_lab.run([program, "-p", port, *options], self.log, args.unit_seconds)
            complaints = re.findall(r"(?:WARNING|ERROR|Error from|error response|error:).*", said)
            what = f"{name}: status {code} {brief(' '.join(complaints[:3]))}"
            if self.checks.that(code == 0 and last in said and not complaints, what):
                print(f"{name}: ran to its end", flush=True)
            else:
                self.report([what])


def main() -> None:
    """Runs the parts that have what they need."""
    parser = types_lab.parser(__doc__, 11001, ["compat", "tcl", "redis-py", "benchmarks"])
    for name in ("redis-server", "compat", "redis-source", "redis-py", "redis-benchmark", "memtier"):
        parser.add_argument(f"--{name}", type=types_lab.existing, metavar="PATH")
    parser.add_argument(
        "--redis-py-server", type=types_lab.existing, help="for redis-py: a Redis of the version that Predis gives"
    )
    parser.add_argument("--unit", action="append", help="as the table names it")
    parser.add_argument(
        "--only", action="append", default=[], metavar="TEST", help="tcl: a name or /pattern; redis-py: part of one"
    )
    parser.add_argument("--failures", type=pathlib.Path, help="where they are written; by default beside the logs")
    parser.add_argument("--cache", type=pathlib.Path, help="keeps the passes of Redis; remove it when a checkout changes")
    parser.add_argument("--endpoint", choices=["proxy", "node"], default="proxy")
    parser.add_argument("--port", type=int, help="a server of yours that runs already; it is emptied")
    parser.add_argument("--on-redis", action="store_true", help="Redis in the place of Predis, to try this script")
    parser.add_argument("--ignore-encoding", action="store_true", help="tcl: do not look at OBJECT ENCODING")
    parser.add_argument("--singledb", action="store_true", help="tcl: no SELECT")
    parser.add_argument("--hangs", type=int, default=2, help="tcl: how often a unit starts again without a test that hangs")
    parser.add_argument("--test-seconds", type=int, default=120)
    parser.add_argument("--unit-seconds", type=int, default=600)
    parser.add_argument("--requests", type=int, default=5000)
    args, checks = types_lab.arguments(parser), lab.Checks("suites")
    with lab.workplace("suites") as folder:
        args.cache, args.failures = args.cache or folder / "cache.json", args.failures or folder / "failures.txt"
        args.failures.write_bytes(b"")
        suites = Suites(args, folder, checks)
        redis = {"--redis-server": args.redis_server}
        parts = {
            "compat": (suites.compat, {**redis, "--compat": args.compat}),
            "tcl": (suites.tcl, {**redis, "--redis-source": args.redis_source, "tclsh": shutil.which("tclsh")}),
            "redis-py": (suites.redis_py, {**redis, "--redis-py": args.redis_py}),
            "benchmarks": (suites.benchmarks, {}),
        }
        for name in args.parts:
            part, needs = parts[name]
            if missing := [need for need, given in needs.items() if not given]:
                print(f"{name}: skipped, it needs {' and '.join(missing)}", flush=True)
                continue
            with types_lab.attempt(name, checks):
                part()
        types_lab.no_panics(folder, checks)
        checks.finish(f"failures are in {args.failures}" if args.failures.stat().st_size else "")


if __name__ == "__main__":
    main()
