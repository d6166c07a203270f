"""Ensures that at most one transaction with a given idempotency key is ever executed.

A key is looked up among the committed outcomes, the pending proposals, and the entry under
construction. So each key is decided here, once, in log order, and followers only record the
outcome.

An idempotency key is the ``rayft.transaction_id`` that a client gives its transaction. A client
that has lost its connection asks for the key's outcome with a ``Settle`` request.
"""

from functools import partial

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.results import reply_without_rows
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Settle
from rayft.actors.database.state_machine.commit.entry import done
from rayft.actors.database.state_machine.commit.pipeline import CommitPipeline
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import GraphError

# The status code of a transaction that arrives after it was declared "not committed". Drivers do
# not retry it.
NEVER = "Neo.ClientError.Transaction.TransactionMarkedAsFailed"


def is_repeated(
    context: RequestContext, key: bytes, replica: Replica, pipeline: CommitPipeline
) -> bool:
    """If a transaction's idempotency key is already used, answer it and return True.

    Raises ``GraphError`` if the key was declared "not committed".
    """
    scoped = context.database.scoped(key)
    committed = _outcome(scoped, replica, pipeline)
    if committed is None:
        return False
    if not committed:
        raise GraphError(
            f"A client asked for the outcome of transaction {key.decode('utf-8', 'replace')!r} "
            "before the transaction arrived, and was told that it would never be committed. "
            "Nothing of it was done. Run it with another rayft.transaction_id.",
            code=NEVER,
        )
    _, reply = done(context)
    if type(context.request) is Begin:
        reply = partial(reply_without_rows, context, repeated=True)
    # ``find`` returns (log index, whether it was committed) for a key that the log has decided.
    if (decided := replica.outcomes.names.find(scoped)) is not None:
        pipeline.entry.at_once.append((context, reply(decided[0])))
    else:  # the original is not committed yet, so the duplicate's answer waits for it
        pipeline.entry.succeed((context, reply), repeated=True)
    return True


def settle(context: RequestContext, replica: Replica, pipeline: CommitPipeline) -> None:
    """Answer whether an idempotency key was committed. An unused key is ruled out permanently."""
    request = context.request_as(Settle)
    key = context.database.scoped(request.idempotency_key)
    table = replica.outcomes.names
    # ``find`` returns (log index, whether it was committed) for a key that the log has decided.
    if (decided := table.find(key)) is not None:
        status = Status.DONE if decided[1] else Status.ABSENT
        pipeline.entry.at_once.append((context, context.reply(status, decided[0])))
        return
    committed = _outcome(key, replica, pipeline)
    if committed is None and table.may_be_forgotten(request.since):
        pipeline.entry.at_once.append((context, context.reply(Status.FORGOTTEN)))
        return
    if committed is None:
        pipeline.entry.keys[key] = False
    pipeline.entry.answers.append(done(context, Status.DONE if committed else Status.ABSENT))


def _outcome(key: bytes, replica: Replica, pipeline: CommitPipeline) -> bool | None:
    """True if a key was used, False if it was ruled out, and None if it is undecided."""
    if key in pipeline.entry.keys:
        # Apply the deferred writes first. Until then, the write with this key may still fail.
        pipeline.newest()
    outcome = replica.key_outcome(key)
    return pipeline.entry.keys.get(key) if outcome is None else outcome
