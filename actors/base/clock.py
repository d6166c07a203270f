"""A server's monotonic clock, in seconds, which keeps running while the host is suspended.

``time.monotonic`` stands still while a machine is suspended. A leader that woke up would take its
read lease (``raft/lease.py``) for valid, though the others have long elected another leader.
Never compare a reading of this clock with one of ``time.monotonic``.
"""

import sys
import time
from collections.abc import Callable
from functools import partial

server_clock: Callable[[], float]
if sys.platform == "linux":
    server_clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
else:  # on macOS this clock counts sleep, unlike the one that time.monotonic reads
    server_clock = partial(time.clock_gettime, time.CLOCK_MONOTONIC)


def next_round(after: float, period: float) -> float:
    """The first multiple of ``period`` that is later than ``after``.

    Timers that are set so fire together in all processes of a host, and share their wake-ups.
    """
    return (after // period + 1) * period
