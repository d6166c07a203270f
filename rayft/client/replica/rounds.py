"""Lets all reads of an embedded replica that wait together share one request to the leader.

A linearizable read must know that the copy has all commits. A *round* is one request that asks the
leader for them. Reads ``join`` the next round, and the follower's asking thread (``follower.py``)
``take``s it, sends the request, and ends the round when the answer is applied.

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
        # The future of each waiting task, by event loop, so that the end wakes each loop only once.
        self._futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}

    def wait(self, seconds: float) -> None:
        """Block until the round has ended, or the time has passed."""
        self._ended.wait(seconds)

    def is_awaited_in(self, loop: asyncio.AbstractEventLoop) -> bool:
        """Whether a task of an event loop has called ``await_end``."""
        return loop in self._futures

    async def await_end(self, seconds: float) -> None:
        """Wait as ``wait`` does, without blocking the event loop."""
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        self._futures.setdefault(loop, []).append(future)
        # ``end`` sets the event before it reads the futures, so one of the two sees the other.
        if self._ended.is_set():
            return
        timer = loop.call_later(seconds, _resolve, [future])
        try:
            await future
        finally:
            timer.cancel()

    def end(self) -> None:
        """Wake all that wait."""
        self._ended.set()
        for loop, futures in self._futures.copy().items():
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(_resolve, futures)


def _resolve(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


class Rounds:
    """The round that reads can still join. Any thread joins, and one thread takes."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._next: Round | None = None
        self._is_due = False  # whether ``take`` may return the next round
        self._is_closed = False

    def join(self) -> Round:
        """Return the next round, and make it due. After ``close``, it has ended already."""
        joined = self._next_round()
        self._make_due(joined)
        return joined

    async def await_next(self, seconds: float) -> None:
        """Join the next round, and wait until it has ended or the time has passed.

        The round is due only after the loop's other ready tasks have run, so that they join it,
        too. Otherwise the first task would get a request of its own, and the rest another.
        """
        loop = asyncio.get_running_loop()
        joined = self._next_round()
        if not joined.is_awaited_in(loop):
            loop.call_soon(self._make_due, joined)
        await joined.await_end(seconds)

    def _next_round(self) -> Round:
        with self._changed:
            joined = self._next or Round()
            if self._is_closed:
                joined.end()
            else:
                self._next = joined
            return joined

    def _make_due(self, joined: Round) -> None:
        with self._changed:
            if self._next is joined and not self._is_due:
                self._is_due = True
                self._changed.notify()

    def take(self) -> Round | None:
        """Wait until a round is due, and close it to further reads. Returns None at the end."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_due or self._is_closed)
            taken = self._next
            self._next = None
            self._is_due = False
            return taken

    def close(self) -> None:
        """End the waiting round, and make ``take`` return None."""
        with self._changed:
            self._is_closed = True
            if self._next is not None:
                self._next.end()
            self._next = None
            self._changed.notify()
