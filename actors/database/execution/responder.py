"""Sends replies to the gateways, and closes the transactions that those replies end.

The executor and the state machine both answer requests through one ``Responder``. It sends one
batch of replies to each gateway, and passes each reply to the query log (``query_log.py``).
"""

from collections.abc import Callable

from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.execution.context import (
    OpenTransaction,
    RequestContext,
)
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.query_log import QueryLog
from rayft.actors.database.execution.scheduler import Replies
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.groups.status import awaiting_since
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import SUCCESSES, Reply, Status
from rayft.actors.database.rpc.requests import (
    SHARED_CHANGES,
    Begin,
    Commit,
    Request,
    Rollback,
)
from rayft.graph.engine import Result

# Makes the first reply of a result as of a log index (``Executor.answer``).
Answering = Callable[[RequestContext, Result, int], Reply]


class Responder:
    """Sends a server's or a reader's replies. Thread-safe.

    ``send`` passes replies to a gateway, and ``catalog`` returns the cluster's current groups.
    """

    def __init__(
        self,
        send: Callable[[int, list[Reply]], None],
        transactions: OpenTransactions,
        query_log: QueryLog,
        clock: Callable[[], float],
        catalog: Callable[[], Catalog],
    ) -> None:
        self._send = send
        self._transactions = transactions
        self._query_log = query_log
        self._clock = clock
        self._catalog = catalog

    def reply(self, context: RequestContext, reply: Reply) -> None:
        self.reply_all([(context, reply)])

    def fail(self, context: RequestContext, error: BaseException) -> None:
        self.reply(context, context.error_reply(error))

    def reply_all(self, replies: Replies) -> None:
        """Send replies in one batch per gateway, and close the transactions that they end."""
        by_gateway: dict[int, list[Reply]] = {}
        now = self._clock()
        for context, reply in replies:
            if context.on_reply is not None:
                context.on_reply(context, reply)
                continue
            self._query_log.record(context, reply, now)
            if context.transaction is not None:
                self._after_reply(context.transaction, context.request, reply, now)
            elif isinstance(context.request, (*SHARED_CHANGES, requests.Outcome)):
                self._name_awaited(context.request, reply)
            by_gateway.setdefault(context.gateway, []).append(reply.answering(context.request))
        for gateway, batch in by_gateway.items():
            self._send(gateway, batch)

    def _name_awaited(self, request: Request, reply: Reply) -> None:
        """If the groups' shared state has changed, list in the reply the groups to wait for.

        The gateway publishes the change to those groups before it answers its client.
        """
        catalog = self._catalog()
        if (
            catalog.additional_groups
            and not (request.group or reply.head)
            and reply.status is Status.DONE
        ):
            reply.head = awaiting_since(catalog, reply.index)

    def _after_reply(
        self, transaction: OpenTransaction, request: Request, reply: Reply, now: float
    ) -> None:
        """Close a transaction that a reply ends, or let it wait for its next request."""
        kind = type(request)
        has_succeeded = reply.status in SUCCESSES
        if kind is Begin and has_succeeded:
            reply.database = transaction.database_name
        is_last = transaction.autocommit or kind is Commit or kind is Rollback
        if not has_succeeded or (is_last and reply.status is Status.DONE):
            self._transactions.close(transaction)
            return
        transaction.running = None
        transaction.used_at = now
        if transaction.needs_log():
            transaction.on(Event.ANSWER)
        else:
            reply.unwritten = transaction.on(Event.ANSWER_UNWRITTEN) is not None
