"""Celery, BullMQ and Django run together while one event hits their deployment.

With -s, each case prints a line that begins with `trouble:`, and then the errors. The line omits an application's counts that are
zero. Valkey's counts are only recorded, for comparison.
"""

import time
from contextlib import suppress

import pytest

from harness import wait_until
from harness.slow_calls import SlowCalls

from .deployments import DEPLOYMENTS, Predis, Proxy
from .events import EVENTS, Kind
from .workloads import APPLICATIONS, Workload, absent_keys

# Django writes too few keys before the event to cover all partitions.
FILLER_KEYS = {f"old:{number}" for number in range(2000)}
# A needless failover can begin after a stall has ended.
AFTERMATH_S = 3
# Where a hang is only counted, an application gets this long to resume once all keys are served.
HANG_TIMEOUT_S = 20
# Celery 5.7 sometimes crashes like this when its server's port closes, on Valkey too, and can then get stuck in its shutdown.
CELERY_BUG = "AttributeError: 'NoneType' object has no attribute 'hostname'"


def wait_for_progress(workloads, since, **options):
    wait_until(
        lambda: all(workload.has_progressed_since(since) for workload in workloads),
        "all applications make progress",
        interval=0.25,
        **options,
    )


def wait_serving(deployment):
    def is_serving():
        client = deployment.client()
        client.exists(*FILLER_KEYS)
        return client.set("probe", 1)

    wait_until(is_serving, "all keys are served", interval=0.5)


def print_errors(workloads):
    for workload in workloads:
        for text, count in workload.errors().items():
            print(f"    {workload.name}: {count} x {text}")


def describe(counts):
    return " ".join(f"{name}={value}" for name, value in counts.items())


@pytest.mark.parametrize("event_name", EVENTS)
@pytest.mark.parametrize("deployment_name", DEPLOYMENTS)
def test_applications_run_through_trouble(lab, record_property, deployment_name, event_name):
    event = EVENTS[event_name]
    workloads = [Workload(lab, name) for name in APPLICATIONS]
    slow_calls = SlowCalls(lab, event.slow_calls) if event.slow_calls else None
    deployment = DEPLOYMENTS[deployment_name](lab, event, slow_calls.launcher if slow_calls else [])
    deployment.client().mset(dict.fromkeys(FILLER_KEYS, "untouched"))

    # The applications' proxy, or their first Sentinel, is on a node that the event spares, if there is one.
    victims = event.victims(deployment)
    endpoints = sorted(deployment.nodes, key=lambda node: node in victims)
    sentinel_ports = deployment.sentinel_ports(endpoints)
    for workload in workloads:
        workload.spawn(endpoints[0], sentinel_ports)
    lab.cleanup.callback(print_errors, workloads)
    wait_for_progress(workloads, since=time.time())

    old_keys = FILLER_KEYS.union(*(workload.keys_written_before(time.time()) for workload in workloads))
    deployment.wait_replicated()
    unprotected_keys = deployment.keys_only_on(victims, old_keys) if event.kind in (Kind.CRASH, Kind.SILENCE) else set()
    epochs = deployment.epochs()

    began = time.time()
    if slow_calls:
        slow_calls.set_delay(event.delay_s)
    event.action(lab, deployment, victims)
    time.sleep(AFTERMATH_S)
    try:
        wait_serving(deployment)
    except AssertionError as error:
        if isinstance(deployment, Predis):
            raise
        # With slow DNS on a busy machine, Sentinels can split their votes again and again.
        pytest.xfail(f"Valkey has not recovered: {error}")
    ended = time.time()

    may_hang = not isinstance(deployment, Predis) or (event.kind is Kind.SILENCE and bool(sentinel_ports))
    with suppress(AssertionError):
        wait_for_progress(workloads, since=ended, timeout=HANG_TIMEOUT_S if may_hang else 90)
    for workload in workloads:
        if not workload.has_progressed_since(ended):
            workload.restart(endpoints[0], sentinel_ports)
    wait_for_progress(workloads, since=ended)

    client = deployment.client()
    lost_old_keys = absent_keys(client, old_keys)
    has_failed_over = deployment.epochs() != epochs
    # The unary plus drops the counts that are zero.
    counts = {workload.name: +workload.counts(client, old_keys, until=ended) for workload in workloads}
    results = {"deployment": {"primary_moved": has_failed_over, "old_keys": len(old_keys), "lost_old_keys": len(lost_old_keys)}}
    for workload in workloads:
        results[workload.name] = {"longest_delay_s": round(workload.longest_delay_s(began), 1), **counts[workload.name]}
    line = " | ".join([f"{deployment_name} {event_name}", *(f"{name}: {describe(own)}" for name, own in results.items())])
    print(f"\ntrouble: {line}")
    record_property("trouble", line)

    if not isinstance(deployment, Predis):
        return
    assert len(lost_old_keys - unprotected_keys) == 0, "old keys are lost although another node was their replica"
    has_lost_endpoint = bool(sentinel_ports) or endpoints[0] in victims
    crashed = {workload.name for workload in workloads if has_lost_endpoint and CELERY_BUG in workload.log()}
    stuck = {name for name, own in counts.items() if own["hangs"]}
    assert may_hang or stuck <= crashed, "an application did not resume by itself"
    if event.kind is Kind.STALL:
        assert not any(counts.values()), f"a stall has cost more than a delay: {counts}"
        assert not has_failed_over, "a stall has caused a failover"
    if isinstance(deployment, Proxy) and event.kind is not Kind.OUTAGE:
        assert counts["celery"]["exits"] == 0 or crashed, "a failover has ended the Celery worker"
