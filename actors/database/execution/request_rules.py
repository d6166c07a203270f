"""Validates the requests of transactions, by the same rules in a server and in a reader process.

A server calls ``accept`` and ``proceed`` in a row. A reader applies its server's log in between.
"""

from typing import Any

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.rpc.requests import (
    Begin,
    Cancel,
    Commit,
    Discard,
    KeepAlive,
    Pull,
    Release,
    Rollback,
    Run,
    statement_of,
)


def accept(executor: Executor, gateway: int, request: Any, now: float) -> RequestContext | None:
    """Create a request's context, with its deadline and its open transaction.

    Release, KeepAlive, Cancel and Rollback need no privilege, so they are handled here, and None is
    returned.
    """
    kind = type(request)
    transactions = executor.transactions
    if kind is Release:
        if transaction := transactions.find(gateway, request.transaction):
            transactions.close(transaction)
        return None
    if kind is KeepAlive:
        if transaction := transactions.find(gateway, request.transaction):
            transaction.used_at = now
        return None
    if kind is Cancel:
        transactions.close_clients(gateway, request.connection)
        return None
    deadline = now + executor.settings.seconds(request.timeout_ms)
    statement = statement_of(request)
    context = RequestContext(gateway, request, executor.databases.system, now, deadline, statement)
    if kind is Run or kind is Commit or kind is Rollback:
        context.transaction = transactions.find(gateway, request.transaction)
    if kind is Rollback:
        executor.responder.reply(context, context.reply())
        return None
    return context


def proceed(executor: Executor, context: RequestContext) -> bool:
    """Go on with a Run, Pull, Discard or Commit that has passed ``PrivilegeGuard.check``.

    Returns True if the caller must handle the request: a Run, or a Commit that needs a log entry.
    Raises ``GraphError``.
    """
    request: Any = context.request
    kind = type(request)
    transaction = context.transaction
    cursor = None
    if kind is Pull or kind is Discard:
        cursor = executor.transactions.cursor(context.gateway, request.cursor)
        transaction = context.transaction = cursor.transaction
    elif transaction is None or transaction.view is None:
        raise executor.transactions.why_gone(context.gateway, request.transaction)
    else:
        executor.guard.check_same_user(request, transaction.request)
    transaction.running = request
    transaction.used_at = context.received
    context.database = transaction.database
    if kind is Run:
        return True
    transaction.run()
    if cursor is not None:
        executor.pull(context, cursor)
        return False
    # From here on the request is a Commit. Its metadata replaces that of BEGIN.
    if request.metadata and isinstance(transaction.request, Begin):
        transaction.request.metadata = request.metadata
    bound = transaction.bound
    record = transaction.database.record
    # Privileges may have changed since the first statement, so check all that were used.
    if bound is not None and not executor.binder.is_valid(bound, record):
        executor.guard.check_rights(request, record, tuple(transaction.rights))
    if transaction.view is None or transaction.needs_log():
        return True
    executor.responder.reply(context, context.reply(index=transaction.view.index))
    return False
