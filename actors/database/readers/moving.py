"""Moves an explicit transaction from a reader to a server, which runs its current statement.

A transaction in read mode goes to the reader's own server, which needs no majority for it. It goes
to the leader only if that server lacks its state.

The reader describes the transaction in its DECLINED reply, and the gateway copies that into a
``Begin``. So the description travels between versions: append new fields, with defaults.
"""

from functools import partial

from msgspec import msgpack, structs

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.isolation.recording import (
    SHORT_STATEMENTS_MAX,
    Answered,
    Recording,
    nanoseconds,
)
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, MovedHead
from rayft.actors.database.state_machine.kept_views import KeptViews
from rayft.graph.errors import ConflictError

_NOT_RECORDED = "it began in read mode, which does not record query results for revalidation"
_UNREAD = "one of its results had not been read to the end when it began to write"
_STATE_GONE = (
    "This transaction must continue on the leader, which no longer has the snapshot on which it "
    "began. Nothing of it was done; run it again."
)


class _Moved(MovedHead):
    """The state of a transaction that leaves its reader. It has not written anything."""

    index: int
    began_ns: int  # the wall-clock time at which the transaction began
    seconds: float  # how long the transaction has been open
    statements: list[Answered]
    obstacle: str  # why the statements cannot run again; empty if they can


def describe(context: RequestContext) -> Reply:
    """Build the DECLINED reply, with the state that a server needs to continue the transaction.

    The reply's field ``rows`` is the number of results that stay open in the reader.
    """
    transaction = context.transaction
    assert transaction is not None and transaction.view is not None, "it has begun"
    recording = transaction.recording
    work = transaction.work
    obstacle = _NOT_RECORDED if recording is None else recording.obstacle
    moved = _Moved(
        transaction.database.record.number,
        transaction.view.index,
        nanoseconds(0 if work is None else work.began),
        context.received - transaction.began_at,
        [] if recording is None else recording.answered(context.statement),
        obstacle or (_UNREAD if transaction.cursors else ""),
    )
    cursors = len(transaction.cursors)
    body = msgpack.encode(moved)
    return Reply(context.request.id, Status.DECLINED, moved.index, cursors, body=body)


def adopt(executor: Executor, kept: KeptViews, context: RequestContext, newest: View) -> None:
    """Continue a transaction that has moved here from a reader, and run its statement.

    ``Begin.moved`` describes the transaction. This is called in whichever thread found the view.
    """
    request = context.request_as(Begin)
    moved = msgpack.decode(request.moved, type=_Moved)
    request.moved = b""
    # A read-only request arrives here in the state machine's thread, which ``find`` requires.
    if request.read_only:
        kept.find(moved.database, moved.index, partial(_adopt_read, executor, moved, context))
        return
    if not newest.term or newest.term != request.term:
        executor.responder.reply(context, context.reply(Status.NOT_LEADER, newest.term))
        return
    if (view := kept.at(context.database, moved.index)) is not None and view.term != newest.term:
        view = None
    is_short = view is not None and len(moved.statements) <= SHORT_STATEMENTS_MAX
    executor.scheduler.run(partial(_adopt, executor, moved, view, newest), context, is_short)


def _adopt_read(
    executor: Executor, moved: _Moved, context: RequestContext, kept: View | None
) -> None:
    """Continue a read-mode transaction on its snapshot ``kept``, or decline if that is gone."""
    transaction = context.transaction
    assert transaction is not None, "the dispatcher has opened it"
    if kept is None or context.database.record.number != moved.database:
        executor.responder.reply(context, context.reply(Status.DECLINED))
        return
    transaction.view = View(kept.root, moved.index)
    transaction.statements = 1
    statement_context = executor.context_of(transaction)
    transaction.work = statement_context.new_transaction(
        kept.root, began=moved.began_ns, clock=statement_context.runtime.now
    )
    transaction.began_at -= moved.seconds
    executor.run(context)


def _adopt(
    executor: Executor,
    moved: _Moved,
    kept: View | None,
    newest: View,
    context: RequestContext,
    _: bool,
) -> None:
    """Continue a reader's transaction on the leader, on its original snapshot ``kept``.

    If that is gone, the earlier statements run again on ``newest``, and must return the same rows.
    """
    transaction = context.transaction
    record = context.database.record
    binder = executor.binder
    assert transaction is not None, "the dispatcher has opened it"
    view = newest if kept is None else structs.replace(kept, index=moved.index)
    assert view.ids is not None, "a leader's view"
    if record.number != moved.database or (kept is None and moved.obstacle):
        raise ConflictError(_STATE_GONE)
    statement_context = executor.context_of(transaction)
    prepared = [
        statement_context.engine.prepare(statement.request.query) for statement in moved.statements
    ]
    for prepared_statement in prepared:
        bound = binder.bind(statement_context, prepared_statement)
        transaction.rights |= bound.rights
        transaction.bound = transaction.bound or bound
    recording = Recording(statement_context, view.root, view.ids, False, moved.began_ns)
    transaction.view = view
    transaction.recording = recording
    recording.adopt(zip(prepared, moved.statements, strict=True), moved.obstacle)
    if kept is None:
        recording.verify()
    transaction.work = recording.work
    transaction.statements = max(len(prepared), 1)
    transaction.began_at -= moved.seconds
    executor.run(context)
