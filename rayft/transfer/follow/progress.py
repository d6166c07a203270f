"""Keeps a subscriber's status and lag, and reports each change of state to the user.

The job's thread calls ``FollowProgress``, which replaces an immutable ``FollowStatus`` each time.
So other threads can read the status without a lock.
"""

import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from cachetools import FIFOCache

from rayft.transfer.follow.pgoutput import lsn_text
from rayft.transfer.follow.status import FollowStatus, State

_REMEMBERED_LINES_MAX: Final = 10_000  # beyond this, a line may be reported a second time


class FollowProgress:
    """The current status of a subscriber.

    Only the job's thread changes it. Other threads may call ``status``, or wait for ``has_begun``.
    """

    def __init__(self, slot: str, report: Callable[[str], None], *, shows_values: bool) -> None:
        self.report = report
        self.shows_values = shows_values  # whether reports may quote the source's values
        self._reported: FIFOCache[str, None] = FIFOCache(_REMEMBERED_LINES_MAX)
        self._status = FollowStatus("starting", slot)
        # The time of the oldest commit that the graph may lack, or None if it has all.
        self.behind_since: float | None = time.monotonic()
        self.has_begun = threading.Event()  # set once the job follows, waits, or has ended

    def status(self) -> FollowStatus:
        status = self._status
        since = self.behind_since
        lag = 0.0 if since is None else time.monotonic() - since
        return replace(status, lag_seconds=max(status.lag_seconds, lag))

    def report_once(self, lines: Iterable[str]) -> None:
        """Report those of ``lines`` that have not been reported before."""
        new = [line for line in dict.fromkeys(lines) if line not in self._reported]
        self._reported.update(dict.fromkeys(new))
        for line in new:
            self.report(line)

    def enter(self, state: State, reason: str = "") -> None:
        """Change the state, and report it if it is new and has a reason."""
        if state == "following":
            self.behind_since = None
        elif self.behind_since is None:
            self.behind_since = time.monotonic()
        is_new = (state, reason) != (self._status.state, self._status.reason)
        self._status = replace(self._status, state=state, reason=reason, waits_for="")
        if is_new and reason:
            self.report(f"{state}: {reason}")
        if state in ("following", "waiting", "stopped"):
            self.has_begun.set()

    def set_slot(self, slot: str) -> None:
        self._status = replace(self._status, slot=slot)

    def set_error(self, error: str) -> None:
        self._status = replace(self._status, last_error=error)

    def set_waiting(self, blockers: str) -> None:
        if blockers and blockers != self._status.waits_for:
            self.report(f"waiting: the refresh waits for {blockers}")
        self._status = replace(self._status, waits_for=blockers)

    def set_dead_letters(self, count: int, names: tuple[str, ...]) -> None:
        """Update the dead letters in the status, and warn of each new one."""
        before = self._status
        self._status = replace(before, set_aside=count, set_aside_names=names)
        for name in names:
            if name not in before.set_aside_names:
                self.report(f"warning: dead letter: {name}")
        if before.set_aside and not count:
            self.report("note: there are no dead letters any more")

    def count_refresh(self) -> None:
        self._status = replace(self._status, refreshes=self._status.refreshes + 1)

    def advance(self, position: int, transactions: int = 0) -> None:
        """Record that the graph has reached ``position`` by this many more transactions."""
        since = self.behind_since if transactions else None
        self._status = replace(
            self._status,
            lsn=lsn_text(position),
            lag_seconds=0.0 if since is None else time.monotonic() - since,
            transactions=self._status.transactions + transactions,
        )
        self.behind_since = None
