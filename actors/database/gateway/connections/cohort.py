"""Serves together the connections that have received bytes in one turn of the event loop.

All of them take their first phase, then all take their second, as the statements in a server's
short lane do (``execution/scheduler.py``). No system call comes in between, so the code of a phase
stays in the processor's caches. Nobody waits for others to arrive.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

__all__ = ["Cohort"]


class Cohort:
    """The connections that are served next. It belongs to one event loop."""

    def __init__(self) -> None:
        self._members: list[Callable[[], bool]] = []

    def join(self, advance: Callable[[], bool], loop: asyncio.AbstractEventLoop) -> None:
        """Have ``advance`` called at the end of this turn, for as long as it returns True.

        ``advance`` must not raise, or the other members would never be served.
        """
        if not self._members:
            loop.call_soon(self._serve)
        self._members.append(advance)

    def _serve(self) -> None:
        members, self._members = self._members, []
        while members:
            members = [advance for advance in members if advance()]
