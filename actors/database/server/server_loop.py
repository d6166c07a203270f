"""Runs the server loop in whichever thread brings an event, if the loop is idle.

To wake another thread takes longer than most events do, and a read that waits for a majority passes
through the loop three times, twice on the leader and once on a follower. So the thread that has put
an event into the inbox takes the loop's place for a few turns. Only one thread is in the loop at a
time; whoever finds it busy goes on, because the thread inside looks into the inbox again. The
loop's own thread does what is left when there is more to do than that.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable

from rayft.actors.base.logs import new_thread

__all__ = ["ServerLoop"]

# The most turns that a thread runs after posting an event, since it has other work.
TURNS_MAX = 4


class ServerLoop:
    """Lets one thread at a time run the server loop.

    ``advance`` processes all waiting events, and is called only if ``is_empty`` says that there are
    some. ``fail`` receives an exception and ends the process. Once the event ``ended`` is set, no
    further turn begins.
    """

    def __init__(
        self,
        advance: Callable[[], None],
        is_empty: Callable[[], bool],
        fail: Callable[[BaseException], None],
        ended: threading.Event,
    ) -> None:
        self._advance = advance
        self._is_empty = is_empty
        self._fail = fail
        self._inside = threading.Lock()
        self._ended = ended
        self._calls: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._is_called = False

    def start(self) -> None:
        """Start the loop's own thread, which first takes the events that are already queued."""
        new_thread("server", self._run).start()
        self._calls.put(None)

    def stop(self) -> None:
        """End the loop and its thread, and wait for the turn that is under way."""
        self._ended.set()
        with self._inside:
            self._calls.put(None)

    def posted(self) -> None:
        """Run the loop for a new event unless it is running. Any thread may call this."""
        for _ in range(TURNS_MAX):
            if self._is_empty() or not self._turn(wait=False):
                return
        if not self._is_empty() and not self._is_called:
            self._is_called = True
            self._calls.put(None)

    def _turn(self, *, wait: bool) -> bool:
        """Run one turn of the loop. Returns False if another thread is running it."""
        if not self._inside.acquire(blocking=wait):
            return False
        try:
            if not self._ended.is_set() and not self._is_empty():
                self._advance()
        except BaseException as error:
            self._fail(error)
        finally:
            self._inside.release()
        return True

    def _run(self) -> None:
        while not self._ended.is_set():
            self._calls.get()
            self._is_called = False
            while not self._ended.is_set() and not self._is_empty():
                self._turn(wait=True)
