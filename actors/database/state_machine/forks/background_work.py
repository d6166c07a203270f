"""Runs the slow work of a command, such as a merge, in a query thread.

The state machine's thread thus stays free for other writes. The work obeys the request's limits on
time and memory, and an error that it raises becomes the request's reply.
"""

from collections.abc import Callable
from itertools import count
from typing import Final

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.failures import timed_out
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.execution.query_threads import checkpoint
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.runtime import Runtime, Task

# Limits are checked only once per this many calls, because measuring the memory is slow.
_CALLS_PER_CHECK: Final = 16


class BackgroundWork:
    """Moves a request's work to a query thread, and back. Thread-safe.

    ``submit`` runs a task in the state machine's thread.
    """

    def __init__(
        self,
        runtime: Runtime,
        memory: MemoryPool,
        responder: Responder,
        submit: Callable[[Task], None],
    ) -> None:
        self._runtime = runtime
        self._memory = memory
        self._responder = responder
        self.submit = submit

    def run(self, context: RequestContext, work: Task) -> None:
        """Run ``work`` in a query thread. If it raises an error, that is the request's reply."""

        def guarded() -> None:
            try:
                work()
            except Exception as error:
                self._responder.fail(context, error)

        self._runtime.run_reads(guarded)

    def limits_check(self, context: RequestContext) -> Callable[[], None]:
        """Make the limit check that background work for a request calls between its steps.

        The function yields to other threads. It raises ``GraphError`` if the request is aborted
        or times out, or if the server cannot spare the memory that the process has gained since
        this call.
        """
        pool = self._memory
        calls = count()
        reservation = pool.open_reservation(context.transaction)
        before = pool.resident_bytes()

        def check() -> None:
            if next(calls) % _CALLS_PER_CHECK:
                return
            checkpoint()
            if context.transaction is not None:
                context.transaction.check_not_aborted()
            if self._runtime.clock() > context.deadline:
                raise timed_out()
            reservation.resize(max(pool.resident_bytes() - before, 0))

        return check
