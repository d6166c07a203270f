"""Finds the relationships that a batch of changed rows creates, updates and deletes.

``Applier`` makes one ``RelationshipChanges`` for each batch, after its ``NodeChanges``. It only
reads the graph. Relationships come from the foreign keys of node tables (``add_references``), and
from tables whose rows are relationships (``add_tables``). Each marks the stored relationships of
its rows as deleted, and then keeps those that a new row still matches.

A relationship stays if its row still refers to the same two nodes, even if their keys have changed.

A ``Link`` describes the relationships of one type between two labels. Its *ends* are numbered 0
(start) and 1 (end). For a foreign key, the *own* node is that of the referring row, and the *other*
node is the one that it refers to. In arrays of ids, a negative id means that nothing was found, and
ids from ``NEW`` on are provisional ids of entities that the batch creates.

A *change* is the net insert, update or delete of one row, and is numbered within its table.
``changes.new_changes[batch.lines - 1]`` gives the change number of each row of a converted batch,
since lines count from 1.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.entity_batches import Batch, Keys, Matching
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.followed_table import ChangedRows
from rayft.transfer.follow.node_changes import (
    MatchedRows,
    NodeChanges,
    checked,
    compared,
    node_key,
)
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Link
from rayft.transfer.refresh.comparison import stored_foreign_keys
from rayft.transfer.refresh.difference import NEW, RefreshChanges, RefreshRows
from rayft.transfer.refresh.hashes import cell_hashes
from rayft.transfer.refresh.matching import as_stored
from rayft.transfer.refresh.resolved_keys import ResolvedKeys
from rayft.transfer.refresh.stored import read_pages

_NODES: Final = "ab"  # the variables of a relationship's start and end


class RelationshipChanges:
    """The relationships that one batch of transactions creates, changes and deletes.

    Those that lack a node are left out, and listed in ``unlinked``.
    """

    def __init__(self, database: JobHandle, nodes: NodeChanges, *, is_stream: bool = True) -> None:
        self._is_stream = is_stream  # False if a refresh uses this class only for its lookups
        self._database = database
        self._nodes = nodes
        self._created_count = 0
        self._kept: set[int] = set()  # the stored relationships that a new row still stands for
        # The ids of the start and end node of each relationship that was looked up.
        self._ends: dict[int, tuple[int, int]] = {}
        # the writes, by relationship type
        self.types: dict[str, RefreshChanges] = defaultdict(RefreshChanges)
        # the writes of the foreign keys that are stored as properties
        self.foreign_keys: list[RefreshRows] = []
        self.kept_references: dict[str, list[int]] = defaultdict(list)  # by their types
        self.deleted: set[int] = set()
        self.unlinked: list[tuple[MappedTable, Batch]] = []

    def stored(
        self, link: Link, condition: str = "", values: Sequence[Any] = (None,)
    ) -> dict[int, tuple[int, int]]:
        """Find a link's stored relationships that meet a Cypher condition for one of ``values``.

        The condition may use ``value`` and the variables of ``(a)-[r]->(b)``. The result maps each
        relationship's id to the ids of its start and end node, and is also added to ``_ends``.
        """
        if not values:
            return {}
        start, end = map(quoted_name, link.labels)
        query = (
            f"UNWIND $values AS value MATCH (a)-[r:{quoted_name(link.type)}]->(b) "
            f"WHERE {condition or 'true'} AND a:{start} AND b:{end} AND r.{PART} IS NULL "
            f"RETURN collect(id(r)), collect(id(a)), collect(id(b)), count(r.{ROWS})"
        )
        ((ids, starts, ends, shared_count),) = self._database.run(query, {"values": list(values)})
        if shared_count and self._is_stream:
            raise RefreshNeeded(f"another source shares a relationship :{link.type}")
        ends_by_id = dict(zip(ids, zip(starts, ends, strict=True), strict=True))
        self._ends |= ends_by_id
        return ends_by_id

    def at_nodes(self, link: Link, end: int, nodes: Sequence[int]) -> dict[int, tuple[int, int]]:
        """Like ``stored``, for the relationships that have one of ``nodes`` at the given end."""
        return self.stored(link, f"id({_NODES[end]}) = value", nodes)

    def is_decided(self, relationship: int) -> bool:
        """Whether a changed row keeps or deletes a stored relationship."""
        return relationship in self.deleted or relationship in self._kept

    def _note_unlinked(self, changes: ChangedRows, batch: Batch) -> BoolArray:
        """Note the rows that lack a node, and return a mask of the others."""
        is_linked: BoolArray = np.minimum(*batch.ends) >= 0
        if not is_linked.all():
            self.unlinked.append((changes.table.mapped, batch.take(~is_linked)))
        return is_linked

    def add_references(self, tables: Sequence[ChangedRows], nodes: Sequence[IntArray]) -> None:
        """Add the foreign keys of node tables. ``nodes`` has the node of each of their changes."""
        batches = [list(checked(changes.new.relationships())) for changes in tables]
        # Look up the referred nodes of all tables together. ``_link_table`` consumes the results in
        # order.
        referred = [
            keys for batch in chain(*batches) if (keys := _referred_keys(batch)) is not None
        ]
        other_nodes = iter(self._nodes.find(referred))
        with_nodes: list[tuple[Batch, IntArray]] = []
        resolved = [ResolvedKeys(is_followed=True) for _ in tables]
        for changes, ids, of_table, keys_of_table in zip(
            tables, nodes, batches, resolved, strict=True
        ):
            with_nodes += self._link_table(changes, ids, of_table, other_nodes, keys_of_table)
        # A foreign key that finds no node is stored as a property of the referring node. Compute
        # the writes that set and remove such properties.
        writes = stored_foreign_keys(self._database, with_nodes)
        for of_table, keys_of_table in zip(batches, resolved, strict=True):
            for _ in of_table:
                self.foreign_keys += next(writes)
            self.foreign_keys += keys_of_table.removals(self._database)
        self.deleted -= self._kept

    def _link_table(
        self,
        changes: ChangedRows,
        nodes: IntArray,
        batches: Sequence[Batch],
        other_nodes: Iterator[IntArray],
        resolved: ResolvedKeys,
    ) -> Iterator[tuple[Batch, IntArray]]:
        """Give one table's nodes their relationships. Yields each batch with its rows' nodes.

        Each batch that refers to nodes takes those from ``other_nodes``.
        """
        own_nodes = nodes[changes.new_changes]
        stored = own_nodes[own_nodes < NEW].tolist()
        links = {(one.type, one.labels): one for one in changes.table.mapping.links()}
        # For each link, the relationships of each stored node.
        present = {link: self._by_own_node(link, stored) for link in links.values()}
        self.deleted.update(*(ids for by_node in present.values() for ids in by_node.values()))
        for batch in batches:
            own = own_nodes[batch.lines - 1]
            # These two values remain for a batch of null foreign keys, which refers to nothing.
            others = own
            linked = own[:0]
            if (keys := _referred_keys(batch)) is not None:
                labels = changes.table.mapping.labels[0], node_key(keys)[0]
                link = links[batch.names[0][0], labels[::-1] if batch.own_end else labels]
                others = next(other_nodes)
                self._keep_or_create(link, own[others >= 0], others[others >= 0], present[link])
                linked = np.array(sorted(present[link]), np.int64)
            batch = replace(batch, ends=[others, own] if batch.own_end else [own, others])
            self._note_unlinked(changes, batch)
            resolved.add(batch, own, linked)
            yield batch, own

    def _by_own_node(self, link: Link, nodes: list[int]) -> dict[int, list[int]]:
        """Map each of ``nodes`` to the stored relationships of its foreign key ``link``."""
        own_end = link.ends.index(None)
        found = defaultdict(list)
        for relationship, ends in self.at_nodes(link, own_end, nodes).items():
            found[ends[own_end]].append(relationship)
        return dict(found)

    def _keep_or_create(
        self, link: Link, own: IntArray, others: IntArray, present: dict[int, list[int]]
    ) -> None:
        """Keep or create a relationship between each of the nodes ``own`` and its other node."""
        ends = [others, own] if link.ends.index(None) else [own, others]
        is_new = np.ones(len(own), np.bool_)
        for row, (node, pair) in enumerate(zip(own.tolist(), _as_rows(ends), strict=True)):
            if equal := [one for one in present.get(node, ()) if self._ends[one] == pair]:
                self._kept.add(equal[0])
                self.kept_references[link.type].append(equal[0])
                is_new[row] = False
        ids = np.full(np.count_nonzero(is_new), NEW)
        rows = RefreshRows((link.type,), ids, [nodes[is_new] for nodes in ends], {})
        self.types[link.type].rows.append(rows)

    def add_tables(self, tables: Sequence[ChangedRows]) -> list[IntArray]:
        """Add the changes of tables of relationships. Returns the relationship of each change."""
        # Find the relationships of the old rows, which marks them as deleted.
        ids_by_table = [self._old_relationships(changes) for changes in tables]
        new = [
            (batch, changes, old_ids)
            for changes, old_ids in zip(tables, ids_by_table, strict=True)
            for batch in checked(changes.new.relationships())
        ]
        end_nodes = iter(self._nodes.find([keys for batch, _, _ in new for keys in batch.keys]))
        pending = []
        for batch, changes, old_ids in new:
            batch = replace(batch, ends=[next(end_nodes) for _ in batch.keys])
            is_linked = self._note_unlinked(changes, batch)
            for name, mask in changes.omitted.items():  # the row will be written later
                if mask[changes.new_changes[batch.lines[~is_linked] - 1]].any():
                    raise changes.table.lacks_value(name)
            batch = replace(batch, keys=()).take(is_linked)
            # An updated row keeps its relationship only if both end nodes stay the same.
            ids = old_ids[changes.new_changes[batch.lines - 1]]
            for row, pair in enumerate(_as_rows(batch.ends)):
                if self._ends.get(ids.item(row)) != pair:
                    ids[row] = NEW
            self._kept.update(ids[ids < NEW].tolist())
            pending.append(MatchedRows(batch, ids, changes))
        # The remaining rows take over a deleted row's relationship, or else get a provisional id.
        for (batch, ids, _), (_, changes, table_ids) in zip(pending, new, strict=True):
            self._reuse_deleted(changes, batch, ids)
            count = int(np.count_nonzero(ids >= NEW))
            ids[ids >= NEW] = NEW + 1 + self._created_count + np.arange(count)
            self._created_count += count
            table_ids[changes.new_changes[batch.lines - 1]] = ids
        for rows in compared(self._database, pending, of_nodes=False):
            self.types[rows.names[0]].rows.append(rows)
        self.deleted -= self._kept
        return ids_by_table

    def _reuse_deleted(self, changes: ChangedRows, batch: Batch, ids: IntArray) -> None:
        """Let new rows keep the relationships of deleted rows with the same ends and key."""
        (link,) = changes.table.mapping.links()
        # Only a row without a relationship, between two stored nodes, can take one over.
        may_take_over = (ids >= NEW) & (np.maximum(*batch.ends) < NEW)
        for mask in changes.omitted.values():  # such a row needs its own relationship's value
            may_take_over &= ~mask[changes.new_changes[batch.lines - 1]]
        rows = np.flatnonzero(may_take_over)
        takers = batch.take(rows)
        pairs = set(_as_rows(takers.ends))
        if not any(self._ends[one] in pairs for one in self.deleted - self._kept):
            return
        between = self.stored(link, "id(a) = value[0] AND id(b) = value[1]", [*map(list, pairs)])
        available = [one for one in between if one in self.deleted and one not in self._kept]
        key = list(batch.properties if batch.match_by is None else batch.match_by)
        found = self._match_candidates(takers, dict(enumerate(takers.ends)), key, available)
        ids[rows] = np.where(found < 0, NEW, found)
        self._kept.update(found[found >= 0].tolist())

    def _old_relationships(self, changes: ChangedRows) -> IntArray:
        """Return the stored relationship of each change's old row, or ``NOWHERE``."""
        ids = np.full(len(changes.changes), NOWHERE, np.int64)
        for batch, found in self.of_rows(changes.old, changes.table.identity):
            if batch.skipped:
                raise RefreshNeeded(f"a former row of {changes.old.table.name} cannot be imported")
            ids[changes.old_changes[batch.lines - 1]] = found
        return ids

    def of_rows(
        self, rows: MappedTable, identity: Sequence[str]
    ) -> Iterator[tuple[Batch, IntArray]]:
        """Find the relationships of rows by some columns, and add them to ``deleted``."""
        mapping = rows.mapping
        (link,) = mapping.links()
        # The ends (0, 1) whose key columns are all among the columns ``identity``.
        known = [n for n, end in enumerate(mapping.ends) if set(end.columns) <= set(identity)]
        key = [mapping.column(name).name for name in mapping.own_columns(identity)]
        for batch in _old_batches(rows, known):
            end_nodes = self._nodes.find_stored([batch.keys[end] for end in known])
            ends = dict(zip(known, end_nodes, strict=True))
            if known:
                tests = (f"id({_NODES[end]}) = value[{n}]" for n, end in enumerate(known))
                values = [[*pair] for pair in set(_as_rows([*ends.values()])) if min(pair) >= 0]
                candidates = self.stored(link, " AND ".join(tests), values)
            # Neither end is known, so search by a property of the relationship.
            else:
                values = [batch.properties[key[-1]].to_list()]
                candidates = self.stored(link, f"r.{quoted_name(key[-1])} IN value", values)
            ids = self._match_candidates(
                batch, ends, key, [one for one in candidates if one not in self.deleted]
            )
            self.deleted.update(ids[ids >= 0].tolist())
            yield batch, ids

    def _match_candidates(
        self, batch: Batch, ends: dict[int, IntArray], key: list[str], candidates: list[int]
    ) -> IntArray:
        """Give each row a different candidate with the same ``ends`` and ``key``, or NOWHERE."""
        # Group the candidates by (ids of the end nodes..., hashes of the key's values...).
        stored: dict[Hashable, list[int]] = defaultdict(list)
        ids = np.array(candidates, np.int64)
        for page_rows, page in read_pages(self._database, ids, key, of_nodes=False):
            hashes = (cell_hashes(column).tolist() for column in page)
            for one, *cells in zip(ids[page_rows].tolist(), *hashes, strict=True):
                stored[*(self._ends[one][end] for end in ends), *cells].append(one)
        properties = as_stored(batch)
        rows = _as_rows([*ends.values(), *(cell_hashes(properties[name]) for name in key)])
        return np.array([stored[row].pop() if stored[row] else NOWHERE for row in rows], np.int64)


def _referred_keys(batch: Batch) -> Keys | None:
    """Return the keys that a batch of foreign keys refers to, or None if they are null."""
    assert batch.own_end is not None
    return None if batch.matching is Matching.REMOVE else batch.keys[1 - batch.own_end]


def _old_batches(old: MappedTable, known: list[int]) -> Iterator[Batch]:
    """Convert old rows, which have only the ``known`` ends. A known end stands in for the other."""
    columns = {name: old.mapping.column(name) for name in old.table.header}
    mapping = replace(old.mapping, key=(), columns=columns)
    if not known:
        mapping = replace(mapping, labels=(mapping.type,), type="", start=None, end=None)
        return MappedTable(old.table, mapping).nodes()
    start = mapping.ends[known[0]]
    end = mapping.ends[known[-1]]
    return MappedTable(old.table, replace(mapping, start=start, end=end)).relationships()


def _as_rows(columns: Sequence[IntArray]) -> list[tuple[int, ...]]:
    """Turn columns into rows, such as start ids and end ids into (start, end) tuples."""
    return list(zip(*(column.tolist() for column in columns), strict=True))
