"""Runs clients while a test does something else."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager


@contextmanager
def repeating(*steps, interval=0):
    """Repeats each function in its own thread during the block. An exception in one fails the test at the block's end."""
    stopping = threading.Event()

    def repeat(step):
        while not stopping.wait(interval):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stopping.set()
            for future in running:
                future.result()
