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
  demo      `predis demo --sabotage` refuses one model and promotes two others, twice alike

Run it with a Python that has redis-py and cryptography.
"""

import contextlib
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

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


def attempt(part: Callable[[Place], None], predis: str, base: int, folder: Path, checks: lab.Checks) -> None:
    """One part: whatever goes wrong in it has failed, and its processes end."""
    os.environ["XDG_CONFIG_HOME"] = str(folder.parent / "config")
    try:
        with contextlib.ExitStack() as stack:
            part(Place(predis, base, folder, checks, stack))
    except (lab.Failed, lab.Ended, OSError, ValueError, KeyError, subprocess.SubprocessError, redis.RedisError) as error:
        checks.that(False, f"{part.__name__}: {error!r}"[:900])


if __name__ == "__main__":
    lab.run_parts("learning", PARTS, 25501, attempt)
