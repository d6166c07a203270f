"""Which thread runs a statement. There are two lanes.

The *short lane* is one queue, which the thread that has received the requests usually works off
itself (``server/worker.py``). Its tasks do a bounded amount of work, and their replies leave
together.

The *long lane* is the reader threads, in which tasks take turns. NumPy gives up the interpreter's
lock at every step, so threads that compute at the same time wake one another all the while: with
four of them, a scan took three times the processor time. A task that has had its turn for long goes
on beside the others.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial

from rayft.actors import limits
from rayft.actors.execution.context import RequestContext
from rayft.actors.execution.runtime import Task
from rayft.actors.rpc.replies import Reply

__all__ = ["Replies", "Scheduler"]

Replies = list[tuple[RequestContext, Reply]]
# Returns the reply, or None if it has passed the request on. It does not raise.
Step = Callable[[RequestContext], Reply | None]


class Scheduler:
    """Runs steps of requests, and hands their replies to ``reply_all``. Thread-safe.

    Args:
        run_short: queues a task in the short lane, which calls ``flush`` when its queue is empty.
        run_long: runs a task in a reader thread.
    """

    def __init__(
        self,
        run_short: Callable[[Task], None],
        run_long: Callable[[Task], None],
        reply_all: Callable[[Replies], None],
    ) -> None:
        self._run_short = run_short
        self._run_long = run_long
        self._reply_all = reply_all
        self._replies: Replies = []  # of the short lane
        self._turn = threading.Lock()  # replaced when its holder has had it for too long

    def short(self, step: Step, context: RequestContext) -> None:
        self._run_short(partial(self._short, step, context))

    def long(self, step: Step, context: RequestContext) -> None:
        self._run_long(partial(self._long, step, context))

    def flush(self) -> float:
        """Send the short lane's replies. Returns 0, as a worker's ``after_batch`` does."""
        replies, self._replies = self._replies, []
        self._reply_all(replies)
        return 0.0

    def _short(self, step: Step, context: RequestContext) -> None:
        if (reply := step(context)) is not None:
            self._replies.append((context, reply))

    def _long(self, step: Step, context: RequestContext) -> None:
        while not (turn := self._turn).acquire(timeout=limits.TURN_SECONDS):
            if turn is self._turn:
                self._turn = threading.Lock()
        reply = step(context)
        turn.release()
        if reply is not None:
            self._reply_all([(context, reply)])
