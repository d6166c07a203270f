"""The thread pool for the morsels of parallel reads, and a check of whether it speeds a read up.

The threads gain speed because NumPy and SciPy release the interpreter's lock. They are not
scheduled with the query threads, so a statement gets them only while it is the only long one. It
loses them if they turn out to wait for one another or for a core. A statement with
``runtime=parallel`` always gets them.
"""

import time
from collections.abc import Callable
from concurrent.futures import Executor
from contextvars import copy_context

from rayft.actors.base.logs import OwnLog, current_own_log, use_own_log
from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.execution.query_threads import has_other_long_tasks
from rayft.actors.database.execution.runtime import Task

# Morsels hold the GIL for at least a third of their time, so more threads than this would only
# wait.
THREADS_MAX = 4
# After morsels have run for ``JUDGED_SECONDS`` in total, a statement keeps the threads only if they
# have kept ``CORES_MIN`` cores busy on average.
JUDGED_SECONDS = 0.4
CORES_MIN = 1.15


class MorselThreads:
    """A pool of up to ``count`` threads for parallel reads; idle ones exit. Thread-safe."""

    def __init__(self, cores: int, new_pool: Callable[[int, str], Executor] = ThreadPool) -> None:
        self.count = min(cores, THREADS_MAX)
        self._new_pool = new_pool
        self._pool = new_pool(self.count, "morsel")

    def one(self) -> MorselThreads:
        """Return a separate pool with one thread, or with none if this pool has none."""
        return MorselThreads(min(self.count, 1), self._new_pool)

    def submit(self, task: Task, done: Callable[[float, float], None] = lambda *_: None) -> None:
        """Run a task, and then call ``done`` with its processor time and its elapsed time."""
        # Copy the context variables, because they hold the statement's ``CacheShare``.
        self._pool.submit(copy_context().run, _run, task, done, current_own_log())


NO_THREADS = MorselThreads(0)  # for a process that takes no morsel in parallel reads


def _run(task: Task, done: Callable[[float, float], None], own_log: OwnLog | None) -> None:
    before = use_own_log(own_log)
    seconds = time.thread_time()
    began = time.monotonic()
    try:
        task()
    finally:
        use_own_log(before)
        done(time.thread_time() - seconds, time.monotonic() - began)


class ThreadGain:
    """Measures whether running one statement's morsels in ``count`` threads speeds it up."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._seconds = self._elapsed = 0.0

    def add(self, seconds: float, elapsed: float) -> None:
        self._seconds += seconds
        self._elapsed += elapsed

    def pays(self) -> bool:
        """Whether to keep using the threads for this statement.

        Call it in the statement's thread.
        """
        is_judged = self._elapsed > JUDGED_SECONDS
        # ``_seconds / _elapsed`` is the share of a core that one thread has got on average.
        is_vain = is_judged and self._count * self._seconds < CORES_MIN * self._elapsed
        return self._count > 1 and not is_vain and not has_other_long_tasks()
