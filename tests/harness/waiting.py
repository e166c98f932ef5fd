"""Waits for a condition, so that no test depends on the speed of its machine."""

import time

import redis


def wait_until(condition, description, timeout=90, interval=0.05):
    """Returns the first true result of `condition`. Connection errors and error replies count as false."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            if last := condition():
                return last
        except (redis.RedisError, OSError) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {timeout} s waiting until {description}; last result: {last!r}")
        time.sleep(interval)


def assert_stays(condition, description, seconds):
    """Watches a condition for a while, to show that something does not happen."""
    deadline = time.monotonic() + seconds
    while True:
        assert condition(), f"expected that {description}"
        if time.monotonic() > deadline:
            return
        time.sleep(0.2)


class Progress:
    """Counts the acknowledged steps of a background client."""

    def __init__(self, stride: int = 20) -> None:
        self.acknowledged = 0
        self.stride = stride

    def wait_for_progress(self, steps: int | None = None) -> None:
        """Waits for this many further steps, or by default for one stride."""
        goal = self.acknowledged + (steps or self.stride)
        wait_until(lambda: self.acknowledged >= goal, f"the background client has completed {goal} steps")
