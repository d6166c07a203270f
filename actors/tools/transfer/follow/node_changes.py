"""Finds what the changed rows of node tables mean for the graph. Nothing here writes.

Old rows are looked up in the graph as it is. Everything that new rows refer to is looked up in the
graph as it will be afterwards. New nodes have provisional ids, as in a refresh.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from rayft.actors.tools.transfer.cluster import ImportTarget
from rayft.actors.tools.transfer.entity_batches import KEY_SEPARATOR, Batch, Keys, id_text
from rayft.actors.tools.transfer.existing import SEVERAL, Existing
from rayft.actors.tools.transfer.follow.errors import RefreshNeeded
from rayft.actors.tools.transfer.follow.followed_table import ChangedRows
from rayft.actors.tools.transfer.id_table import NOWHERE
from rayft.actors.tools.transfer.refresh.difference import NEW, RefreshChanges, RefreshRows
from rayft.actors.tools.transfer.refresh.hashes import cell_hashes
from rayft.actors.tools.transfer.refresh.matching import as_stored
from rayft.actors.tools.transfer.refresh.stored import StoredEntities, read_pages
from rayft.graph.storage.base.distinct import common, distinct
from rayft.graph.values.vector import IntArray

__all__ = ["NodeChanges", "NodeKey", "checked", "compared"]

NodeKey = tuple[str, tuple[str, ...]]  # a label, and the properties by which rows refer to it


def checked(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the batches that have rows. A bad row is left to a refresh, which reports it."""
    for batch in batches:
        for row in batch.skipped:
            raise RefreshNeeded(f"a row of {row.origin.file} cannot be imported: {row.reason}")
        if len(batch):
            yield batch


def compared(
    database: ImportTarget, batch: Batch, ids: IntArray, changes: ChangedRows | None = None
) -> RefreshRows:
    """Return a batch's rows for the entities ``ids``, with the values that differ marked."""
    rows = RefreshRows(tuple(batch.names[0]), ids, batch.ends, as_stored(batch))
    stored, names = np.flatnonzero(ids < NEW), list(rows.properties)
    rows.differs = {name: np.zeros(len(ids), np.bool_) for name in names}
    for some, page in read_pages(database, ids[stored], names, of_nodes=not batch.ends):
        for name, values in zip(names, page, strict=True):
            wanted = rows.properties[name].take(stored[some])
            rows.differs[name][stored[some]] = cell_hashes(values) != cell_hashes(wanted)
    for name, mask in changes.omitted.items() if changes else ():
        assert changes is not None
        is_omitted = mask[changes.new_changes[batch.lines - 1]]
        if (ids[is_omitted] >= NEW).any():
            raise changes.table.lacks_value(name)
        rows.differs[name][is_omitted] = False
    return rows


class NodeChanges:
    """The nodes that one batch of transactions creates, changes and deletes."""

    def __init__(self, database: ImportTarget) -> None:
        self._database = database
        self._existing = Existing(database)
        self._created_count = 0
        self._kept: set[int] = set()  # the stored nodes that a changed row still stands for
        self._new_keys: dict[NodeKey, dict[str, int]] = {}
        self.labels: dict[str, RefreshChanges] = defaultdict(RefreshChanges)
        self.gained_labels: dict[str, list[int]] = defaultdict(list)
        self.deleted: set[int] = set()

    def add(self, tables: Sequence[ChangedRows]) -> list[IntArray]:
        """Add the changes of all node tables. Returns, for each table, the node of each change."""
        found = [self._old_nodes(changes) for changes in tables]
        for changes, ids in zip(tables, found, strict=True):
            updated = ids[common(distinct(changes.old_changes), distinct(changes.new_changes))]
            if (updated < 0).any():
                name = changes.new.table.name
                raise RefreshNeeded(f"the graph lacks the node of an updated row of {name}")
            self._kept.update(updated.tolist())
            self.deleted.update(ids[ids >= 0].tolist())
        for changes, ids in zip(tables, found, strict=True):
            for batch in checked(changes.new.nodes()):
                numbers = changes.new_changes[batch.lines - 1]
                ids[numbers] = self._with_inserted(batch, ids[numbers])
                self._add_rows(compared(self._database, batch, ids[numbers], changes))
        self.deleted -= self._kept
        return found

    def _old_nodes(self, changes: ChangedRows) -> IntArray:
        ids, mapping = np.full(changes.count, NOWHERE, np.int64), changes.table.mapping
        stored = None
        for batch in checked(changes.old.nodes()):
            if mapping.key_properties:
                found = self.find_stored(batch.keys[0])
            else:
                stored = stored or StoredEntities(self._database, mapping.labels[0], of_nodes=True)
                found = stored.claim_equal((), as_stored(batch), len(batch))
                if (found < 0).any():  # the graph may have changed one of its properties
                    raise RefreshNeeded(f"no node equals a changed row of {changes.old.table.name}")
            ids[changes.old_changes[batch.lines - 1]] = found
        return ids

    def _with_inserted(self, batch: Batch, ids: IntArray) -> IntArray:
        """Give the inserted rows their ids. As in a refresh, a row takes the node with its key."""
        inserted = np.flatnonzero(ids < 0)
        if batch.match_by and len(inserted):
            found = self.find_stored(batch.keys[0].take(inserted))
            for row, node in zip(inserted.tolist(), found.tolist(), strict=True):
                if node >= 0 and node not in self._kept:
                    self._kept.add(node)
                    ids[row] = node
                    for label in batch.names[0][1:]:
                        self.gained_labels[label].append(node)
        return self._with_new_ids(ids)

    def _with_new_ids(self, ids: IntArray) -> IntArray:
        count = int(np.count_nonzero(ids < 0))
        ids[ids < 0] = NEW + self._created_count + np.arange(count)
        self._created_count += count
        return ids

    def _add_rows(self, rows: RefreshRows) -> None:
        changes = self.labels[rows.names[0]]
        changes.rows.append(rows)
        changes.row_count += len(rows.ids)
        self._new_keys.clear()

    def add_implied(self, tables: Sequence[ChangedRows]) -> None:
        """Add the nodes that references with the option ``create`` make or update."""
        seen: dict[tuple[str, str], int] = {}
        for with_properties in (True, False):
            for changes in tables:
                for batch in checked(changes.new.implied_nodes(seen, with_properties)):
                    batch = batch.take(np.unique(batch.keys[0].texts(), return_index=True)[1])
                    ids = self._with_new_ids(self.find(batch.keys[0]))
                    self._add_rows(compared(self._database, replace(batch, keys=()), ids))

    def find_stored(self, keys: Keys) -> IntArray:
        """Look nodes up in the graph as it is."""
        ids = self._existing.nodes_with(keys)
        if (ids == SEVERAL).any():
            raise RefreshNeeded(f"several nodes {keys.space} have the same key")
        return ids

    def find(self, keys: Keys) -> IntArray:
        """Look nodes up in the graph as it will be."""
        assert keys.identity is not None
        key = keys.identity.label, keys.identity.properties
        written = self.new_keys(key)
        ids = np.array([written.get(text, NOWHERE) for text in keys.texts()], np.int64)
        if len(others := np.flatnonzero(ids == NOWHERE)):
            stored = self.find_stored(keys.take(others))
            ids[others] = np.where(np.isin(stored, self.losing(key)), NOWHERE, stored)
        return ids

    def _rows_with(self, key: NodeKey) -> Iterator[RefreshRows]:
        for changes in self.labels.values():
            for rows in changes.rows:
                if key[0] in rows.names and rows.properties.keys() >= set(key[1]):
                    yield rows

    def new_keys(self, key: NodeKey) -> dict[str, int]:
        """Map the key of each node that a changed row stands for to the node's id."""
        if key not in self._new_keys:
            found = self._new_keys[key] = {}
            for rows in self._rows_with(key):
                columns = (rows.properties[name].to_list() for name in key[1])
                for node, *values in zip(rows.ids.tolist(), *columns, strict=True):
                    if None not in values:
                        found[KEY_SEPARATOR.join(map(id_text, values))] = node
        return self._new_keys[key]

    def losing(self, key: NodeKey) -> list[int]:
        """The stored nodes that are deleted, or whose value of ``key`` changes."""
        ids = list(self.deleted)
        for rows in self._rows_with(key):
            ids += rows.ids[np.any([rows.differs[name] for name in key[1]], axis=0)].tolist()
        return ids
