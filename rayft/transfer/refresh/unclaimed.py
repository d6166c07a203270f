"""Spares the entities that a refresh would delete, but that are or may be another source's.

A node stays while relationships of other parts lead to it. Sources without parts of their own can
be told apart only by their keys: a node that also has another table's key may have been merged, or
be that table's. Then the user must say whose facts these are.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from typing import Final

import numpy as np

from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.distinct import among, distinct, without
from rayft.graph.storage.base.names import PART
from rayft.graph.values.vector import IntArray
from rayft.transfer.import_target import ImportTarget
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.refresh.difference import Difference, RefreshChanges
from rayft.transfer.refresh.stored import StoredEntities, joined_ids, owners
from rayft.transfer.table_import import Key, unique_keys

_EACH_NODE: Final = "UNWIND $ids AS i MATCH (x) WHERE id(x) = i"
_ATTACHED: Final = "MATCH (x)-[r]-() RETURN collect(i), collect(id(r))"
_NODES_A_QUERY: Final = 5_000


class Sparing:
    """Takes entities out of the removals of a difference, or adds to its ``doubts``."""

    def __init__(self, database: ImportTarget, difference: Difference, answer: str) -> None:
        self._database = database
        self._difference = difference
        self._answer = answer

    @cached_property
    def _keys(self) -> list[Key]:
        return unique_keys(self._database)

    def spare_nodes(self, label: str, tables: Sequence[MappedTable]) -> None:
        """Look at a label's removed nodes. Call this after the relationships were compared."""
        changes = self._difference.labels[label]
        what = f"nodes :{label}"
        if not len(changes.removed):
            return
        key = next((t.mapping.key_properties for t in tables if label in t.mapping.labels), ())
        filled = [
            ({*t.mapping.labels, label}, {t.mapping.column(name).name for name in t.table.header})
            for t in tables
        ]
        for other, nodes in self._with_other_keys(changes.removed, (label, key)):
            is_input = any(other[0] in labels and names >= {*other[1]} for labels, names in filled)
            if not is_input and self._exists(other, (label, key), "(x)"):
                self.doubt(changes, nodes, f"{what} would be deleted that {_shown(other)}")
        nodes, attached = self._columns(_ATTACHED, changes.removed, 2)
        found = owners(self._database, attached, of_nodes=False)
        self._spare(changes, nodes[~found.own & ~found.unnamed])
        has = "would be deleted with relationships that no part has loaded"
        self.doubt(changes, nodes[found.unnamed & ~found.own], f"{what} {has}")
        self._detach(attached[np.isin(nodes, changes.removed)])

    def detach_own(self, nodes: IntArray, listed: IntArray) -> None:
        """Delete the part's relationships at some nodes, except those that the input lists."""
        attached = without(distinct(self._columns(_ATTACHED, nodes, 2)[1]), listed)
        self._detach(attached[owners(self._database, attached, of_nodes=False).own])

    def _detach(self, ids: IntArray) -> None:
        ids = distinct(joined_ids([self._difference.detached, ids]))
        self._difference.detached = without(ids, self._difference.removed_relationships)

    def spare_relationships(
        self, name: str, stored: StoredEntities, pairs: Collection[tuple[Key, Key]]
    ) -> None:
        """Look at a type's removed relationships. ``pairs`` has the input's keys of their ends."""
        changes = self._difference.types[name]
        link = f"-[r:{quoted_name(name)} WHERE coalesce(r.{PART}, '') = $part]-"
        for end, own, far in {(e, pair[e], pair[1 - e][0]) for pair in pairs for e in (0, 1)}:
            rows = np.flatnonzero(among(stored.ids, distinct(changes.removed)))
            ends = stored.ends[end][rows]
            pattern = f"(x){'<' * end}{link}{'>' * (1 - end)}({far and ':' + quoted_name(far)})"
            for other, nodes in self._with_other_keys(distinct(ends), own) if own[0] else ():
                is_input = any(pair[end] == other for pair in pairs)
                if not is_input and self._exists(other, own, pattern):
                    text = f"relationships :{name} would be deleted whose nodes {_shown(other)}"
                    self.doubt(changes, stored.ids[rows[np.isin(ends, nodes)]], text)

    def _with_other_keys(self, nodes: IntArray, own: Key) -> Iterator[tuple[Key, IntArray]]:
        """Yield the other unique keys that some of these nodes have, each with those nodes."""
        if self._answer == "take" or not len(nodes):
            return
        (labels,) = self._columns("UNWIND labels(x) AS l RETURN collect(DISTINCT l)", nodes, 1)
        for other in self._keys:
            if other != own and other[0] in labels.tolist():
                (found,) = self._columns(f"AND {_has(other)} RETURN collect(i)", nodes, 1)
                yield from [(other, found)] * bool(len(found))

    def _exists(self, other: Key, own: Key, pattern: str) -> bool:
        """Whether ``pattern`` occurs at a node that only the key ``other`` can name."""
        query = f"MATCH {pattern} WHERE {_has(other)} AND NOT ({_has(own)}) RETURN 1 LIMIT 1"
        return bool(self._database.run(query, {"part": self._database.part}))

    def _columns(self, clauses: str, nodes: IntArray, count: int) -> list[IntArray]:
        """Continue ``_EACH_NODE`` by clauses that return one row of ``count`` lists."""
        columns: list[list[int]] = [[] for _ in range(count)]
        for start in range(0, len(nodes), _NODES_A_QUERY):
            ids = nodes[start : start + _NODES_A_QUERY].tolist()
            (row,) = self._database.run(f"{_EACH_NODE} {clauses}", {"ids": ids})
            for column, values in zip(columns, row, strict=True):
                column += values
        return [np.array(column, None if column else np.int64) for column in columns]

    def doubt(self, changes: RefreshChanges, ids: IntArray, text: str) -> None:
        """Apply the user's answer to some removed entities, or ask for it."""
        if self._answer == "leave":
            self._spare(changes, ids)
        elif not self._answer and (count := np.isin(changes.removed, ids).sum()):
            self._difference.doubts.append(f"{count:,} {text}")

    def _spare(self, changes: RefreshChanges, ids: IntArray) -> None:
        is_spared = np.isin(changes.removed, ids)
        changes.spared += int(is_spared.sum())
        changes.removed = changes.removed[~is_spared]


def _has(key: Key) -> str:
    tests = (f"x.{quoted_name(name)} IS NOT NULL" for name in key[1])
    return " AND ".join([f"x:{quoted_name(key[0])}", *tests])


def _shown(key: Key) -> str:
    return f"have another table's key, {', '.join(key[1])} of :{key[0]}"
