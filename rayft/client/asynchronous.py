"""Runs a handle's blocking methods in threads, for ``await``.

A handle uses blocking sockets, which are fastest for a program that waits for one query at a time.
A coroutine therefore runs its query in a thread, so that the event loop is not blocked. If the
coroutine is cancelled, its statement is terminated before the cancellation propagates
(``interruption.py``).

The number of concurrent queries and transactions is limited, so that a thousand coroutines do not
need a thousand threads. Each call holds a slot of a ``ConcurrencyLimit`` while it runs.

An open transaction must not queue behind the handle's other calls, because all of them may be
waiting for its locks. So it has one limit for its own statements, and one for the other calls that
its block awaits (``blocks.py``). Its statements still count towards the handle's limit, which
keeps new transactions from piling up.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from contextvars import Context
from functools import cached_property
from math import inf
from typing import Any
from weakref import WeakKeyDictionary

from rayft.actors.base.thread_pool import ThreadPool
from rayft.client.blocks import context_of_call, running_blocks
from rayft.client.cancellation import WORK, CancellableWork
from rayft.client.errors import timed_out
from rayft.client.interruption import COMMITTED, ENDING_SECONDS_MAX, UNKNOWN

# The limit on one handle's concurrent calls on each event loop. Further calls are queued.
CALLS_MAX = 64
# The limit on concurrent calls inside a transaction's block, apart from its own statements.
NESTED_CALLS_MAX = 16
# Transactions retry one at a time. This limits the wait in that queue, because the transactions
# ahead may be unrelated to the waiting one.
RETRY_QUEUE_SECONDS_MAX = 3.0


class _Slots:
    """A first-in, first-out semaphore for one ``ConcurrencyLimit`` on one event loop."""

    def __init__(self, calls_max: int) -> None:
        self.calls = 0
        self._calls_max = calls_max
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def take(self, due_at: float) -> None:
        if self.calls < self._calls_max and not self._waiting:
            self.calls += 1
            return
        try:
            async with asyncio.timeout(None if due_at == inf else due_at - time.monotonic()):
                await self._wait()
        except TimeoutError:
            raise timed_out("the call is still queued behind others of this handle") from None

    async def _wait(self) -> None:
        self._waiting.append(waiter := asyncio.get_running_loop().create_future())
        try:
            await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled():
                self.give()
            raise

    def give(self) -> None:
        self.calls -= 1
        # Defer waking the next waiter, because the caller's transaction may continue at once.
        if self._waiting:
            with suppress(RuntimeError):  # the loop is closed
                self._waiting[0].get_loop().call_soon(self._admit)

    def _admit(self) -> None:
        """Give the free slots to the tasks that have waited longest."""
        while self._waiting and self.calls < self._calls_max:
            if not (waiter := self._waiting.popleft()).cancelled():
                self.calls += 1
                waiter.set_result(None)


class ConcurrencyLimit:
    """Limits the concurrent calls on each event loop. They also count towards ``outer``."""

    def __init__(
        self, threads: ThreadPool, calls_max: int, outer: ConcurrencyLimit | None = None
    ) -> None:
        self.threads = threads
        self._calls_max = calls_max
        self._outer = outer
        self._slots: WeakKeyDictionary[asyncio.AbstractEventLoop, _Slots] = WeakKeyDictionary()

    @asynccontextmanager
    async def slot(self, *, at_once: bool = False, due_at: float = inf) -> AsyncIterator[None]:
        """Hold a slot during a ``with`` block. ``at_once`` exceeds the limit instead of waiting.

        Raises ``QueryError`` if no slot is free by the time ``due_at``.
        """
        held = [self._slots_here()]
        if at_once:
            held[0].calls += 1
        else:
            await held[0].take(due_at)
        if self._outer is not None:
            held.append(self._outer._slots_here())
            held[1].calls += 1
        try:
            yield
        finally:
            for slots in held:
                slots.give()

    def _slots_here(self) -> _Slots:
        loop = asyncio.get_running_loop()
        return self._slots.get(loop) or self._slots.setdefault(loop, _Slots(self._calls_max))

    async def in_thread[T](
        self, work: Callable[[], T], *, at_once: bool = False, due_at: float = inf
    ) -> T:
        """Run ``work`` in a thread and return its result, without blocking the event loop."""
        with context_of_call() as context:
            async with self.slot(at_once=at_once, due_at=due_at):
                return await _in_thread(self.threads, work, context)

    @asynccontextmanager
    async def retries(self) -> AsyncIterator[Callable[[float], Awaitable[None]]]:
        """Yield a backoff function, which a transaction awaits before each of its retries.

        Transactions retry one at a time, each until it is done, and new ones wait meanwhile. If all
        conflicting transactions retried at once, only one would win each time, and some never
        would.
        """
        is_first = True

        async def before_retry(pause: float) -> None:
            nonlocal is_first
            async with self.slot(at_once=True):
                await asyncio.sleep(pause)
                if is_first:
                    is_first = False
                    with suppress(TimeoutError):
                        async with asyncio.timeout(RETRY_QUEUE_SECONDS_MAX):
                            await held.enter_async_context(self._retrying.slot())

        async with AsyncExitStack() as held:
            yield before_retry

    @cached_property
    def _retrying(self) -> ConcurrencyLimit:
        return ConcurrencyLimit(self.threads, 1)

    def for_transaction(self) -> ConcurrencyLimit:
        """Create the limit that runs the statements of an admitted transaction one at a time."""
        return ConcurrencyLimit(self.threads, 1, self)


class WorkerThreads:
    """Runs one handle's blocking calls in its thread pool, within its limit on concurrent calls."""

    def __init__(self) -> None:
        self._limit = ConcurrencyLimit(ThreadPool(), CALLS_MAX)
        self._of_blocks: WeakKeyDictionary[object, ConcurrencyLimit] = WeakKeyDictionary()

    def current_limit(self) -> ConcurrencyLimit:
        """Return the limit that applies to the calling task's new queries and transactions."""
        if not (blocks := running_blocks()):
            return self._limit
        nested = ConcurrencyLimit(self._limit.threads, NESTED_CALLS_MAX)
        return self._of_blocks.setdefault(blocks[-1].session, nested)

    def separate_limit(self) -> ConcurrencyLimit:
        """Create a limit of one call at a time that does not count towards the handle's limit."""
        return ConcurrencyLimit(self._limit.threads, 1)

    async def in_thread[T](self, work: Callable[[], T], *, at_once: bool = False) -> T:
        """Run ``work`` in a thread and return its result, without blocking the event loop."""
        return await self.current_limit().in_thread(work, at_once=at_once)

    def close(self) -> None:
        """Shut down the thread pool, without waiting for running work."""
        self._limit.threads.shutdown(wait=False)


def _awaitable[T](running: Future[T]) -> asyncio.Future[T]:
    """Like ``asyncio.wrap_future``, but also for the threads of gevent.

    Those are greenlets in the event loop's own thread, so newer versions of asyncio see no need to
    wake the loop.
    """
    loop = asyncio.get_running_loop()
    wrapped = asyncio.wrap_future(running)

    def wake(_: Future[T]) -> None:
        with suppress(RuntimeError):  # a real thread has no running loop
            if asyncio.get_running_loop() is loop:
                loop.call_soon_threadsafe(lambda: None)

    running.add_done_callback(wake)
    return wrapped


async def _in_thread[T](threads: ThreadPool, work: Callable[[], T], context: Context) -> T:
    """Run ``work`` in a thread. A cancellation stops its statement and reports the outcome."""
    cancellable = CancellableWork()

    def run() -> T:
        WORK.set(cancellable)
        return work()

    running = threads.submit(context.run, run)
    try:
        return await _awaitable(running)
    except asyncio.CancelledError as cancellation:
        cancellable.cancel()
        if cancellable.may_have_written:
            for note in await _outcome_notes(running):
                cancellation.add_note(note)
        raise


async def _outcome_notes(running: Future[Any]) -> list[str]:
    """Wait for cancelled work to end, and return notes on the outcome of its writes."""
    ended = _awaitable(running)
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
