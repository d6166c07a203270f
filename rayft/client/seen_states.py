"""Tracks the newest bookmark that a handle's connections have seen in each Raft group.

A bookmark names a position in a group's log. The connection pool records the bookmark of each
result here, and sends the newest ones with each request. So a handle reads its own writes,
whichever server answers.
"""

from __future__ import annotations

import os
import threading

from rayft.actors.base.bookmarks import bookmark_of, index_of, place_of

# Keeps a thread from overwriting a newer bookmark that another thread has just recorded. It is
# reentrant, because the finalizer of a result may record a bookmark at any moment.
_ADVANCING = threading.RLock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_ADVANCING._at_fork_reinit)  # type: ignore[attr-defined]


class SeenStates:
    """The newest bookmark seen in each Raft group, as an integer. Threads may share it."""

    def __init__(self, *, follows_results: bool = True) -> None:
        self._follows_results = follows_results
        self._numbers: dict[int, int] = {}
        self._last_group = 0

    def add(self, number: int) -> int | None:
        """Record a bookmark's number, and return its group. 0 stands for no bookmark."""
        if number <= 0:
            return None
        group, _ = place_of(number)
        if number > self._numbers.get(group, 0):
            with _ADVANCING:
                self._numbers[group] = max(number, self._numbers.get(group, 0))
        self._last_group = group
        return group

    def add_bookmark(self, bookmark: str | None) -> int | None:
        """Like ``add``, for the bookmark of a result."""
        return self.add(index_of(bookmark or "") or 0) if self._follows_results else None

    def replace(self, number: int) -> None:
        """Replace all recorded bookmarks with this one."""
        self._numbers = {}
        self.add(number)

    def newest(self, group: int | None = None) -> int:
        """Return the newest bookmark of ``group``, or else that of the group seen last."""
        last = self._numbers.get(self._last_group, 0)
        return last if group is None else self._numbers.get(group, last)

    def bookmarks(self) -> list[str]:
        """Return the bookmarks to send with a request, at most two.

        Bookmarks of two different groups make a read linearizable, so more would add nothing.
        """
        return [bookmark_of(number) for number in list(self._numbers.values())[:2]]
