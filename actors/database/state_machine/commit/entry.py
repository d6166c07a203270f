"""Collects the write sets of one batch into a log entry, with the replies to send at its commit.

``writer.py`` creates a ``DraftEntry`` for each batch of requests, ``intake.py`` and ``pipeline.py``
fill it, and the writer then encodes it and proposes it to Raft.
"""

from collections.abc import Callable
from functools import partial
from itertools import starmap

from msgspec import Struct, field

from rayft.actors.database.execution.context import OWN_GATEWAY, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.scheduler import Replies
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.staging import Staging
from rayft.actors.database.state_machine.log_commands import Named, TransactionId

# A request, and the function that builds its reply from the index of its committed entry.
Answer = tuple[RequestContext, Callable[[int], Reply]]


def done(context: RequestContext, status: Status = Status.DONE) -> Answer:
    """Make the answer to a write that has only a status and the log index, and no rows."""
    return context, partial(context.reply, status)


def transaction_id(context: RequestContext) -> TransactionId:
    """The id under which the log records a request, so that its gateway can ask for the outcome."""
    if context.is_draft:  # after the loss of this leader, the statement can simply run again
        return log_commands.NOBODY
    return TransactionId(context.gateway, context.request.id, context.request.acknowledged)


class DraftEntry(Struct):
    """A log entry under construction: the write sets and replies of one batch of requests."""

    answers: list[Answer] = field(default_factory=list)
    at_once: Replies = field(default_factory=list)  # replies that do not depend on the entry
    afterwards: list[Task] = field(default_factory=list)  # to call when the entry is proposed
    # The transactions that succeed with this entry.
    ids: list[TransactionId] = field(default_factory=list)
    # The encoded write sets for each database, in the order in which they are applied.
    written: dict[ServerDatabase, list[bytes]] = field(default_factory=dict)
    # The requests that have written to each database that keeps its past.
    authors: dict[ServerDatabase, list[RequestContext]] = field(default_factory=dict)
    # The idempotency keys that this entry settles: True if committed, False if ruled out.
    keys: dict[bytes, bool] = field(default_factory=dict)

    def encode(self, staging: Staging) -> bytes:
        """Encode the entry's payload. Its first write set may have been staged ahead of it."""
        keys = [*starmap(Named, self.keys.items())]
        encoded: list[bytes] = []
        numbers: list[int] = []
        for database, write_sets in self.written.items():
            encoded += write_sets
            numbers += [database.record.number] * len(write_sets)
        staged = bool(encoded) and staging.has_whole(encoded[0])
        return log_commands.encode_transactions(self.ids, encoded, keys, numbers, staged=staged)

    def withdraw(self, context: RequestContext, error: Exception) -> None:
        """Remove a transaction that was recorded as successful, and fail it with ``error``."""
        self.answers = [answer for answer in self.answers if answer[0] is not context]
        self.ids.remove(transaction_id(context))
        if context in (authors := self.authors.get(context.database, [])):
            authors.remove(context)
        if context.on_proposed is not None:
            self.afterwards.remove(context.on_proposed)
        if context.transaction is not None:
            self.keys.pop(context.database.scoped(context.transaction.idempotency_key), None)
        self.fail(context, error)

    def fail(self, context: RequestContext, error: BaseException) -> None:
        """Report an error when the entry commits, because its cause may still be uncommitted."""
        reply = context.error_reply(error)
        # The traceback's frames refer to the error. That cycle would keep their graph alive until
        # the next garbage collection.
        error.__traceback__ = None
        self.answers.append((context, lambda _: reply))

    def succeed(self, answer: Answer, *, repeated: bool = False) -> None:
        """Record a successful transaction, whose answer is sent when the entry commits.

        ``repeated`` marks a duplicate, whose idempotency key an earlier transaction has used.
        """
        context, _ = answer
        self.answers.append(answer)
        self.ids.append(transaction_id(context))
        if context.on_proposed is not None:
            self.afterwards.append(context.on_proposed)
        transaction = context.transaction
        # Skip the batches of CALL IN TRANSACTIONS: that statement has no idempotency key, and can
        # still be terminated between its batches.
        if transaction is not None and (context.on_reply is None or context.gateway == OWN_GATEWAY):
            transaction.on(Event.EXECUTE)
            if transaction.idempotency_key and not repeated:
                self.keys[context.database.scoped(transaction.idempotency_key)] = True
