"""Carries lookups through a time in which the node is unavailable, by waiting for it or by doing without it."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import TypeVar

from .errors import Error

_RETRY_INTERVAL_S = 0.05

# The errors that a restart or a failover can cause.
_OUTAGE_ERRORS = ("LOADING", "CLUSTERDOWN", "TRYAGAIN", "AMBIGUOUS", "NOREPLICAS", "ERR proxy:")

# After a failure, the node is left alone for this multiple of the time that the failure took.
_PAUSE_FACTOR = 4

_logger = logging.getLogger(__package__)

Result = TypeVar("Result")


def _is_outage(error: Exception) -> bool:
    return isinstance(error, OSError) or str(error).startswith(_OUTAGE_ERRORS)


def retry(
    operation: Callable[[], Result],
    timeout: float | None,
    is_transient: Callable[[Exception], bool] = _is_outage,
    interval_s: float = _RETRY_INTERVAL_S,
) -> Result:
    """Repeats an idempotent operation for up to `timeout` seconds, by default while the node is unavailable."""
    began = time.monotonic()
    while True:
        try:
            return operation()
        except (OSError, Error) as error:
            if not is_transient(error) or (timeout is not None and time.monotonic() - began >= timeout):
                raise
        time.sleep(interval_s)


class Breaker:
    """Skips optional operations while the node is unavailable, so that a node that hangs does not delay each of them."""

    def __init__(self) -> None:
        self._retry_at: float | None = None

    def attempt(self, operation: Callable[[], Result]) -> Result | None:
        """Returns the operation's result, or None if the node is unavailable."""
        began = time.monotonic()
        if (retry_at := self._retry_at) is not None and began < retry_at:
            return None
        try:
            result = operation()
        except (OSError, Error) as error:
            if not _is_outage(error):
                raise
            if retry_at is None:
                _logger.warning("Predis is unavailable: %s", str(error))
            now = time.monotonic()
            self._retry_at = now + _PAUSE_FACTOR * (now - began)
            return None
        self._retry_at = None
        return result
