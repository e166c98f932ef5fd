"""Job queues, locks and caches that were written for one Redis work at the proxy endpoint, with their default settings."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wait_until
from harness.nodes import kill_group

from .running import OK, Program

QUEUES = ["celery", "rq", "dramatiq", "bullmq", "sidekiq"]
LIBRARIES = [*QUEUES, "channels", "cacheops", "redis-lock"]
MEASURED_S = 15


def assert_all_keep_working(programs, cluster):
    with ThreadPoolExecutor(len(programs)) as pool:
        list(pool.map(Program.wait_for_good_rounds, programs))
    for program in programs:
        program.assert_undisturbed()
    # Some libraries hide errors.
    for node in cluster:
        assert not node.samples("predis_crossslot_errors_total")
        assert not any(node.samples("predis_crossslot_lock_failures_total"))


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_library_works_through_the_proxy(program, cluster):
    program.spawn(cluster[0])
    assert_all_keep_working([program], cluster)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("library", [*LIBRARIES, "litellm"])
def test_eight_workers_keep_working_while_a_node_joins(lab, cluster, library):
    """Each copy of a program is a client and a worker. That of LiteLLM has eight clients itself."""
    programs = [Program(lab, library, copy) for copy in range(1 if library == "litellm" else 8)]
    for copy, program in enumerate(programs):
        program.spawn(cluster[copy % 3])
    assert_all_keep_working(programs, cluster)
    cluster.append(lab.node("server", join=cluster[0]).start())
    cluster.settle()
    assert cluster.keys_on(cluster[3])
    assert_all_keep_working(programs, cluster)


def jobs_per_second(lab, library, name, servers):
    # RQ forks for each job, so a larger batch would outlast the measurement.
    batch = 3 if library == "rq" else 50
    programs = [Program(lab, library, f"-{name}-{copy}") for copy in range(8)]
    for copy, program in enumerate(programs):
        program.spawn(servers[copy % len(servers)], batch=batch)
    wait_until(lambda: all(OK in program.rounds() for program in programs), "all programs run")
    before = sum(program.rounds().count(OK) for program in programs)
    time.sleep(MEASURED_S)
    after = sum(program.rounds().count(OK) for program in programs)
    for program in programs:
        assert not [outcome for outcome in program.rounds()[1:] if outcome != OK]
        kill_group(program.process)
    return (after - before) * batch / MEASURED_S


@pytest.mark.slow
@pytest.mark.exclusive
@pytest.mark.parametrize("library", QUEUES)
def test_throughput_beside_standalone_mode(lab, library):
    """Prints the figures of docs/concepts/cross-slot.md."""
    standalone = jobs_per_second(lab, library, "standalone", [lab.standalone()])
    sharded = jobs_per_second(lab, library, "sharded", lab.cluster())
    print(f"{library}: {standalone:.0f} jobs/s in standalone mode, {sharded:.0f} on three nodes ({sharded / standalone:.2f})")
