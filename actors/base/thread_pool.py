"""A thread pool that keeps working during interpreter shutdown.

``ThreadPoolExecutor`` cannot replace it, because it refuses work once the main thread has ended,
and hangs in a forked child. A program's other threads and its ``atexit`` handlers still log in,
import and make backups then, as ``docs/reference/handle.md`` promises.
"""

import os
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from math import inf
from typing import Any

# The idle timeout after which a thread exits.
IDLE_SECONDS_MAX = 5.0


class ThreadPool(Executor):
    """Runs calls in daemon threads, which it starts as needed. Thread-safe, also across a fork.

    If the pool has no thread and cannot start one, the call runs in the caller's thread.
    """

    def __init__(self, threads_max: float = inf, name: str = "rayft") -> None:
        self._threads_max = threads_max
        self._name = name
        self._reset()

    def _reset(self) -> None:
        """Start with no threads and no calls.

        A forked child does that again, as it has no threads.
        """
        self._process = os.getpid()
        lock = threading.Lock()
        self._has_calls = threading.Condition(lock)
        self._has_ended = threading.Condition(lock)
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        # how many threads exist, and how many of them wait for a call
        self._threads = self._idle = 0
        self._stopping = False

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        if self._process != os.getpid():
            self._reset()
        future: Future[T] = Future()
        call = partial(fn, *args, **kwargs)
        with self._has_calls:
            if len(self._calls) >= self._idle and self._threads < self._threads_max:
                self._start_thread()
            if self._threads:
                self._calls.append((future, call))
                self._has_calls.notify()
                return future
        # No thread exists, and none could be started.
        _run(future, call)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Have each thread end as soon as no call is left."""
        if self._process != os.getpid():
            return
        with self._has_calls:
            self._stopping = True
            while cancel_futures and self._calls:
                self._calls.pop()[0].cancel()
            self._has_calls.notify_all()
            while wait and self._threads:
                self._has_ended.wait()

    def _start_thread(self) -> None:
        try:
            threading.Thread(target=self._serve, name=self._name, daemon=True).start()
        except RuntimeError:
            return
        self._threads += 1

    def _serve(self) -> None:
        while True:
            with self._has_calls:
                self._idle += 1
                self._has_calls.wait_for(lambda: self._calls or self._stopping, IDLE_SECONDS_MAX)
                self._idle -= 1
                if not self._calls:
                    self._threads -= 1
                    self._has_ended.notify_all()
                    return
                future, call = self._calls.popleft()
            _run(future, call)
            del future, call  # an idle thread must not keep a database handle alive


def _run[T](future: Future[T], call: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)
