"""Decides when a command's servers are ready to answer queries.

A server that starts reads its snapshot, hears from a leader how much of its log is committed, and
applies that. Until then it has no graph to answer from; after a crash that can take a minute.
"""

import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any

# The timeout for a server to open its directory. A snapshot of an earlier release is decoded as a
# whole, which takes minutes for a large graph.
OPEN_SECONDS_MAX = 3_600.0
POLL_SECONDS = 0.05
# After this time, the reason for the wait is reported to the operator.
SILENT_SECONDS = 2.0
# After this timeout the wait ends although the servers are not ready, so that the operator gets a
# message.
SECONDS_MAX = 600.0


class Readiness:
    """Tracks which servers are still applying the entries that they had at the first poll."""

    def __init__(self) -> None:
        self._targets: dict[int, int] = {}  # server id -> the log index that it must apply

    def left(self, statuses: Mapping[int, Mapping[str, Any] | None]) -> dict[int, int]:
        """Return how many entries each server has yet to apply, given its status by server id.

        A server that does not answer, or is unhealthy, is not waited for.
        """
        unapplied = {}
        for server_id, status in statuses.items():
            if status is None or status["health"] != "ok":
                continue
            last = status["last_index"]
            # Uncommitted entries may have been truncated meanwhile.
            target = min(self._targets.setdefault(server_id, last), last)
            if status["applied_index"] < target:
                unapplied[server_id] = target - status["applied_index"]
        return unapplied


def wait_until_applied(
    servers: Iterable[int],
    status: Callable[[int], Mapping[str, Any] | None],
    report: Callable[[str], None],
    stopped: Callable[[float], bool],
) -> None:
    """Wait until ``servers`` can answer queries, or until ``stopped`` returns True."""
    readiness = Readiness()
    begun = time.monotonic()
    reported = False
    ids = list(servers)
    while left := readiness.left({server_id: status(server_id) for server_id in ids}):
        passed = time.monotonic() - begun
        if passed > SILENT_SECONDS and not reported:
            reported = True
            each = ", ".join(f"server {i} {count:,} entries" for i, count in left.items())
            report(f"applying the log: {each} to go")
        if passed > SECONDS_MAX or stopped(POLL_SECONDS):
            return
