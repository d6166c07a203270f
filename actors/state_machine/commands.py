"""Requests that change replicated state other than by transactions: users, functions, restores.

The leader decides on a command from the committed state. So commands are executed one at a time:
the next one waits until what the last one has proposed is committed.
"""

from __future__ import annotations

from collections import deque

from rayft.actors.execution.context import RequestContext
from rayft.actors.execution.executor import Executor
from rayft.actors.rpc.replies import Status
from rayft.actors.rpc.requests import Register, Restore, SetLanguage
from rayft.actors.state_machine.engine_changes import engine_change
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.restore import Restorer
from rayft.actors.state_machine.user_registry import users_change
from rayft.actors.state_machine.writer import Writer, done

__all__ = ["CommandQueue"]

# Commands that wait; each takes a round of the log.
WAITING_MAX = 256


class CommandQueue:
    """The queue of requests that change users or functions, or restore a backup.

    It belongs to the state machine's thread.
    """

    def __init__(
        self, replica: Replica, executor: Executor, writer: Writer, restorer: Restorer
    ) -> None:
        self._replica = replica
        self._executor = executor
        self._writer = writer
        self._restorer = restorer
        self._waiting: deque[RequestContext] = deque()
        self._proposed = 0  # the version that the last command has made

    def submit(self, context: RequestContext) -> None:
        if len(self._waiting) >= WAITING_MAX:
            self._executor.reply(context, context.reply(Status.OVERLOADED))
        else:
            self._waiting.append(context)

    def turn(self) -> None:
        """Execute or refuse the commands that need not wait any longer."""
        replica, executor = self._replica, self._executor
        while self._waiting:
            context = self._waiting[0]
            if not replica.leads_in(context.request.term):
                executor.reply(context, context.reply(Status.NOT_LEADER, replica.soft_state.term))
            elif context.deadline < executor.runtime.clock():
                executor.reply(context, context.reply(Status.OVERLOADED))
            elif replica.is_pending(self._proposed) or not self._writer.has_room():
                return
            else:
                try:
                    self._execute(context)
                except Exception as error:
                    executor.fail(context, error)
                self._proposed = replica.database.version
            self._waiting.popleft()

    def _execute(self, context: RequestContext) -> None:
        replica, executor, request = self._replica, self._executor, context.request
        executor.guard.check(request)  # again, since it may have waited for its user's removal
        if isinstance(request, Restore):
            self._restorer.execute(context)
            return
        if isinstance(request, (Register, SetLanguage)):
            payload: bytes | None = engine_change(context, replica, executor.settings)
        else:
            payload = users_change(context, replica)
        if payload is None:
            executor.reply(context, context.reply(Status.DONE, replica.applied_index))
        else:
            self._writer.propose(payload, [done(context)])
