"""A pytest plugin that decides which tests may run at the same time.

File locks enforce the rules, also between two runs of the suite. The order and the groups only shorten the waits.
"""

import fcntl
from contextlib import ExitStack

import pytest

from .tools import locked

# Holds the lock on the machine from one exclusive test to the next, so that no long test starts between them.
machine = ExitStack()
HAS_MACHINE = pytest.StashKey()


def is_exclusive(item):
    return item is not None and item.get_closest_marker("exclusive") is not None


def resources_of(item):
    """Returns what a test cannot share. The tests on Docker all deploy the same customer."""
    return [name for name in ("fixed_ports", "docker") if item.get_closest_marker(name)]


def group_of(item):
    """Returns the name of the tests that should run on one worker, or None."""
    if is_exclusive(item):
        return "fixed_ports"
    if resources := resources_of(item):
        return resources[0]
    return item.path.stem if "module_lab" in item.fixturenames else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        if group := group_of(item):
            item.add_marker(pytest.mark.xdist_group(group))

    def rank(item):
        # The long groups and slow tests start early, so that the workers end together. Tests that share a setup stay adjacent.
        is_slow = item.get_closest_marker("slow") and "module_lab" not in item.fixturenames
        resources = resources_of(item)
        return not is_exclusive(item), not resources, len(resources), not is_slow

    items.sort(key=rank)


# As the outermost wrapper, this waits before the test's timeout starts.
@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    if HAS_MACHINE not in item.stash:
        # Without the queue, overlapping shared locks would starve an exclusive one.
        with locked("queue"):
            machine.enter_context(locked("machine", fcntl.LOCK_EX if is_exclusive(item) else fcntl.LOCK_SH))
    with ExitStack() as locks:
        if is_exclusive(item) and is_exclusive(nextitem):
            nextitem.stash[HAS_MACHINE] = True
        else:
            locks.push(machine)
        for resource in resources_of(item):
            locks.enter_context(locked(resource))
        return (yield)
