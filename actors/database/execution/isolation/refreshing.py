"""Locking and read refreshing between the run of a writing statement and its answer.

::

    run  ->  lock what it has written  ->  has anybody written that since the snapshot?  -> answer
     ^            (may wait)                               | yes                        no
     +---------------  move to the newest state  <---------+

The move is CockroachDB's *read refreshing*: the earlier statements run again, and must give the
answers that the client has (``recording.py``). The present statement is not answered yet, so its
answer may change. If the holder of a lock rolls back, nothing runs again.

A COMMIT that has met a conflict goes through the same steps, without a statement.

*Moving ahead.* A COMMIT releases its locks as soon as it is proposed. If the next holder waited for
the replication, a contended node would get one commit for each round trip. But a statement without
rows tells its client only its counters. If it has the same counters on the proposed graph, the
transaction moves there, and the client gets the answer of the run on the committed snapshot. So no
client sees anything that is not committed:

* COMMIT may follow at once, because the log puts it behind the writes that it builds on.
* Another statement waits until these writes are committed.
* If they are undone, the transaction fails.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto

from msgspec.structs import replace

from rayft.actors.database.execution.context import (
    OpenTransaction,
    RequestContext,
    Unanswered,
)
from rayft.actors.database.execution.database import ProposedGraph, View
from rayft.actors.database.execution.failures import transaction_gone
from rayft.actors.database.execution.isolation.conflicts import graph_replaced, write_conflict
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.execution.isolation.turns import Turns
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.stages import Event

__all__ = ["Next", "Refresher"]

# A statement fails after this many consecutive moves to a newer state without a lock wait.
MOVES_MAX = 32


class Next(Enum):
    """The executor's next action for a statement."""

    ANSWER = auto()
    WAIT = auto()  # the request will be resumed
    RUN_AGAIN = auto()
    LONG_LANE = auto()  # continue in a query thread, and decide again there


class Refresher:
    """Locks statements' writes, and moves conflicting transactions to a newer state.

    Thread-safe.

    Args:
        restart: begins a transaction anew on the newest view.
        after_pending: calls a task when the writes executed by now are committed, or undone.
    """

    def __init__(
        self, restart: Callable[[OpenTransaction], object], after_pending: Callable[[Task], None]
    ) -> None:
        self._restart = restart
        self._after_pending = after_pending
        self.turns = Turns(after_pending)

    def advance(
        self, context: RequestContext, recording: Recording, resume: Task, short: bool
    ) -> Next:
        """Lock a statement's writes, check for conflicts, and return the executor's next action.

        Raises ``GraphError``.
        """
        transaction, write, database = context.transaction, context.unanswered, context.database
        assert transaction is not None and transaction.view is not None and write is not None
        if short and not (type(write.entities) is set and type(write.unique) is set):
            return Next.LONG_LANE
        if not write.is_locked:
            write.is_locked = True
            if not _lock(transaction, KeySet(write.entities, write.unique), resume):
                context.moves = 0
                return Next.WAIT
        view, newest = transaction.view, database.leader_view
        if newest is None or newest.term != view.term:
            raise transaction_gone()
        if not (write.must_move or _is_overtaken(transaction, write, view)):
            return Next.ANSWER
        if not write.has_waited and (write.must_move or _is_overtaken(transaction, write, newest)):
            if _move_ahead(context, recording):
                return Next.ANSWER
            write.has_waited = True
            transaction.on(Event.WAIT)
            self._after_pending(resume)
            return Next.WAIT
        if newest.version <= view.version:
            return Next.ANSWER  # the other write was undone
        if context.moves >= MOVES_MAX:
            raise write_conflict()
        if not transaction.statements:
            # A first statement with outside effects (such as LOAD CSV) may run again only if it
            # wrote few entities, and the conflict is on one of them.
            own = write.entities
            if not (type(own) is set and database.conflicts.conflict(view.version, own)):
                recording.check_movable()
            self.turns.note_repetition(context, write)
            self._restart(transaction)
        elif not database.conflicts.reaches(view.version):
            # The graph may have been replaced by now.
            raise graph_replaced()
        elif recording.move_to(newest.root, only_if_small=short):
            transaction.view, transaction.work = newest, recording.work
        else:
            return Next.LONG_LANE
        context.unanswered = None
        context.moves += 1
        return Next.RUN_AGAIN

    def await_snapshot(self, transaction: OpenTransaction, resume: Task) -> bool:
        """Return whether the snapshot of a transaction that has moved ahead is committed by now.

        If it is not, ``resume`` is called later. Raises ``GraphError`` if it never will be.
        """
        view, newest = transaction.view, transaction.database.leader_view
        assert view is not None, "it has run a statement"
        if newest is None or newest.term != view.term:
            raise transaction_gone()
        # An undo also raises the version of the view, so this check follows the look at the view.
        transaction.check_not_undone()
        if newest.version < view.version:
            transaction.on(Event.WAIT)
            self._after_pending(resume)
            return False
        transaction.view, transaction.ahead_on = replace(view, index=newest.index), None
        return True


def _move_ahead(context: RequestContext, recording: Recording) -> bool:
    """Move a transaction to the proposed graph, unless its client could tell the difference."""
    transaction, write = context.transaction, context.unanswered
    proposed = context.database.proposed
    assert transaction is not None and transaction.view is not None and write is not None
    if (
        proposed is None
        or context.result is None
        or context.result.fields
        or transaction.cursors
        or transaction.has_outside_effects
        or not context.database.conflicts.reaches(transaction.view.version)
        or _is_overtaken(transaction, write, proposed)
        or not recording.move_unchanged(proposed.root)
    ):
        return False
    transaction.view = replace(transaction.view, root=proposed.root, version=proposed.version)
    transaction.work, transaction.ahead_on = recording.work, proposed
    return True


def _lock(transaction: OpenTransaction, keys: KeySet, resume: Task) -> bool:
    """Ask for the locks of a statement, and return whether it has them already."""
    locks = transaction.database.locks
    if not (keys or transaction in locks):
        return True
    is_granted = locks.acquire(transaction, keys, resume)
    if not is_granted:
        transaction.on(Event.WAIT)
    # The abort may have come before the locks were taken, and so has not released them.
    if transaction.aborted is not None:
        locks.release(transaction)
    return is_granted


def _is_overtaken(
    transaction: OpenTransaction, write: Unanswered, view: View | ProposedGraph
) -> bool:
    """Whether a write that is newer than ``view`` conflicts with the statement's keys."""
    database, since = transaction.database, view.version
    if len(write.entities) and database.conflicts.conflict(since, write.entities):
        return True
    return bool(len(write.unique)) and database.unique_keys.has_later(since, write.unique)
