"""The threads that receive on one channel, and do the work that a message brings.

A write passes through the state machine and the log. To wake their threads takes longer than the
work on one write. So the thread that has received a message does that work itself, afterwards
(``leave_to_receiver``).

That may take long: a query may be large, and a disk slow. Heartbeats and other clients' requests
must not wait for it. So each channel has a second thread, which the kernel wakes if bytes arrive
meanwhile. It receives from then on, and the first one stands by when it has finished. Only one of
the two works at a time, so one is always there to receive.

This needs epoll. On other systems there is one thread, and it only receives.
"""

from __future__ import annotations

import os
import select
import sys
import threading
from collections.abc import Callable
from typing import Protocol

from rayft.actors.database.rpc.connection import Connection

__all__ = ["Work", "leave_to_receiver", "receive_all", "receive_one"]


class Work(Protocol):
    """Tasks that have a thread of their own, and that another thread may run as well."""

    def run_here(self) -> None:
        """Run the waiting tasks, unless another thread is running them. It does not raise."""

    def wake(self) -> None:
        """Wake the tasks' own thread to run them."""


class _Left(threading.local):
    works: list[Work] | None = None  # None: this thread is no receiver


_left = _Left()


def leave_to_receiver(work: Work) -> bool:
    """If the calling thread is a receiver, have it run ``work`` later, and return True."""
    works = _left.works
    if works is None:
        return False
    if work not in works:
        works.append(work)
    return True


def receive_one(take: Callable[[], None], own: Work) -> None:
    """Call ``take`` as a receiver that has no second thread, and so runs no work but ``own``."""
    works: list[Work] = []
    _left.works = works
    try:
        take()
    finally:
        _left.works = None
    for work in works:
        if work is not own:
            work.wake()
    if own in works:
        own.run_here()


def receive_all(
    connection: Connection, take: Callable[[bytes], bool], ended: Callable[[], None]
) -> None:
    """Hand all that arrives to ``take``, in order and by one thread at a time.

    ``ended`` is called once, when the connection has ended, or ``take`` has returned False or
    raised. It may be the other thread that calls it, and may do so after this has returned.
    """
    if sys.platform == "linux":
        try:
            pair = _Pair(connection, take, ended)
        except OSError:
            pass  # no descriptors are left
        else:
            threading.Thread(target=pair.stand_by, name="channel", daemon=True).start()
            pair.receive()
            return
    try:
        while (data := connection.receive()) and take(data):
            pass
    finally:
        ended()


class _Pair:
    """The two threads of a channel, of which one receives at a time, at first the first."""

    def __init__(
        self, connection: Connection, take: Callable[[bytes], bool], ended: Callable[[], None]
    ) -> None:
        self._connection = connection
        self._take = take
        self._on_end = ended
        self._ended = False
        self._receiving = threading.Lock()
        self._receiving.acquire()
        self._working = threading.Lock()
        self._one_has_left = threading.Lock()
        self._arrivals = select.epoll()
        # One of our own: ``ended`` may close the connection's while the other thread works.
        self._descriptor = os.dup(connection.fileno())
        self._arrivals.register(self._descriptor, select.EPOLLONESHOT)

    def receive(self) -> None:
        """Run the first thread, which begins by receiving."""
        self._live(receives=True)

    def stand_by(self) -> None:
        """Run the second thread, which begins by standing by."""
        self._live(receives=False)

    def _live(self, *, receives: bool) -> None:
        works: list[Work] = []
        _left.works = works
        try:
            while not self._ended:
                if receives:
                    receives = self._receive(works)
                else:
                    self._arrivals.poll()
                    receives = self._receiving.acquire(blocking=False)
        finally:
            _left.works = None
            if not self._one_has_left.acquire(blocking=False):
                self._arrivals.close()
                os.close(self._descriptor)

    def _receive(self, works: list[Work]) -> bool:
        """Receive until the other thread takes over or the connection ends. Returns False."""
        try:
            while (data := self._connection.receive()) and self._take(data):
                if works and not self._work(works):
                    return False
        except BaseException:
            self._end(works)
            raise
        self._end(works)
        return False

    def _work(self, works: list[Work]) -> bool:
        """Run the work left to this thread, and return whether it may go on receiving."""
        if not self._working.acquire(blocking=False):
            _wake(works, keep=0)
            return True
        self._receiving.release()
        self._arrivals.modify(self._descriptor, select.EPOLLIN | select.EPOLLONESHOT)
        while works:
            if len(works) > 1:
                _wake(works, keep=1)
            works.pop().run_here()
        self._arrivals.modify(self._descriptor, select.EPOLLONESHOT)
        self._working.release()
        return self._receiving.acquire(blocking=False)

    def _end(self, works: list[Work]) -> None:
        """End the connection. This thread keeps the right to receive, so it happens only once."""
        _wake(works, keep=0)
        _left.works = None
        self._ended = True
        self._connection.close()  # from now on there is always something to receive: the end
        self._arrivals.modify(self._descriptor, select.EPOLLIN)
        self._on_end()


def _wake(works: list[Work], *, keep: int) -> None:
    """Hand all but the first ``keep`` pieces of work to their own threads."""
    while len(works) > keep:
        works.pop().wake()
