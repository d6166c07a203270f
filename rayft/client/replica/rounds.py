"""Lets all reads that wait together share one request to the leader.

A read joins only a round whose request has not been sent yet. So the answer includes every write
that was acknowledged before the read began.
"""

import asyncio
import threading
from contextlib import suppress


class Round:
    """One request to the leader, for which threads and coroutines may wait."""

    def __init__(self) -> None:
        self._ended = threading.Event()
        # One future for each event loop, so that the end wakes a loop once for all of its tasks.
        self._futures: dict[asyncio.AbstractEventLoop, asyncio.Future[None]] = {}

    def wait(self, seconds: float) -> None:
        """Block until the round has ended, or the time has passed."""
        self._ended.wait(seconds)

    async def await_end(self, seconds: float) -> None:
        """Wait as ``wait`` does, without blocking the event loop."""
        loop = asyncio.get_running_loop()
        future = self._futures.get(loop) or self._futures.setdefault(loop, loop.create_future())
        # ``end`` sets the event before it reads the futures, so one of the two sees the other.
        if not self._ended.is_set():
            await asyncio.wait([future], timeout=seconds)

    def end(self) -> None:
        """Wake all that wait."""
        self._ended.set()
        for loop, future in self._futures.copy().items():
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(future.set_result, None)


class Rounds:
    """The round that reads can still join. Any thread joins, and one thread takes."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._next: Round | None = None
        self._is_closed = False

    def join(self) -> Round:
        """Return the next round. After ``close``, it has ended already."""
        with self._changed:
            joined = self._next or Round()
            if self._is_closed:
                joined.end()
            elif self._next is None:
                self._next = joined
                self._changed.notify()
            return joined

    def take(self) -> Round | None:
        """Wait for a round with a read, and close it to further reads. Returns None at the end."""
        with self._changed:
            self._changed.wait_for(lambda: self._next is not None or self._is_closed)
            taken = self._next
            self._next = None
            return taken

    def close(self) -> None:
        """End the waiting round, and make ``take`` return None."""
        with self._changed:
            self._is_closed = True
            if self._next is not None:
                self._next.end()
            self._next = None
            self._changed.notify()
