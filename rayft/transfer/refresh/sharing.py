"""Turns what a refresh does to shared entities (``shared_entities.py``) into its changes."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

import numpy as np

from rayft.graph.library.listings import is_merged, taken_back
from rayft.graph.storage.base.names import MERGED
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.import_target import ImportTarget
from rayft.transfer.refresh.difference import RefreshChanges, RefreshRows
from rayft.transfer.refresh.shared_entities import ListedRows, SharedEntities
from rayft.transfer.refresh.stored import joined_ids


class SharedChanges(SharedEntities):
    """Takes all rows first, then the entities that may have lost theirs, and then ``finish``."""

    def __init__(self, database: ImportTarget, *, of_nodes: bool, answer: str = "") -> None:
        super().__init__(database, of_nodes=of_nodes, takes_unclaimed=answer == "take")
        self._rows: list[tuple[RefreshRows, IntArray, ListedRows]] = []
        self.lost_labels: dict[str, list[int]] = defaultdict(list)
        # The nodes that lose their part with its label, so that no later refresh finds its links.
        self.left: list[int] = []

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
        values, removed = {}, []
        for entity in ids.tolist():
            gone = self.drop(entity, labels[0], keys)
            rest = self.listings[entity]
            if not rest:
                removed.append(entity)
            elif gone:
                values[entity] = taken_back(gone, rest, columns) | self.records([entity])[entity]
                lost = {label for one in gone for label in one.labels if label in labels}
                lost = lost.difference(*(one.labels for one in rest))
                for label in [*lost, MERGED] if gone[0].keys and not is_merged(rest) else lost:
                    self.lost_labels[label].append(entity)
                if labels[0] in lost and all(one.part != gone[0].part != "" for one in rest):
                    self.left.append(entity)
                self._stored[entity] |= self.records([entity])[entity]
        changes.stored_count += len(ids)
        changes.removed = joined_ids([changes.removed, np.array(removed, np.int64)])
        changes.released += _rows_of(values, self._of_nodes)

    def finish(self, changes: Mapping[str, RefreshChanges]) -> None:
        """Keep rows from overwriting the values of others, and add the changed listings."""
        for rows, numbers, listed in self._rows:
            masks = self.writable(listed)
            for name, differs in rows.differs.items():
                differs[numbers] &= masks.get(name, False)
            records = self.records(listed.ids.tolist())
            changes[rows.names[0]].rows += _rows_of(records, self._of_nodes)
        self._rows.clear()


def _rows_of(values: Mapping[int, Mapping[str, Any]], of_nodes: bool) -> Iterator[RefreshRows]:
    """Yield the writes of these entities' values, in groups with the same properties."""
    groups = defaultdict(list)
    for entity, own in values.items():
        groups[tuple(own)].append(entity)
    for names, entities in groups.items():
        ids = np.array(entities, np.int64)
        columns = {name: Vector.from_values([values[e][name] for e in entities]) for name in names}
        # Only their number tells the writer that these are relationships.
        ends = () if of_nodes else (ids, ids)
        yield RefreshRows((), ids, ends, columns, dict.fromkeys(names, ids >= 0))
