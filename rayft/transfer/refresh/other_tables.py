"""Keeps a refresh from deleting what another table has loaded.

A refresh removes the entities of its labels and types that have no row in its input. But two tables
may fill one label: ``staff.csv`` may give ``(:Person {id})``, and ``authors.csv`` may give
``(:Person {orcid})``. An entity names its source (``--part``), but not its table. So
``comparison.py`` has ``OtherTables`` check the planned removals against the records of all tables
(``source_records.py``). For a refresh of ``staff.csv``:

* A node with only an ``orcid`` cannot be from the input, and is *spared*: it stays.
* A node with both keys may be from either table, and is a *doubt*. The user must say with
  ``--unclaimed`` whether to *take* it as the input's and delete it, or to *leave* it.

A graph with one table for each label and type has no doubts. A table is *adopted* if 0.13.0 has
loaded it, so that only its key is known. A *link* is a relationship type with its two ends' keys.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.distinct import distinct, without
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.values.vector import IntArray
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.recorded_table import Key, RecordedLink, RecordedTable
from rayft.transfer.refresh.difference import Difference, RefreshChanges
from rayft.transfer.refresh.shared_changes import Departure
from rayft.transfer.refresh.stored import StoredEntities, ids_where, joined_ids, owners, rows_of
from rayft.transfer.source_records import record_of, recorded_tables, sees_only_own_records

# In these clauses for ``rows_of``, ``x`` is a node and ``i`` is its id.
_ATTACHED: Final = "MATCH (x)-[r]-() RETURN collect(i), collect(id(r))"
_ATTACHED_WITH_TYPES: Final = """
MATCH (x)-[r]-() RETURN i, id(r), type(r), CASE startNode(r) WHEN x THEN 0 ELSE 1 END
"""
_LABELS: Final = "UNWIND labels(x) AS label RETURN DISTINCT label"


@dataclass
class OtherTables:
    """Takes entities out of the removals of a difference, or adds to its ``doubts``."""

    _database: JobHandle
    _difference: Difference
    _tables: Sequence[MappedTable]
    _answer: str  # "take", "leave", or empty if the user has not said whose the doubtful facts are

    @cached_property
    def _records(self) -> list[RecordedTable]:
        return recorded_tables(self._database)

    @cached_property
    def _inputs(self) -> list[RecordedTable]:
        return [record_of(table, self._database.source) for table in self._tables]

    @cached_property
    def _others(self) -> list[RecordedTable]:
        """The recorded tables that are not in the input."""
        inputs = self._inputs
        return [old for old in self._records if not any(new.replaces(old) for new in inputs)]

    @cached_property
    def _has_unrecorded_links(self) -> bool:
        """Whether relationships may have been loaded without a record that this user sees."""
        if not self._records or any(table.is_adopted for table in self._records):
            return True
        return sees_only_own_records(self._database)

    def _links(self, tables: Sequence[RecordedTable], source: str) -> set[RecordedLink]:
        return {link for table in tables if table.source == source for link in table.links}

    # ----------------------------------------------------------------- nodes

    def spare_nodes(self, label: str) -> None:
        """Check a label's removed nodes. Call this after the relationships were compared."""
        changes = self._difference.labels[label]
        if len(changes.removed):
            self._spare_nodes_with_other_keys(changes, label)
            self._doubt_tables_with_same_key(changes, label, changes.removed, of_nodes=True)
            self._spare_nodes_with_other_relationships(changes, label)

    def _spare_nodes_with_other_keys(self, changes: RefreshChanges, label: str) -> None:
        own_tables = (table for table in self._inputs if label in table.labels)
        own_keys = [f"({_has_key((label, table.key_properties))})" for table in own_tables]
        for key, nodes in self._with_keys(changes.removed, self._other_keys(label)):
            with_both = ids_where(self._database, nodes, " OR ".join(own_keys or ["true"]))
            changes.spare(without(nodes, with_both))  # no row of the input can have given these
            text = f"nodes :{label} would be deleted that have {_shown(key)}"
            self._doubt(changes, with_both, text)

    def _spare_nodes_with_other_relationships(self, changes: RefreshChanges, label: str) -> None:
        """Spare the nodes that other sources link to, and detach those that are still removed."""
        nodes, relationships = self._attached(changes.removed)
        owner = owners(self._database, relationships, of_nodes=False)
        needed_by_others = distinct(nodes[~owner.own & ~owner.unnamed])
        changes.spare(needed_by_others)
        in_doubt = without(distinct(nodes[owner.unnamed & ~owner.own]), needed_by_others)
        text = f"nodes :{label} would be deleted with relationships of no named source"
        self._doubt(changes, in_doubt, text)
        self._detach(relationships[np.isin(nodes, changes.removed)])

    def _other_keys(self, label: str) -> set[Key]:
        """The keys by which a node of ``label`` would also stand for a row of another table."""
        inputs = [table for table in self._inputs if label in table.labels or not table.labels]
        keys = set()
        for other in self._others:
            if other.node_key is None:
                continue
            # The input may give that key itself, or the other table may list some of its rows.
            is_input = any(
                {*other.key_properties} <= {*table.properties}
                and (label in other.labels or other.labels[0] in table.labels or not table.labels)
                for table in inputs
            )
            if not is_input:
                keys.add(other.node_key)
        return keys

    def detach_departed(self, departures: Mapping[int, Departure], kept: IntArray) -> None:
        """Delete the relationships of rows that leave a shared node, and take their label along.

        No later refresh would find those, as they no longer lead between the labels of their table.
        ``kept`` are the relationships that have a row in the input.
        """
        nodes = np.fromiter(departures, np.int64)
        attached = [*rows_of(self._database, nodes, _ATTACHED_WITH_TYPES)]
        ids = np.array([relationship for _, relationship, _, _ in attached], np.int64)
        owned = owners(self._database, ids, of_nodes=False)
        is_undecided = ~np.isin(ids, joined_ids([kept, self._difference.removed_relationships]))
        certain = []
        doubtful = []
        for place in np.flatnonzero(is_undecided & (owned.own | owned.unnamed)).tolist():
            node, relationship, kind, end = attached[place]
            departure = departures[node]
            source = self._database.source if owned.own[place] else ""
            if source and departure.is_last_of_source:
                certain.append(relationship)
                continue
            links = self._links(self._records, source)
            labels = {link.ends[end][0] for link in links if link.type == kind}
            is_of_lost_label = not labels.isdisjoint(departure.lost_labels)
            is_of_kept_label = not labels.isdisjoint(departure.kept_labels)
            if owned.own[place] and self._has_unrecorded_links and not is_of_kept_label:
                doubtful.append(relationship)
            elif is_of_lost_label:
                (doubtful if is_of_kept_label else certain).append(relationship)
        if self._answer == "take":
            certain += doubtful
        self._detach(np.array(certain, np.int64))
        if doubtful and not self._answer:
            count = len(set(doubtful))
            self._difference.doubts.append(f"{count:,} relationships at nodes that lose a row")

    def _attached(self, nodes: IntArray) -> list[IntArray]:
        """Return two parallel arrays: a node, and a relationship at that node."""
        pages = [[[], []], *rows_of(self._database, nodes, _ATTACHED)]
        return [np.concatenate(side).astype(np.int64) for side in zip(*pages, strict=True)]

    def _detach(self, ids: IntArray) -> None:
        """Have the refresh delete these relationships, although they are not of its tables."""
        ids = distinct(joined_ids([self._difference.detached, ids]))
        self._difference.detached = without(ids, self._difference.removed_relationships)

    # ----------------------------------------------------------------- relationships

    def spare_relationships(
        self, name: str, stored: StoredEntities, pairs: Collection[tuple[Key, Key]]
    ) -> None:
        """Check what a type would lose. ``pairs`` has the input's keys of the two ends."""
        changes = self._difference.types[name]
        if self._answer == "take" or not len(self._losses(changes, name)):
            return
        for end in (0, 1):
            keys = self._other_ends(name, end) - {pair[end] for pair in pairs}
            rows = np.flatnonzero(np.isin(stored.ids, self._losses(changes, name)))
            ends = stored.ends[end][rows]
            for key, nodes in self._with_keys(distinct(ends), keys):
                text = f"relationships :{name} would be lost whose nodes have {_shown(key)}"
                self._doubt(changes, stored.ids[rows[np.isin(ends, nodes)]], text)
        self._doubt_tables_with_same_key(changes, name, self._losses(changes, name), of_nodes=False)

    def _other_ends(self, name: str, end: int) -> set[Key]:
        """The keys by which other tables of the source may find one end of a type."""
        links = self._links(self._others, self._database.source)
        keys = {link.ends[end] for link in links if link.type == name}
        adopted = (table.node_key for table in self._others if table.is_adopted)
        return {key for key in (*keys, *adopted) if key and key[0]}

    def remove_strays(
        self, name: str, stored: StoredEntities, strays: IntArray, shared: IntArray
    ) -> None:
        """Remove a named source's relationships that lead between other labels than the input's.

        Their row has left a merged node, unless they are another table's. ``shared`` are further
        such relationships, which other sources list, too.
        """
        if not (len(strays) or len(shared)):
            return
        links = self._links(self._others, self._database.source)
        for link in (link for link in links if link.type == name):
            rows = np.flatnonzero(np.isin(stored.ids, strays))
            for (label, _), ends in zip(link.ends, stored.ends, strict=True):
                if label:
                    nodes = ids_where(self._database, distinct(ends[rows]), _has_key((label, ())))
                    rows = rows[np.isin(ends[rows], nodes)]
            strays = without(strays, stored.ids[rows])
        changes = self._difference.types[name]
        changes.stored_count += len(strays)
        changes.removed = joined_ids([changes.removed, strays])
        is_recorded = any(new.replaces(old) for new in self._inputs for old in self._records)
        if self._has_unrecorded_links or not is_recorded:
            text = f"relationships :{name} of this source lead between other labels"
            self._doubt(changes, joined_ids([strays, shared]), text)

    def _losses(self, changes: RefreshChanges, name: str) -> IntArray:
        """The relationships that are removed, or are overwritten only because they are similar."""
        is_keyed = any(t.mapping.key and t.mapping.type == name for t in self._tables)
        changed = (rows.ids[rows.changed] for rows in changes.rows if not is_keyed)
        return distinct(joined_ids([changes.removed, *changed]))

    # ----------------------------------------------------------------- both

    def _doubt_tables_with_same_key(
        self, changes: RefreshChanges, name: str, ids: IntArray, *, of_nodes: bool
    ) -> None:
        """Doubt the entities that another table with the same key may have given.

        If each table has a column that the other lacks, the entities' properties tell them apart.
        """
        inputs = [t for t in self._inputs if name in (t.labels if of_nodes else (t.type,))]
        given = {column for table in inputs for column in table.properties}
        for other in self._others:
            alike = [table for table in inputs if table.has_same_entities(other)]
            if not alike or other.source != self._database.source:
                continue
            theirs = sorted({*other.properties} - given)
            ours = sorted(given - {*other.properties})
            if not (theirs and ours):
                # The two are one table, unless only their files' names have given them one label.
                if other.is_of_file and any(t.is_of_file and t.has_guessed_name for t in alike):
                    self._doubt(
                        changes, ids, f"of :{name} would be lost that may be {other.name}'s"
                    )
            else:
                clauses = f"AND ({_has_any(theirs)}) AND NOT ({_has_any(ours)}) RETURN i"
                rows = rows_of(self._database, ids, clauses, of_nodes=of_nodes)
                text = f"of :{name} would be lost that have another table's column {theirs[0]}"
                self._doubt(changes, np.array([entity for (entity,) in rows], np.int64), text)
        self._doubt_adopted_tables(changes, name, ids, inputs, of_nodes=of_nodes)

    def _doubt_adopted_tables(
        self,
        changes: RefreshChanges,
        name: str,
        ids: IntArray,
        inputs: Sequence[RecordedTable],
        *,
        of_nodes: bool,
    ) -> None:
        """Doubt the entities of a graph of 0.13.0 that have other columns, and none of the input's.

        That release has not recorded its tables, so these entities may be another table's.
        """
        adopted = [old for old in self._records if old.is_adopted]
        if of_nodes:
            adopted = [old for old in adopted if any(map(old.has_same_entities, inputs))]
        keys = {column for table in inputs for column in table.key_properties}
        ours = sorted({column for table in inputs for column in table.properties} - keys)
        if not (adopted and ours):
            return
        clauses = f"AND NOT ({_has_any(ours)}) RETURN i, keys(x)"
        rows = rows_of(self._database, ids, clauses, of_nodes=of_nodes)
        # These properties say nothing about the table that an entity is from.
        neutral = {PART, ROWS, *keys}
        found = [entity for entity, names in rows if {*names} >= keys and {*names} - neutral]
        text = f"of :{name} would be lost that have other properties, and no column of the input"
        self._doubt(changes, np.array(found, np.int64), text)

    def _with_keys(self, nodes: IntArray, keys: Collection[Key]) -> Iterator[tuple[Key, IntArray]]:
        """Yield keys, each with those of the nodes that have its label and its properties."""
        if keys and self._answer != "take":
            labels = {label for (label,) in rows_of(self._database, nodes, _LABELS)}
            for key in sorted(key for key in keys if key[0] in labels):
                yield key, ids_where(self._database, nodes, _has_key(key))

    def _doubt(self, changes: RefreshChanges, ids: IntArray, text: str) -> None:
        """Apply the user's answer to some entities that would be lost, or ask for it."""
        if self._answer == "leave":
            changes.spare(ids)
        elif not self._answer and len(ids):
            self._difference.doubts.append(f"{len(ids):,} {text}")


def _has_key(key: Key) -> str:
    """The condition that the node ``x`` has the label and the properties of a key."""
    label, properties = key
    tests = [f"x.{quoted_name(name)} IS NOT NULL" for name in properties]
    return " AND ".join([f"x:{quoted_name(label)}", *tests])


def _has_any(properties: Sequence[str]) -> str:
    return " OR ".join(f"x.{quoted_name(name)} IS NOT NULL" for name in properties)


def _shown(key: Key) -> str:
    return f"another table's key, {', '.join(key[1])} of :{key[0]}"
