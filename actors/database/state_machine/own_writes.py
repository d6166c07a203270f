"""Starts the writes that the leader makes by itself, such as expiry and queued trigger runs.

Each is an autocommit statement in the ordinary queue of writes. So it waits for locks, passes the
pipeline, shows in SHOW TRANSACTIONS, and can be terminated.

Nobody repeats such a write after a change of leader. Whoever starts one must find the work that is
left in the replicated state, and the write must remove the work that it has done from that state.
"""

from collections.abc import Callable, Mapping
from itertools import count
from typing import Any

from msgspec.structs import replace

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.execution.context import OWN_GATEWAY, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import failure, terminated
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin
from rayft.actors.database.state_machine.progress import Progress
from rayft.bolt import status as codes
from rayft.graph.engine import Prepared, Result
from rayft.graph.errors import GraphError

# Receives the result of a committed write, the error of a failed one, or None if the leader could
# not get it committed. In the last case, a later leader may still commit it.
Then = Callable[[Result | GraphError | None], None]


@confined_to(MACHINE)
class OwnWrites:
    """Starts the leader's own writes.

    ``prepare`` parses a request's statement, and ``submit`` puts the request into the write queue.
    """

    def __init__(
        self,
        progress: Progress,
        transactions: OpenTransactions,
        prepare: Callable[[RequestContext], Prepared],
        submit: Callable[[RequestContext], None],
        settings: QuerySettings,
        clock: Callable[[], float],
    ) -> None:
        self._progress = progress
        self._transactions = transactions
        self._prepare = prepare
        self._submit = submit
        self._settings = settings
        self._clock = clock
        self._ids = count(1)
        self._running: dict[RequestContext, Then] = {}

    def start(
        self,
        database: ServerDatabase,
        request: Begin,
        parameters: Mapping[str, Any],
        then: Then,
        trigger: str = "",
    ) -> None:
        """Queue the statement of ``request``, with the rights of its user or else the cluster's.

        ``then`` is called exactly once, in this thread, and at once if the statement is invalid.
        The queue's limits do not apply, so the caller must limit how many writes it has in
        progress. With a ``trigger``, the write executes that trigger's queued runs in place of the
        statement.
        """
        identity = next(self._ids)
        # Nobody will ask for its outcome, so the replicated state may forget its id at once.
        request = replace(request, id=identity, acknowledged=identity + 1)
        request.term = self._progress.leading_term
        request.autocommit = True
        now = database.used_at = self._clock()
        deadline = now + self._settings.seconds(request.timeout_ms)
        context = RequestContext(
            OWN_GATEWAY, request, database, now, deadline, request.statement, on_reply=self._end
        )
        self._running[context] = then
        try:
            self._transactions.open(context)
            self._prepare(context)
        except Exception as error:
            self._end(context, failure(request, error))
            return
        context.parameters = dict(parameters)
        context.trigger = trigger
        self._submit(context)

    def terminate(self, then: Then) -> None:
        """Make the write that was started with ``then`` fail, unless it has been executed."""
        for context, its_then in self._running.items():
            if its_then is then and context.transaction is not None:
                self._transactions.abort(context.transaction, terminated)

    def lose(self) -> None:
        """End the writes that are left unanswered, since this server no longer leads."""
        for context in list(self._running):
            self._end(context, context.reply(Status.NOT_LEADER))

    def _end(self, context: RequestContext, reply: Reply) -> None:
        if context.transaction is not None:
            self._transactions.close(context.transaction)
        if (then := self._running.pop(context, None)) is None:
            return
        if reply.status is Status.FAILED and reply.head.decode() != codes.LEADER_SWITCH:
            then(GraphError(reply.body.decode(), code=reply.head.decode()))
        else:
            then(context.result)
