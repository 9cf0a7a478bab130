"""Waiting for a condition with a deadline."""

import time
from collections.abc import Callable

DEADLINE_SECONDS = 120


def eventually[T](what: str, condition: Callable[[], T]) -> T:
    """Returns the condition's first true result."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.2)
    return result
