"""Lets a cancelled coroutine stop the blocking call that a worker thread runs for it.

``asynchronous.py`` creates a ``CancellableWork`` for each awaited call, and stores it in the
context variable ``WORK``. Before the worker thread sends a request, it registers its connection
with ``attach``. On cancellation, the event loop closes the sending side of that connection. The
gateway then cancels the statement, and the thread wakes up and raises ``CallCancelled``.
"""

from __future__ import annotations

import threading
from contextvars import ContextVar

from rayft.client.bolt_connection import BoltConnection


class CallCancelled(BaseException):
    """Raised in a worker thread whose coroutine was cancelled, like ``KeyboardInterrupt``."""


class CancellableWork:
    """Blocking work that a coroutine waits for, and may cancel. Thread-safe."""

    def __init__(self) -> None:
        self.is_cancelled = False
        self.may_have_written = False  # if set, a cancelled coroutine waits for the outcome
        self._connection: BoltConnection | None = None
        # The lock is reentrant, because a result's finalizer may run in the thread that holds it.
        self._lock = threading.RLock()

    def attach(self, connection: BoltConnection | None, *, writes: bool) -> None:
        """Register a connection before a request is sent on it. Raises ``CallCancelled``."""
        with self._lock:
            if self.is_cancelled:
                raise CallCancelled
            self._connection = connection
            self.may_have_written |= writes

    def detach(self, connection: BoltConnection) -> None:
        """Unregister a connection, so that a later cancellation does not affect its next user."""
        with self._lock:
            if self._connection is connection:
                self._connection = None

    def cancel(self) -> None:
        """Cancel the running request, which wakes the worker thread, and refuse further ones."""
        with self._lock:
            self.is_cancelled = True
            if self._connection is not None:
                self._connection.hang_up()


WORK: ContextVar[CancellableWork | None] = ContextVar("work", default=None)


def attach(connection: BoltConnection | None, *, writes: bool = False) -> None:
    """Call ``CancellableWork.attach``, if a coroutine waits for this thread."""
    if (work := WORK.get()) is not None:
        work.attach(connection, writes=writes)


def detach(connection: BoltConnection) -> None:
    """Call ``CancellableWork.detach``, if a coroutine waits for this thread."""
    if (work := WORK.get()) is not None:
        work.detach(connection)


def check_not_cancelled() -> None:
    """Raise ``CallCancelled`` if the coroutine that waits for this thread was cancelled."""
    if (work := WORK.get()) is not None and work.is_cancelled:
        raise CallCancelled
