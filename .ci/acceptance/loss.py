"""A pause, a slow command, a restart or a drain never costs data. Each case starts its own nodes.

usage: loss.py PREDIS [CASE ...] [--base-port 14001]

`--help` lists the cases; without a name, all of them run. They are in:

loss_stalls.py    paused nodes and long commands
loss_restarts.py  SIGTERM, saved keys, and kills around a restart
loss_holders.py   partitions that wait for their last holder
loss_limits.py    memory budgets and the element limit
loss_blocking.py  blocking commands across a failover at the proxy

Use a release build. Needs only the standard library.
"""

import loss_blocking
import loss_holders
import loss_limits
import loss_restarts
import loss_stalls
from loss_lab import run_cases

CASES = [*loss_stalls.CASES, *loss_restarts.CASES, *loss_holders.CASES, *loss_limits.CASES, *loss_blocking.CASES]


if __name__ == "__main__":
    run_cases("loss", CASES, 14001)
