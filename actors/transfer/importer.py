"""Nodes and relationships of files into a running cluster, each exactly once.

Rows go in batches, by columns, each one autocommit statement. It also creates a node
``:RayftImport``, which says how many rows the batch had, and which ids its nodes have. Whoever
starts the same one again reads there how far it came. Rows are counted, not remembered: the files
give the same rows in the same order each time. ``forget`` removes these records when everything is
done.

A batch has a transaction id, made of its place. So it can be sent again when its outcome is not
known, and when an earlier process has left it on its way: the database does it once.

Where the database refuses a batch because of a row in it, such as one that breaks a constraint,
halves of the batch are tried until the row is found, which is left out then.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final, TypeVar
from uuid import uuid4

import numpy as np
from neo4j.exceptions import Neo4jError

from rayft.actors.transfer.batches import Batch, Keys, Source
from rayft.actors.transfer.cluster import Cluster, ImportStopped
from rayft.actors.transfer.entities import Skipped
from rayft.actors.transfer.id_table import NOWHERE, IdTable
from rayft.actors.transfer.unfinished import forget
from rayft.graph.cypher.procedures.bulk_procedures import CREATE_ROWS
from rayft.graph.errors import GraphError
from rayft.graph.storage.write_set_codec import encode

__all__ = ["Importer", "Report"]

# Larger batches are halved: other clients wait while one is written.
BATCH_BYTES: Final = 4 * 2**20
SKIPPED_KEPT: Final = 1_000  # of which the lines are shown

T = TypeVar("T")

# Creates the rows of a batch, and its record.
_CREATE: Final = f"""
CALL {CREATE_ROWS}($rows) YIELD first
CREATE (p:RayftImport {{import: $import, phase: $phase, place: $place, count: $count}})
SET p.first = first
RETURN first
"""
# A row that was left out.
_LEFT_OUT: Final = """
CREATE (p:RayftImport {import: $import, phase: $phase, place: $place, count: 1, reason: $reason})
"""
_BEGIN: Final = """
MERGE (p:RayftImport {import: $import, phase: 0})
ON CREATE SET p.token = $token, p.files = $files
RETURN p.token
"""
_RECORDS: Final = """
MATCH (p:RayftImport {import: $import, phase: $phase})
RETURN p.place, p.count, p.first, p.reason ORDER BY p.place
"""
_RECORD: Final = """
MATCH (p:RayftImport {import: $import, phase: $phase, place: $place}) RETURN p.first
"""
# Errors that a row can cause. Others would meet every row.
_OF_ROWS: Final = ("Neo.ClientError.Schema.", "Neo.ClientError.Statement.")


@dataclass
class Report:
    """What became of the rows, in this run and in earlier ones of the same import."""

    nodes: int = 0
    relationships: int = 0
    resumed: int = 0  # rows that earlier runs had dealt with
    skipped_count: int = 0
    skipped: list[Skipped] = field(default_factory=list)  # the first ones


class Importer:
    """Imports sources. ``name`` is the same for the same files and flags, and for no others;
    ``files`` is for people.

    ``progress`` is called with numbers of rows that were read.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        files: str,
        *,
        skipped_max: int,
        progress: Callable[[int], None] = lambda rows: None,
    ) -> None:
        self._cluster = cluster
        self._name = name
        self._files = files
        self._skipped_max = skipped_max
        self._progress = progress
        self.report = Report()

    def run(self, sources: Sequence[Source]) -> Report:
        """Import everything that was not imported yet.

        Raises:
            ImportStopped: too many rows had to be left out, or the cluster does not answer.
        """
        start = {"import": self._name, "token": uuid4().hex, "files": self._files}
        ((self._token,),) = self._cluster.run(_BEGIN, start)
        with IdTable() as table:
            nodes = chain.from_iterable(source.nodes() for source in sources)
            self._phase(1, self._accepted_nodes(nodes, table), table)
            rows = chain.from_iterable(source.relationships() for source in sources)
            self._phase(2, self._accepted_relationships(rows, table), table)
        return self.report

    @property
    def is_empty(self) -> bool:
        """Whether nothing was imported so far."""
        return not (self.report.nodes or self.report.relationships or self.report.resumed)

    def forget(self) -> None:
        """Remove the records. After that, the same files would be imported once more."""
        forget(self._cluster, self._name)

    # ----------------------------------------------------------------- rows

    def _accepted_nodes(self, batches: Iterable[Batch], table: IdTable) -> Iterator[Batch]:
        number = 0
        for batch in batches:
            skipped = list(batch.skipped)
            if batch.keys:
                (keys,) = batch.keys
                fresh = table.add(keys, number)
                for row in np.flatnonzero(~fresh).tolist():
                    reason = f"another node has the id {keys.texts[row]!r}"
                    skipped.append(Skipped(batch.origin(row), reason))
                if not fresh.all():
                    batch = batch.take(fresh)
            number += len(batch)
            yield replace(batch, keys=(), skipped=skipped)

    def _accepted_relationships(self, batches: Iterable[Batch], table: IdTable) -> Iterator[Batch]:
        for batch in batches:
            skipped = list(batch.skipped)
            ends = [table.find(keys) for keys in batch.keys]
            found = replace(batch, ends=ends)
            if ends:
                lost = (ends[0] == NOWHERE) | (ends[1] == NOWHERE)
                for row in np.flatnonzero(lost).tolist():
                    keys = batch.keys[0 if ends[0][row] == NOWHERE else 1]
                    skipped.append(Skipped(batch.origin(row), _unknown(keys, row)))
                if lost.any():
                    found = found.take(~lost)
            yield replace(found, keys=(), skipped=skipped)

    def _skip(self, row: Skipped) -> None:
        report = self.report
        report.skipped_count += 1
        if len(report.skipped) < SKIPPED_KEPT:
            report.skipped.append(row)
        if report.skipped_count > self._skipped_max:
            raise ImportStopped(
                f"{row}. That is the {report.skipped_count}. row that cannot be imported, and "
                "--bad-tolerance allows fewer"
            )

    # ----------------------------------------------------------------- batches

    def _phase(self, phase: int, batches: Iterator[Batch], table: IdTable) -> None:
        """Send all rows but those that the records speak of. 1: nodes, 2: relationships."""
        done, refused = 0, {}
        records = self._cluster.run(_RECORDS, {"import": self._name, "phase": phase})
        for place, count, first, reason in records:
            assert place == done, "batches are done one after another"
            done += count
            if phase == 1:
                table.learn(NOWHERE if reason else first, count)
            if reason:
                refused[place] = reason
        self._count(phase, done - len(refused))
        self.report.resumed += done
        place = 0
        for batch in _ahead(batches):
            self._progress(len(batch) + len(batch.skipped))
            for row in batch.skipped:
                self._skip(row)
            while refused and min(refused) < place + len(batch):
                at = min(refused)
                self._skip(Skipped(batch.origin(at - place), refused.pop(at)))
            left = np.arange(max(done - place, 0), len(batch))
            if len(left):
                self._send(phase, place + left.item(0), batch.take(left), table)
            place += len(batch)

    def _send(self, phase: int, place: int, batch: Batch, table: IdTable) -> None:
        count = len(batch)
        of_batch = {"import": self._name, "phase": phase, "place": place, "count": count}
        name = f"{self._token}/{phase}/{place}+{count}"
        try:
            rows = encode(batch.write_set())
            if len(rows) > BATCH_BYTES and count > 1:
                self._send_halves(phase, place, batch, table)
                return
            found = self._cluster.run(_CREATE, {**of_batch, "rows": rows}, name)
        except (Neo4jError, GraphError) as error:  # the latter: a value that cannot be written
            if isinstance(error, Neo4jError) and not (error.code or "").startswith(_OF_ROWS):
                raise
            if count > 1:
                self._send_halves(phase, place, batch, table)
                return
            reason = str(getattr(error, "message", None) or error).partition("\n")[0]
            self._cluster.run(_LEFT_OUT, {**of_batch, "reason": reason}, f"{name}/left out")
            if phase == 1:
                table.learn(NOWHERE, 1)
            self._skip(Skipped(batch.origin(0), reason))
            return
        if phase == 1:
            # No row: it had been done before.
            ((first,),) = found or self._cluster.run(_RECORD, of_batch)
            table.learn(first, count)
        self._count(phase, count)

    def _send_halves(self, phase: int, place: int, batch: Batch, table: IdTable) -> None:
        half = len(batch) // 2
        self._send(phase, place, batch.take(np.arange(half)), table)
        self._send(phase, place + half, batch.take(np.arange(half, len(batch))), table)

    def _count(self, phase: int, count: int) -> None:
        if phase == 1:
            self.report.nodes += count
        else:
            self.report.relationships += count


def _unknown(keys: Keys, row: int) -> str:
    where = f" in the id space {keys.space}" if keys.space else ""
    return f"no node has the id {keys.texts[row]!r}{where}"


def _ahead(items: Iterator[T]) -> Iterator[T]:
    """The same items. Each is made while its predecessor is used."""
    with ThreadPoolExecutor(1) as thread:
        following = thread.submit(next, items, None)
        while (item := following.result()) is not None:
            following = thread.submit(next, items, None)
            yield item
