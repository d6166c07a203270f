"""Turns the ``timeout`` of a call into a deadline on the monotonic clock.

The handle computes the deadline once, when a call begins, and passes it on as ``due_at``. So the
waits for a thread, for a connection and for the answer all share the caller's time limit.
"""

import time
from math import inf, isnan
from typing import Final

# Sockets and locks refuse to wait for centuries, so a longer timeout counts as this one.
_TIMEOUT_SECONDS_MAX: Final = 365 * 86_400.0


def deadline_after(timeout: float | None) -> float:
    """Return when a timeout that starts now ends; infinity for None and 0, which set no limit.

    Raises ``TypeError`` or ``ValueError`` if ``timeout`` is not a number.
    """
    if not timeout or timeout == inf:
        return inf
    problem = f"timeout must be a number of seconds, not {timeout!r:.100}. Nothing was done."
    try:
        if isnan(timeout):
            raise ValueError(problem)
    except TypeError:
        raise TypeError(problem) from None
    return time.monotonic() + min(float(timeout), _TIMEOUT_SECONDS_MAX)
