"""Finds the nodes that a batch of changed rows creates, updates and deletes.

``Applier`` makes one ``NodeChanges`` for each batch. It only reads the graph, and collects the
writes for later.

Old rows are looked up in the graph as it is. Everything that new rows refer to is looked up in the
graph as it will be after the batch. New nodes have provisional ids from ``NEW`` on, as in a
refresh. Each step handles all tables before the next one begins, so that they share its round trip.

A *change* is the net insert, update or delete of one row, and is numbered within its table.
``changes.new_changes[batch.lines - 1]`` gives the change number of each row of a converted batch,
since lines count from 1. In arrays of ids, a negative id (``NOWHERE``) means that there is no node.

A *refresh* compares whole tables with the graph; ``RefreshNeeded`` asks for one when a batch cannot
be applied by itself. A node is *shared* if another import (another *source*) has written it, too.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.distinct import among, common, distinct
from rayft.graph.values.vector import IntArray
from rayft.transfer.entity_batches import Batch, Keys
from rayft.transfer.existing import SEVERAL, Existing
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.followed_table import ChangedRows
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.refresh.difference import NEW, RefreshChanges, RefreshRows
from rayft.transfer.refresh.hashes import cell_hashes
from rayft.transfer.refresh.matching import as_stored
from rayft.transfer.refresh.shared_changes import SharedChanges
from rayft.transfer.refresh.stored import StoredEntities, ids_where, joined_ids, owners, read_each
from rayft.transfer.refresh.writer import HAS_SOURCE_LINKS
from rayft.transfer.table_import import ImpliedNodes

NodeKey = tuple[str, tuple[str, ...]]  # a label, and the properties by which rows refer to it

_BY_LABEL: Final = """
UNWIND $ids AS i MATCH (n) WHERE id(n) = i UNWIND labels(n) AS label RETURN label, collect(i)
"""


class MatchedRows(NamedTuple):
    """A batch of new rows, with the node or relationship that each row stands for."""

    batch: Batch
    ids: IntArray
    changes: ChangedRows | None  # None for the nodes that references imply


def node_key(keys: Keys) -> NodeKey:
    assert keys.identity is not None
    return keys.identity.label, keys.identity.properties


def checked(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the batches that have rows. Raises ``RefreshNeeded`` if one has a bad row."""
    for batch in batches:
        for row in batch.skipped:
            raise RefreshNeeded(f"a row of {row.origin.file} cannot be imported")
        if len(batch):
            yield batch


def compared(
    database: JobHandle, matched: Sequence[MatchedRows], *, of_nodes: bool
) -> list[RefreshRows]:
    """Return the rows of each batch, with the values marked that differ from the stored ones."""
    groups = [
        RefreshRows(tuple(batch.names[0]), ids, batch.ends, as_stored(batch))
        for batch, ids, _ in matched
    ]
    reads = [(rows.ids[rows.ids < NEW], list(rows.properties)) for rows in groups]
    answers = read_each(database, reads, of_nodes=of_nodes)
    for (batch, ids, changes), rows, pages in zip(matched, groups, answers, strict=True):
        # Only rows with a stored entity can differ. Their values are read page by page.
        stored = np.flatnonzero(ids < NEW)
        rows.differs = {name: np.zeros(len(ids), np.bool_) for name in rows.properties}
        for page_rows, page in pages:
            for name, values in zip(rows.properties, page, strict=True):
                wanted = rows.properties[name].take(stored[page_rows])
                rows.differs[name][stored[page_rows]] = cell_hashes(values) != cell_hashes(wanted)
        if changes:
            _keep_omitted_values(rows, batch, changes)
    return groups


def _keep_omitted_values(rows: RefreshRows, batch: Batch, changes: ChangedRows) -> None:
    """Leave the properties alone whose large, unchanged values PostgreSQL has not sent again.

    Raises ``RefreshNeeded`` if a new entity would need such a value.
    """
    for name, mask in changes.omitted.items():
        is_omitted = mask[changes.new_changes[batch.lines - 1]]
        if (rows.ids[is_omitted] >= NEW).any():
            raise changes.table.lacks_value(name)
        rows.differs[name][is_omitted] = False


class NodeChanges:
    """The nodes that one batch of transactions creates, changes and deletes."""

    def __init__(self, database: JobHandle) -> None:
        self._database = database
        self._existing = Existing(database)
        self._shared = SharedChanges(database, of_nodes=True)
        self._created_count = 0
        self._kept_nodes: set[int] = set()  # the stored nodes that a changed row still stands for
        self._new_keys: dict[NodeKey, dict[str, int]] = {}  # the cache of ``new_keys``
        # the writes, by the nodes' first label
        self.labels: dict[str, RefreshChanges] = defaultdict(RefreshChanges)
        # the stored nodes that get each further label
        self.gained_labels: dict[str, list[int]] = defaultdict(list)
        self.deleted: set[int] = set()

    def add(self, tables: Sequence[ChangedRows]) -> list[IntArray]:
        """Add the changes of all node tables. Returns, for each table, the node of each change."""
        # Mark the nodes of all old rows as deleted. Those that a new row still stands for go into
        # ``_kept_nodes``, and are unmarked at the end.
        ids_by_table = self._old_nodes(tables)
        for changes, ids in zip(tables, ids_by_table, strict=True):
            # The updates are the changes with both an old and a new row.
            numbers = common(distinct(changes.old_changes), distinct(changes.new_changes))
            updated = ids[numbers]
            if not all(changes.changes[one].is_retry for one in numbers[updated < 0].tolist()):
                name = changes.new.table.name
                raise RefreshNeeded(f"the graph lacks the node of an updated row of {name}")
            self._kept_nodes.update(updated[updated >= 0].tolist())
            self.deleted.update(ids[ids >= 0].tolist())

        # Give each new row a node: that of its old row, a stored one with its key, or a new one.
        matched = []
        # For each item of ``matched``: its table's array of ids, and its rows' change numbers.
        targets = []
        for changes, ids in zip(tables, ids_by_table, strict=True):
            for batch in checked(changes.new.nodes()):
                numbers = changes.new_changes[batch.lines - 1]
                matched.append(MatchedRows(batch, ids[numbers], changes))
                targets.append((ids, numbers))
        self._match_inserted(matched)
        for (ids, numbers), rows in zip(targets, matched, strict=True):
            ids[numbers] = self._with_new_ids(rows.ids)
        self._add_rows(matched)

        # Deleting a node that another source also needs is left to a refresh.
        self.deleted -= self._kept_nodes
        deleted_ids = np.fromiter(self.deleted, np.int64)
        is_own = owners(self._database, deleted_ids, of_nodes=True).own.all()
        if not is_own or len(ids_where(self._database, deleted_ids, HAS_SOURCE_LINKS)):
            raise RefreshNeeded("a deleted row's node is merged, or another source needs it")
        return ids_by_table

    def _old_nodes(self, tables: Sequence[ChangedRows]) -> list[IntArray]:
        """Return, for each table, the node of each change's old row, or ``NOWHERE``."""
        ids_by_table = [np.full(len(changes.changes), NOWHERE, np.int64) for changes in tables]
        keyed = []
        for changes, ids in zip(tables, ids_by_table, strict=True):
            mapping = changes.table.mapping
            stored = None
            for batch in checked(changes.old.nodes()):
                numbers = changes.old_changes[batch.lines - 1]
                if mapping.key_properties:
                    keyed.append((batch.keys[0], ids, numbers))
                    continue
                # A row without a key is matched with a node that has equal properties.
                stored = stored or StoredEntities(self._database, mapping.labels[0], of_nodes=True)
                ids[numbers] = stored.claim_equal((), as_stored(batch), len(batch))
                if (ids[numbers] < 0).any():  # the graph may have changed one of its properties
                    raise RefreshNeeded(f"no node equals a changed row of {changes.old.table.name}")
        # The rows with keys of all tables are looked up together.
        answers = self.find_stored([keys for keys, _, _ in keyed])
        for (_, ids, numbers), nodes in zip(keyed, answers, strict=True):
            ids[numbers] = nodes
        return ids_by_table

    def _match_inserted(self, matched: Sequence[MatchedRows]) -> None:
        """Match each inserted row with the stored node that has its key, as a refresh does."""
        keyed = [(rows, np.flatnonzero(rows.ids < 0)) for rows in matched if rows.batch.match_by]
        answers = self.find_stored([rows.batch.keys[0].take(inserted) for rows, inserted in keyed])
        for ((batch, ids, changes), inserted), found in zip(keyed, answers, strict=True):
            for row, node in zip(inserted.tolist(), found.tolist(), strict=True):
                if node >= 0 and node not in self._kept_nodes:
                    if node not in self.deleted and changes and changes.table.may_repeat_keys:
                        raise RefreshNeeded(f"a key of {changes.new.table.name} may repeat")
                    self._kept_nodes.add(node)
                    ids[row] = node
                    # The node was found by its first label, and may lack the table's others.
                    for label in batch.names[0][1:]:
                        self.gained_labels[label].append(node)

    def _with_new_ids(self, ids: IntArray) -> IntArray:
        """Replace each negative id in ``ids`` with a new provisional id, in place."""
        count = int(np.count_nonzero(ids < 0))
        ids[ids < 0] = NEW + self._created_count + np.arange(count)
        self._created_count += count
        return ids

    def _add_rows(self, matched: Sequence[MatchedRows]) -> None:
        """Compare the rows with their nodes, and record the writes in ``labels``."""
        ids = distinct(joined_ids([one.ids[one.ids < NEW] for one in matched]))
        shared_ids = ids[~owners(self._database, ids, of_nodes=True).own]
        groups = compared(self._database, matched, of_nodes=True)
        for one, rows in zip(matched, groups, strict=True):
            changes = self.labels[rows.names[0]]
            changes.rows.append(rows)
            changes.row_count += len(rows.ids)
            if len(numbers := np.flatnonzero(among(rows.ids, shared_ids))):
                self._add_shared_rows(one, rows, numbers)
        self._shared.finish(self.labels)
        self._new_keys.clear()

    def _add_shared_rows(self, matched: MatchedRows, rows: RefreshRows, numbers: IntArray) -> None:
        """Add the rows of nodes that other sources have written, too.

        Raises ``RefreshNeeded`` if their keys change, or their relationships are ambiguous.
        """
        batch, _, changes = matched
        key = batch.match_by or ()
        is_rekeyed = np.any([rows.differs[name][numbers] for name in key], axis=0)
        self._shared.add_rows(rows, numbers, key)
        nodes = set(rows.ids[numbers].tolist())
        sources = ([one.source for one in self._shared.provenance[node]] for node in nodes)
        has_links = changes and changes.table.mapping.references
        is_unclear = has_links and any(node_sources.count("") > 1 for node_sources in sources)
        rekeyed = {*rows.ids[numbers][is_rekeyed].tolist()} - self._shared.keyed.keys()
        if self._shared.strays or rekeyed or is_unclear or (changes and changes.omitted):
            raise RefreshNeeded(f"a row of a shared node :{rows.names[0]} has changed")

    def add_implied(self, tables: Sequence[ChangedRows]) -> None:
        """Add the nodes that references with the option ``create`` make or update."""
        for batch in checked(ImpliedNodes([changes.new for changes in tables]).nodes()):
            batch = batch.take(np.unique(batch.keys[0].texts(), return_index=True)[1])
            ids = self._with_new_ids(self.find(batch.keys[:1])[0])
            self._add_rows([MatchedRows(replace(batch, keys=()), ids, None)])

    def find_stored(self, columns: Sequence[Keys]) -> list[IntArray]:
        """Look nodes up by their keys, in the graph as it is before the batch."""
        found = self._existing.nodes_with_each(columns)
        for keys, ids in zip(columns, found, strict=True):
            if (ids == SEVERAL).any():
                raise RefreshNeeded(f"several nodes {keys.space} have the same key")
        return found

    def find(self, columns: Sequence[Keys]) -> list[IntArray]:
        """Look nodes up by their keys, in the graph as it will be after the batch."""
        ids_by_column = []
        remaining = []
        for keys in columns:
            written = self.new_keys(node_key(keys))
            # The rows of this batch come first. The remaining keys are looked up in the graph.
            ids_by_column.append(
                np.array([written.get(text, NOWHERE) for text in keys.texts()], np.int64)
            )
            remaining.append(keys.take(np.flatnonzero(ids_by_column[-1] == NOWHERE)))
        for keys, ids, stored in zip(
            remaining, ids_by_column, self.find_stored(remaining), strict=True
        ):
            if len(stored):
                # A stored node does not count if the batch deletes it or changes its key.
                is_lost = np.isin(stored, [*self.deleted, *self.rekeyed(node_key(keys))])
                ids[ids == NOWHERE] = np.where(is_lost, NOWHERE, stored)
        return ids_by_column

    def _rows_with(self, key: NodeKey) -> Iterator[RefreshRows]:
        """Yield the batch's groups of rows that have the label and the properties of ``key``."""
        for changes in self.labels.values():
            for rows in changes.rows:
                if key[0] in rows.names and rows.properties.keys() >= set(key[1]):
                    yield rows

    def new_keys(self, key: NodeKey) -> dict[str, int]:
        """Map the key of each node that a changed row stands for to the node's id."""
        if key not in self._new_keys:
            pairs = (pair for rows in self._rows_with(key) for pair in rows.by_key(key[1]))
            self._new_keys[key] = dict(pairs)
        return self._new_keys[key]

    def deleted_by_label(self) -> dict[str, list[int]]:
        """Group the deleted nodes by each of their labels."""
        rows = self._database.run(_BY_LABEL, {"ids": list(self.deleted)}) if self.deleted else []
        return {row[0]: row[1] for row in rows}

    def rekeyed(self, key: NodeKey) -> list[int]:
        """Return the stored nodes whose value of ``key`` changes."""
        ids = [rows.ids[rows.changed_in(key[1])] for rows in self._rows_with(key)]
        return [node for some in ids for node in some.tolist()]
