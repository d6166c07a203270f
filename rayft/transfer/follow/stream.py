"""``ChangeStream``: reads a replication slot's transactions, and commits them to the graph.

The session calls ``step`` in a loop. Each step receives a message, and adds it to the current batch
(``transactions.py``). When the batch is full or due, ``Applier`` computes its writes. They are
committed in one transaction with the new position, and only then is that position confirmed to
PostgreSQL.

If the plan no longer fits the source or the graph, the stream *drains*: it applies what the source
has committed so far, and then raises ``RefreshNeeded``.
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from rayft.client.errors import QueryError
from rayft.graph.errors import GraphError
from rayft.transfer.checked_writes import confirm
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.applier import Applier
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.graph_names import schema_version
from rayft.transfer.follow.history import Replay
from rayft.transfer.follow.pgoutput import (
    Keepalive,
    Message,
    PgoutputDecoder,
    TableLayout,
)
from rayft.transfer.follow.position import FencedGraph
from rayft.transfer.follow.progress import FollowProgress
from rayft.transfer.follow.publication import withdraw_unsafe
from rayft.transfer.follow.replication import Replication, source_errors
from rayft.transfer.follow.snapshot import CatalogWatch
from rayft.transfer.follow.transactions import TransactionBatch, TransactionGatherer
from rayft.transfer.importer import OF_ROWS
from rayft.transfer.loads import ImportStopped, first_reason
from rayft.transfer.refresh.difference import Difference
from rayft.transfer.refresh.writer import DifferenceWriter
from rayft.transfer.sources.postgresql import TABLE_CHANGED

# The least time from the start of one write to the start of the next. Transactions also gather
# during a write, so a slow write is followed by no pause. If only the position has advanced, the
# time is longer.
_GATHER_SECONDS: Final = 0.1
_IDLE_SECONDS: Final = 0.5
# How long after a write the subscriber may go on reading messages that have arrived already.
_READ_SECONDS_MAX: Final = 2.0
_POLL_SECONDS: Final = 0.05
_CHECK_SECONDS: Final = 2.0  # how often a subscriber looks at the graph's constraints and its claim
_DRAIN_SECONDS_MAX: Final = 5.0  # how long a refresh waits for the stream's next transaction


@dataclass(slots=True)
class FollowedPlan:
    """The parts of a ``FollowPlan`` that the stream needs."""

    applier: Applier
    digest: str
    watch: CatalogWatch
    schema: int  # the graph's ``schema_version`` before the plan was made


class ChangeStream:
    """The stream of one session, from ``position`` on.

    ``is_current`` plans again, after the catalog or the graph type has changed in some way, and
    says whether the result is still ``plan``.
    """

    def __init__(
        self,
        source: Replication,
        graph: FencedGraph,
        plan: FollowedPlan,
        progress: FollowProgress,
        position: int,
        is_current: Callable[[], bool],
    ) -> None:
        self._source = source
        self._graph = graph
        self._plan = plan
        self._progress = progress
        self._is_current = is_current
        self._decoder = PgoutputDecoder()
        self._gatherer = TransactionGatherer(plan.applier, position)
        self.position = position
        self._write_began_at = time.monotonic() - _GATHER_SECONDS
        self._write_ended_at = self._checked_at = self._write_began_at
        # Once a refresh is due: its reason, and the position up to which the stream goes on.
        self._refresh_reason = ""
        self._last_position = math.inf

    @property
    def is_draining(self) -> bool:
        return bool(self._refresh_reason)

    def start(self, slot_position: int = 0, last_commit: str = "") -> None:
        """Begin to stream. With the graph's ``last_commit``, first check that the log has it."""
        self._source.start(slot_position if last_commit else self.position)
        if not last_commit:
            return
        replay = Replay(slot_position, self.position, last_commit)
        message = None
        size = 0
        while not replay.is_over:
            self._graph.check_stop()
            if data := self._source.receive(_POLL_SECONDS):
                message = self._decode(data)
                size = len(data)
                replay.add(message)
        if not replay.is_same_log:
            raise RefreshNeeded("the source was restored or replaced")
        self._source.confirm(self.position)
        self._gatherer.add(message, size)

    def drain(self, reason: str) -> None:
        """Apply what the source has committed so far, and then ask for a refresh.

        The refresh would do that too, but would replace the nodes whose keys have changed. The
        plan may be outdated for these transactions, so the graph no longer claims a position.
        """
        if not self._refresh_reason:
            withdraw_unsafe(self._source.sql, self._source.slot)
            self._refresh_reason, self._last_position = reason, self._source.log_end()
            self._write_ended_at = time.monotonic()
            self._progress.enter("refreshing", reason)

    def step(self) -> None:
        """Wait briefly for a message, and write the batch if it is due.

        Raises ``RefreshNeeded`` or ``Interrupted``, which end the session.
        """
        batch = self._gatherer.batch
        now = time.monotonic()
        pause = _GATHER_SECONDS if batch.transactions or self._refresh_reason else _IDLE_SECONDS
        is_due = batch.position > self.position and now - self._write_began_at >= pause
        # A batch takes all that has arrived. So a subscriber that is behind makes larger batches,
        # and catches up.
        if data := self._source.receive(0 if is_due else _POLL_SECONDS):
            self._gather(data)
        has_read_enough = not data or now - self._write_ended_at > _READ_SECONDS_MAX
        if batch.is_full or (is_due and has_read_enough):
            self._write(self._gatherer.take())
        elif self._refresh_reason:
            is_silent = not data and now - self._write_ended_at > _DRAIN_SECONDS_MAX
            if is_silent or self.position >= self._last_position:
                raise RefreshNeeded(self._refresh_reason)
        elif now - self._checked_at > _CHECK_SECONDS and not batch.transactions:
            self._graph.check_claim()
            self._check_plan()
            if not self._refresh_reason:
                self._progress.advance(self.position)

    def _decode(self, data: bytes) -> Message | None:
        message = self._decoder.decode(data)
        if isinstance(message, Keepalive) and message.wants_reply:
            self._source.report()
        return message

    def _gather(self, data: bytes) -> None:
        message = self._decode(data)
        batch = self._gatherer.batch
        try:
            self._gatherer.add(message, len(data))
            if isinstance(message, TableLayout) and message.table not in self._plan.applier.members:
                self._check_plan()  # it may be a new partition
        except RefreshNeeded:
            self._write(batch)  # a refresh would replace the nodes whose keys have changed
            raise
        if batch.transactions and self._progress.behind_since is None:
            self._progress.behind_since = self._source.local_time(batch.first_commit_at)

    def _check_plan(self) -> None:
        """Begin to drain the stream if the plan no longer fits the source or the graph."""
        plan = self._plan
        if self._refresh_reason:
            return
        version = plan.watch.read(self._source)
        if version.followed != plan.watch.version.followed:
            self.drain(TABLE_CHANGED)
        elif version != plan.watch.version and not self._is_current():
            self.drain("the source has new tables or keys")
        elif time.monotonic() - self._checked_at > _CHECK_SECONDS:
            self._checked_at = time.monotonic()
            if schema_version(self._graph) == plan.schema:
                self._check_conflicts(None)
            elif plan.applier.dead_letters.has_refusals() or not self._is_current():
                self.drain("the constraints of the graph have changed")

    def _check_conflicts(self, difference: Difference | None) -> None:
        """Begin to drain if a row that was refused as a duplicate could be written now."""
        if self._plan.applier.dead_letters.has_free_values(self._graph, difference):
            self.drain("a unique value is free for a row that is a dead letter")

    def _write(self, batch: TransactionBatch) -> None:
        """Commit a batch with its position, and then let the source discard it."""
        self._write_began_at = time.monotonic()
        # A change of a table's definition leaves no trace in the stream. It may be within this
        # batch, whose position the graph must then not claim.
        self._check_plan()
        try:
            try:
                difference = self._commit(batch)
            except QueryError as error:
                if not error.code.startswith(OF_ROWS):
                    raise
                # The servers have refused some row. Try again without those that break a
                # constraint.
                difference = self._commit(batch, is_checked=True)
        except (FileProblem, GraphError, ImportStopped, QueryError) as error:
            # The error may quote a value of the source.
            cause = f": {first_reason(error)}" if self._progress.shows_values else ""
            reason = self._refresh_reason or f"a transaction was refused{cause}"
            raise RefreshNeeded(reason) from None
        self.position, self._write_ended_at = batch.position, time.monotonic()
        self._check_conflicts(difference)
        if self.position >= self._last_position:
            raise RefreshNeeded(self._refresh_reason)
        if not self._refresh_reason:
            self._progress.set_dead_letters(*self._plan.applier.dead_letters.summary())
            self._progress.advance(batch.position, batch.transactions)
            self._source.confirm(batch.position)

    def _commit(self, batch: TransactionBatch, *, is_checked: bool = False) -> Difference:
        """Compute a batch's writes, and commit them in one transaction with its position."""
        applier = self._plan.applier
        graph = self._graph
        difference = Difference()
        dead_letters = applier.dead_letters
        sql = self._source.sql
        if batch.transactions:
            with source_errors(self._source.address), graph.reading():
                difference = applier.difference(graph, sql, batch.changes, is_checked=is_checked)
        # While draining, store the position 0, which makes the next session refresh.
        values: dict[str, Any] = {"position": 0 if self._refresh_reason else batch.position}
        if batch.last_commit:
            values["last_commit"] = batch.last_commit
        with graph.writing():
            graph.store(**values, **dead_letters.stored_changes())
            confirm(graph, difference.confirmations, "confirm")
            writer = DifferenceWriter(graph, difference)
            writer.write_nodes()
            writer.write_relationships()
            dead_letters.prepare(batch.position, writer.in_graph)
        dead_letters.commit()
        return difference
