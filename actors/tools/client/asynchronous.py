"""Runs a handle's blocking methods in threads, for ``await``.

A handle's connections are blocking ones, which is fastest for a program that waits for one query.
So a coroutine has its query run in a thread, and the event loop goes on. If the coroutine is
cancelled, its statement is ended before the cancellation goes on (``interruption.py``).
"""

from __future__ import annotations

import asyncio
import contextvars
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

from rayft.actors.tools.client.interruption import (
    COMMITTED,
    ENDING_SECONDS_MAX,
    UNKNOWN,
    WORK,
    Work,
)

__all__ = ["Aside"]

# Queries that one handle has under way at a time for coroutines; more wait for their turn.
THREADS_MAX = 64

T = TypeVar("T")


class Aside:
    """A pool of threads for blocking work, which is created when it is first needed."""

    def __init__(self) -> None:
        self._threads: ThreadPoolExecutor | None = None
        self._process = 0

    async def aside(self, work: Callable[[], T]) -> T:
        """Run ``work`` in a thread and return its result, without blocking the event loop."""
        if self._threads is None or self._process != os.getpid():
            self._threads = ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="rayft")
            self._process = os.getpid()
        doing = Work()

        def run() -> T:
            WORK.set(doing)
            return work()

        running = self._threads.submit(contextvars.copy_context().run, run)
        try:
            return await asyncio.wrap_future(running)
        except asyncio.CancelledError as cancellation:
            doing.give_up()
            if doing.may_have_written:
                for note in await _outcome_notes(running):
                    cancellation.add_note(note)
            raise

    def close(self) -> None:
        """Shut the threads down, without waiting for work that still runs."""
        if self._threads is not None and self._process == os.getpid():
            self._threads.shutdown(wait=False)
        self._threads = None


async def _outcome_notes(running: Future[Any]) -> list[str]:
    """Wait for work that was given up, and return what it says of its writes."""
    ended = asyncio.wrap_future(running)
    try:
        await asyncio.wait([ended], timeout=ENDING_SECONDS_MAX)
    except asyncio.CancelledError as again:
        again.add_note(UNKNOWN)
        raise
    finally:
        ended.cancel()
    if ended.cancelled():
        return [UNKNOWN]
    if (error := ended.exception()) is None:
        return [COMMITTED]
    return [*([f"Rayft: {error}"] if str(error) else []), *getattr(error, "__notes__", ())]
