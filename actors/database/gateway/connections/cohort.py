"""Batches the work of all connections that received bytes in one iteration of the event loop.

A session handles a request in several phases. All connections run their first phase, then all run
their second, as short statements do on a server (``execution/scheduler.py``). No system call comes
in between, so the code of a phase stays in the processor's caches. No connection is held back to
fill a batch.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

__all__ = ["Cohort"]


class Cohort:
    """The batch of connections to serve next. It belongs to one event loop."""

    def __init__(self) -> None:
        self._members: list[Callable[[], bool]] = []

    def join(self, advance: Callable[[], bool], loop: asyncio.AbstractEventLoop) -> None:
        """Call ``advance`` at the end of this event loop iteration, until it returns False.

        ``advance`` must not raise, or the other members would never be served.
        """
        if not self._members:
            loop.call_soon(self._serve)
        self._members.append(advance)

    def _serve(self) -> None:
        members, self._members = self._members, []
        while members:
            members = [advance for advance in members if advance()]
