"""Lists and terminates this server's transactions, for SHOW and TERMINATE TRANSACTIONS.

TERMINATE marks a transaction as aborted, and its statement checks the mark at every chunk of rows.
Only the thread that executes writes knows whether the mark was set before the commit. That thread
gives the answer (``outcome``), so a transaction that will commit is never reported as terminated.
"""

from collections.abc import Iterable
from typing import Any

from rayft.actors.database.databases.directory import SYSTEM
from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.execution.stages import PAST_ABORT, Stage
from rayft.actors.database.rpc.requests import Request, statement_of
from rayft.actors.database.statements.transaction_rows import ENDED, NOT_FOUND
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.values import date_time_of

_Action = PrivilegeAction
_QUERY_CHARS_MAX = 10_000
_STATUS = {
    Stage.BLOCKED: "Blocked",
    **dict.fromkeys((Stage.ABORTED, Stage.CLOSED), "Terminated"),
    **dict.fromkeys(PAST_ABORT, "Closing"),
}

TOO_LATE = (
    "The transaction has been executed, and its changes are being replicated. It can no longer be "
    "terminated, and will be committed once a majority of the servers has stored the changes."
)


def transaction_rows(executor: Executor, asker: Request) -> list[list[Any]]:
    """A row of SHOW TRANSACTIONS for each transaction that the user of ``asker`` may see."""
    return [
        _row(executor, transaction)
        for transaction in _visible(executor, asker, _Action.SHOW_TRANSACTION)
    ]


def terminate(
    executor: Executor, asker: Request, names: Iterable[str]
) -> dict[str, OpenTransaction | None]:
    """Abort the named transactions that ``asker`` may end; map names to transactions or None."""
    by_name: dict[str, OpenTransaction | None] = dict.fromkeys(names)
    for transaction in _visible(executor, asker, _Action.TERMINATE_TRANSACTION):
        name = transaction.name
        if name in by_name:
            executor.transactions.abort(transaction, terminated)
            by_name[name] = transaction
    return by_name


def outcome(transaction: OpenTransaction | None) -> str:
    """The result message of TERMINATE for a transaction. Call in the state machine's thread."""
    if transaction is None:
        return NOT_FOUND
    return TOO_LATE if transaction.stage in PAST_ABORT else ENDED


def _visible(executor: Executor, asker: Request, action: PrivilegeAction) -> list[OpenTransaction]:
    """A user's own transactions, and those for which the user has the privilege ``action``."""
    guard = executor.guard
    visible = []
    own_name = guard.name(asker)
    for transaction in executor.transactions.all():
        name = guard.name(transaction.request)
        # An empty name means that there is no user, which makes no transaction one's own.
        if name == own_name != "" or guard.may(asker, action, transaction.database.record, name):
            visible.append(transaction)
    return visible


def _status_details(transaction: OpenTransaction) -> str | None:
    if names := transaction.database.locks.blockers(transaction):
        return f"Blocked by: [{', '.join(names)}]"
    return None


def _row(executor: Executor, transaction: OpenTransaction) -> list[Any]:
    request = transaction.request
    runtime = executor.runtime
    milliseconds = max(0, int((runtime.clock() - transaction.began_at) * 1000))
    began = date_time_of(runtime.now()) - driver.Duration(milliseconds=milliseconds)
    running = request if transaction.autocommit else transaction.running
    statement = statement_of(running)
    return [
        transaction.gateway,
        request.connection,
        transaction.name,
        0 if running is None or statement is None else running.id,
        "" if statement is None else statement.query[:_QUERY_CHARS_MAX],
        began.iso_format() + "Z",
        milliseconds,
        _STATUS.get(transaction.stage, "Running"),
        transaction.idempotency_key.decode("utf-8", "replace"),
        executor.guard.name(request),
        None if (job := transaction.job) is None else job.shown(),
        request.database if transaction.database.record is SYSTEM else transaction.database_name,
        _status_details(transaction),
    ]
