"""The threads that run parts of long reads (``graph/cypher/runtime/workers.py``).

They gain because NumPy and SciPy release the interpreter's lock. They take no turns with the query
threads, so a statement gets them only while it is the only long one. It loses them when they turn
out to wait for one another, or for a core. ``runtime=parallel`` gets and keeps them in any case.
"""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any

from rayft.actors.base.logs import current_own_log, use_own_log
from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.execution.query_threads import has_other_long_tasks
from rayft.actors.database.readers.sizing import usable_cores
from rayft.graph.cypher.runtime.workers import Part

__all__ = ["PartThreads", "taken"]

# Parts hold the interpreter's lock for a third of their time or more, so further threads only wait.
THREADS_MAX = 4
# Once parts have run for so long, they must have kept so many cores busy.
JUDGED_SECONDS, CORES_MIN = 0.4, 1.15


class PartThreads:
    """The threads of one process, for all its statements. They end when they are idle."""

    thread_seconds = staticmethod(time.thread_time)

    def __init__(self, cores: int | None = None) -> None:
        self.count = min(cores or usable_cores(), THREADS_MAX)
        self.pool = ThreadPool(self.count, "part")

    def open(self, owner: Any, *, is_asked: bool) -> _Queue:
        return _Queue(self, is_asked)


class _Queue:
    """The parts of one statement."""

    def __init__(self, threads: PartThreads, is_asked: bool) -> None:
        self._threads, self._is_asked = threads, is_asked
        self._own_log = current_own_log()
        self._back: SimpleQueue[Part] | None = SimpleQueue()
        self._times: list[tuple[float, float]] = []  # of each part: processor, and elapsed

    @property
    def size(self) -> int:
        count = self._threads.count
        if self._is_asked:
            return count
        seconds, elapsed = (sum(times) for times in zip((0.0, 0.0), *self._times, strict=True))
        is_vain = elapsed > JUDGED_SECONDS and count * seconds < CORES_MIN * elapsed
        return 0 if count < 2 or is_vain or has_other_long_tasks() else count

    def put(self, part: Part) -> None:
        self._threads.pool.submit(self._run, part)

    def _run(self, part: Part) -> None:
        use_own_log(self._own_log)
        seconds, began = time.thread_time(), time.monotonic()
        try:
            part.run(f"thread {threading.get_native_id()}")
        finally:
            self._times.append((time.thread_time() - seconds, time.monotonic() - began))
            if (back := self._back) is not None:
                back.put(part)

    def take(self, timeout_seconds: float) -> list[Part]:
        return [] if self._back is None else taken(self._back, timeout_seconds)

    def close(self) -> None:
        self._back = None


def taken(parts: SimpleQueue[Part], timeout_seconds: float) -> list[Part]:
    """Empty a queue, after waiting for its first part."""
    found = []
    with suppress(Empty):
        found.append(parts.get(timeout=timeout_seconds))
        while True:
            found.append(parts.get_nowait())
    return found
