"""Time and memory limits for background work that is not a statement, such as a merge."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Final

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import timed_out
from rayft.actors.database.execution.query_threads import checkpoint

__all__ = ["limits_check"]

# Limits are checked only once per this many calls, because measuring the memory is slow.
_CALLS_PER_CHECK: Final = 16


def limits_check(executor: Executor, context: RequestContext) -> Callable[[], None]:
    """Make the limit check that background work for a request calls between its steps.

    The function yields to other threads. It raises ``GraphError`` if the request is aborted or
    times out, or if the server cannot spare the memory that the process has gained since this call.
    """
    pool, calls = executor.memory, count()
    loan, before = pool.borrow(context.transaction), pool.resident_bytes()

    def check() -> None:
        if next(calls) % _CALLS_PER_CHECK:
            return
        checkpoint()
        if context.transaction is not None:
            context.transaction.check_not_aborted()
        if executor.runtime.clock() > context.deadline:
            raise timed_out()
        loan.resize(max(pool.resident_bytes() - before, 0))

    return check
