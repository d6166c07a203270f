"""Writes a ``Difference`` to the graph, in batches, with deletions last.

The exception is an entity whose unique value moves to another one. It is deleted before the
updates.

A shared node that loses a row is an exception, too. Once its provenance lacks the row, nothing says
that anything of that row is left. So the row's relationships go first, and its labels go in the
same transaction as its provenance.

Each batch has an idempotency key. Progress is not recorded in the graph, because triggers and the
change stream would see it. After an interruption, the next refresh simply finds a smaller
difference.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final
from uuid import uuid4

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import LimitError
from rayft.graph.library.procedures.bulk_procedures import MERGE_ROWS
from rayft.graph.library.procedures.key_checks import KeyCheck, KeyRule
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.vector import IntArray
from rayft.transfer.checked_writes import CheckedWrites, CreatedIds, confirm
from rayft.transfer.entity_batches import Batch
from rayft.transfer.importer import BATCH_BYTES, check_size
from rayft.transfer.refresh.difference import NEW, Difference, Handovers, RefreshRows
from rayft.transfer.refresh.stored import joined_ids, rows_of
from rayft.transfer.tables.table import BLOCK_ROWS
from rayft.transfer.target_graph import keeps_past
from rayft.transfer.unfinished import DELETE_NODES, DELETE_RELATIONSHIPS

_MERGE: Final = f"CALL {MERGE_ROWS}($rows) YIELD first RETURN first"
_EACH_NODE: Final = "UNWIND $ids AS i MATCH (x) WHERE id(x) = i"
HAS_SOURCE_LINKS: Final = f"EXISTS {{ (x)-[r]-() WHERE coalesce(r.{PART}, r.{ROWS}) IS NOT NULL }}"
# Since the comparison, another client may have merged a node, or have loaded another source there.
_IS_OWN: Final = f"x.{ROWS} IS NULL AND coalesce(x.{PART}, '') = $source AND NOT {HAS_SOURCE_LINKS}"
_DELETE_OWN: Final = f"{_EACH_NODE} AND {_IS_OWN} DETACH DELETE x"


class DifferenceWriter:
    """Writes one difference: first ``write_nodes``, then ``write_relationships`` and ``remove``."""

    def __init__(self, database: JobHandle, difference: Difference) -> None:
        self._database = database
        self._checked = CheckedWrites(database)
        self._difference = difference
        row_count = sum(changes.row_count for changes in difference.labels.values())
        self._created = np.zeros(row_count, np.int64)  # the id of the node created for each row
        # The nodes (True) and relationships whose new provenance was written ahead of the rest.
        self._released = {True: joined_ids([]), False: joined_ids([])}

    def write_nodes(self) -> bool:
        """Change and add nodes. Return False if an answer with the ids of new ones was lost."""
        knows_ids = True
        groups = self._difference.rows(of_nodes=True)
        self._release_relationships()
        self._update_all(groups, self._difference.node_handovers, DELETE_NODES)
        provisional = joined_ids([rows.ids[rows.added] for rows in groups]) - NEW
        own = CreatedIds(of_nodes=True)
        rules = self._difference.node_rules
        for some, data in self._creations(groups):
            if answer := self._create(data, len(some), own, rules, self._difference.seen_nodes):
                self._created[provisional[some]] = answer[0][0] + np.arange(len(some))
            else:
                knows_ids = False
        for label, ids in self._difference.gained_labels.items():
            self._for_each(f"{_EACH_NODE} SET x:{quoted_name(label)}", ids)
        return knows_ids

    def _release_relationships(self) -> None:
        """Take the rows that have gone from the relationships at nodes that will lose a label."""
        difference = self._difference
        nodes = distinct(joined_ids([*difference.released_labels.values()]))
        pages = rows_of(self._database, nodes, "MATCH (x)-[r]-() RETURN collect(id(r))")
        attached = np.array([one for (some,) in pages for one in some], np.int64)
        deleted = difference.deleted(of_nodes=False)
        self._for_each(DELETE_RELATIONSHIPS, deleted[np.isin(deleted, attached)])
        self._release(attached, of_nodes=False)

    def _release(self, ids: IntArray, *, of_nodes: bool) -> None:
        """Write, ahead of all other updates, that some shared entities lose a row."""
        named = self._difference.labels if of_nodes else self._difference.types
        for changes in named.values():
            for rows in changes.released:
                is_due = np.isin(rows.ids, ids) & ~np.isin(rows.ids, self._released[of_nodes])
                self._update(rows, np.flatnonzero(is_due))
                self._released[of_nodes] = joined_ids([self._released[of_nodes], rows.ids[is_due]])

    def _label_removals(self, nodes: IntArray) -> tuple[str, dict[str, Any]]:
        """Return the clauses that take the labels of departed rows from nodes, and parameters."""
        clauses = ""
        parameters = {}
        for number, (label, ids) in enumerate(self._difference.released_labels.items()):
            if some := ids[np.isin(ids, nodes)].tolist():
                parameters[f"ids{number}"] = some
                match = f"UNWIND $ids{number} AS i MATCH (x) WHERE id(x) = i"
                clauses += f"CALL () {{ {match} REMOVE x:{quoted_name(label)} }} "
        return clauses, parameters

    def confirm(self) -> None:
        """Confirm the entities that the input has, if the past is kept."""
        if self._difference.confirmations and keeps_past(self._database, with_parent=True):
            confirm(self._database, self._difference.confirmations)

    def write_relationships(self) -> None:
        for rows in self._difference.foreign_keys:
            self._update(replace(rows, ids=self.in_graph(rows.ids)), rows.changed)
        groups = self._difference.rows(of_nodes=False)
        self._update_all(groups, self._difference.relationship_handovers, DELETE_RELATIONSHIPS)
        own = CreatedIds(of_nodes=False)
        rules = self._difference.relationship_rules
        for some, data in self._creations(groups):
            self._create(data, len(some), own, rules, self._difference.seen_relationships)

    def remove(self) -> None:
        self._for_each(DELETE_RELATIONSHIPS, self._difference.deleted(of_nodes=False))
        nodes = self._difference.deleted(of_nodes=True)
        is_shared = np.isin(nodes, self._difference.shared_nodes)
        self._for_each(DELETE_NODES, nodes[is_shared])
        self._for_each(_DELETE_OWN, nodes[~is_shared], source=self._database.source)
        for label, ids in self._difference.lost_labels.items():
            self._remove_label(label, ids)

    def _remove_label(self, label: str, ids: IntArray) -> None:
        """Remove a label, except from the nodes that lose it together with their provenance."""
        ids = ids[~np.isin(ids, self._difference.released_labels.get(label, ids[:0]))]
        self._for_each(f"{_EACH_NODE} REMOVE x:{quoted_name(label)}", ids)

    def _update_all(self, groups: list[RefreshRows], handovers: Handovers, delete: str) -> None:
        """Update the stored entities, which releases the unique values that new entities need."""
        self._for_each(delete, np.array(sorted(handovers.deleted), np.int64))
        for label, members in handovers.unlabelled.items():
            unlabelled = np.array(sorted(members), np.int64)
            self._release(unlabelled, of_nodes=True)
            self._remove_label(label, unlabelled)
        ids, components = _components(handovers.exchanges)

        def exchanges(numbers: IntArray) -> WriteSet:
            changes, together = WriteSet(allows_nested=True), ids[np.isin(components, numbers)]
            for rows in groups:
                changes.extend(_updates(rows, np.flatnonzero(np.isin(rows.ids, together))))
            return changes

        of_nodes = delete == DELETE_NODES
        for numbers, data in _batches(distinct(components), exchanges):
            nodes = ids[np.isin(components, numbers)] if of_nodes else ids[:0]
            removals, parameters = self._label_removals(nodes)
            self._write(f"{removals}{_MERGE}", rows=data, **parameters)
        # Provenance comes first. After an interruption, a value without it would pass for one that
        # the entity's earlier source has given.
        for rows in sorted(groups, key=lambda rows: ROWS not in rows.differs):
            changed = rows.changed
            done = joined_ids([ids, self._released[of_nodes]]) if ROWS in rows.differs else ids
            self._update(rows, changed[~np.isin(rows.ids[changed], done)])

    def _update(self, rows: RefreshRows, changed: IntArray) -> None:
        listed = self._difference.listed.get(not rows.ends) if ROWS in rows.differs else None
        for some, data in _batches(changed, partial(_updates, rows)):
            if listed:
                stored = tuple(listed[id] for id in rows.ids[some].tolist() if id in listed)
                check = KeyCheck(not rows.ends, (), (), listed=stored)
                removals, parameters = self._label_removals(
                    some[:0] if rows.ends else rows.ids[some]
                )
                parameters["rows"] = data
                name = uuid4().hex
                self._checked.run(MERGE_ROWS, "RETURN first", parameters, name, check, removals)
            else:
                self._write(_MERGE, rows=data)

    def _create(
        self, data: bytes, count: int, own: CreatedIds, rules: set[KeyRule], seen: IntArray
    ) -> list[list[Any]]:
        if not rules:
            return self._write(_MERGE, rows=data)
        check = own.check(rules, seen)
        answer = self._checked.run(MERGE_ROWS, "RETURN first", {"rows": data}, uuid4().hex, check)
        if answer:
            own.add(answer[0][0], count)
        return answer

    def _creations(self, groups: list[RefreshRows]) -> Iterator[tuple[IntArray, bytes]]:
        """Number the added rows of all groups, and batch them, so small groups share a write."""
        added = [rows.added for rows in groups]
        starts = np.cumsum([0, *map(len, added)])

        def creations(numbers: IntArray) -> WriteSet:
            changes = WriteSet(allows_nested=True)
            cuts = np.searchsorted(numbers, starts)
            for group in np.flatnonzero(np.diff(cuts)).tolist():
                first = cuts.item(group)
                stop = cuts.item(group + 1)
                places = numbers[first:stop] - starts.item(group)
                batch = self._batch(groups[group], added[group].take(places))
                changes.extend(batch.write_set(first))
            return changes

        return _batches(np.arange(starts[-1]), creations)

    def _batch(self, rows: RefreshRows, some: IntArray) -> Batch:
        ends = [self.in_graph(ids[some]) for ids in rows.ends]
        properties = {name: vector.take(some) for name, vector in rows.properties.items()}
        batch = Batch("", some, [rows.names], np.zeros_like(some), properties, ends=ends)
        return batch.with_source(self._database.source)

    def in_graph(self, nodes: IntArray) -> IntArray:
        """Replace the provisional ids of new nodes with their ids in the graph."""
        ids = nodes.copy()
        ids[nodes >= NEW] = self._created[nodes[nodes >= NEW] - NEW]
        return ids

    def _for_each(self, statement: str, ids: IntArray, **parameters: Any) -> None:
        for start in range(0, len(ids), BLOCK_ROWS):
            self._write(statement, ids=ids[start : start + BLOCK_ROWS].tolist(), **parameters)

    def _write(self, statement: str, **parameters: Any) -> list[list[Any]]:
        return self._database.run(statement, parameters, uuid4().hex)


def _components(pairs: list[tuple[int, int]]) -> tuple[IntArray, IntArray]:
    """Find the connected components of a list of id pairs. Returns (ids, component of each id).

    This is union-find with path halving. Loading SciPy for it would hold up a subscriber's stream.
    """
    parents = {entity: entity for pair in pairs for entity in pair}

    def root(entity: int) -> int:
        while parents[entity] != entity:
            parents[entity] = parents[parents[entity]]
            entity = parents[entity]
        return entity

    for first, second in pairs:
        parents[root(second)] = root(first)
    return np.fromiter(parents, np.int64), np.fromiter(map(root, parents), np.int64)


def _updates(rows: RefreshRows, some: IntArray) -> WriteSet:
    changes = WriteSet(allows_nested=True)  # the server checks nested values
    update = changes.set_relationship_property if rows.ends else changes.set_node_property
    for name, differs in rows.differs.items():
        if len(cells := some[differs[some]]):
            update(rows.ids[cells], name, rows.properties[name].take(cells))
    return changes


def _batches(
    rows: IntArray, changes_of: Callable[[IntArray], WriteSet]
) -> Iterator[tuple[IntArray, bytes]]:
    """Split rows into write sets of limited size. Yields (rows, encoded write set) pairs."""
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
            check_size(data)
            yield some, data
            rows = rows[size:]
            size = min(BLOCK_ROWS, max(size, size * BATCH_BYTES // (2 * len(data))))
