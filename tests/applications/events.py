"""What happens to a deployment while the applications run. To add an event, describe it in EVENTS."""

import signal
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial

from harness import Cluster, wait_until
from harness.nodes import kill_group
from harness.slow_calls import FSYNC, GETADDRINFO
from harness.tools import require_program

BURST_S = 6


class Kind(Enum):
    """Decides what Predis promises."""

    # Shorter than `node-timeout`: it costs a delay and nothing else.
    STALL = auto()
    # The victims are gone without warning, and so are the keys that only they had.
    CRASH = auto()
    # Like a crash, but connections stay open, so a client without a timeout may wait for a victim forever.
    SILENCE = auto()
    # The victims stop cleanly, while a majority keeps running.
    PLANNED = auto()
    # All nodes are down at once.
    OUTAGE = auto()


@dataclass(frozen=True)
class Event:
    kind: Kind
    # Takes the deployment, and returns the nodes to hit.
    victims: Callable
    # Takes the lab, the deployment and the victims.
    action: Callable
    size: int = 3
    # These calls take `delay_s` on all nodes, from the start of the event to the end of the test.
    slow_calls: str | None = None
    delay_s: float = 0
    uses_names: bool = False
    drains: bool = False


def primary(deployment):
    return [deployment.primary()]


def leader(deployment):
    return [deployment.leader()]


def all_nodes(deployment):
    return list(deployment.nodes)


def two_voters(deployment):
    """Includes the primary if it votes."""
    first = deployment.primary()
    return sorted(deployment.voters(), key=lambda node: node is not first)[:2]


def pause(_lab, deployment, victims, seconds):
    with ExitStack() as pauses:
        for process in deployment.processes(victims):
            pauses.enter_context(process.paused())
        time.sleep(seconds)


def remove(deployment, victims):
    """Returns the victims' processes, which the test no longer queries."""
    for node in victims:
        deployment.nodes.remove(node)
    return Cluster(deployment.processes(victims))


def crash(_lab, deployment, victims):
    remove(deployment, victims).crash()


def stop(_lab, deployment, victims):
    remove(deployment, victims).stop()


def silence(_lab, deployment, victims):
    for victim in remove(deployment, victims):
        victim.process.send_signal(signal.SIGSTOP)


def crash_in_burst(lab, deployment, victims):
    program = require_program("redis-benchmark", "valkey-benchmark")
    load = ["-t", "set", "-c", 200, "-P", 16, "-d", 2000, "-n", 10**9]
    writers = lab.spawn("burst", program, "-h", "127.0.0.1", *deployment.benchmark_flags(), *load)
    wait_until(lambda: "rps=" in (lab.directory / "burst.log").read_text(), "the burst has begun")
    time.sleep(BURST_S)
    crash(lab, deployment, victims)
    kill_group(writers)


def restart_in_turn(_lab, deployment, victims):
    for node in victims:
        deployment.restart(node)


def restart_without_first_disk(_lab, deployment, victims):
    first = Cluster(deployment.processes(victims[:1]))
    others = Cluster(deployment.processes(victims[1:]))
    first.stop()
    others.stop()
    deployment.replace_disk(victims[0])
    for process in first:
        process.spawn()
    # The empty node gets time to mistake this for a first install.
    time.sleep(4)
    others.start()
    for process in first:
        process.wait_ready()


EVENTS = {
    "pause_primary": Event(Kind.STALL, primary, partial(pause, seconds=2)),
    "pause_leader": Event(Kind.STALL, leader, partial(pause, seconds=1.1)),
    "pause_all": Event(Kind.STALL, all_nodes, partial(pause, seconds=2)),
    "slow_fsync": Event(Kind.STALL, leader, partial(pause, seconds=3), slow_calls=FSYNC, delay_s=0.6),
    "kill_primary": Event(Kind.CRASH, primary, crash),
    "silent_primary": Event(Kind.SILENCE, primary, silence),
    "write_burst": Event(Kind.CRASH, primary, crash_in_burst),
    # With the search domains of Kubernetes and one of the host, a lookup needs five DNS replies. Each takes 110 ms.
    "slow_dns": Event(Kind.CRASH, leader, crash, slow_calls=GETADDRINFO, delay_s=0.55, uses_names=True),
    "kill_two_of_five": Event(Kind.CRASH, two_voters, crash, size=5),
    "stop_two_of_five": Event(Kind.PLANNED, two_voters, stop, size=5, drains=True),
    "rolling_restart": Event(Kind.PLANNED, all_nodes, restart_in_turn),
    "lost_disk": Event(Kind.OUTAGE, all_nodes, restart_without_first_disk),
}
