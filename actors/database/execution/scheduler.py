"""Which thread runs a statement. There are two lanes.

The *short lane* belongs to the server loop (``server/mailbox.py``). Its tasks do a bounded amount
of work, and the replies of one step leave together.

The *long lane* is the query threads, in which tasks take turns (``query_threads.py``).

Autocommit writes begin in neither, but in the state machine, where other writes wait for them. A
``Trial`` stops those that take long there, and they move to the long lane (``long_writes.py``).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.query_threads import seconds_waited
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.rpc.replies import Reply
from rayft.graph.cypher.runtime.budget import TERMINATED
from rayft.graph.errors import GraphError, LimitError

__all__ = ["Overran", "Replies", "Scheduler", "Trial"]

Replies = list[tuple[RequestContext, Reply]]
# Returns the reply, or None if it has passed the request on. What it raises is the reply, too.
Step = Callable[[RequestContext], Reply | None]


class Scheduler:
    """Runs steps of requests, and hands their replies to ``reply_all``. Thread-safe.

    Args:
        run_short: queues a task in the short lane, whose steps end with ``flush``.
        runtime: has the query threads.
    """

    def __init__(
        self,
        run_short: Callable[[Task], None],
        runtime: Runtime,
        reply_all: Callable[[Replies], None],
    ) -> None:
        self._run_short = run_short
        self._run_long = runtime.run_reads
        self._reply_all = reply_all
        self._replies: Replies = []  # of the short lane

    def short(self, step: Step, context: RequestContext) -> None:
        self._run_short(partial(self._short, step, context))

    def long(self, step: Step, context: RequestContext) -> None:
        self._run_long(partial(self._long, step, context))

    def flush(self) -> float:
        """Send the replies of the short lane. Returns 0, as the ``Finish`` of its steps."""
        replies, self._replies = self._replies, []
        self._reply_all(replies)
        return 0.0

    def _short(self, step: Step, context: RequestContext) -> None:
        try:
            reply = step(context)
        except Exception as error:
            reply = context.failure(error)
        if reply is not None:
            self._replies.append((context, reply))

    def _long(self, step: Step, context: RequestContext) -> None:
        try:
            reply = step(context)
        except Exception as error:
            reply = context.failure(error)
        context.run_seconds = max(context.run_seconds - seconds_waited(), 0.0)
        if reply is not None:
            self._reply_all([(context, reply)])


class Overran(Exception):  # no error: the write runs again as a long one
    """A write was stopped in its trial."""


class Trial:
    """Stops a run that takes too long in the state machine, and raises ``Overran`` at its end.

    Processor time decides, so that a small statement does not count as long on a busy server. A
    step on many rows cannot be stopped half-way, so it is not begun.
    """

    __slots__ = ("_cpu", "_overran", "_runtime", "_seconds", "_since", "_thread", "_transactions")

    def __init__(
        self, runtime: Runtime, transactions: list[OpenTransaction], seconds: float = 0.0
    ) -> None:
        self._runtime = runtime
        self._thread = threading.get_ident()
        self._transactions = transactions
        self._seconds = seconds or limits.TRIAL_SECONDS
        self._since = self._cpu = 0.0
        self._overran = False

    def __enter__(self) -> Trial:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        # Also without an error: a procedure may have caught the one that was to stop it.
        if self._overran and isinstance(error, GraphError | None):
            raise Overran

    def stops(self) -> bool:
        """Whether the run must stop, because it takes long or a transaction is aborted."""
        for transaction in self._transactions:
            if transaction.aborted is not None:
                return True
        self._overran = self._overran or self._is_over()
        return self._overran

    def before_rows(self, count: int) -> None:
        """Raise ``LimitError`` if the run is about to process too many rows."""
        if count > limits.LONG_WRITE_ROWS_MIN:
            self._overran = True
            raise LimitError("The statement is to run beside other writes.", code=TERMINATED)

    def _is_over(self) -> bool:
        now = self._runtime.clock()
        if not self._since:  # most small statements ask only once
            self._since, self._cpu = now, 0.0
            return False
        if now - self._since > limits.TRIAL_ELAPSED_SECONDS_MAX:
            return True
        if now - self._since < limits.TRIAL_UNCOUNTED_SECONDS:
            return False
        if threading.get_ident() != self._thread:  # the watchdog asks for a user's function
            return False
        cpu = self._runtime.thread_time()
        self._cpu = self._cpu or cpu
        return cpu - self._cpu > self._seconds
