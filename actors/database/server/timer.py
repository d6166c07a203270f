"""The server's timer: sends the actor a ``tick`` message when the Raft core's deadline has come.

The deadline of a follower moves with each heartbeat. The timer is not woken for that: it sleeps
until the deadline that it knew, looks whether there is a later one now, and sleeps on.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from math import inf

from rayft.actors.base.clock import server_clock
from rayft.actors.base.logs import new_thread

__all__ = ["Timer"]


class Timer:
    """Calls ``tick`` from a thread of its own when a deadline has come.

    ``clock`` returns monotonic seconds.
    """

    def __init__(self, tick: Callable[[], None], clock: Callable[[], float] = server_clock):
        self._tick = tick
        self._clock = clock
        self._deadline = inf
        self._sleeps_until = -inf
        self._stopped = False
        self._changed = threading.Condition()

    def start(self) -> None:
        new_thread("timer", self._run).start()

    def stop(self) -> None:
        with self._changed:
            self._stopped = True
            self._changed.notify()

    def arm(self, deadline_ms: int) -> None:
        """Set the deadline of the next tick."""
        self._deadline = deadline_ms / 1000
        if self._deadline < self._sleeps_until:
            with self._changed:
                self._changed.notify()

    def _run(self) -> None:
        while True:
            with self._changed:
                if self._stopped:
                    return
                self._sleeps_until = inf  # whoever arms it from here on wakes it
                wait = self._deadline - self._clock()
                if wait > 0:
                    self._sleeps_until = self._deadline
                    self._changed.wait(None if wait == inf else wait)
                    continue
                self._deadline = inf  # until the loop has taken the tick
            self._tick()
