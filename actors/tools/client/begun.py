"""Tracks which thread or asyncio task owns each transaction opened by a BEGIN statement.

The transaction keeps its connection until COMMIT or ROLLBACK, and only its owner's statements run
in it. ``query("BEGIN")`` makes the thread the owner. If a task made that call, the thread's other
tasks do not use the transaction until that task ends. ``aquery("BEGIN")`` makes the task the owner.
The transaction is rolled back when its owner ends, and when the handle is closed.
"""

from __future__ import annotations

import asyncio
import os
import threading
from typing import Any, Protocol
from weakref import WeakSet

from rayft.actors.tools.client.cancellation import WORK

__all__ = ["Begun"]

_Task = asyncio.Task[Any] | None


class BegunTransaction(Protocol):
    """The interface that this module needs from an open transaction."""

    def abort(self) -> None:
        """Roll the transaction back."""


class _Owned:
    """The open transactions of one thread or task, keyed by database name."""

    def __init__(self) -> None:
        self.sessions: dict[str | None, BegunTransaction] = {}

    def roll_back(self) -> None:
        while self.sessions:
            self.sessions.popitem()[1].abort()

    __del__ = roll_back


class _OfThread(threading.local):
    def __init__(self) -> None:
        self.by_task: dict[_Task, _Owned] = {}


class Begun:
    """Tracks the transactions that BEGIN statements have opened in one pool. Thread-safe."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self.is_used = False  # whether BEGIN has ever been run
        self._process = os.getpid()
        self._of_thread = _OfThread()
        self._of_tasks: dict[_Task, _Owned] = {}
        self._all: WeakSet[_Owned] = WeakSet()
        self._lock = threading.Lock()

    def callers(self) -> dict[str | None, BegunTransaction]:
        """The calling thread's or task's transactions by database. The caller may edit the dict."""
        if self._process != os.getpid():
            self._reset()
        work = WORK.get()
        task = _current_task() if work is None else work.task
        if task in self._of_tasks:
            return self._of_tasks[task].sessions
        for began_in, owned in self._of_thread.by_task.items() if work is None else ():
            if owned.sessions and (began_in in (None, task) or began_in.done()):
                return owned.sessions
        return {}

    def add(self, database: str | None, session: BegunTransaction) -> None:
        """Make the calling thread or task the owner of a transaction."""
        if sessions := self.callers():
            sessions[database] = session
            return
        work = WORK.get()
        if work is None or work.task is None:
            of_thread = self._of_thread
            of_thread.by_task = {t: one for t, one in of_thread.by_task.items() if one.sessions}
            owned = of_thread.by_task[_current_task()] = _Owned()
        elif (found := self._of_tasks.get(work.task)) is not None:
            owned = found
        else:
            owned = self._of_tasks[work.task] = _Owned()
            work.task.get_loop().call_soon_threadsafe(work.task.add_done_callback, self._task_ended)
        with self._lock:
            self._all.add(owned)
        owned.sessions[database], self.is_used = session, True

    def pass_to_task(self) -> bool:
        """Return whether the current task has an open transaction. Call before awaiting a query.

        If the task began a transaction with a blocking call, ownership passes from the thread to
        the task.
        """
        task = _current_task()
        if task is not None and (owned := self._of_thread.by_task.get(task)) and owned.sessions:
            self._of_tasks[task] = self._of_thread.by_task.pop(task)
            task.add_done_callback(self._task_ended)
        return task in self._of_tasks and bool(self._of_tasks[task].sessions)

    def _task_ended(self, task: _Task) -> None:
        if (owned := self._of_tasks.pop(task, None)) is not None:
            owned.roll_back()

    def roll_back(self) -> None:
        """Roll back the transactions of all owners."""
        with self._lock:
            owners = list(self._all)
        for owned in owners:
            owned.roll_back()


def _current_task() -> _Task:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs in this thread
        return None
