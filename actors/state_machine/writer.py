"""Executing writes on the head: what goes into one batch, and under which conditions.

The state machine (``state_machine.py``) hands over the requests that wait, in their order, and
proposes the ``Batch`` that comes back as one log entry. Order of execution is order of the log.

A client may name its transaction. Of one name at most one transaction is ever executed: what is
committed or pending under it already is answered as done, and what has been settled as "never"
is refused. Names are looked up in what is committed, in what is pending, and in the batch itself,
so both are decided here, once, in the order of the log; followers only record it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from rayft.actors import limits
from rayft.actors.execution.pending_request import PendingRequest, Stage
from rayft.actors.execution.query_service import (
    Executed,
    QueryService,
    internal_error,
    terminated,
    timed_out,
    transaction_gone,
)
from rayft.actors.execution.sessions import OpenTransaction
from rayft.actors.formats import SEARCHED_INDEXES, require
from rayft.actors.rpc import requests
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Request
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.change_stream import ChangeStream
from rayft.actors.state_machine.conflicts import ConflictLog
from rayft.actors.state_machine.log_commands import Named, TransactionId
from rayft.actors.state_machine.replica import Replica
from rayft.graph.engine import run_batch
from rayft.graph.errors import (
    ConflictError,
    ConnectedNodeError,
    ConstraintError,
    GraphError,
    LimitError,
    RequiredPropertyError,
)
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode as encode_write_set
from rayft.graph.values import UUID
from rayft.graph.values.number_vectors import NumberVector

__all__ = ["NEVER", "Batch", "Effect", "Writer"]

# A transaction whose outcome was asked for before it came: no driver runs it again by itself.
NEVER = "Neo.ClientError.Transaction.TransactionMarkedAsFailed"

# The format (``formats.py``) that values of these types came with.
_NEW_VALUES_SINCE = 2


@dataclass(slots=True)
class Effect:
    """What was done to the head, and its bytes for the log."""

    write_set: WriteSet
    encoded: bytes


@dataclass(slots=True)
class Batch:
    """Requests executed together: one log entry."""

    executed: list[Executed] = field(default_factory=list)
    ids: list[TransactionId] = field(default_factory=list)
    effects: list[Effect] = field(default_factory=list)
    names: dict[bytes, bool] = field(default_factory=dict)  # settled here: done, or never
    waiting: list[PendingRequest] = field(default_factory=list)  # autocommit, to be run together

    def payload(self) -> bytes:
        names = [Named(name, done) for name, done in self.names.items()]
        encoded = [effect.encoded for effect in self.effects]
        return log_commands.encode_transactions(self.ids, encoded, names)


class Writer:
    """See the module. Called by the state machine's thread alone."""

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        clock: Callable[[], float],
        server_id: int = 0,
    ) -> None:
        self._replica = replica
        self._service = service
        self._clock = clock
        self.conflicts = ConflictLog()
        self._changes = ChangeStream(replica, service, clock, server_id)

    def execute(
        self, items: Iterable[PendingRequest]
    ) -> tuple[Batch, list[tuple[PendingRequest, Reply]]]:
        """Execute on the head; what is to be proposed, and what can be answered at once."""
        batch = Batch()
        replies: list[tuple[PendingRequest, Reply]] = []
        for item in items:
            if isinstance(item.request, requests.Commit):
                self._run(batch)
                self._commit(item, batch)
            elif isinstance(item.request, requests.ChangeLog):
                self._run(batch)
                self._change_log(item, batch)
            else:
                reply = self._take(item, batch)
                if reply is not None:
                    replies.append((item, reply))
        self._run(batch)
        return batch, replies

    def note_conflicts(self, version: int, batch: Batch) -> None:
        """The batch is speculation ``version``: later commits must look at what it touched."""
        for effect in batch.effects:
            self.conflicts.record(version, effect.write_set.footprint())

    # ----------------------------------------------------------------- names

    def _take(self, item: PendingRequest, batch: Batch) -> Reply | None:
        """An autocommit write, or a question after a name."""
        if item.cancelled:
            item.stage = Stage.FAILED
            return self._service.failed(item, terminated())
        if isinstance(item.request, requests.Begin):
            try:
                self._changes.check_writable()
            except GraphError as error:
                return self._service.failed(item, error)
        name = item.request.idempotency_key
        if not name:
            batch.waiting.append(item)
            return None
        if any(earlier.request.idempotency_key == name for earlier in batch.waiting):
            self._run(batch)  # whether the earlier one of that name succeeds decides on this one
        if isinstance(item.request, requests.Settle):
            return self._settle(item, batch)
        standing = self._standing(name, batch)
        if standing is None:
            batch.waiting.append(item)
            return None
        if standing is False:
            return self._service.failed(item, _never(name))
        committed = self._replica.outcomes.names.find(name)
        if committed is not None:
            return self._service.repeated(item, committed[0])
        self._repeat(item, batch)
        return None

    def _standing(self, name: bytes, batch: Batch) -> bool | None:
        """What is settled about a name, up to and with this batch."""
        standing = self._replica.standing(name)
        return batch.names.get(name) if standing is None else standing

    def _settle(self, item: PendingRequest, batch: Batch) -> Reply | None:
        """Answer what became of a name; if nothing has, make sure that nothing will."""
        request = item.request
        table = self._replica.outcomes.names
        committed = table.find(request.idempotency_key)
        if committed is not None:
            index, done = committed
            return Reply(request.id, Status.DONE if done else Status.ABSENT, index)
        standing = self._standing(request.idempotency_key, batch)
        if standing is None:
            if table.may_be_forgotten(request.since):
                return Reply(request.id, Status.FORGOTTEN)
            batch.names[request.idempotency_key] = standing = False
        # It is final when it is committed, and so answered then.
        batch.executed.append(Executed(item, status=Status.DONE if standing else Status.ABSENT))
        return None

    def _repeat(self, item: PendingRequest, batch: Batch) -> None:
        """The first transaction of this name is pending: this one is done when that one is."""
        batch.executed.append(Executed(item, repeated=True))
        batch.ids.append(_transaction_id(item))

    # ----------------------------------------------------------------- autocommit

    def _run(self, batch: Batch) -> None:
        """Run what waits as one."""
        items, batch.waiting = batch.waiting, []
        if not items:
            return
        now = self._clock()
        for item in items:
            item.stage = Stage.RUNNING
        results, effects = self._run_batch(items)
        for item, result in zip(items, results, strict=True):
            batch.executed.append(self._service.execute(item, result, now))
            if not isinstance(result, BaseException):
                batch.ids.append(_transaction_id(item))
                if item.request.idempotency_key:
                    batch.names[item.request.idempotency_key] = True
        batch.effects += effects

    def _run_batch(self, items: list[PendingRequest]) -> tuple[list[Any], list[Effect]]:
        """Results (or errors) and effects. The head moves on, or back if the engine fails."""
        captures = self._changes.captures
        if captures and len(items) > 1:
            return self._run_one_by_one(items)
        savepoint = self._replica.head.fork()
        try:
            found = run_batch(
                self._service.engine,
                self._replica.head,
                self._replica.allocator,
                [item.prepared_request() for item in items],
                limits=self._service.shared_limits(items),
                limits_of=lambda position: self._service.limits_of(items[position]),
                **self._service.surroundings(),
            )
            write_sets = [write_set for _, write_set in found.writes]
            if captures:
                for write_set in write_sets:
                    self._changes.capture(savepoint, write_set, items[0].request, items[0].received)
            effects = _effects(write_sets, self._replica.format)
        except Exception as error:
            # Too much for one entry, or a defect of the engine, not of a query: leave no trace, and
            # find out whose it was.
            self._replica.head = savepoint
            if len(items) == 1:
                return [error], []
            return self._run_one_by_one(items)
        self._replica.head = found.root
        if captures:
            for effect in effects:
                self._changes.enter(effect.write_set, effect.encoded)
        return list(found.results), effects

    def _run_one_by_one(self, items: list[PendingRequest]) -> tuple[list[Any], list[Effect]]:
        parts = [self._run_batch([item]) for item in items]
        return [r for results, _ in parts for r in results], [e for _, es in parts for e in es]

    # ----------------------------------------------------------------- explicit transactions

    def _commit(self, item: PendingRequest, batch: Batch) -> None:
        done = Executed(item)
        opened = self._service.sessions.remove_transaction(item.gateway, item.request.transaction)
        done.opened = opened
        if opened is None and self._service.sessions.was_late(
            item.gateway, item.request.transaction
        ):
            done.error = timed_out()
        if opened is not None and opened.name:
            standing = self._standing(opened.name, batch)
            if standing:
                self._repeat(item, batch)
                return
            if standing is False:
                done.error = _never(opened.name)
        batch.executed.append(done)
        if done.error is not None:
            return
        savepoint = self._replica.head.fork()
        try:
            write_set = self._checked(opened, [effect.write_set for effect in batch.effects])
            if not write_set.empty:
                if self._changes.captures and opened is not None:
                    self._changes.capture(savepoint, write_set, opened.request, opened.began_at)
                (effect,) = _effects([write_set], self._replica.format)
                self._replica.head.apply(write_set)
                self._changes.enter(write_set, effect.encoded)
                batch.effects.append(effect)
                if opened is not None:
                    opened.executed = True
        except (RequiredPropertyError, ConnectedNodeError) as error:
            # Its own doing, since ``_checked`` finds those who attach a relationship meanwhile.
            done.error = error
            return
        except ConstraintError as error:
            # Its own statements kept the constraint on its snapshot, so somebody else was first.
            # Run again, MERGE finds what is there, and CREATE is told that it exists.
            done.error = ConflictError(
                f"{error}. It was created after this transaction had begun. Nothing of the "
                "transaction was done; run it again."
            )
            return
        except GraphError as error:
            done.error = error
            return
        except Exception as error:  # a defect of the engine: it may have stopped half-way
            self._replica.head = savepoint
            done.error = internal_error(error)
            return
        batch.ids.append(_transaction_id(item))
        if opened is not None and opened.name:
            batch.names[opened.name] = True

    def _change_log(self, item: PendingRequest, batch: Batch) -> None:
        done = Executed(item, status=Status.DONE)
        batch.executed.append(done)
        try:
            effects = [Effect(*pair) for pair in self._changes.take(item)]
        except Exception as error:
            done.error = error if isinstance(error, GraphError) else internal_error(error)
            return
        batch.effects += effects
        batch.ids.append(_transaction_id(item))

    def _checked(self, opened: OpenTransaction | None, earlier: list[WriteSet]) -> WriteSet:
        """The write set of a transaction that may be committed now. Raises ``GraphError``."""
        if opened is None or opened.cancelled:
            raise transaction_gone(opened)
        self._changes.check_writable()
        write_set = opened.transaction.write_set
        if opened.recording is not None and self.conflicts.reaches(opened.version):
            if earlier or opened.version != self._replica.version:
                return opened.recording.run_again(self._replica.head.fork())
            return write_set
        footprint = write_set.footprint()
        if self.conflicts.conflict(opened.version, footprint) or any(
            footprint.conflicts(other.footprint()) for other in earlier
        ):
            raise ConflictError(
                "Another transaction changed the same nodes or relationships since this one "
                "began. Nothing of it was done; run it again."
            )
        return write_set


def _effects(write_sets: list[WriteSet], format: int) -> list[Effect]:
    """Raises ``GraphError`` if the log, whose format is given, cannot hold them in one entry."""
    effects: list[Effect] = []
    size = 0
    for write_set in write_sets:
        if format < _NEW_VALUES_SINCE and write_set.holds((NumberVector, UUID)):
            require(_NEW_VALUES_SINCE, format, "VECTOR and UUID values")
        if write_set.creates_searched:
            require(SEARCHED_INDEXES, format, "Vector and full-text indexes")
        encoded = encode_write_set(write_set)
        size += len(encoded)
        if size > limits.TRANSACTION_BYTES_MAX:
            raise LimitError(
                f"A transaction may write at most {limits.TRANSACTION_BYTES_MAX >> 20} MiB to "
                "the log, and this one writes more. Nothing was done. Divide the work into "
                "several transactions.",
                code="Neo.ClientError.General.LimitReached",
            )
        effects.append(Effect(write_set, encoded))
    return effects


def _transaction_id(item: PendingRequest) -> TransactionId:
    request: Request = item.request
    return TransactionId(item.gateway, request.id, request.acknowledged)


def _never(name: bytes) -> GraphError:
    return GraphError(
        f"The outcome of transaction {name.decode('utf-8', 'replace')!r} was asked for before "
        "the transaction arrived, and the answer was that it would never be committed. Nothing "
        "of it was done. Run it with another rayft.transaction_id.",
        code=NEVER,
    )
