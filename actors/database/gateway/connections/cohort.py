"""Batches the work of the connections that received bytes in one iteration of the event loop.

A session handles a request in several phases. All connections run their first phase, then all run
their second, as short statements do on a server (``execution/scheduler.py``). No system call comes
in between, so the code of a phase stays in the processor's caches. No connection is held back to
fill a batch.

A cohort is small, so that the loop soon reads its sockets again. Further connections wait in a
backlog, from which admission control chooses the next ones (``admission/``).

A *cohort* is one such batch of connections.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Protocol

from rayft.actors.database.admission.fair_queuing import FairQueue
from rayft.actors.database.admission.job import Job

COHORT_MAX = 32
# The expected processor time of a cohort from the backlog.
COHORT_SECONDS = 0.002


class Member(Protocol):
    """The interface of a connection that has received bytes, and waits to be served."""

    def advance(self) -> bool:
        """Run one phase, and return whether another follows. It must not raise."""

    def job(self) -> Job[Member] | None:
        """Describe the connection's next request; None if that must not wait in the backlog."""


class Cohort:
    """Collects the connections that have received bytes, and serves them as a batch.

    It belongs to one event loop. ``clock`` times their work.
    """

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self._clock = clock
        self._members: list[Member] = []
        self._backlog: FairQueue[Member] = FairQueue()
        self._has_backlog = False
        self._is_due = False  # the loop has been asked to call ``_serve``

    def join(self, member: Member, loop: asyncio.AbstractEventLoop) -> None:
        """Advance a connection at the end of this event loop iteration, or later in its turn."""
        is_full = self._has_backlog or len(self._members) >= COHORT_MAX
        if is_full and (job := member.job()) is not None:
            self._has_backlog = True
            self._backlog.put(job, loop.time())
        else:
            self._members.append(member)
        if not self._is_due:
            self._is_due = True
            loop.call_soon(self._serve, loop)

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        members = self._members
        self._members = []
        self._is_due = False
        # Each pass runs one phase of every connection that has another one.
        while members:
            members = [member for member in members if member.advance()]
        if self._has_backlog:
            self._serve_backlog(loop)
            self._has_backlog = bool(self._backlog)
            if self._has_backlog and not self._is_due:
                self._is_due = True
                loop.call_soon(self._serve, loop)

    def _serve_backlog(self, loop: asyncio.AbstractEventLoop) -> None:
        """Serve one cohort from the backlog, and charge each job for the time that it took."""
        jobs = self._backlog.take(loop.time(), COHORT_MAX, COHORT_SECONDS)
        seconds = dict.fromkeys(jobs, 0.0)
        now = self._clock()
        while jobs:
            unfinished = []
            for job in jobs:
                if job.work.advance():
                    unfinished.append(job)
                began = now
                now = self._clock()
                seconds[job] += now - began
            jobs = unfinished
        for job, used in seconds.items():
            self._backlog.settle(job, used)
