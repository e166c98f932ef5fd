"""Waits for a condition, so that no test depends on the speed of its machine."""

import time

import redis


def wait_until(condition, description, timeout=90):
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
        time.sleep(0.05)
