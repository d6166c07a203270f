"""Runs a handle's blocking methods in threads, for ``await``.

A handle's connections are blocking ones, which is fastest for a program that waits for one query.
So a coroutine has its query run in a thread, and the event loop goes on. If the coroutine is
cancelled, its connection is ended, and with it what the server was doing for it.
"""

from __future__ import annotations

import asyncio
import contextvars
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from rayft.actors.client.query_runner import WORK, Work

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

        context = contextvars.copy_context()
        future = asyncio.get_running_loop().run_in_executor(self._threads, context.run, run)
        try:
            return await future
        except asyncio.CancelledError:
            doing.give_up()
            raise

    def close(self) -> None:
        """Shut the threads down, without waiting for work that still runs."""
        if self._threads is not None and self._process == os.getpid():
            self._threads.shutdown(wait=False)
        self._threads = None
