"""What `predis ops` must and must not report: a halved hit ratio on a young cluster, planned restarts, a healthy rollout.

usage: incidents_planned.py PREDIS [young restart rollout] [--base-port 29481]

Each part runs three nodes under load, and takes three to six minutes.
"""

import contextlib
import pathlib
import time
from collections.abc import Callable, Iterator
from typing import cast
from unittest.mock import patch

import lab
from incidents_lab import Application, Ops, Site

YOUNG_S = 120
# Three polls at the default interval must be bad, and the change falls into the middle of one.
DETECT_S = 25
# How long a node may stay away after a clean stop.
GRACE_S = 120
# A planned change excuses symptoms for 30 s, and they would then need a few polls to open an incident.
SETTLE_S = 35

Part = Callable[[Site, lab.Checks], None]


def reported(ops: Ops) -> list[str]:
    """Returns the cause, subject and evidence of every incident so far."""
    return [f"{one['cause']} {one['subject']}: {one['story'][0][1]}" for one in ops.incidents()]


def rename_keys(application: Application) -> None:
    """Makes an application read keys that are not cached yet."""
    application.keys = [f"cold:{key}" for key in application.keys]


@contextlib.contextmanager
def missing_half(application: Application) -> Iterator[None]:
    """Sends half of an application's reads to keys that it never reads again."""
    pick, chance = application.pick, application.chance
    with patch.object(application, "pick", lambda: pick() if chance.random() < 0.5 else f"once:{chance.getrandbits(48)}"):
        yield


def young(site: Site, checks: lab.Checks) -> None:
    """At the default polling interval, a warm-up opens no incident, and a hit ratio that halves after two minutes does."""
    shop, other = cast(Application, site.shop), cast(Application, site.other)
    rename_keys(shop)
    rename_keys(other)
    ops = Ops(site, 0, None)
    every = ops.args.index("--every")
    del ops.args[every : every + 2]
    site.enter_context(lab.running([ops]))
    ops.start()
    cold = shop.sample()["hits"]
    time.sleep(max(0, site.ask("cluster", "status")["created_at_ms"] / 1000 + YOUNG_S - 3 - time.time()))
    warm = shop.sample()["hits"]
    checks.that(cold < warm / 2, f"the cache did not warm up: its hit ratio went from {cold:.0%} to {warm:.0%}")
    checks.that(not reported(ops), f"a warm-up opened {reported(ops)}")

    with missing_half(shop), missing_half(other):
        began = time.time()
        halved = shop.sample()["hits"]
        (incident,) = lab.until("an incident for the halved hit ratio", DETECT_S - 3, ops.incidents, 0.5)
    print(f"  hit ratio {cold:.0%}, {warm:.0%}, {halved:.0%}; after {incident['began'] - began:.0f} s: {reported(ops)}")
    checks.that(incident["cause"] == "new-keys" and "hit_ratio" in incident["series"], f"the incident is {incident}")
    lab.until("the incident ends", 60, lambda: ops.incidents()[0]["ended"], 1)
    checks.that(len(reported(ops)) == 1, f"the recovery opened another incident: {reported(ops)}")


def restart_cleanly(site: Site, node: lab.Server, away_s: float) -> None:
    """Stops a node with SIGTERM, and starts it again as the manual says."""
    site.asked = next(other for other in site.nodes if other is not node)
    code, _ = node.terminate()
    if code != 0:
        raise lab.Failed(f"node {node.number} exited with {code}")
    time.sleep(away_s)
    node.start()
    lab.until(f"node {node.number} is ready", 60, node.ready, 0.2)


def restart(site: Site, checks: lab.Checks) -> None:
    """A rolling restart opens no incident. A stopped node that stays away does, and so does a crash with a quick return."""
    (ops,) = site.watch(None)
    first, second, third = site.nodes
    restart_cleanly(site, first, away_s=15)
    restart_cleanly(site, second, away_s=0)
    site.ctl("cluster", "drain", "node-3")
    restart_cleanly(site, third, away_s=5)
    site.ctl("cluster", "activate", "node-3")
    site.ctl("cluster", "wait")
    time.sleep(SETTLE_S)
    checks.that(not reported(ops), f"a rolling restart opened {reported(ops)}")

    stopped = time.time()
    third.terminate()
    (incident,) = lab.until("an incident for the stopped node", GRACE_S + 15, lambda: ops.incidents(stopped), 1)
    waited_s = incident["began"] - stopped
    print(f"  after {waited_s:.0f} s: {reported(ops)}")
    checks.that((incident["cause"], incident["subject"]) == ("node-down", "node-3"), f"the incident is {incident}")
    checks.that(waited_s >= GRACE_S, f"a stopped node was reported after only {waited_s:.0f} s")
    third.start()
    lab.until("the incident ends", 60, lambda: ops.incidents(stopped)[0]["ended"], 1)

    killed = time.time()
    second.kill()
    second.start()
    incident, *_ = lab.until("an incident for the crash", 30, lambda: ops.incidents(killed), 1)
    checks.that((incident["cause"], incident["subject"]) == ("node-down", "node-2"), f"the incident is {incident}")


def rollout(site: Site, checks: lab.Checks) -> None:
    """Neither a canary that an operator rolls back nor a complete rollout opens an incident."""
    (ops,) = site.watch(None)
    for node in site.spare:
        node.more += ["--group", "green"]
        node.start()
        lab.until("a green node is ready", 30, node.ready, 0.2)

    def await_phase(phase: str) -> None:
        lab.until(f"the rollout is {phase}", 180, lambda: site.ask("rollouts", "status")["last"]["phase"] == phase, 1)

    start = ["rollouts", "start", "--from", "blue", "--to", "green", "--step", "50%", "--every", "10s", "--no-wait"]
    site.ctl(*start, "--until", "50%")
    await_phase("paused")
    site.ctl("rollouts", "back")
    await_phase("returned")
    site.ctl(*start)
    await_phase("done")
    time.sleep(SETTLE_S)
    checks.that(not reported(ops), f"healthy rollouts opened {reported(ops)}")


def run(part: Part, predis: pathlib.Path, base: int, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Runs a part on a cluster of its own."""
    try:
        with Site(predis, base, folder / "site", part.__name__) as site:
            site.start()
            part(site, checks)
    except lab.Failed as failure:
        checks.that(False, f"{part.__name__}: {failure}")


if __name__ == "__main__":
    lab.run_parts("incidents_planned", {"young": young, "restart": restart, "rollout": rollout}, 29481, run)
