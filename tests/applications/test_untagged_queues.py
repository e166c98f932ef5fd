"""Job queues without hash tags run at the proxy through a stall, a join, a drain and a rolling restart."""

import time

import pytest

from harness import wait_until

from .deployments import Proxy
from .events import EVENTS, pause, restart_in_turn
from .test_trouble import print_errors
from .workloads import UNTAGGED_QUEUES, Workload


@pytest.mark.slow
@pytest.mark.timeout(2400)
@pytest.mark.parametrize("name", UNTAGGED_QUEUES)
def test_every_job_runs_exactly_once(lab, name):
    jobs = 20_000 if name == "bullmq_flows" else 2_000
    workload = Workload(lab, name)
    deployment = Proxy(lab, EVENTS["rolling_restart"], [])
    nodes = deployment.nodes
    workload.spawn(nodes[0])
    lab.cleanup.callback(print_errors, [workload])

    def wait_for_jobs(percent):
        wait_until(lambda: len(workload.completions()) >= jobs * percent / 100, "enough jobs have run", timeout=900, interval=2)

    wait_for_jobs(5)
    for node in nodes[:2]:
        pause(lab, deployment, [node], seconds=3)
        time.sleep(1)
    wait_for_jobs(10)
    nodes.append(lab.node("server", join=nodes[0]).start())
    nodes.settle()
    wait_for_jobs(20)
    nodes[0].ctl("cluster", "drain", nodes[1].name)
    assert not workload.errors()
    wait_for_jobs(30)
    restart_in_turn(lab, deployment, list(reversed(nodes)))
    wait_for_jobs(100)

    acknowledged = workload.acknowledged_before(time.time())
    wait_until(lambda: acknowledged <= workload.completions().keys(), "no job is left", timeout=180, interval=2)
    assert [item for item, count in workload.completions().items() if count > 1] == []
    print(f"{name}: {len(acknowledged)} jobs ran once each")
