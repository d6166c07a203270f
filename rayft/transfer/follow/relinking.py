"""Updates the relationships of unchanged rows when the node that they refer to comes or goes.

This happens if the source does not enforce a foreign key, or if a key passes from one row to
another. The relationship then moves to the node that has the key now. If there is none, it becomes
a dead letter until a node gets that key. Meanwhile the referring node stores its foreign key as a
property, as after a fresh import.

``Applier`` runs this last for each batch. It only reads the graph, and adds to the batch's
``RelationshipChanges``.

For example, order 7 refers to customer 42. If that customer's row is deleted, the relationship is
an *orphan*. If a row with the key 42 is inserted later, the missing node has *arrived*. Both cases
yield a ``_Loose`` relationship, whose ends ``_look_up`` then searches again.

Ends are numbered 0 (start) and 1 (end). ``None in link.ends`` means that the link is a foreign key:
None marks the end that is the referring row's own node.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.entity_batches import Keys, NodeIdentity, key_text
from rayft.transfer.follow.dead_letters import (
    DeadLetters,
    Place,
    Unlinked,
    reference_place,
)
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.followed_table import ChangedRows
from rayft.transfer.follow.node_changes import NodeChanges
from rayft.transfer.follow.relationship_changes import RelationshipChanges
from rayft.transfer.follow.row_names import RowNames
from rayft.transfer.mapping.model import Link
from rayft.transfer.refresh.difference import NEW, RefreshRows
from rayft.transfer.refresh.stored import read_rows

_FORMER_KEY: Final = "rows of {} still refer to a former key"


class _Loose(NamedTuple):
    """A relationship whose ends must be looked up again."""

    place: Place
    entry: Unlinked
    values: Sequence[Any] | None = None  # the key that it has just lost; None for a dead letter


@dataclass
class Relinking:
    """Finds, for one batch, the relationships that have lost or gained an end node."""

    _database: JobHandle
    _nodes: NodeChanges
    _relationships: RelationshipChanges
    _dead_letters: DeadLetters
    _links: Mapping[Link, RowNames]  # the table that fills each link

    def run(self, tables: Sequence[ChangedRows], nodes: Sequence[IntArray], rows_max: int) -> None:
        """Add to the relationships' changes. ``nodes`` has the node of each change of ``tables``.

        Raises ``RefreshNeeded``.
        """
        dead_letters = self._dead_letters

        # Forget the missing references of deleted and changed rows. Those that are still missing
        # are added again in the last step.
        for link, names in self._links.items():
            if None in link.ends and dead_letters.has_any(names):
                pairs = zip(tables, nodes, strict=True)
                changed = [ids[r.new_changes] for r, ids in pairs if r.table.mapped is names.mapped]
                for node in (*self._nodes.deleted, *(n for ids in changed for n in ids.tolist())):
                    dead_letters.take(reference_place(names, link, node))
        # Look up the ends of the unchanged rows' relationships again, link by link.
        loose = [*self._arrived(), *self._orphans(rows_max)]
        if len(loose) > rows_max:
            raise RefreshNeeded(f"more than {rows_max:,} rows refer to a key that has arrived")
        by_link: dict[Link, list[_Loose]] = defaultdict(list)
        for one in loose:
            by_link[one.entry.link].append(one)
        for link, of_link in by_link.items():
            self._look_up(link, of_link)
        # Make dead letters of the changed rows' relationships that lack a node.
        tables_by_mapping = {names.mapped: names for names in self._links.values()}
        for mapped, batch in self._relationships.unlinked:
            dead_letters.add_unlinked(tables_by_mapping[mapped], batch)

    def _arrived(self) -> Iterator[_Loose]:
        """Take and yield the dead letters whose missing node this batch supplies."""
        dead_letters = self._dead_letters
        for key in dead_letters.awaited():
            for place in dead_letters.waiting_for(key, self._nodes.new_keys(key)):
                for one in dead_letters.take(place):
                    if isinstance(one, Unlinked):
                        yield _Loose(place, one)
                    else:
                        dead_letters.add(place, one)

    def _orphans(self, rows_max: int) -> Iterator[_Loose]:
        """Delete and yield the relationships whose rows refer to a key that is gone."""
        nodes = self._nodes
        relationships = self._relationships
        deleted = nodes.deleted_by_label() if self._links else {}
        for link, names in self._links.items():
            orphans = {}
            for end, reference in enumerate(link.ends):
                if reference is None:
                    continue
                rekeyed = nodes.rekeyed((reference.label, reference.key))
                lost_nodes = [*deleted.get(reference.label, ()), *rekeyed]
                if lost_nodes and reference.label in self._dead_letters.ambiguous_labels:
                    raise RefreshNeeded(f"a key of :{reference.label} may be unique again")
                for item, ends in relationships.at_nodes(link, end, lost_nodes).items():
                    # A foreign key's relationship is no orphan if its own row is deleted, too.
                    goes_with_row = not link.ends[1 - end] and ends[1 - end] in nodes.deleted
                    if not (goes_with_row or relationships.is_decided(item)):
                        orphans[item] = ends
            if len(orphans) > rows_max or (
                orphans and any(item and item.create for item in link.ends)
            ):
                raise RefreshNeeded(_FORMER_KEY.format(names.mapped.table.name))
            if orphans:
                relationships.deleted.update(orphans)
                yield from self._read_orphans(link, names, orphans)

    def _read_orphans(
        self, link: Link, names: RowNames, orphans: dict[int, tuple[int, int]]
    ) -> Iterator[_Loose]:
        """Read the keys and properties that are needed to create ``orphans`` again.

        ``orphans`` maps their ids to the ids of their end nodes. The graph still has the old keys.
        """
        mapping = names.mapped.mapping
        key_values_by_end = []
        for end, reference in enumerate(link.ends):
            key = reference.key if reference else mapping.key_properties
            key_values_by_end.append(
                self._read([ends[end] for ends in orphans.values()], key, of_nodes=True)
            )
        keys = [
            (key_text(start), key_text(end)) for start, end in zip(*key_values_by_end, strict=True)
        ]
        if None in link.ends:
            own_end = link.ends.index(None)
            for ends, key, lost in zip(
                orphans.values(), keys, key_values_by_end[1 - own_end], strict=True
            ):
                place = reference_place(names, link, ends[own_end])
                yield _Loose(place, Unlinked(link, key, 1 - own_end), lost)
            return
        # The table's rows are relationships, so their properties must be carried over.
        stored = [mapping.column(n).name for n in mapping.own_columns(names.mapped.table.header)]
        for key, row in zip(keys, self._read([*orphans], stored, of_nodes=False), strict=True):
            if names.is_whole_row and any(isinstance(value, list | dict) for value in row):
                raise RefreshNeeded(_FORMER_KEY.format(names.mapped.table.name))
            properties = dict(zip(stored, row, strict=True))
            place = Place(names, names.of_relationship(key, properties))
            yield _Loose(place, Unlinked(link, key, 0, properties))

    def _read(self, ids: list[int], keys: Sequence[str], *, of_nodes: bool) -> list[Sequence[Any]]:
        """Return the values of the properties ``keys`` for each of the entities ``ids``."""
        rows = read_rows(self._database, np.array(ids, np.int64), keys, of_nodes=of_nodes)
        return [row[1:] for row in rows]

    def _look_up(self, link: Link, loose: Sequence[_Loose]) -> None:
        """Create the relationships whose ends exist, and make dead letters of the others."""
        mapping = self._links[link].mapped.mapping
        ends = []
        for end, reference in enumerate(link.ends):
            if reference is None:
                ends.append(np.array([one.place.row for one in loose], np.int64))
                continue
            types = tuple(mapping.column(name).type for name in reference.columns)
            identity = NodeIdentity(reference.label, reference.key, types)
            keys = Keys(reference.label, [one.entry.keys[end] for one in loose], identity)
            ends += self._nodes.find([keys])
        # A negative id means that the node was not found.
        is_linked = np.minimum(*ends) >= 0
        for row in np.flatnonzero(~is_linked).tolist():
            self._dead_letters.add(
                loose[row].place, replace(loose[row].entry, end=int(ends[0][row] >= 0))
            )
        linked = [loose[row].entry.properties or {} for row in np.flatnonzero(is_linked).tolist()]
        names = dict.fromkeys(name for row in linked for name in row)
        properties = {name: Vector.from_values([row.get(name) for row in linked]) for name in names}
        rows = RefreshRows(
            (link.type,), np.full(len(linked), NEW), [n[is_linked] for n in ends], properties
        )
        self._relationships.types[link.type].rows.append(rows)
        if None in link.ends:
            # The stored foreign key changes for a dead letter (``values`` is None) that is linked
            # now, and for an orphan that is not.
            pairs = zip(loose, is_linked.tolist(), strict=True)
            self._store_keys(
                link, [one for one, has_nodes in pairs if has_nodes == (one.values is None)]
            )

    def _store_keys(self, link: Link, changed: Sequence[_Loose]) -> None:
        """Store the foreign keys that have lost their node, and remove those that have found it."""
        if not changed:
            return
        mapped = self._links[link].mapped
        reference = next(filter(None, link.ends))
        columns_of_other_keys = {
            n for one in mapped.mapping.references if one != reference for n in one.columns
        }
        ids = np.array([one.place.row for one in changed], np.int64)
        for key, name in mapped.stored_fallbacks(reference).items():
            position = reference.columns.index(name)
            cells = [one.values[position] if one.values else None for one in changed]
            values, errors = mapped.mapping.column(name).vector(cells)
            if errors or name in columns_of_other_keys:
                raise RefreshNeeded(f"rows of {mapped.table.name} have lost or found a key")
            rows = RefreshRows((), ids, (), {key: values}, {key: ids >= 0})
            self._relationships.foreign_keys.append(rows)
