"""Answers a gateway that asks whether one of its writes was committed (``requests.Outcome``).

A gateway asks the new leader when the old one was lost before it answered. The replicated state has
a table of committed writes. The question has passed a linearizable read, so a write that is not in
that table by now was never committed, and never will be.
"""

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import failure
from rayft.actors.database.execution.results import reply_without_rows
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Outcome
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.transactions.split_writes import may_split


def outcome_reply(executor: Executor, replica: Replica, context: RequestContext) -> Reply:
    """Reply to a gateway whether its write was committed. Call in the state machine's thread."""
    request = context.request_as(Outcome)
    index = replica.outcomes.find(context.gateway, request.write)
    # None means that the write was not committed, and False that it is too old to tell.
    if index is None or index is False:
        return context.reply(Status.ABSENT if index is None else Status.FORGOTTEN)
    # The write was committed. Report success, unless the statement had more to do or to return.
    if request.statement is None:
        return context.reply(Status.DONE, index)
    try:
        # No right is checked: the write is done, and its database may be gone by now.
        engine = executor.binder.engine(context.database.record)
        prepared = context.prepared = engine.prepare(request.statement.query)
        # Of a split projection, only the last transaction has the request's id.
        if prepared.in_transactions or (may_split(prepared) and not prepared.only_catalog):
            batches = replica.outcomes.batches(context.gateway, request.write)
            raise GraphError(
                "The server that ran the statement was lost before the statement ended. Before "
                "you run it again, make sure that it does not repeat the committed batches. "
                f"(Transactions committed: {batches})",
                code=codes.COMMIT_OUTCOME_UNKNOWN,
            )
        if prepared.fields:
            raise GraphError(
                "The write was committed, but the server that had its result is gone. Do not "
                "run it again; read what you need.",
                code="Neo.DatabaseError.Transaction.TransactionCommitFailed",
            )
    except Exception as error:
        return failure(request, error)
    return reply_without_rows(context, index)
