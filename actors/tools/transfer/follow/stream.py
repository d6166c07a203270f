"""``ChangeStream``: reads a slot's transactions, and commits them to the graph in batches."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from neo4j.exceptions import Neo4jError

from rayft.actors.tools.transfer.cluster import ImportStopped
from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.follow.applier import Applier
from rayft.actors.tools.transfer.follow.errors import RefreshNeeded
from rayft.actors.tools.transfer.follow.pgoutput import Keepalive, PgoutputDecoder, TableLayout
from rayft.actors.tools.transfer.follow.position import FencedGraph
from rayft.actors.tools.transfer.follow.progress import FollowProgress
from rayft.actors.tools.transfer.follow.replication import Replication, source_errors
from rayft.actors.tools.transfer.follow.transactions import TransactionBatch, TransactionGatherer
from rayft.actors.tools.transfer.refresh.difference import Difference
from rayft.actors.tools.transfer.refresh.writer import DifferenceWriter
from rayft.graph.errors import ErrorText, GraphError

__all__ = ["ChangeStream", "FollowedPlan"]

# The least time from the start of one write to the start of the next. Transactions also gather
# during a write, so a slow write is followed by no pause. If only the position has advanced, the
# time is longer.
_GATHER_SECONDS: Final = 0.1
_IDLE_SECONDS: Final = 0.5
# How long after a write the follower may go on reading messages that have arrived already.
_READ_SECONDS_MAX: Final = 2.0
_POLL_SECONDS: Final = 0.05
_CHECK_SECONDS: Final = 5.0  # how often an idle follower looks at the catalog and at the graph
_CHANGED: Final = "the definition of a table has changed"


@dataclass(frozen=True, slots=True)
class FollowedPlan:
    """What a follower keeps of an import's plan."""

    applier: Applier
    digest: str
    has_changed: Callable[[Replication], bool]  # whether the tables' definitions have


class ChangeStream:
    """The stream of one session, from ``position`` on."""

    def __init__(
        self,
        source: Replication,
        graph: FencedGraph,
        plan: FollowedPlan,
        progress: FollowProgress,
        position: int,
    ) -> None:
        self._source, self._graph, self._plan, self._progress = source, graph, plan, progress
        self._decoder = PgoutputDecoder()
        self._gatherer = TransactionGatherer(plan.applier, position)
        self._position = position
        self._write_began_at = time.monotonic() - _GATHER_SECONDS
        self._write_ended_at = self._checked_at = self._write_began_at
        source.start(position)
        progress.advance(position)

    def step(self) -> None:
        """Wait briefly for a message, and write if that is due. Raises what ends a session."""
        batch, now = self._gatherer.batch, time.monotonic()
        pause = _GATHER_SECONDS if batch.transactions else _IDLE_SECONDS
        is_due = batch.position > self._position and now - self._write_began_at >= pause
        # A batch takes all that has arrived. So a follower that is behind makes larger batches,
        # and catches up.
        if data := self._source.receive(0 if is_due else _POLL_SECONDS):
            self._gather(data)
        has_read_enough = not data or now - self._write_ended_at > _READ_SECONDS_MAX
        if batch.is_full or (is_due and has_read_enough):
            self._write(self._gatherer.take())
        elif now - self._checked_at > _CHECK_SECONDS and not batch.transactions:
            self._check_catalog()
            self._graph.check_claim()
            self._progress.advance(self._position)

    def _gather(self, data: bytes) -> None:
        message, batch = self._decoder.decode(data), self._gatherer.batch
        if isinstance(message, Keepalive) and message.wants_reply:
            self._source.report()
        try:
            self._gatherer.add(message, len(data))
            if isinstance(message, TableLayout) and message.table not in self._plan.applier.members:
                self._check_catalog()  # it may be a new partition
        except RefreshNeeded:
            self._write(batch)  # a refresh would replace the nodes whose keys have changed
            raise
        if batch.transactions and self._progress.behind_since is None:
            self._progress.behind_since = self._source.local_time(batch.first_commit_at)

    def _has_changed(self) -> bool:
        self._checked_at = time.monotonic()
        return self._plan.has_changed(self._source)

    def _check_catalog(self) -> None:
        if self._has_changed():
            raise RefreshNeeded(_CHANGED)

    def _write(self, batch: TransactionBatch) -> None:
        """Commit a batch with its position, and then let the source discard it."""
        applier, graph = self._plan.applier, self._graph
        self._write_began_at = time.monotonic()
        # A change of a table's definition leaves no trace in the stream. It may be within this
        # batch, whose position the graph must then not claim.
        has_changed = self._has_changed()
        values: dict[str, Any] = {"position": 0 if has_changed else batch.position}
        try:
            difference = Difference()
            if batch.transactions:
                with source_errors(self._source.address), graph.reading():
                    difference = applier.difference(graph, self._source.sql, batch.changes)
            if applier.missing:  # only a refresh can find the missing nodes again
                values["digest"] = ""
            with graph.writing():
                graph.store(**values)
                writer = DifferenceWriter(graph, difference)
                writer.write_nodes()
                writer.write_relationships()
        except (FileProblem, GraphError, ImportStopped, Neo4jError) as error:
            reason = ErrorText.from_error(error).reason.partition("\n")[0].rstrip(".")
            raise RefreshNeeded(f"a transaction was refused: {reason}") from None
        if has_changed:
            raise RefreshNeeded(_CHANGED)
        self._source.confirm(batch.position)
        self._progress.advance(batch.position, batch.transactions)
        self._position, self._write_ended_at = batch.position, time.monotonic()
