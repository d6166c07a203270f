"""Which thread runs a statement. There are two lanes.

The *short lane* is one queue, which the thread that has received the requests usually works off
itself (``server/worker.py``). Its tasks do a bounded amount of work, and their replies leave
together.

The *long lane* is the reader threads, in which tasks take turns (``reader_pool.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from rayft.actors.execution.context import RequestContext
from rayft.actors.execution.reader_pool import seconds_waited
from rayft.actors.execution.runtime import Runtime, Task
from rayft.actors.rpc.replies import Reply

__all__ = ["Replies", "Scheduler"]

Replies = list[tuple[RequestContext, Reply]]
# Returns the reply, or None if it has passed the request on. It does not raise.
Step = Callable[[RequestContext], Reply | None]


class Scheduler:
    """Runs steps of requests, and hands their replies to ``reply_all``. Thread-safe.

    Args:
        run_short: queues a task in the short lane, which calls ``flush`` when its queue is empty.
        runtime: has the reader threads.
    """

    def __init__(
        self,
        run_short: Callable[[Task], None],
        runtime: Runtime,
        reply_all: Callable[[Replies], None],
    ) -> None:
        self._run_short = run_short
        self._run_long = runtime.run_reads
        self._load = runtime.reader_load
        self._reply_all = reply_all
        self._replies: Replies = []  # of the short lane

    @property
    def waiting(self) -> int:
        """How many statements wait for a reader thread, or for their next turn."""
        return self._load().waiting

    @property
    def long_running(self) -> int:
        """How many statements have outlasted their first turn."""
        return self._load().long_running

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
        reply = step(context)
        context.run_seconds = max(context.run_seconds - seconds_waited(), 0.0)
        if reply is not None:
            self._reply_all([(context, reply)])
