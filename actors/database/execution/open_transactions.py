"""Holds a server's open transactions and result cursors between a client's requests.

Both are keyed by their gateway and the id of the request that created them. They are closed when
their client's connection closes, or after an idle timeout.
"""

import threading
from collections import deque
from collections.abc import Callable
from itertools import islice

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction, Reason, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import (
    no_room,
    terminated,
    timed_out,
    transaction_gone,
)
from rayft.actors.database.execution.results import ResultCursor
from rayft.actors.database.execution.stages import Event, Stage
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError, LimitError

# The time after its deadline at which an unanswered request is forgotten.
FORGET_SECONDS = 60.0


class OpenTransactions:
    """The open transactions and cursors of a server. Thread-safe.

    ``send`` passes replies to a gateway.
    """

    def __init__(self, send: Callable[[int, list[Reply]], None]) -> None:
        self._send = send
        self._mutex = threading.Lock()
        self._open: dict[tuple[int, int], OpenTransaction] = {}
        # Keyed by gateway and connection.
        self._by_connection: dict[tuple[int, int], list[OpenTransaction]] = {}
        # So many explicit transactions may start before they are counted again.
        self._starts_before_recount = 0
        self._cursors: dict[tuple[int, int], ResultCursor] = {}
        # The reasons for recent timeouts and evictions of transactions and cursors, kept for their
        # clients' next requests.
        self._reasons: deque[tuple[tuple[int, int], Reason]] = deque(maxlen=limits.TRANSACTIONS_MAX)

    def open(self, context: RequestContext) -> OpenTransaction:
        """Open the transaction that a request begins. Raises ``GraphError`` if there is no room."""
        request = context.request
        now = context.received
        transaction = OpenTransaction(
            context.gateway, request, context.database, now, context.deadline, now, running=request
        )
        if type(request) is Begin:
            transaction.autocommit = request.autocommit
            transaction.may_write = not (
                request.autocommit or request.read_only or context.position
            )
            transaction.position = context.position
            transaction.idempotency_key = request.idempotency_key
        key = context.gateway, request.id
        # The gateway has given up on an earlier attempt, and resent the request.
        if earlier := self._open.get(key):
            self.close(earlier)
        if type(request) is Begin and request.moved:
            self.check_room(transaction)
        with self._mutex:
            self._open[key] = context.transaction = transaction
            self._by_connection.setdefault((context.gateway, request.connection), []).append(
                transaction
            )
        return transaction

    def check_room(self, new: OpenTransaction) -> None:
        """Raise ``GraphError`` if no further explicit transaction may take a snapshot.

        Those that wait for their first turn do not count. A database with few open transactions may
        go up to twice the limit.
        """
        limit = limits.TRANSACTIONS_MAX
        self._starts_before_recount -= 1
        if self._starts_before_recount >= 0:
            return
        started = [
            one.database for one in self.all() if one.work is not None and not one.autocommit
        ]
        self._starts_before_recount = limit - len(started) - 1
        # A database is busy if it has a large share of the transactions, and then gets no reserve.
        is_busy = (
            self._starts_before_recount < 0
            and started.count(new.database) * limits.RESERVE_PARTS >= limit
        )
        if len(started) >= (limit if is_busy else 2 * limit):
            raise no_room(
                f"This server has {limit} open transactions, which is the limit. Commit or roll "
                "back some."
            )

    def have_begun(self, count: int, since: float) -> bool:
        """Whether at least ``count`` of the open transactions began after the time ``since``."""
        with self._mutex:
            oldest = next(islice(reversed(self._open.values()), count - 1, None), None)
        return oldest is not None and oldest.began_at > since

    def find(self, gateway: int, identity: int) -> OpenTransaction | None:
        return self._open.get((gateway, identity))

    def why_gone(self, gateway: int, identity: int) -> GraphError:
        """The error for a transaction that is not found."""
        return (self._reason(gateway, identity) or transaction_gone)()

    def _reason(self, gateway: int, identity: int) -> Reason | None:
        with self._mutex:
            return dict(self._reasons).get((gateway, identity))

    def all(self) -> list[OpenTransaction]:
        with self._mutex:
            return list(self._open.values())

    def oldest_write_versions(self) -> dict[ServerDatabase, int]:
        """For each database, the oldest version that is read by a transaction that may write."""
        oldest: dict[ServerDatabase, int] = {}
        for transaction in self.all():
            if transaction.may_write and (view := transaction.view) is not None:
                database = transaction.database
                oldest[database] = min(view.version, oldest.get(database, view.version))
        return oldest

    # ----------------------------------------------------------------- cursors

    def add_cursor(self, cursor: ResultCursor) -> None:
        """Keep a cursor until its transaction closes. Raises ``GraphError`` at the cursor limit."""
        transaction = cursor.transaction
        with self._mutex:
            if len(self._cursors) >= limits.CURSORS_MAX:
                raise no_room(
                    f"This server holds {limits.CURSORS_MAX} open results, which is the limit. "
                    "Read results to their end, or close them."
                )
            if self._open.get((transaction.gateway, transaction.request.id)) is transaction:
                self._cursors[transaction.gateway, cursor.id] = cursor
                transaction.cursors.add(cursor.id)

    def cursor(self, gateway: int, identity: int) -> ResultCursor:
        """Look up an open cursor. Raises ``GraphError`` if there is none."""
        cursor = self._cursors.get((gateway, identity))
        if cursor is None:
            if reason := self._reason(gateway, identity):
                raise reason()
            raise GraphError(
                "The result is no longer open, because its transaction has ended. Run the query "
                "again.",
                code=codes.LEADER_SWITCH,
            )
        return cursor

    def remove_cursor(self, cursor: ResultCursor) -> None:
        with self._mutex:
            self._cursors.pop((cursor.transaction.gateway, cursor.id), None)
            cursor.transaction.cursors.discard(cursor.id)

    # ----------------------------------------------------------------- ending

    def abort(self, transaction: OpenTransaction, reason: Reason) -> None:
        """Abort a transaction, unless its writes are executed already.

        The transaction stays open, so that its next request is told why.
        """
        if (before := transaction.on(Event.ABORT, reason)) is None:
            return
        transaction.database.locks.release(transaction)
        if before is Stage.UNWRITTEN:
            self._send(transaction.gateway, [Reply(transaction.request.id, Status.ABORTED)])

    def evict(self, transaction: OpenTransaction, reason: Reason) -> None:
        """Abort a transaction, and release what it holds before its client's next request."""
        self.abort(transaction, reason)
        if transaction.running is None and transaction.aborted is not None:
            self._remember(transaction, reason)
            self.close(transaction)

    def _remember(self, transaction: OpenTransaction, reason: Reason) -> None:
        """Keep the reason why a transaction has ended, for its client's next request."""
        with self._mutex:
            for identity in {transaction.request.id, *transaction.cursors}:
                self._reasons.append(((transaction.gateway, identity), reason))

    def close(self, transaction: OpenTransaction, reason: Reason = transaction_gone) -> None:
        """Forget a transaction with its cursors and locks, and stop what it is running."""
        transaction.on(Event.CLOSE, reason)
        key = transaction.gateway, transaction.request.id
        with self._mutex:
            if self._open.get(key) is transaction:
                del self._open[key]
                client = transaction.gateway, transaction.request.connection
                self._by_connection[client].remove(transaction)
                if not self._by_connection[client]:
                    del self._by_connection[client]
                for identity in transaction.cursors:
                    self._cursors.pop((transaction.gateway, identity), None)
        # Break the reference cycle through these objects' limits, which would keep the
        # transaction's snapshot in memory for longer.
        transaction.work = transaction.recording = transaction.context = None
        transaction.parameters_reservation = None
        transaction.database.locks.release(transaction)

    def close_clients(self, gateway: int, connection: int | None = None) -> None:
        """Close the transactions of a connection that is gone, or those of a whole gateway."""
        if connection is None:
            to_close = [one for one in self.all() if one.gateway == gateway]
        else:
            to_close = list(self._by_connection.get((gateway, connection), ()))
        for transaction in to_close:
            self.close(transaction, terminated)

    def close_writers(self) -> None:
        """Close the transactions that may write, since this server no longer leads."""
        for transaction in self.all():
            if transaction.may_write and transaction.view is not None:
                self.abort(transaction, transaction_gone)
                self.close(transaction)

    def sweep(self, now: float) -> None:
        """Close the transactions whose time is up, or that were not used for too long."""
        for transaction in self.all():
            if transaction.autocommit:
                idle_max = limits.CURSOR_IDLE_SECONDS_MAX
                late = False
            else:
                idle_max = limits.TRANSACTION_IDLE_SECONDS_MAX
                late = transaction.deadline < now and transaction.stage is not Stage.EXECUTED
            idle_since = transaction.used_at
            # A request is still unanswered. Give it until some time after the transaction's
            # deadline.
            if transaction.running is not None:
                idle_since = max(idle_since, transaction.deadline)
                idle_max = FORGET_SECONDS
            if late or idle_since + idle_max < now:
                reason = timed_out if late else _why_idle(transaction)
                self._remember(transaction, reason)
                self.abort(transaction, reason)
                self.close(transaction)


def _why_idle(transaction: OpenTransaction) -> Reason:
    """The reason for closing a transaction that was not used for too long."""
    if transaction.aborted is not None or transaction.running is not None:
        return transaction.aborted or transaction_gone
    return _result_unread if transaction.autocommit else _transaction_idle


def _transaction_idle() -> GraphError:
    return LimitError(
        "The transaction was closed, because it was idle for longer than the limit of "
        f"{limits.TRANSACTION_IDLE_SECONDS_MAX:.0f} seconds. Nothing of it was done. Do slow work "
        "before the transaction begins, or divide it into several.",
        code=codes.TRANSACTION_TIMED_OUT,
    )


def _result_unread() -> GraphError:
    return LimitError(
        "The result was closed, because it was not read for longer than the limit of "
        f"{limits.CURSOR_IDLE_SECONDS_MAX:.0f} seconds. Fetch all rows before you work on them.",
        code=codes.TRANSACTION_TIMED_OUT,
    )
