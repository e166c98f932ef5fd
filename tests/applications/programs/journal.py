"""The lines that workloads.py reads from a Python program."""

import os
import time

INTERVAL_S = 0.05


def record(state: str, item: str) -> None:
    """Records that an item was `acknowledged` or `completed`. It avoids sys.stdout, which a Celery worker replaces."""
    os.write(1, f"{state} {item} {time.time()}\n".encode())
