"""Compares tables with the graph, and finds their ``Difference``. Nothing here writes.

A node table is compared with all nodes that have its first label. Relationships are compared with
those of the same type between the same labels, so refreshing the ``HAS_CUSTOMER`` of orders leaves
that of invoices alone. Nodes that references create are only added or updated: other nodes of their
label are not removed. Nor is anything removed of another table or source (``other_tables.py``).
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import chain

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.distinct import among, common, distinct, without
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.checked_writes import key_rule
from rayft.transfer.entities import Origin, Skipped
from rayft.transfer.entity_batches import Batch, Keys, Matching, NodeIdentity
from rayft.transfer.existing import SEVERAL, Existing
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.importer import not_found, unwritable
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.recorded_table import Key
from rayft.transfer.refresh.constraint_check import check_constraints
from rayft.transfer.refresh.difference import (
    NEW,
    Difference,
    Following,
    RefreshOptions,
    RefreshRows,
)
from rayft.transfer.refresh.hashes import cell_hashes
from rayft.transfer.refresh.matching import Matcher
from rayft.transfer.refresh.other_tables import OtherTables
from rayft.transfer.refresh.resolved_keys import ResolvedKeys
from rayft.transfer.refresh.shared_entities import kept_keys
from rayft.transfer.refresh.stored import StoredEntities, check_readable, joined_ids, read_each
from rayft.transfer.source_records import forgotten_source_questions
from rayft.transfer.table_import import check_kept_keys, sources_of

_OF_NAMED_SOURCES = "named sources have loaded (if this input is one of those, name it)"


class TableComparison:
    """One comparison of tables with the graph."""

    def __init__(
        self,
        database: JobHandle,
        tables: Sequence[MappedTable],
        progress: Callable[[int], None],
        options: RefreshOptions,
        following: Following | None = None,
    ) -> None:
        self._database = database
        self._tables = tables
        self._progress = progress
        self._skips_missing = options.skip_missing_nodes
        self._following = following
        self._answer = options.unclaimed
        self._existing = Existing(database)
        self._implied = {(t.mapping.labels[0], label) for t in tables for label in t.added_labels}
        matcher = partial(Matcher, database, options, keeps_origins=bool(following))
        self._nodes = matcher(of_nodes=True, implied=self._implied)
        self._relationships = matcher(of_nodes=False)
        self._difference = Difference(
            self._nodes.changes, self._relationships.changes, keeps_nodes=options.keep_nodes
        )
        self._other_tables = OtherTables(database, self._difference, tables, self._answer)
        self._linked = cache(self._linked_nodes)
        self._new_keys: dict[NodeIdentity, tuple[dict[str, int], IntArray]] = {}

    def run(self, *, tracks_ids: bool) -> Difference:
        """Compare the tables with the graph in one pass. ``KeyedRows`` explains ``tracks_ids``."""
        check_kept_keys(self._database, self._tables, is_whole=self._answer != "leave")
        rows = KeyedRows(sources_of(self._tables), tracks_ids=tracks_ids)
        ids = self._compare_nodes(rows.nodes())
        rows.table.add_graph_ids(ids)
        self._compare_relationships(rows)
        if not self._difference.keeps_nodes:
            for label in self._nodes.changes:
                self._other_tables.spare_nodes(label)
            departures = self._nodes.shared.departures
            self._other_tables.detach_departed(departures, self._relationships.settle())
        whose = "no named source has loaded" if self._database.source else _OF_NAMED_SOURCES
        for matcher in (self._nodes, self._relationships):
            if not matcher.is_answered:
                for name, count in (+matcher.doubtful).items():
                    self._difference.doubts.append(f"{count:,} rows for :{name} find what {whose}")
                    self._difference.finds_named_sources = not self._database.source
            self._difference.listed[matcher is self._nodes] = matcher.shared.assumed
            self._difference.confirmations += matcher.confirmations()
        if self._difference.finds_named_sources:
            for question in forgotten_source_questions(self._database, self._tables):
                self._difference.source_choices += question.choices
        if self._following is None:
            self._difference.seen_nodes = self._nodes.seen()
            self._difference.seen_relationships = self._relationships.seen()
        if not self._difference.bad_rows.skipped_count:
            check_constraints(self._database, self._difference, [t.mapping for t in self._tables])
        return self._difference

    def origins(self, entities: Sequence[int], *, of_nodes: bool) -> dict[int, Origin]:
        """For a subscriber, find the rows that stand for some entities of the difference."""
        return (self._nodes if of_nodes else self._relationships).origins(entities)

    def _match(self, matcher: Matcher, batch: Batch) -> None:
        if self._following is None:
            matcher.add(batch)
            return
        # A subscriber also converts a stored key to the type that its column has now.
        former_key = self._following.former_keys.get(batch.file) if batch.own_end is None else None
        matcher.add(replace(batch, retyped=batch.match_by or ()), former_key)

    def _reported(self, batches: Iterable[Batch]) -> Iterator[Batch]:
        """Yield the batches with rows. Note their bad rows, and what their writes must check."""
        difference = self._difference
        for batch in batches:
            self._progress(len(batch) + len(batch.skipped))
            if not self._following:
                for number, reason in unwritable(batch):
                    difference.bad_rows.skip(Skipped(batch.origin(number), reason))
            for row in batch.skipped:
                if self._following:
                    self._following.bad_rows.append(row)
                if not (self._following and row.is_reference):
                    difference.bad_rows.skip(row)
            if len(batch):
                if self._following is None:  # a subscriber is its tables' only writer
                    rules = difference.relationship_rules if batch.ends else difference.node_rules
                    rules.update(key_rule(batch, names[0]) for names in batch.names if names)
                yield batch

    def _compare_nodes(self, batches: Iterable[Batch]) -> IntArray:
        """Compare the node rows with the graph, and return the node id of each row."""
        nodes = self._nodes
        numbers: dict[tuple[str, ...], list[IntArray]] = {
            table.mapping.labels: [] for table in self._tables if table.mapping.labels
        }
        for batch in self._reported(batches):
            # These batches hold the nodes that references create. They come after all node tables.
            if batch.matching is Matching.FIRST:
                nodes.settle()
                found = self._find(batch.keys[0])
                self._refuse(batch, batch.keys[0], found, np.flatnonzero(found == SEVERAL))
                nodes.add_found(batch, found)
                continue
            for kind, labels in enumerate(batch.names):
                if len(rows := np.flatnonzero(batch.kinds == kind)):
                    numbers.setdefault(tuple(labels), []).append(nodes.row_count + rows)
            self._match(nodes, batch)
        ids = nodes.settle()
        self._new_keys.clear()
        for label in dict.fromkeys(labels[0] for labels in numbers):
            stored, others, is_listed, _ = nodes.holdings(label)
            changes = nodes.changes[label]
            changes.stored_count = len(stored.ids)
            kept = self._following.kept_nodes if self._following else ids[:0]
            changes.removed = without(without(stored.ids[~stored.claimed], ids), kept)
            labels = [name for names in numbers if names[0] == label for name in names]
            keys = {t.mapping.key_properties for t in self._tables if not t.mapping.ends} - {()}
            listed = without(others.ids[is_listed], kept)
            nodes.shared.release(changes, listed, labels, keys, nodes.columns[label])
        nodes.shared.finish(nodes.changes)
        self._difference.shared_nodes = [*nodes.shared.provenance]
        if len(set(chain(*numbers))) > 1:
            self._compare_labels({key: ids[joined_ids(rows)] for key, rows in numbers.items()})
        lost = self._difference.lost_labels
        for label, some in nodes.shared.lost_labels.items():
            lost[label] = joined_ids([lost.get(label, ids[:0]), np.array(some)])
            self._difference.released_labels[label] = distinct(np.array(some))
        if self._difference.keeps_nodes:
            for label, changes in nodes.changes.items():
                lost[label] = joined_ids([lost.get(label, ids[:0]), changes.removed])
        return ids

    def _compare_labels(self, nodes: dict[tuple[str, ...], IntArray]) -> None:
        """Find the labels that each node gains or loses. Labels not in the input are untouched."""

        def having(is_meant: Callable[[tuple[str, ...]], bool]) -> IntArray:
            ids = joined_ids([ids for labels, ids in nodes.items() if is_meant(labels)])
            return distinct(ids[ids < NEW])

        gained = self._difference.gained_labels
        lost = self._difference.lost_labels
        kept = without(having(bool), np.fromiter(self._nodes.shared.provenance, np.int64))
        named = {one for labels in nodes for one in labels if (labels[0], one) not in self._implied}
        for label in dict.fromkeys(chain(*nodes)):
            wanted = having({label}.issubset)
            stored = self._nodes.members(label).ids
            gained[label] = without(wanted, stored)
            if label in named:
                lost[label] = common(without(stored, wanted), kept)
        self._count_changed(joined_ids([*gained.values(), *lost.values()]))

    def _compare_relationships(self, rows: KeyedRows) -> None:
        # For each relationship type, the labels and keys of its two ends. "" means any label.
        between: dict[str, set[tuple[Key, Key]]] = defaultdict(set)
        for mapped in self._tables:
            is_followed = bool(self._following and self._following.has_filled)
            mapping = mapped.mapping
            resolved = ResolvedKeys(is_followed=is_followed)
            types = [mapping.type] if mapping.type else []
            for batch in self._reported(rows.relationships(mapped)):
                if batch.matching is not Matching.REMOVE:
                    self._match(self._relationships, self._with_all_ends(batch))
                if batch.own_end is not None:
                    self._compare_foreign_keys(batch, batch.ends[batch.own_end], resolved)
                types += chain(*batch.names) if mapping.type_column else ()
            self._write_foreign_keys(resolved.removals(self._database))
            for name in types:
                start, end = mapping.ends
                between[name].add(((start.label, start.key), (end.label, end.key)))
            for one in mapping.references:
                for own in mapping.labels[:1] or self._nodes.changes:
                    near = own, mapping.key_properties
                    far = one.label, one.key
                    between[one.type].add((far, near) if one.reverse else (near, far))
        self._relationships.settle()
        for name, pairs in between.items():
            stored, others, is_listed, _ = self._relationships.holdings(name)
            changes = self._relationships.changes[name]
            is_meant = stored.claimed | self._are_between(stored, ~stored.claimed, pairs)
            changes.stored_count = int(np.count_nonzero(is_meant))
            kept = self._following.kept_relationships if self._following else stored.ids[:0]
            changes.removed = without(stored.ids[is_meant & ~stored.claimed], kept)
            is_between = self._are_between(others, is_listed, pairs)
            takes = self._database.source and self._answer == "take"
            listed = without(others.ids[is_listed if takes else is_between], kept)
            columns = self._relationships.columns[name]
            self._relationships.shared.release(changes, listed, [name], (), columns)
            self._other_tables.spare_relationships(name, stored, pairs)
            if self._database.source and self._answer != "leave":
                strays = without(stored.ids[~is_meant], self._difference.detached)
                shared = others.ids[is_listed & ~is_between]
                self._other_tables.remove_strays(name, stored, strays, shared)
        self._relationships.shared.finish(self._relationships.changes)

    def _are_between(
        self, stored: StoredEntities, mask: BoolArray, pairs: Iterable[tuple[Key, Key]]
    ) -> BoolArray:
        """Which of the relationships in ``mask`` lead between the labels of one of ``pairs``."""
        found = np.zeros(len(mask), np.bool_)
        for pair in pairs:
            places = np.flatnonzero(mask)
            for (label, _), ids in zip(pair, stored.ends, strict=True):
                if label and len(places):
                    places = places[among(ids[places], self._nodes.members(label).ids)]
            found[places] = True
        return found

    def _with_all_ends(self, batch: Batch) -> Batch:
        """Look up in the graph the end nodes that the input lacks. Drop rows where that fails."""
        is_kept = np.ones(len(batch), np.bool_)
        for keys, ids in zip(batch.keys, batch.ends, strict=True):
            missing = np.flatnonzero(ids == NOWHERE)
            if len(missing) and keys.identity and keys.identity.label:
                ids[missing] = self._find(keys.take(missing))
            is_bad = ids == SEVERAL if self._skips_missing else ids < 0
            is_bad &= self._following is None
            self._refuse(batch, keys, ids, np.flatnonzero(is_kept & is_bad))
            self._difference.skipped += int(np.count_nonzero(is_kept & (ids < 0) & ~is_bad))
            is_kept &= ids >= 0
        if self._following and not is_kept.all():
            self._following.unlinked.append(batch.take(~is_kept))
        return batch if is_kept.all() else replace(batch, keys=()).take(is_kept)

    def _compare_foreign_keys(self, batch: Batch, nodes: IntArray, resolved: ResolvedKeys) -> None:
        shared = self._nodes.shared.provenance
        (writes,) = stored_foreign_keys(self._database, [(batch, nodes)], shared)
        self._write_foreign_keys(writes)
        if batch.key_values and batch.single:
            resolved.add(batch, nodes, self._linked(batch.names[0][0], *batch.single))

    def _linked_nodes(self, kind: str, own_end: int, label: str) -> IntArray:
        """The stored nodes at ``own_end`` of a relationship whose other end has ``label``."""
        ends = self._relationships.members(kind).ends
        nodes = ends[own_end]
        if label and len(nodes):
            nodes = nodes[among(ends[1 - own_end], self._nodes.members(label).ids)]
        return distinct(nodes)

    def _write_foreign_keys(self, writes: Iterable[RefreshRows]) -> None:
        for rows in writes:
            self._difference.foreign_keys.append(rows)
            self._count_changed(rows.ids)

    def _count_changed(self, ids: IntArray) -> None:
        for label, changes in self._nodes.changes.items():
            stored = self._nodes.stored(label)
            own = ids[among(ids, stored.ids[stored.claimed])]
            changes.also_changed = joined_ids([changes.also_changed, own])

    def _refuse(self, batch: Batch, keys: Keys, ids: IntArray, rows: IntArray) -> None:
        for row in rows.tolist():
            reason = not_found(keys, row, ids[row] == SEVERAL)
            self._difference.bad_rows.skip(Skipped(batch.origin(row), reason))
            self._difference.lacks_nodes |= bool(ids[row] == NOWHERE)

    def _find(self, keys: Keys) -> IntArray:
        """Look nodes up by their keys, as the graph will be after the refresh."""
        assert keys.identity is not None
        if keys.identity not in self._new_keys:
            label = keys.identity.label
            key = keys.identity.properties
            check_readable(self._database, label, key, of_nodes=True)
            self._new_keys[keys.identity] = self._keys_to_write(keys.identity)
        written, outdated = self._new_keys[keys.identity]
        ids = self._existing.nodes_with(keys)
        ids[among(ids, outdated)] = NOWHERE
        if written:
            new = np.array([written.get(text, NOWHERE) for text in keys.texts()], np.int64)
            new[new == ids] = NOWHERE
            ids = np.where(new == NOWHERE, ids, np.where(ids == NOWHERE, new, SEVERAL))
        return ids

    def _keys_to_write(self, identity: NodeIdentity) -> tuple[dict[str, int], IntArray]:
        """Compute how the refresh changes lookups by the key ``identity``.

        Returns {key: id} for the nodes that it adds or changes, and the ids of the nodes that must
        no longer be found by their stored key.
        """
        shared = self._nodes.shared
        label = identity.label
        lost = {*shared.lost_labels.get(label, ())}
        merged = {
            node: shared.provenance[node]
            for node, (labels, keys) in shared.keyed.items()
            if label in labels and keys >= {*identity.properties} and node not in lost
        }
        written = kept_keys(merged, label, identity.properties)
        outdated = [self._difference.deleted(of_nodes=True), np.array([*merged, *lost], np.int64)]
        if changes := self._nodes.changes.get(identity.label):
            outdated.append(changes.removed)
        others = distinct(np.fromiter(shared.provenance, np.int64))
        for rows in chain.from_iterable(one.rows for one in self._nodes.changes.values()):
            if identity.label in rows.names and rows.properties.keys() >= {*identity.properties}:
                rows = rows.take(np.flatnonzero(~among(rows.ids, others)))
                outdated.append(rows.ids)
                for text, node in rows.by_key(identity.properties):
                    written[text] = node if written.get(text, node) == node else SEVERAL
        return written, distinct(joined_ids(outdated))


def stored_foreign_keys(
    database: JobHandle, batches: Sequence[tuple[Batch, IntArray]], shared: Container[int] = ()
) -> Iterator[list[RefreshRows]]:
    """Yield, for each batch, the foreign key values to write as properties of its rows' nodes.

    Each batch comes with the node of each of its rows. As in an import, a value is stored if it
    matches no node, or if the property exists already and the node is not ``shared``.
    """
    old_rows = [np.flatnonzero((nodes >= 0) & (nodes < NEW)) for _, nodes in batches]
    reads = [
        (nodes[old], [name])
        for (batch, nodes), old in zip(batches, old_rows, strict=True)
        for name in batch.key_values
    ]
    answers = read_each(database, reads, of_nodes=True)
    for (batch, nodes), old in zip(batches, old_rows, strict=True):
        dangles = (np.minimum(*batch.ends) < 0) | (batch.matching is Matching.REMOVE)
        writes = []
        for name, values in batch.key_values.items():
            differs = dangles & (nodes >= 0) & ~values.null_mask()
            for some, (stored,) in next(answers):
                is_kept = ~stored.null_mask()
                rows = old[some][is_kept]
                differs[rows] = cell_hashes(stored.take(is_kept)) != cell_hashes(values.take(rows))
                differs[[row for row in rows[differs[rows]] if nodes.item(row) in shared]] = False
            if len(ids := nodes[differs]):
                cells = {name: values.take(differs)}
                writes.append(RefreshRows((), ids, (), cells, {name: differs[differs]}))
        yield writes
