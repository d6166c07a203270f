"""Runs a request's statements and triggers to produce its ``Write``.

A run never modifies the root on which it begins. Generated code writes to an overlay, and yields
only a write set. Operators and triggers need a graph with their own writes, so they yield a fork,
too. A run that fails or is stopped leaves nothing to undo.

A small write runs in the state machine's thread under an ``InlineTrial``, and a long one in a query
thread. They differ only in their ``Supervision``.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from rayft.actors.database.execution.context import ContextOf, OpenTransaction, RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.state_machine.commit.triggers import (
    Supervision,
    TriggerRunner,
    defers_checks,
)
from rayft.actors.database.state_machine.commit.write import Write, WritePart
from rayft.graph.authorization.restricted.view import keeps_visibility, stored_root
from rayft.graph.engine import Result, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.gds.writing import is_blind
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import conflict_keys
from rayft.graph.storage.writes.unchanged import with_unchanged
from rayft.graph.transactions.split_writes import may_split


class WriteRunner:
    """Runs requests to produce ``Write`` objects, in any thread. Methods raise ``GraphError``."""

    def __init__(self, context_of: ContextOf, trigger_runner: TriggerRunner) -> None:
        self._context_of = context_of
        self.trigger_runner = trigger_runner

    def run(self, context: RequestContext, start: Root, supervision: Supervision) -> Write:
        """Run an autocommit statement with its triggers, or a trigger's oldest queued run."""
        database = context.database
        transaction = context.transaction
        assert transaction is not None and context.prepared is not None, "it is prepared"
        if context.trigger:
            write_set = self.trigger_runner.run_backlog(context, root := start.fork(), supervision)
            return _write_of(context, start, write_set, root, [])
        has_triggers = bool(start.triggers.active)
        # An idempotency key stands for one transaction.
        is_alone = context.on_reply is None and not transaction.idempotency_key
        statement_context = self._context_of(transaction).limited(
            cancelled=supervision.cancelled,
            before_rows=supervision.before_rows,
            may_split=is_alone and may_split(context.prepared),
        )
        work = statement_context.new_transaction(
            start, database.ids, explicit=has_triggers and defers_checks(start)
        )
        result = work.run(context.prepared, context.parameters)
        write = _write_of(context, start, work.write_set, work.fork, [result])
        if has_triggers:
            self.fire(write, start, supervision)
        return write

    def chain(self, contexts: Sequence[RequestContext], start: Root) -> Write | None:
        """Run statements in turn on one write buffer, until one cannot run as generated code.

        They share only their write set: each has its own context. No trigger may be active.
        Their users must have equal restrictions, since they read through one view. A write that
        changes what such a user may see is the last of its chain.
        """
        work: Transaction | None = None
        results = []
        authors = []
        for context in contexts:
            transaction = context.transaction
            prepared = context.prepared
            assert transaction is not None and prepared is not None, "it is prepared"
            statement_context = self._context_of(transaction)
            if work is not None and (
                statement_context.check_start
                or statement_context.limits.restrictions != work.limits.restrictions
            ):
                break
            if work is None:
                # Check required properties after each statement. Otherwise a later statement could
                # supply a property that an earlier one omitted.
                checks_each = start.schema.has_required
                root = start.fork() if checks_each else start
                work = statement_context.new_transaction(
                    root, context.database.ids, shared=not checks_each
                )
            transaction.on(Event.RUN)
            work.limits = statement_context.limits
            steps_before = len(work.write_set.steps)
            if (result := work.run_small(prepared, context.parameters)) is None:
                break
            results.append(result)
            if len(work.write_set.steps) > steps_before:
                authors.append(context)
            if not keeps_visibility(work.base, work.write_set, steps_before):
                break
        if work is None or not results:
            return None
        write = _write_of(contexts[0], start, work.write_set, stored_root(work.root), results)
        write.authors = authors
        return write

    def fire(self, write: Write, start: Root, supervision: Supervision) -> None:
        """Fire the triggers of ``start``, and add their changes to a transaction's write."""
        for part in write.parts:
            assert write.author is not None, "it is a transaction"
            statement_writes = part.write_set
            root = applied(write, start)
            unique = part.unique_keys(start)
            part.write_set = whole = self.trigger_runner.fire(
                write.author, start, root, statement_writes, supervision
            )
            # The triggers' keys are added below, but only these are checked against the snapshot.
            write.own_keys = part.entities
            if steps := whole.steps[len(statement_writes.steps) :]:
                added = WritePart.of(
                    WriteSet(steps, whole.merged[len(statement_writes.merged) :]), start
                )
                part.entities = KeySet(part.entities, added.entities).joined()
                unique = KeySet(unique, added.unique_keys(start)).joined()
            part.unique = unique


def to_commit(write_set: WriteSet, database: ServerDatabase, snapshot: int) -> WriteSet:
    """Return a write set that was made on version ``snapshot``, in the form that the head needs.

    A blind write since then may have changed the values that were left out as unchanged.
    """
    return with_unchanged(write_set) if database.blind_version > snapshot else write_set


def own_fork(transaction: OpenTransaction, newest: Callable[[], Root]) -> Root | None:
    """Make the newest graph with an explicit transaction's writes from that transaction's own fork.

    Returns None if the write set must be applied instead. The caller runs ``Root.check``.
    """
    database = transaction.database
    recording = transaction.recording
    view = transaction.view
    if database.missed is None or recording is None or view is None or recording.serializable:
        return None
    write_set = recording.work.write_set
    conflicts = database.conflicts
    changes_catalogs = write_set.triggers or write_set.sources
    # Only a bulk write gains by this. A small one has ``entity_changes``, and is cheap to apply.
    if write_set.entity_changes is not None or changes_catalogs or is_blind(write_set):
        return None
    head = newest()
    entity_keys = recording.written.joined()[0]
    if head.triggers.by_name or not conflicts.reaches(view.version):
        return None
    with suppress(GraphError):  # applying the write set reports the error
        missed = None if conflicts.conflict(view.version, entity_keys) else database.missed
        if missed is not None and (transaction_fork := recording.own_graph()) is not None:
            return missed.caught_up(transaction_fork, write_set, view.version, head)
    return None


def applied(write: Write, start: Root) -> Root:
    """Return the fork of ``start`` with a write applied, and create it if necessary."""
    if write.applied is None:
        root = start.fork()
        for part in write.parts:
            root.apply(part.write_set, partial=defers_checks(start))
        write.applied = root
    return write.applied


def _write_of(
    context: RequestContext,
    start: Root,
    write_set: WriteSet,
    root: Root | None,
    results: list[Result],
) -> Write:
    # Without a root, the write set is not validated yet. Validation computes its unique keys.
    part = (
        WritePart(write_set, conflict_keys(write_set))
        if root is None
        else WritePart.of(write_set, start)
    )
    return Write(context, () if write_set.empty else (part,), root, results)
