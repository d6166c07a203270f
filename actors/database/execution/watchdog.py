"""Interrupts users' code that runs in a server's thread beyond its statement's limits.

A thread cannot be killed from outside, but the interpreter can raise an exception in it before its
next instruction (``PyThreadState_SetAsyncExc``). The watchdog's thread checks the budget of every
watched call several times a second, and interrupts the calls that have exceeded it. A call into C
code, such as ``time.sleep``, is interrupted only when it returns.

The engine cannot survive an exception at an arbitrary instruction. So a call is not watched while
it is back in the engine (``unwatched``), which checks the limits itself.

The exception may arrive just after the user's code has ended. So ``run`` expects it at every step
until it has unregistered the call, which also withdraws a pending exception. A second exception
could hit ``run`` while it handles the first. Therefore a call is interrupted again only after a
long pause, in case the user's code has caught the exception, and never once the call has left its
thread's stack.
"""

import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from types import FrameType

from msgspec import Struct

from rayft.actors.platform.async_exceptions import raise_in_thread

LOOK_SECONDS = 0.05
# The pause before code that has caught the exception is interrupted again.
AGAIN_SECONDS = 1.0


class _Stopped(BaseException):
    """Raised inside the watched code. It is a ``BaseException``, which user code rarely catches."""


class _TakenBack(BaseException):
    """Raised in a thread to cancel a ``_Stopped`` that may still be pending there."""


class _Watched(Struct, eq=False):
    check: Callable[[], None]
    frame: FrameType  # the stack frame of ``run``
    reason: Exception | None = None
    raised_at: float = -AGAIN_SECONDS


class Watchdog:
    """Watches running calls of users' functions. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._calls: dict[int, _Watched] = {}  # keyed by thread id
        self._has_calls = threading.Event()
        self._thread: threading.Thread | None = None

    def run[T](self, check: Callable[[], None], call: Callable[[], T]) -> T:
        """Run ``call``, and interrupt it with the error that ``check`` raises, if any."""
        thread_id = threading.get_ident()
        watched = _Watched(check, sys._getframe())
        try:
            try:
                self._watch(thread_id, watched)
                return call()
            finally:
                self._release(thread_id, watched)
        except _Stopped:
            self._release_despite_interrupts(thread_id, watched)
            if watched.reason is None:
                raise  # the interruption is meant for an enclosing call
            raise watched.reason from None

    def unwatched[T](self, call: Callable[[], T]) -> T:
        """Run server code that the user's code has called, with the watchdog suspended."""
        thread_id = threading.get_ident()
        watched = self._calls.get(thread_id)
        if watched is None:
            return call()
        try:
            self._release(thread_id, watched)
            try:
                watched.check()
            except Exception as reason:
                # Check here too: user code that loops around a failing query spends almost all its
                # time unwatched.
                watched.reason = reason
                raise _Stopped from None
            return call()
        finally:
            self._watch(thread_id, watched)

    def _watch(self, thread_id: int, watched: _Watched) -> None:
        """Register a thread's call, and start the watchdog's thread if necessary."""
        with self._lock:
            self._calls[thread_id] = watched
            if self._thread is None:
                self._thread = threading.Thread(target=self._look, name="watchdog", daemon=True)
                self._thread.start()
            self._has_calls.set()  # under the lock, so that the watchdog cannot interrupt ``set``

    def _release(self, thread_id: int, watched: _Watched) -> None:
        """Unregister a thread's call, and withdraw an interruption that is pending."""
        with self._lock:
            self._calls.pop(thread_id, None)
            if watched.reason is not None:  # an asynchronous exception may be pending
                _take_back(thread_id)

    def _release_despite_interrupts(self, thread_id: int, watched: _Watched) -> None:
        """Like ``_release``, but repeat it if an interruption arrives meanwhile."""
        while True:
            try:
                self._release(thread_id, watched)
                return
            except _Stopped:
                continue

    def _look(self) -> None:
        """The main loop of the watchdog's thread, which sleeps while no call is watched."""
        while True:
            if not self._calls:
                self._has_calls.clear()
                if not self._calls:
                    self._has_calls.wait()
            time.sleep(LOOK_SECONDS)
            self.look(time.monotonic())

    def look(self, now: float) -> None:
        """Interrupt the users' calls that have exceeded a limit.

        ``now`` is in monotonic seconds.
        """
        with self._lock:
            frames = sys._current_frames()
            for thread, watched in list(self._calls.items()):
                if not _is_on_stack(watched.frame, frames.get(thread)):
                    del self._calls[thread]
                elif now - watched.raised_at >= AGAIN_SECONDS:
                    try:
                        watched.check()
                    except Exception as reason:
                        watched.reason = reason
                        watched.raised_at = now
                        raise_in_thread(thread, _Stopped)


def _take_back(thread_id: int) -> None:
    """Replace this thread's pending asynchronous exception by another one, and catch that.

    Cancelling the exception would leave the interpreter polling for it for ever. That slows all
    threads down.
    """
    with suppress(_TakenBack):
        raise_in_thread(thread_id, _TakenBack)
        time.sleep(0)  # a pending exception is raised by the end of this call


def _is_on_stack(frame: FrameType, top: FrameType | None) -> bool:
    """Whether a frame is on the stack that ends with ``top``."""
    while top is not None and top is not frame:
        top = top.f_back
    return top is not None
