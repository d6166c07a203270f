"""Spares the entities that a refresh would delete, but that are or may be another source's.

A node stays while relationships of other parts lead to it. Without parts, the user must say whose
the facts are at a node that also stands for a row of another table, and those with other columns.
A table is known by the constraint that its load has made, or by a node that is that table's alone.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.library.provenance import Provenance
from rayft.graph.storage.base.distinct import distinct, without
from rayft.graph.storage.base.names import MERGED, PART, ROWS
from rayft.graph.values.vector import IntArray
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.refresh.difference import Difference, RefreshChanges
from rayft.transfer.refresh.shared_entities import SharedEntities, kept_key
from rayft.transfer.refresh.stored import StoredEntities, ids_where, joined_ids, owners, rows_of
from rayft.transfer.table_import import Key, unique_keys

_ATTACHED: Final = "MATCH (x)-[r]-() RETURN collect(i), collect(id(r))"
_LABELS: Final = "UNWIND labels(x) AS label RETURN DISTINCT label"
_SHAPES: Final = "RETURN keys(x), collect(i)"
_SAMPLE_ROWS: Final = 1_000  # how many entities with rows show which properties the input's have


@dataclass
class Sparing:
    """Takes entities out of the removals of a difference, or adds to its ``doubts``."""

    _database: JobHandle
    _difference: Difference
    _tables: Sequence[MappedTable]
    _answer: str
    _guesses: bool  # whether traces count that a single source might also leave

    @cached_property
    def _keys(self) -> dict[Key, bool]:
        return unique_keys(self._database)

    def spare_nodes(self, label: str) -> None:
        """Look at a label's removed nodes. Call this after the relationships were compared."""
        changes = self._difference.labels[label]
        what = f"nodes :{label} would be deleted"
        keys = (t.mapping.key_properties for t in self._tables if label in t.mapping.labels)
        for other, nodes in self._with_other_keys(changes.removed, (label, next(keys, ()))):
            if not self._is_input(other):
                self.doubt(changes, nodes, f"{what} that {_shown(other)}")
        nodes, attached = self._attached(changes.removed)
        found = owners(self._database, attached, of_nodes=False)
        changes.spare(needed := distinct(nodes[~found.own & ~found.unnamed]))
        nodes_in_doubt = without(distinct(nodes[found.unnamed & ~found.own]), needed)
        self.doubt(changes, nodes_in_doubt, f"{what} with relationships that no part has loaded")
        self._detach(attached[np.isin(nodes, changes.removed)])

    def detach_left(self, left: Mapping[int, bool], listed: IntArray) -> None:
        """Delete the part's relationships at ``SharedChanges.left``, except the ``listed`` ones."""
        nodes, attached = self._attached(np.fromiter(left, np.int64))
        is_own = owners(self._database, attached, of_nodes=False).own
        is_own &= ~np.isin(attached, joined_ids([listed, self._difference.removed_relationships]))
        is_known = np.isin(nodes, [node for node in left if left[node] or self._answer == "take"])
        self._detach(attached[is_own & is_known])
        if not self._answer and (count := len(distinct(attached[is_own & ~is_known]))):
            self._difference.doubts.append(f"{count:,} relationships at nodes that lose a row")

    def _attached(self, nodes: IntArray) -> list[IntArray]:
        pages = [[[], []], *rows_of(self._database, nodes, _ATTACHED)]
        return [np.concatenate(side).astype(np.int64) for side in zip(*pages, strict=True)]

    def _detach(self, ids: IntArray) -> None:
        ids = distinct(joined_ids([self._difference.detached, ids]))
        self._difference.detached = without(ids, self._difference.removed_relationships)

    def spare_relationships(
        self, name: str, stored: StoredEntities, pairs: Collection[tuple[Key, Key]]
    ) -> None:
        """Look at what a type would lose. ``pairs`` has the input's keys of the two ends."""
        changes = self._difference.types[name]
        link = f"-[r:{quoted_name(name)} WHERE coalesce(r.{PART}, '') = $part]-"
        for end, own, far in {(e, pair[e], pair[1 - e][0]) for pair in pairs for e in (0, 1)}:
            rows = np.flatnonzero(np.isin(stored.ids, self._losses(changes, name)))
            ends = stored.ends[end][rows]
            pattern = f"(x){'<' * end}{link}{'>' * (1 - end)}({far and ':' + quoted_name(far)})"
            for other, nodes in self._with_other_keys(distinct(ends), own, pattern):
                if all(pair[end] != other for pair in pairs):
                    text = f"relationships :{name} would be lost whose nodes {_shown(other)}"
                    self.doubt(changes, stored.ids[rows[np.isin(ends, nodes)]], text)

    def spare_other_shapes(self, name: str, stored: StoredEntities, columns: set[str]) -> None:
        """Doubt what has a property of its own, and lacks a column that the input always fills."""
        of_nodes = not stored.ends
        changes = (self._difference.labels if of_nodes else self._difference.types)[name]
        losses = changes.removed if of_nodes else self._losses(changes, name)
        kept = stored.ids[stored.claimed]
        if self._answer == "take" or not (self._guesses and len(losses) and len(kept)):
            return
        sample = without(kept[:: 1 + len(kept) // _SAMPLE_ROWS], losses)
        found = rows_of(self._database, sample, _SHAPES, of_nodes=of_nodes)
        shapes = [{*keys} for keys, _ in found]
        usual = set().union(*shapes).intersection(*shapes)
        for keys, ids in rows_of(self._database, losses, _SHAPES, of_nodes=of_nodes):
            if (own := {*keys} - usual - columns - {ROWS}) and (usual & columns).difference(keys):
                text = f"of :{name} would be lost that have another table's column {min(own)}"
                self.doubt(changes, np.array(ids), text)

    def _losses(self, changes: RefreshChanges, name: str) -> IntArray:
        """The relationships that are removed, or are overwritten only because they are similar."""
        is_keyed = any(t.mapping.key and t.mapping.type == name for t in self._tables)
        changed = (rows.ids[rows.changed] for rows in changes.rows if not is_keyed)
        return distinct(joined_ids([changes.removed, *changed]))

    def _is_input(self, key: Key) -> bool:
        return any(
            key[0] in t.mapping.labels or bool(t.mapping.label_columns)
            for t in self._tables
            if {t.mapping.column(name).name for name in t.table.header} >= {*key[1]}
        )

    def _with_other_keys(
        self, nodes: IntArray, own: Key, pattern: str = "(x)"
    ) -> Iterator[tuple[Key, IntArray]]:
        """Yield each other table's key, with those of the nodes that stand for its rows, too.

        That is so for all with the key if ``pattern`` occurs at a node that only it can name.
        """
        if self._answer == "take" or not (own[0] and len(nodes)):
            return
        database = self._database
        labels = {label for (label,) in rows_of(database, nodes, _LABELS)} - {MERGED}
        keys = [key for key in self._keys if key[0] in labels and key != own]
        keyless = labels - {own[0], *(key[0] for key in keys)} if self._guesses else ()
        for other in [*keys, *((label, ()) for label in keyless)]:
            found = ids_where(database, nodes, _has(other))
            # A label without a key may be a mark that nodes of many labels get.
            is_alone = "" if other[1] else "AND all(label IN labels(x) WHERE label IN $labels)"
            query = f"MATCH {pattern} WHERE {_has(other)} AND NOT ({_has(own)}) {is_alone}"
            parameters = {"part": database.part, "labels": [*labels]}
            if len(found) and database.run(f"{query} RETURN 1 LIMIT 1", parameters):
                yield other, found
            elif not self._is_input(other):
                yield other, self._merged(nodes, found, own, other)

    def _merged(self, nodes: IntArray, found: IntArray, own: Key, other: Key) -> IntArray:
        """The nodes that list a row of ``other``, and all ``found`` if that key is a table's.

        Unless a load has brought the input's own key, any with another label and name may be.
        """
        is_plain, _, is_shared = owners(self._database, nodes, of_nodes=True)
        shared = SharedEntities(self._database, of_nodes=True)
        shared.read(nodes[is_shared])
        listing = [
            node
            for node, rows in shared.listings.items()
            for one in rows
            if one.part == self._database.part and _is_of(one, other) and not _is_of(one, own)
        ]
        differs = other[0] != own[0] and other[1] not in ((), own[1])
        is_table = self._guesses and (self._keys.get(other) if self._keys.get(own) else differs)
        return nodes[np.isin(nodes, listing) | (is_plain & np.isin(nodes, found) & bool(is_table))]

    def doubt(self, changes: RefreshChanges, ids: IntArray, text: str) -> None:
        """Apply the user's answer to some entities that would be lost, or ask for it."""
        if self._answer == "leave":
            changes.spare(ids)
        elif not self._answer and len(ids):
            self._difference.doubts.append(f"{len(ids):,} {text}")


def _is_of(listing: Provenance, key: Key) -> bool:
    return key[0] in listing.labels and (not listing.keys or kept_key(listing, key[1]) is not None)


def _has(key: Key) -> str:
    tests = (f"x.{quoted_name(name)} IS NOT NULL" for name in key[1])
    return " AND ".join([f"x:{quoted_name(key[0])}", *tests])


def _shown(key: Key) -> str:
    what = f"key, {', '.join(key[1])} of" if key[1] else "label,"
    return f"have another table's {what} :{key[0]}"
