"""``FollowProgress``: keeps a follower's status and lag, and tells the user what happens."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import replace

from rayft.actors.tools.transfer.follow.pgoutput import lsn_text
from rayft.actors.tools.transfer.follow.status import FollowStatus, State

__all__ = ["FollowProgress"]


class FollowProgress:
    """Only the job's thread changes this. Others may call ``status`` or await ``has_begun``."""

    def __init__(self, slot: str, report: Callable[[str], None]) -> None:
        self.report = report
        self._reported: set[str] = set()
        self._status = FollowStatus("starting", slot)
        # The time of the oldest commit that the graph may lack, or None if it has all.
        self.behind_since: float | None = time.monotonic()
        self.has_begun = threading.Event()  # set once the job follows, waits, or has ended

    def status(self) -> FollowStatus:
        status, since = self._status, self.behind_since
        lag = 0.0 if since is None else time.monotonic() - since
        return replace(status, lag_seconds=max(status.lag_seconds, lag))

    def report_once(self, lines: Iterable[str]) -> None:
        new = [line for line in lines if line not in self._reported]
        self._reported.update(new)
        for line in new:
            self.report(line)

    def enter(self, state: State, reason: str = "") -> None:
        if state == "following":
            self.behind_since = None
        elif self.behind_since is None:
            self.behind_since = time.monotonic()
        is_new = (state, reason) != (self._status.state, self._status.reason)
        self._status = replace(self._status, state=state, reason=reason)
        if is_new and reason:
            self.report(f"{state}: {reason}")
        if state in ("following", "waiting", "stopped"):
            self.has_begun.set()

    def count_refresh(self) -> None:
        self._status = replace(self._status, refreshes=self._status.refreshes + 1)

    def advance(self, position: int, transactions: int = 0) -> None:
        """Note that the graph has reached ``position``, by applying so many transactions."""
        since = self.behind_since if transactions else None
        self._status = replace(
            self._status,
            lsn=lsn_text(position),
            lag_seconds=0.0 if since is None else time.monotonic() - since,
            transactions=self._status.transactions + transactions,
        )
        self.behind_since = None
