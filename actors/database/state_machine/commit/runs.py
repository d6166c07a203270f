"""Runs what a request has to run for its ``Write``: statements and triggers.

Each run begins on a root that stays as it is. Generated code writes to an overlay, and yields only
a write set. Operators and triggers need a graph with their own writes, so they yield a fork, too.
A run that fails or is stopped leaves nothing to take back.

A small write runs in the state machine's thread under a ``Trial``, and a long one in a query
thread. They differ only in their ``Supervision``.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from rayft.actors.base import limits
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.scheduler import Trial
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.state_machine.commit.triggers import Firer, Supervision, defers_checks
from rayft.actors.database.state_machine.commit.write import Part, Write
from rayft.graph.rights import Right
from rayft.graph.shared_runs import Outcome, run_alone, run_chained, run_shared
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import conflict_keys

__all__ = ["Runner", "applied"]


class Runner:
    """Makes writes. Any thread may use it. Its methods raise ``GraphError``."""

    def __init__(self, executor: Executor, firer: Firer) -> None:
        self._executor = executor
        self.firer = firer

    def run(self, context: RequestContext, start: Root, supervision: Supervision) -> Write:
        """Run an autocommit statement with its triggers, or the oldest firing of a backlog."""
        executor, database, transaction = self._executor, context.database, context.transaction
        assert transaction is not None and context.prepared is not None, "it is prepared"
        if context.trigger:
            write_set = self.firer.run_backlog(context, root := start.fork(), supervision)
            return _write_of(context, start, Outcome([], write_set, root))
        fires = bool(start.triggers.active)
        outcome = run_alone(
            executor.binder.engine(database.record),
            start,
            database.ids,
            (context.prepared, context.parameters),
            limits=executor.limits_of(transaction, supervision.cancelled, supervision.before_rows),
            partial=fires and defers_checks(start),
            **executor.runtime.surroundings(),
        )
        write = _write_of(context, start, outcome)
        if fires:
            self.fire(write, start, supervision)
        return write

    def share(self, contexts: Sequence[RequestContext], start: Root, chains: bool) -> Write | None:
        """Chain statements, or else run them as one, if they allow it. No trigger may be active."""
        executor, database = self._executor, contexts[0].database
        transactions: list[Any] = [context.transaction for context in contexts]
        statements: list[Any] = [(context.prepared, context.parameters) for context in contexts]
        for transaction in transactions:
            transaction.on(Event.RUN)

        def authorize(right: Right, name: str) -> None:
            for own in map(executor.limits_of, transactions):
                assert own.authorize is not None, "the executor has set it"
                own.authorize(right, name)

        engine = executor.binder.engine(database.record)
        run = partial(run_chained, engine) if chains else run_shared
        first = min(transactions, key=lambda transaction: transaction.deadline)
        with Trial(executor.runtime, transactions, limits.SHARED_TRIAL_SECONDS) as trial:
            shared = executor.limits_of(first, trial.stops, trial.before_rows)
            outcome = run(
                start,
                database.ids,
                statements,
                limits=replace(shared, authorize=authorize),
                **executor.runtime.surroundings(),
            )
        return None if outcome is None else _write_of(contexts[0], start, outcome)

    def fire(self, write: Write, start: Root, supervision: Supervision) -> None:
        """Add to the write of a transaction what the triggers of ``start`` do."""
        for part in write.parts:
            assert write.author is not None, "it is a transaction"
            own, root, unique = part.write_set, applied(write, start), part.unique_keys(start)
            part.write_set = whole = self.firer.fire(write.author, start, root, own, supervision)
            write.own_keys = part.entities
            if steps := whole.steps[len(own.steps) :]:
                added = Part.of(WriteSet(steps, whole.merged[len(own.merged) :]), start)
                part.entities = KeySet(part.entities, added.entities).joined()
                unique = KeySet(unique, added.unique_keys(start)).joined()
            part.unique = unique


def applied(write: Write, start: Root) -> Root:
    """The fork of ``start`` that has a write, which is made now if there is none."""
    if write.applied is None:
        root = start.fork()
        for part in write.parts:
            root.apply(part.write_set, partial=defers_checks(start))
        write.applied = root
    return write.applied


def _write_of(context: RequestContext, start: Root, outcome: Outcome) -> Write:
    write_set, root = outcome.write_set, outcome.root
    # An overlay's write set has yet to be validated, which yields its unique keys.
    part = Part(write_set, conflict_keys(write_set)) if root is None else Part.of(write_set, start)
    return Write(context, () if write_set.empty else (part,), root, outcome.results)
