"""What docs/learning.md promises, against real processes.

usage: learning.py PREDIS [PART ...] [--base-port 25501]

Parts, all of them unless some are named:

  models    models and experiments by hand, how soon all nodes follow, and bad input
  hints     PREDIS.HINT by redis-py, at the cluster's ports and at the proxy
  collect   access logs: what they hold, who reads them, where they are written
  pooled    access logs of connections that are older than the collector
  clock     a collector and a trainer whose wall clock jumps (needs gcc and x86-64, else skipped)
  federate  rounds with participants who leave, the privacy budget, bad rosters
  trainer   two trainers; the one at work is killed, then the other's node
  drift     the load shifts: seconds until drift, candidate, trial and verdict
  demo      `predis demo --sabotage` refuses one model and promotes another, twice alike

Run it with a Python that has redis-py and cryptography.
"""

import argparse
import contextlib
import os
import subprocess
import time

import lab
import learning_collect
import learning_federate
import learning_models
import learning_trainer
import redis
from learning_lab import Place

PARTS = {
    "models": learning_models.models,
    "hints": learning_models.hints,
    "collect": learning_collect.collect,
    "pooled": learning_collect.pooled,
    "clock": learning_collect.clock,
    "federate": learning_federate.federate,
    "trainer": learning_trainer.trainer,
    "drift": learning_trainer.drift,
    "demo": learning_trainer.demo,
}


def main() -> None:
    """Runs the parts, one after the other."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--base-port", type=int, default=25501)
    args = parser.parse_args()
    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"there is no part {', '.join(sorted(unknown))}")
    checks = lab.Checks("learning")
    with lab.workplace("learning") as folder:
        os.environ["XDG_CONFIG_HOME"] = str(folder / "config")
        for number, part in enumerate(args.parts or PARTS):
            began, failed = time.monotonic(), len(checks.failed)
            (folder / part).mkdir()
            try:
                with contextlib.ExitStack() as stack:
                    PARTS[part](Place(args.predis, args.base_port + 10 * number, folder / part, checks, stack))
            except (lab.Failed, lab.Ended, OSError, ValueError, KeyError, subprocess.SubprocessError, redis.RedisError) as error:
                checks.that(False, f"{part}: {error!r}"[:900])
            print(f"  {part}: {len(checks.failed) - failed} failed, {time.monotonic() - began:.1f} s", flush=True)
        for log in sorted(folder.rglob("*.log")):
            checks.that("panicked" not in log.read_text(encoding="utf-8", errors="replace"), f"{log.name}: it panicked")
        checks.finish()


if __name__ == "__main__":
    main()
