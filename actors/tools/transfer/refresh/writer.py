"""Writes a ``Difference`` to the graph, in batches, with all deletions last.

Each batch has an idempotency key. No progress is recorded in the graph, where triggers and the
change stream would see it: a refresh that was cut off finds a smaller difference the next time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final
from uuid import uuid4

import numpy as np

from rayft.actors.tools.transfer.cluster import Database
from rayft.actors.tools.transfer.entity_batches import Batch
from rayft.actors.tools.transfer.importer import BATCH_BYTES
from rayft.actors.tools.transfer.refresh.difference import NEW, Difference, Rows
from rayft.actors.tools.transfer.tables.table import BLOCK_ROWS
from rayft.actors.tools.transfer.unfinished import DELETE_NODES, DELETE_RELATIONSHIPS
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import LimitError
from rayft.graph.library.procedures.bulk_procedures import MERGE_ROWS
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.vector import IntArray

__all__ = ["DifferenceWriter"]

_MERGE: Final = f"CALL {MERGE_ROWS}($rows) YIELD first RETURN first"
_EACH_NODE: Final = "UNWIND $ids AS i MATCH (n) WHERE id(n) = i"


class DifferenceWriter:
    """Writes one difference: first ``write_nodes``, then ``write_relationships`` and ``remove``."""

    def __init__(self, database: Database, difference: Difference) -> None:
        self._database = database
        self._difference = difference
        row_count = sum(changes.row_count for changes in difference.labels.values())
        self._created = np.zeros(row_count, np.int64)  # the new node of each row that has one

    def write_nodes(self) -> bool:
        """Change and add nodes. Return False if an answer with the ids of new ones was lost."""
        knows_ids = True
        groups = [rows for changes in self._difference.labels.values() for rows in changes.rows]
        for rows in groups:  # first, because a new node may take over a unique value
            self._update(rows)
        for rows in groups:
            for some, data in _batches(rows.added, partial(self._creations, rows)):
                if answer := self._write(_MERGE, rows=data):
                    self._created[rows.ids[some] - NEW] = answer[0][0] + np.arange(len(some))
                else:
                    knows_ids = False
        for label, ids in self._difference.gained_labels.items():
            self._for_each(f"{_EACH_NODE} SET n:{quoted_name(label)}", ids)
        return knows_ids

    def write_relationships(self) -> None:
        for rows in self._difference.foreign_keys:
            self._update(replace(rows, ids=self._in_graph(rows.ids)))
        for changes in self._difference.types.values():
            for rows in changes.rows:
                self._update(rows)
                for _, data in _batches(rows.added, partial(self._creations, rows)):
                    self._write(_MERGE, rows=data)

    def remove(self) -> None:
        self._for_each(DELETE_RELATIONSHIPS, self._difference.removed_relationships)
        self._for_each(DELETE_NODES, self._difference.removed_nodes)
        for label, ids in self._difference.lost_labels.items():
            self._for_each(f"{_EACH_NODE} REMOVE n:{quoted_name(label)}", ids)

    def _update(self, rows: Rows) -> None:
        for _, data in _batches(rows.changed, partial(_updates, rows)):
            self._write(_MERGE, rows=data)

    def _creations(self, rows: Rows, some: IntArray) -> WriteSet:
        ends = [self._in_graph(ids[some]) for ids in rows.ends]
        properties = {name: vector.take(some) for name, vector in rows.properties.items()}
        return Batch("", some, [rows.names], np.zeros_like(some), properties, ends=ends).write_set()

    def _in_graph(self, nodes: IntArray) -> IntArray:
        """The ids of nodes, with those that the new ones have got."""
        ids = nodes.copy()
        ids[nodes >= NEW] = self._created[nodes[nodes >= NEW] - NEW]
        return ids

    def _for_each(self, statement: str, ids: IntArray) -> None:
        for start in range(0, len(ids), BLOCK_ROWS):
            self._write(statement, ids=ids[start : start + BLOCK_ROWS].tolist())

    def _write(self, statement: str, **parameters: Any) -> list[list[Any]]:
        return self._database.run(statement, parameters, uuid4().hex)


def _updates(rows: Rows, some: IntArray) -> WriteSet:
    changes = WriteSet(allows_nested=True)  # which the server decides
    update = changes.set_relationship_property if rows.ends else changes.set_node_property
    for name, differs in rows.differs.items():
        if len(cells := some[differs[some]]):
            update(rows.ids[cells], name, rows.properties[name].take(cells))
    return changes


def _batches(
    rows: IntArray, changes_of: Callable[[IntArray], WriteSet]
) -> Iterator[tuple[IntArray, bytes]]:
    """Divide rows among writes of a limited size, and yield the rows and bytes of each."""
    size = BLOCK_ROWS
    while len(some := rows[:size]):
        try:
            data = encode(changes_of(some))
        except LimitError:
            if len(some) == 1:
                raise
            data = b""
        if len(some) > 1 and not 0 < len(data) <= BATCH_BYTES:
            size = len(some) // 2
        else:
            yield some, data
            rows = rows[size:]
            size = min(BLOCK_ROWS, max(size, size * BATCH_BYTES // (2 * len(data))))
