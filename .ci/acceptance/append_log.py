"""The append-only log keeps its promises with real processes, files and clients. Each case starts its own nodes.

usage: append_log.py PREDIS [CASE ...] [--old OLD_PREDIS] [--kills 20] [--jobs 10000] [--keys 10000000] [--base-port 15101]

`--help` lists the cases; without a name, all of them run. They are in:

append_log_crashes.py   kill -9 and power cuts under writes, and a Celery queue
append_log_recovery.py  what a log restores, how fast, and catching up from peers
append_log_commands.py  CONFIG SET, WAITAOF, the log's size, and upgrades (which need --old)
append_log_disks.py     torn and damaged logs, a separate directory, and full or failing disks

Use a release build. Needs celery, redis and grpcio. Power cuts and failing disks need a C compiler, and full disks the right
to mount a tmpfs; those cases are skipped otherwise.
"""

import time

import append_log_commands
import append_log_crashes
import append_log_disks
import append_log_recovery
import lab
import types_lab
from append_log_lab import LogCase, Skipped
from loss_lab import check_no_panic, counting_failures

CASES = [*append_log_commands.CASES, *append_log_disks.CASES, *append_log_recovery.CASES, *append_log_crashes.CASES]


def main() -> None:
    """Runs the named cases, or all."""
    cases = {test.__name__: test for test in CASES}
    parser = types_lab.parser(__doc__, 15101, cases)
    parser.add_argument("--old", type=lab.binary, help="a predis without the log")
    parser.add_argument("--kills", type=int, default=20, help="how often the kills_* cases kill all nodes")
    parser.add_argument("--jobs", type=int, default=10_000, help="the length of the Celery queue")
    parser.add_argument("--keys", type=int, default=10_000_000, help="the larger dataset of recovery_is_linear")
    args = types_lab.arguments(parser)
    checks = lab.Checks("append_log")
    skipped = []
    with lab.workplace("append_log") as folder:
        for name in args.parts:
            started_at = time.monotonic()
            failed_before = len(checks.failed)
            try:
                with counting_failures(checks):
                    cases[name](LogCase(args.predis, args.base_port, types_lab.fresh(folder, name), checks, args))
            except Skipped as reason:
                skipped.append(name)
                print(f"  {name}: skipped, {reason}", flush=True)
            else:
                print(f"  {name}: {len(checks.failed) - failed_before} failed, {time.monotonic() - started_at:.1f} s", flush=True)
        check_no_panic(checks, folder)
        checks.finish(f"skipped {', '.join(skipped)}" if skipped else "")


if __name__ == "__main__":
    main()
