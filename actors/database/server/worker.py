"""Tasks that run one after another: those of the log, and those of the state machine.

They have a thread of their own, but it is not woken for each. A thread that receives messages runs
the tasks that its message has brought (``rpc/receiver_threads.py``), and tasks that nobody waits
for gather. While there are such tasks, their own thread looks every ``PUT_OFF_SECONDS``, or every
``RECEIVER_SECONDS`` for those of a receiver, so none is put off for longer.
"""

from __future__ import annotations

import queue
import threading
import time
from collections import deque
from collections.abc import Callable
from math import inf
from typing import Protocol

from rayft.actors.base.logs import new_thread
from rayft.actors.database.rpc.receiver_threads import leave_to_receiver

__all__ = ["PUT_OFF_SECONDS", "NewWorker", "Task", "Tasks", "Worker"]

Task = Callable[[], None]

# The most tasks between two calls of ``after_batch``, however many more arrive.
BATCH_TASKS_MAX = 256
PUT_OFF_SECONDS = 0.5
RECEIVER_SECONDS = 0.01
STOP_SECONDS_MAX = 10.0


class Tasks(Protocol):
    """The interface of a ``Worker``. The simulator implements it without a thread."""

    def start(self) -> None: ...

    def submit(self, task: Task) -> None: ...

    def submit_later(self, task: Task) -> None: ...

    def stop(self) -> None: ...


class NewWorker(Protocol):
    """A factory of ``Worker`` objects or the simulator's substitute, with the same arguments."""

    def __call__(
        self,
        name: str,
        on_failure: Callable[[BaseException], None],
        after_batch: Callable[[], float] | None = None,
    ) -> Tasks: ...


class Worker:
    """Runs tasks in order, and calls ``after_batch`` whenever the queue is empty.

    Only one thread at a time runs tasks. ``after_batch`` may return a number of seconds after which
    it is called again even without tasks. ``stop`` ends the worker without another ``after_batch``,
    which is safe because nothing unsynced was acknowledged. An exception ends the worker, and the
    process through ``on_failure``: a server with a dead part must not look alive.
    """

    def __init__(
        self,
        name: str,
        on_failure: Callable[[BaseException], None],
        after_batch: Callable[[], float] | None = None,
    ) -> None:
        self._on_failure = on_failure
        self._after_batch = after_batch
        self._tasks: deque[Task | None] = deque()  # None: the end
        # Held by whoever runs tasks; before the start and after the end, too.
        self._running = threading.Lock()
        self._running.acquire()
        self._ended = False
        self._due = inf  # when ``after_batch`` wants to be called
        self._put_off = inf  # how long the tasks may wait that came since the thread last checked
        self._looks = inf  # the thread will check the queue within so many seconds
        self._sleeps_until = inf
        self._calls: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._is_called = False
        self._thread = new_thread(name, self._run)

    def start(self) -> None:
        self._running.release()
        self._thread.start()

    def submit(self, task: Task) -> None:
        """Queue a task, to run as soon as those before it have."""
        if leave_to_receiver(self):
            self._defer(task, RECEIVER_SECONDS)
        else:
            self._tasks.append(task)
            self.wake()

    def submit_later(self, task: Task) -> None:
        """Queue a task that may wait ``PUT_OFF_SECONDS``, or until an urgent one follows it."""
        self._defer(task, PUT_OFF_SECONDS)

    def _defer(self, task: Task, seconds: float) -> None:
        self._tasks.append(task)
        self._put_off = min(self._put_off, seconds)
        if self._looks > seconds:
            self.wake()

    def stop(self) -> None:
        """Run the queued tasks, and then end the thread."""
        self._tasks.append(None)
        self.wake()
        self._thread.join(timeout=STOP_SECONDS_MAX)

    def is_alive(self) -> bool:
        """Whether the worker's thread has started and not ended."""
        return self._thread.is_alive()

    def wake(self) -> None:
        """Wake the worker's own thread."""
        if not self._is_called:
            self._is_called = True
            self._calls.put(None)

    def run_here(self) -> None:
        """Run one batch of tasks in the calling thread, unless another thread is running them."""
        if not self._running.acquire(blocking=False):
            return
        try:
            goes_on = self._batch()
        except BaseException as error:
            self._end()
            self._on_failure(error)
            return
        if not goes_on:
            self._end()
            return
        self._running.release()
        if self._tasks or self._due < self._sleeps_until:
            self.wake()

    def _end(self) -> None:
        self._ended = True
        self.wake()

    def _batch(self) -> bool:
        tasks = self._tasks
        if not tasks and time.monotonic() < self._due:
            return True
        self._due = inf
        for _ in range(BATCH_TASKS_MAX):
            if not tasks:
                break
            task = tasks.popleft()
            if task is None:
                return False
            task()
        if self._after_batch is not None and (wait := self._after_batch()):
            self._due = time.monotonic() + wait
        return True

    def _run(self) -> None:
        while not self._ended:
            self._sleep()
            self.run_here()

    def _sleep(self) -> None:
        # Whoever changes something from here on wakes it.
        self._sleeps_until, self._looks = inf, inf
        now, until = time.monotonic(), self._due
        if (seconds := self._put_off) < inf:
            self._put_off, self._looks = inf, seconds
            until = min(until, now + seconds)
        self._sleeps_until = until
        try:
            self._calls.get(timeout=None if until == inf else max(until - now, 0.0))
            self._is_called = False
        except queue.Empty:
            pass
        self._sleeps_until = -inf
