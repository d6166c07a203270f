"""Counts the latencies of a gateway's Bolt requests, which ``metrics.py`` shows."""

import time
from bisect import bisect_left

# The upper bounds of the histogram's buckets.
SECONDS = (0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 100.0)


class RequestTimes:
    """A lock-free latency histogram. Prometheus's takes two locks per request.

    In ``rayft.open``, callers' threads also record their direct reads. A race can at worst lose a
    sample.
    """

    def __init__(self) -> None:
        # Maps (request, outcome) to a list: the count of each bucket, the overflow count, and the
        # total seconds.
        self.kinds: dict[tuple[str, str], list[float]] = {}
        self.created: dict[tuple[str, str], float] = {}

    def answered(self, request: str, outcome: str, seconds: float) -> None:
        """Record the latency of a Bolt request under its message's name and its outcome."""
        numbers = self.kinds.get((request, outcome))
        if numbers is None:
            numbers = self.kinds[request, outcome] = [0] * (len(SECONDS) + 2)
            self.created[request, outcome] = time.time()
        numbers[bisect_left(SECONDS, seconds)] += 1
        numbers[-1] += seconds
