"""Turns what a refresh does to shared entities (``shared_entities.py``) into its changes."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.library.provenance import is_merged, taken_back
from rayft.graph.storage.base.names import MERGED
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.refresh.difference import RefreshChanges, RefreshRows
from rayft.transfer.refresh.shared_entities import RowProvenance, SharedEntities
from rayft.transfer.refresh.stored import joined_ids


class Departure(NamedTuple):
    """A row leaves a shared node, and takes its table's label along."""

    lost_labels: set[str]
    kept_labels: set[str]  # those of the node's other rows
    is_last_of_source: bool  # whether no other row of the same source stays


class SharedChanges(SharedEntities):
    """Takes all rows first, then the entities that may have lost theirs, and then ``finish``."""

    def __init__(self, database: JobHandle, *, of_nodes: bool, answer: str = "") -> None:
        super().__init__(database, of_nodes=of_nodes, answer=answer)
        self._rows: list[tuple[RefreshRows, IntArray, RowProvenance]] = []
        self.lost_labels: dict[str, list[int]] = defaultdict(list)
        self._released: list[tuple[RefreshChanges, list[int]]] = []
        self._taken_back: dict[int, dict[str, Any]] = defaultdict(dict)
        self.departures: dict[int, Departure] = {}  # by node

    def add_rows(self, rows: RefreshRows, numbers: IntArray, key: Sequence[str]) -> None:
        """Add some of ``rows``, which have their entities, and have been compared with them."""
        if len(numbers):
            some = rows.take(numbers)
            self._rows.append((rows, numbers, self.add(some.ids, some.names, some.properties, key)))

    def release(
        self,
        changes: RefreshChanges,
        ids: IntArray,
        labels: Sequence[str],
        keys: Collection[Sequence[str]],
        columns: Collection[str],
    ) -> None:
        """Take the rows that are gone from entities. ``labels`` may also be one type."""
        source = self.database.source
        released = []
        for entity in ids.tolist():
            rest = self.provenance[entity]
            if gone := self.drop(entity, labels[0], keys):
                released.append(entity)
            if gone and rest:
                self._taken_back[entity] |= taken_back(gone, rest, columns)
                lost = {label for one in gone for label in one.labels if label in labels}
                lost = lost.difference(*(one.labels for one in rest))
                for label in [*lost, MERGED] if gone[0].keys and not is_merged(rest) else lost:
                    self.lost_labels[label].append(entity)
                if labels[0] in lost:
                    kept = {label for one in rest for label in one.labels}
                    is_last = all(one.source != source for one in rest)
                    self.departures[entity] = Departure(lost, kept, is_last)
        removed = np.array([entity for entity in released if not self.provenance[entity]], np.int64)
        changes.stored_count += len(ids)
        changes.removed = joined_ids([changes.removed, removed])
        self._released.append((changes, released))

    def finish(self, changes: Mapping[str, RefreshChanges]) -> None:
        """Keep rows from overwriting the values of others, and add the changed records."""
        for own, ids in self._released:
            own.released += self._writes([entity for entity in ids if self.provenance[entity]])
        for rows, numbers, listed in self._rows:
            masks = self.writable(listed)
            for name, differs in rows.differs.items():
                differs[numbers] &= masks.get(name, False)
            changes[rows.names[0]].rows += self._writes([*dict.fromkeys(listed.ids.tolist())])
        self._rows.clear()

    def _writes(self, entities: Sequence[int]) -> Iterator[RefreshRows]:
        """Yield the changes of these entities' records, in groups with the same properties."""
        groups: dict[tuple[str, ...], dict[int, Any]] = defaultdict(dict)
        for entity, record in self.changed_values(entities).items():
            values = self._taken_back.pop(entity, {}) | record
            groups[tuple(values)][entity] = values
        for names, group in groups.items():
            ids = np.fromiter(group, np.int64)
            columns = {n: Vector.from_values([one[n] for one in group.values()]) for n in names}
            # Only their number tells the writer that these are relationships.
            ends = () if self._of_nodes else (ids, ids)
            yield RefreshRows((), ids, ends, columns, dict.fromkeys(names, ids >= 0))
