"""Locks what a writing statement has written, and reruns it on a newer snapshot after a conflict.

::

    run  ->  lock what it has written  ->  has anybody written that since the snapshot,  -> answer
     ^            (may wait)               or does it act differently on the newest state?   no
     |                                                     | yes
     +---------------  move to the newest state  <---------+

The move is CockroachDB's *read refreshing*: the earlier statements run again, and must give the
answers that the client has (``recording.py``). The present statement is not answered yet, so its
answer may change. If the holder of a lock rolls back, nothing runs again.

So a statement that writes always acts as on the newest committed state. If it does so on the
snapshot, too, the transaction stays there. A later read is then tried on that newer state, and
moves the transaction if it can, because clients lock by a write and then read.

A transaction whose answers are outdated fails, and its retry is guarded (``retries.py``). A long
one defers the moves that no conflict demands, once it has used up its share of replays.

A COMMIT that has met a conflict goes through the same steps, without a statement. So does one that
is *crossed* (``conflict_keys.py``), if its statements would now write something else.

*Moving ahead.* A COMMIT releases its locks as soon as it is proposed. If the next holder waited for
the replication, a contended node would get one commit for each round trip. But a statement without
rows tells its client only its counters. If it has the same counters on the proposed graph, the
transaction moves there, and the client gets the answer of the run on the committed snapshot. So no
client sees anything that is not committed:

* COMMIT may follow at once, because the log puts it behind the writes that it builds on.
* Another statement waits until these writes are committed.
* If they are undone, the transaction fails.

In the code, ``short`` says that the caller is the short lane (the server loop), which must leave
slow work to the *long lane* (the query threads). A statement is *overtaken* if a newer write
conflicts with its keys, and *behind* if a newer state than its snapshot may be committed. Two
writes *cross* if one changes a node to which the other attaches a relationship.
"""

from collections.abc import Callable
from contextlib import suppress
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
from rayft.actors.database.execution.isolation.rebasing import NewerState
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.execution.isolation.retries import Retries
from rayft.actors.database.execution.isolation.turns import Turns
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.stages import Event
from rayft.graph.cypher.syntax import Match, Merge, Query
from rayft.graph.engine import Prepared
from rayft.graph.errors import ConflictError, CorruptionError, GraphError, LimitError
from rayft.graph.storage.store import Root
from rayft.graph.transactions.read_set import read_set_of

# A statement fails after this many consecutive moves to a newer state without a lock wait.
MOVES_MAX = 32
# A COMMIT is checked this often for crossing writes. It then passes, so that it cannot starve.
CROSSINGS_MAX = 2


class Next(Enum):
    """The executor's next action for a statement."""

    ANSWER = auto()
    WAIT = auto()  # the request will be resumed
    RUN_AGAIN = auto()
    LONG_LANE = auto()  # continue in a query thread, and decide again there


class Refresher:
    """Locks the writes of statements, and moves conflicting transactions to a newer snapshot.

    Thread-safe.

    Args:
        restart: begins a transaction anew on the newest view.
        after_pending: calls a task when the writes executed by now are committed, or undone.
    """

    def __init__(
        self,
        restart: Callable[[OpenTransaction], object],
        after_pending: Callable[[Task], None],
        retries: Retries,
    ) -> None:
        self.retries = retries
        self._restart = restart
        self._after_pending = after_pending
        self.turns = Turns(after_pending)

    def reserve(self, context: RequestContext, resume: Task) -> bool:
        """Lock and guard what a retry needs, before its first statement takes a snapshot.

        Returns whether the statement may run now. If it may not, ``resume`` is called later.
        """
        transaction = context.transaction
        assert transaction is not None and context.statement is not None
        if transaction.reservation is None:
            transaction.reservation = self.retries.take(transaction, context.statement)
            if transaction.reservation is None:
                return True
            context.has_queued = True  # it needs no turn, for which it would give up its locks
            database = transaction.database
            wanted = database.locks.wanted_for(transaction.reservation, database.recent_root())
            if not _lock(transaction, wanted, resume):
                return False
        if transaction.is_guarded:
            return True
        transaction.is_guarded = True
        transaction.database.locks.guard(transaction, transaction.reservation)
        transaction.on(Event.WAIT)
        self._after_pending(resume)  # the snapshot must have the writes that came before the guard
        return False

    def advance(
        self, context: RequestContext, recording: Recording, resume: Task, short: bool
    ) -> Next:
        """Lock a statement's writes, check for conflicts, and return the executor's next action.

        Raises ``GraphError``.
        """
        transaction = context.transaction
        write = context.unanswered
        database = context.database
        assert transaction is not None and transaction.view is not None and write is not None
        # Keys that are an array instead of a set come from a bulk write.
        if short and not (type(write.entities) is set and type(write.unique) is set):
            return Next.LONG_LANE
        # Step 1: get the locks. After a wait, this method is called again.
        if not write.is_locked:
            write.is_locked = True
            if not _lock(transaction, KeySet(write.entities, write.unique), resume):
                context.moves = 0
                context.is_behind = True
                return Next.WAIT
        view = transaction.view
        newest = database.leader_view
        if newest is None or newest.term != view.term:
            raise transaction_gone()
        # Step 2: without a conflict, move only if the statement would act differently now.
        if not (write.must_move or _is_overtaken(transaction, write, view)):
            if not context.is_behind or newest.version <= view.version:
                return Next.ANSWER
            if (acts_same := _acts_same(context, recording, newest, short)) is None:
                return Next.LONG_LANE
            if acts_same:
                return Next.ANSWER
            return self._move_or_defer(context, recording, short)
        # Step 3: the conflicting write may be uncommitted. Move ahead to it, or wait for it once.
        if not write.has_waited and (write.must_move or _is_overtaken(transaction, write, newest)):
            if _move_ahead(context, recording):
                return Next.ANSWER
            write.has_waited = True
            transaction.on(Event.WAIT)
            self._after_pending(resume)
            return Next.WAIT
        if newest.version <= view.version:
            return Next.ANSWER  # the other write was undone

        # Step 4: a COMMIT that is only crossed may stay, if it would write the same now.
        if (
            write.must_move
            and not (short or _is_overtaken(transaction, write, view))
            and is_crossed(transaction, recording, CROSSINGS_MAX + 1)
            and survives_crossing(transaction, recording, newest.root)
        ):
            transaction.checked_version = newest.version
            return Next.ANSWER
        return self._move(context, recording, newest, short)

    def _move(
        self, context: RequestContext, recording: Recording, newest: View, short: bool
    ) -> Next:
        """Move a transaction to ``newest``, where its unanswered statement is to run again."""
        transaction = context.transaction
        write = context.unanswered
        database = context.database
        assert transaction is not None and transaction.view is not None
        view = transaction.view
        if context.moves >= MOVES_MAX:
            raise write_conflict()
        if write is not None and not transaction.statements:
            # A first statement with outside effects (such as LOAD CSV) may run again only if it
            # wrote few entities, and the conflict is on one of them.
            entity_keys = write.entities
            if not (
                type(entity_keys) is set and database.conflicts.conflict(view.version, entity_keys)
            ):
                recording.check_movable()
            self.turns.note_repetition(context, write)
            self._restart(transaction)
        elif not database.conflicts.reaches(view.version):
            # The graph may have been replaced by now.
            raise graph_replaced()
        elif recording.move_to(newest.root, only_if_small=short):
            transaction.view = newest
            transaction.work = recording.work
        else:
            return Next.LONG_LANE
        context.unanswered = None
        context.moves += 1
        context.has_replayed = True
        context.is_behind = False
        return Next.RUN_AGAIN

    def _move_or_defer(self, context: RequestContext, recording: Recording, short: bool) -> Next:
        """Move a transaction that has no conflict, and defer the replay if that costs too much."""
        transaction = context.transaction
        assert transaction is not None and transaction.view is not None
        newest = _newest_view(context)
        if (
            recording.has_replays_left()
            or not recording.may_defer
            or context.moves >= MOVES_MAX
            or not context.database.conflicts.reaches(transaction.view.version)
        ):
            return self._move(context, recording, newest, short)
        try:
            if not recording.defer_move(_as_newer_state(context, newest), only_if_small=short):
                return Next.LONG_LANE
        except LimitError, CorruptionError:
            raise
        except GraphError:  # the writes do not fit the newer state, but those of a replay may
            return self._move(context, recording, newest, short)
        transaction.view = newest
        transaction.work = recording.work
        context.unanswered = None
        context.moves += 1
        context.is_behind = False
        return Next.RUN_AGAIN

    def move_first(self, context: RequestContext, recording: Recording, is_outside: bool) -> None:
        """Move a transaction before a large statement that writes, so that this runs only once.

        That is done if a move is cheap, or if the statement has an outside effect. Such a statement
        cannot be tried, so it runs on the newest state even if the transaction cannot move there.
        """
        newest = _newest_view(context)
        if not (is_outside or recording.is_small):
            return
        try:
            self._move(context, recording, newest, short=False)
        except ConflictError:
            transaction = context.transaction
            assert transaction is not None and transaction.view is not None
            if not context.database.conflicts.reaches(transaction.view.version):
                raise
            if is_outside and not recording.serializable:
                _continue_on(context, recording, newest)

    def after_error(self, context: RequestContext, recording: Recording, error: GraphError) -> None:
        """Move a transaction whose statement has failed only because the snapshot is old.

        Otherwise raises ``error``, or ``ConflictError`` if the transaction cannot move.
        """
        if isinstance(error, LimitError | CorruptionError):
            raise error
        newest = _newest_view(context)
        if recording.fails_on(_as_newer_state(context, newest), context.parameters, error):
            raise error
        self._move_or_defer(context, recording, short=False)

    def after_read(self, context: RequestContext, recording: Recording, short: bool) -> Next:
        """Move a transaction whose read shows an older state than its last write has acted on.

        If it cannot move, the read is answered from the snapshot.
        """
        due = recording.due
        result = context.result
        assert due is not None and result is not None
        if (acts_same := recording.acts_same_on(due, context.parameters, result, short)) is None:
            return Next.LONG_LANE
        if acts_same:
            return Next.ANSWER
        return self.move_for_read(context, recording, short)

    def move_for_read(self, context: RequestContext, recording: Recording, short: bool) -> Next:
        """Move a transaction to the newest state if it can move, and else leave it where it is."""
        with suppress(ConflictError):
            if recording.is_deferred:
                return self._move_or_defer(context, recording, short)
            return self._move(context, recording, _newest_view(context), short)
        recording.due = None
        recording.is_outdated = True
        return Next.ANSWER

    def await_snapshot(self, transaction: OpenTransaction, resume: Task) -> bool:
        """Return whether the snapshot of a transaction that has moved ahead is committed by now.

        If it is not, ``resume`` is called later. Raises ``GraphError`` if it never will be.
        """
        view = transaction.view
        newest = transaction.database.leader_view
        assert view is not None, "it has run a statement"
        if newest is None or newest.term != view.term:
            raise transaction_gone()
        # An undo also raises the version of the view, so this check follows the look at the view.
        transaction.check_not_undone()
        if newest.version < view.version:
            transaction.on(Event.WAIT)
            self._after_pending(resume)
            return False
        transaction.view = replace(view, index=newest.index)
        transaction.ahead_on = None
        return True


def replay_deferred(context: RequestContext, recording: Recording) -> None:
    """Replay a transaction on the snapshot of its last deferred move. Raises ``GraphError``."""
    transaction = context.transaction
    assert transaction is not None and transaction.view is not None
    due = recording.due
    recording.move_to(transaction.view.root)
    recording.due = due
    transaction.work = recording.work
    context.has_replayed = True


def has_missed_revert(transaction: OpenTransaction) -> bool:
    """Whether a revert since the snapshot could not know a transaction's read dependencies."""
    assert transaction.view is not None, "it has begun"
    since = max(transaction.view.version, transaction.checked_version)
    return (
        transaction.read_dependencies.size_bytes > 0
        and transaction.database.reverted_version > since
    )


def is_crossed(
    transaction: OpenTransaction, recording: Recording, attempts_max: int = CROSSINGS_MAX
) -> bool:
    """Whether a COMMIT must be checked, because a write since the snapshot crosses its own.

    One that has waited for a guard counts as crossed, since the wait has hidden it from a reader.
    So does one that has missed a revert, since read dependencies have no keys.
    """
    assert transaction.view is not None, "it has begun"
    since = max(transaction.view.version, transaction.checked_version)
    conflicts = transaction.database.conflicts
    entity_keys = recording.written.joined()[0]
    # As in Neo4j, CREATE attaches a relationship without regard to changes of its nodes.
    changes_only = not recording.work.write_set.merged
    is_delayed = transaction.has_met_guard and transaction.database.version > since
    is_crossing = is_delayed or has_missed_revert(transaction)
    return (
        (is_crossing or conflicts.has_crossing(since, entity_keys, changes_only=changes_only))
        and transaction.commit_refreshes < attempts_max
        and not (recording.serializable or recording.obstacle)
    )


def survives_crossing(transaction: OpenTransaction, recording: Recording, root: Root) -> bool:
    """Whether a transaction that ``is_crossed`` would have written the same on ``root``.

    A transaction that has changed the node has locked it, and relies on what it has read since.
    """
    assert transaction.view is not None, "it has begun"
    entity_keys = recording.written.joined()[0]
    conflicts = transaction.database.conflicts
    has_locked = conflicts.has_crossing(transaction.view.version, entity_keys, changes_only=True)
    return recording.writes_same_on(root, compares_rows=has_locked)


def _newest_view(context: RequestContext) -> View:
    """The newest committed view. Raises ``GraphError`` if the transaction has lost its leader."""
    transaction = context.transaction
    newest = context.database.leader_view
    assert transaction is not None and transaction.view is not None
    transaction.check_not_aborted()
    if newest is None or newest.term != transaction.view.term:
        raise transaction_gone()
    return newest


def _as_newer_state(context: RequestContext, newest: View) -> NewerState:
    return NewerState(newest.root, newest.version, context.database.conflicts.recent)


def _acts_same(
    context: RequestContext, recording: Recording, newest: View, short: bool
) -> bool | None:
    """Whether a statement that has written acts the same on ``newest``; None for the long lane."""
    prepared = context.prepared
    result = context.result
    if prepared is None or result is None or prepared.kind != "write":
        return True  # a COMMIT checks a change of the schema on the newest state
    newer = _as_newer_state(context, newest)
    acts_same = _only_creates(prepared) or recording.acts_same_on(
        newer, context.parameters, result, short
    )
    if acts_same and not recording.is_outdated:
        recording.due = newer
    return acts_same


def _only_creates(prepared: Prepared) -> bool:
    """Whether a statement looks at nothing in the graph."""
    statement = prepared.shape.statement
    parts = statement.parts if isinstance(statement, Query) else ()
    if any(isinstance(clause, Match | Merge) for part in parts for clause in part.clauses):
        return False
    reads = read_set_of(prepared)
    return not (reads.everything or reads.labels or reads.types or reads.given)


def _continue_on(context: RequestContext, recording: Recording, newest: View) -> None:
    assert context.transaction is not None
    try:
        recording.continue_on(_as_newer_state(context, newest))
    except LimitError, CorruptionError:
        raise
    except GraphError as error:
        raise write_conflict() from error
    context.transaction.work = recording.work
    context.is_behind = False


def _move_ahead(context: RequestContext, recording: Recording) -> bool:
    """Move a transaction to the proposed graph, unless its client could tell the difference."""
    transaction = context.transaction
    write = context.unanswered
    proposed = context.database.proposed
    assert transaction is not None and transaction.view is not None and write is not None
    # The statement must have no result columns, the transaction no open cursor and no outside
    # effect, and the replay on the proposed graph must give the same results and keys.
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
    transaction.work = recording.work
    transaction.ahead_on = proposed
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
    database = transaction.database
    since = view.version
    if len(write.entities) and database.conflicts.conflict(since, write.entities):
        return True
    return bool(len(write.unique)) and database.unique_keys.has_later(since, write.unique)
