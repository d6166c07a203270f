"""Matches the input rows of a refresh to stored nodes or relationships.

First, each row claims a stored entity that is exactly equal to it, and only the rows without one
stay in memory. After the last batch, those are paired with the unclaimed entities (``pairing.py``).
That concerns only the entities of the refresh's own source. A row with a key also finds the others,
and then shares them (``shared_changes.py``).
"""

from collections import Counter, defaultdict
from collections.abc import Container, Hashable, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.read_dependencies import Confirmation, bounds_of
from rayft.graph.storage.write_set import CreateNodes, WriteSet
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector
from rayft.transfer.checked_writes import id_ranges
from rayft.transfer.entities import FileProblem, Origin
from rayft.transfer.entity_batches import Batch
from rayft.transfer.existing import SEVERAL, Existing
from rayft.transfer.importer import not_found
from rayft.transfer.refresh.difference import (
    NEW,
    FormerKey,
    RefreshChanges,
    RefreshOptions,
    RefreshRows,
)
from rayft.transfer.refresh.hashes import cell_hashes
from rayft.transfer.refresh.pairing import identities, paired
from rayft.transfer.refresh.shared_changes import SharedChanges
from rayft.transfer.refresh.stored import (
    StoredEntities,
    check_readable,
    joined_ids,
    owners,
    read_pages,
)


class _MatchShape(NamedTuple):
    names: tuple[str, ...]
    columns: tuple[str, ...]
    key: tuple[str, ...]
    retyped: tuple[str, ...]
    former_key: FormerKey | None
    is_keyed: bool
    is_paired: bool  # whether a changed row updates a stored entity, instead of replacing it


class Holdings(NamedTuple):
    """The entities of a label or type, by whose they are."""

    own: StoredEntities  # those of the refresh's source alone
    others: StoredEntities
    is_listed: BoolArray  # which of the others that source lists, too
    # Those that a row without a key may repeat, because the row or the entity has no source.
    unclaimed: StoredEntities


class Matcher:
    """Matches batches to stored entities, and collects new and changed rows in ``changes``.

    With ``keep_nodes``, a row without a match under its first label may match a node that has the
    same key and one of the row's other labels. ``implied`` has (first label, other label) pairs in
    which the graph type added the other label. These are not used for matching, because unrelated
    labels with their own keys may imply the same label.
    """

    def __init__(
        self,
        database: JobHandle,
        options: RefreshOptions,
        *,
        of_nodes: bool,
        implied: Container[tuple[str, str]] = (),
        keeps_origins: bool,
    ) -> None:
        self._answer = options.unclaimed
        self._holdings: dict[str, Holdings] = {}
        self.shared = SharedChanges(database, of_nodes=of_nodes, answer=self._answer)
        self._existing = Existing(database, self.shared)
        # By label or type: the rows that find what the same source may have brought before.
        self.doubtful: Counter[str] = Counter()
        self.is_answered = self._answer == "leave" or bool(self._answer and database.source)
        self._implied = implied
        self._adopts_nodes = options.keep_nodes
        self._database = database
        self._of_nodes = of_nodes
        self._stored: dict[str, StoredEntities] = {}
        self._unequal: dict[_MatchShape, list[RefreshRows]] = defaultdict(list)
        self._ids: list[IntArray] = []
        self._lines: list[tuple[str, IntArray]] = []  # the file and lines of each batch
        self._keeps_origins = keeps_origins
        # By label or type: the columns of its rows, and their places in ``_ids``.
        self.columns: dict[str, dict[str, None]] = defaultdict(dict)
        self._places: dict[str, list[IntArray]] = defaultdict(list)
        self.row_count = 0
        self.changes: dict[str, RefreshChanges] = defaultdict(RefreshChanges)

    def holdings(self, name: str) -> Holdings:
        if name not in self._holdings:
            members = self.members(name)
            own, unnamed, shared = owners(self._database, members.ids, of_nodes=self._of_nodes)
            self.shared.read(ids := members.ids[shared])
            records = (self.shared.provenance[entity] for entity in ids.tolist())
            shared[shared] = [
                any(o.source == self._database.source for o in some) for some in records
            ]
            unclaimed = members.subset(unnamed if self._database.source else ~own & ~shared)
            found = members.subset(own), members.subset(~own), shared[~own], unclaimed
            self._holdings[name] = Holdings(*found)
        return self._holdings[name]

    def stored(self, name: str) -> StoredEntities:
        return self.holdings(name).own

    def members(self, name: str) -> StoredEntities:
        if name not in self._stored:
            self._stored[name] = StoredEntities(self._database, name, of_nodes=self._of_nodes)
        return self._stored[name]

    def seen(self) -> IntArray:
        """The ranges of ids of the stored entities that may have the identity of a new row."""
        parts = []
        for name, stored in self._stored.items():
            groups = self.changes[name].rows if name in self.changes else []
            is_near = np.full(len(stored.ids), self._of_nodes and any(len(g.added) for g in groups))
            for end, nodes in enumerate(stored.ends):
                is_near |= np.isin(nodes, joined_ids([g.ends[end][g.added] for g in groups]))
            parts.append(stored.ids[is_near])
        return id_ranges(joined_ids(parts))

    def add(self, batch: Batch, former_key: FormerKey | None = None) -> None:
        """Match a batch. Raises ``FileProblem`` for values that no property can hold.

        A row whose key finds no entity takes one with the same values of ``former_key``.
        """
        ids, properties = NEW + self.row_count + np.arange(len(batch)), as_stored(batch)
        for kind, names in enumerate(batch.names):
            if not len(numbers := np.flatnonzero(batch.kinds == kind)):
                continue
            if not names:
                raise FileProblem(f"{batch.origin(numbers.item(0))}: the node has no label")
            rows = RefreshRows(tuple(names), ids.copy(), batch.ends, properties).take(numbers)
            equal = self.stored(names[0]).claim_equal(rows.ends, rows.properties, len(numbers))
            if self._of_nodes and batch.match_by and len(self.holdings(names[0]).others.ids):
                others = np.flatnonzero(equal < 0)
                equal[others] = self._share_nodes(batch.take(numbers[others]), rows.take(others))
            ids[numbers] = np.where(equal < 0, rows.ids, equal)
            self.changes[names[0]].row_count += len(numbers)
            if len(others := np.flatnonzero(equal < 0)):
                is_keyed = batch.match_by is not None
                key = batch.match_by or batch.paired_by or ()
                shape = _MatchShape(
                    rows.names,
                    tuple(properties),
                    key,
                    batch.retyped if is_keyed else key,
                    former_key,
                    is_keyed,
                    is_paired=bool(key or rows.ends) or batch.paired_by is not None,
                )
                self._unequal[shape].append(rows.take(others))
        self._count(batch, ids)

    def _share_nodes(self, batch: Batch, rows: RefreshRows) -> IntArray:
        """Find the rows' nodes that are not their source's alone. Returns their ids, or -1."""
        (keys,) = batch.keys
        assert keys.identity is not None
        key = keys.identity.properties
        check_readable(self._database, rows.names[0], [*rows.properties], of_nodes=True)
        keys = replace(keys, identity=replace(keys.identity, label=rows.names[0]))
        found = self._existing.nodes_with(keys)
        for row in np.flatnonzero(found == SEVERAL).tolist():
            raise FileProblem(f"{batch.origin(row)}: {not_found(keys, row, True)}")
        is_shared = among(found, self.holdings(rows.names[0]).others.ids)
        rows = replace(rows, ids=found, differs={}).take(np.flatnonzero(is_shared))
        numbers = np.arange(len(rows.ids))
        self._compare(rows, numbers, key)
        self._share(rows, numbers, key)
        self.changes[rows.names[0]].rows.append(rows)
        return np.where(is_shared, found, -1)

    def _compare(self, rows: RefreshRows, numbers: IntArray, key: Sequence[str]) -> None:
        columns = [name for name in rows.properties if name not in key]
        cells, _ = self._read(rows.ids[numbers], (), columns, ())
        _mark(rows, numbers, columns, _cells(rows, columns)[numbers] != cells)

    def _share(self, rows: RefreshRows, numbers: IntArray, key: Sequence[str]) -> None:
        before = self.shared.unclaimed
        self.shared.add_rows(rows, numbers, key)
        if self._may_be_renamed(rows.names[0]):
            self.doubtful[rows.names[0]] += self.shared.unclaimed - before

    def _may_be_renamed(self, name: str) -> bool:
        """Whether the input may have been loaded under another name: its own is new, or missing."""
        held = self.holdings(name)
        return not (self._database.source and (len(held.own.ids) or held.is_listed.any()))

    def _pair_with_others(self, rows: RefreshRows, shape: _MatchShape) -> None:
        """Match the rows that their own source has no entity for."""
        held = self.holdings(shape.names[0])
        others = held.others
        added = rows.added
        if rows.ends:
            check_readable(self._database, shape.names[0], shape.columns, of_nodes=False)
            for is_wanted in (held.is_listed, ~held.is_listed)[: 1 + shape.is_keyed]:
                others.claimed[self._pair(rows, shape, others, others.claimed | ~is_wanted)] = True
        takes = self._answer == "take" and self._database.source
        asks = not self.is_answered and self._may_be_renamed(shape.names[0])
        if not shape.is_keyed and (takes or asks):
            some = rows.take(numbers := rows.added)
            equal = held.unclaimed.claim_equal(some.ends, some.properties, len(numbers))
            self.doubtful[shape.names[0]] += int(np.count_nonzero(equal >= 0))
            rows.ids[numbers] = np.where(equal < 0, some.ids, equal) if takes else some.ids
        self._share(rows, added[rows.ids[added] < NEW], shape.key)

    def _count(self, batch: Batch, ids: IntArray) -> None:
        self._ids.append(ids)
        for kind, names in enumerate(batch.names):
            places = self.row_count + np.flatnonzero(batch.kinds == kind)
            for name in names:
                self.columns[name] |= dict.fromkeys(batch.properties)
                self._places[name].append(places)
        self.row_count += len(batch)
        if self._keeps_origins:
            self._lines.append((batch.file, batch.lines))

    def confirmations(self) -> list[Confirmation]:
        """Name the stored entities that have a row. ``changes`` must be complete."""
        ids = joined_ids(self._ids)
        found = []
        for name in self._places | self._stored:
            own = ids[joined_ids(self._places[name])]
            count = self.changes[name].stored_count if name in self.changes else 0
            # Without that, the input stands for only some of these entities.
            is_whole = not self._database.source and 0 < count == len(self._stored[name].ids)
            bounds = bounds_of(distinct(own[own < NEW]))
            if bounds or is_whole:
                keys = tuple(self.columns[name])
                found.append(Confirmation(self._of_nodes, name, keys, bounds, is_whole))
        return found

    def origins(self, entities: Sequence[int]) -> dict[int, Origin]:
        """Find the rows that stand for some entities. This needs ``keeps_origins``."""
        ids, found, start = joined_ids(self._ids), {}, 0
        is_meant = np.isin(ids, entities)
        for file, lines in self._lines:
            for row in np.flatnonzero(is_meant[start : start + len(lines)]).tolist():
                found[ids.item(start + row)] = Origin(file, lines.item(row))
            start += len(lines)
        return found

    def add_found(self, batch: Batch, found: IntArray) -> None:
        """Add a single-label batch whose node ids were already looked up (``found``; -1 if new)."""
        ids = np.where(found < 0, NEW + self.row_count + np.arange(len(batch)), found)
        rows = RefreshRows(tuple(batch.names[0]), ids, (), as_stored(batch))
        key = batch.match_by or ()
        old = np.flatnonzero((found >= 0) & (found < NEW))
        self._compare(rows, old, key)
        others = old[:0]
        if rows.differs:  # a bare reference does not list its node
            others = old[among(ids[old], self.holdings(rows.names[0]).others.ids)]
        kept = distinct(np.concatenate([np.flatnonzero(found < 0), rows.changed, others]))
        changes = self.changes[rows.names[0]]
        changes.rows.append(rows := rows.take(kept))
        self._share(rows, kept.searchsorted(others), key)
        changes.row_count += len(batch)
        self._count(batch, ids)

    def settle(self) -> IntArray:
        """Pair the rows that had no exact match, and return the id of every row so far."""
        ids, settled = joined_ids(self._ids), []
        for shape in list(self._unequal):
            rows = _joined(self._unequal.pop(shape))
            numbers = rows.ids - NEW
            stored = self.stored(shape.names[0])
            if shape.is_paired:
                stored.claimed[self._pair(rows, shape, stored, stored.claimed)] = True
            if shape.former_key and len(rows.added):
                key, is_exact = shape.former_key.properties, not shape.former_key.may_repeat
                former = shape._replace(key=key, retyped=key)
                stored.claimed[self._pair(rows, former, stored, stored.claimed, is_exact)] = True
            if len(rows.added) and len(self.holdings(shape.names[0]).others.ids):
                self._pair_with_others(rows, shape)
            ids[numbers] = rows.ids
            self.changes[shape.names[0]].rows.append(rows)
            settled.append((shape, rows, numbers))
        # If a row's first label has changed, find its node under the row's other labels. Otherwise
        # the node would be deleted and created again.
        for shape, rows, numbers in settled:
            changes = self.changes[shape.names[0]]
            for label in shape.names[1:]:
                adopts = self._adopts_nodes and (shape.names[0], label) not in self._implied
                if shape.is_keyed and (label in self.changes or adopts) and len(rows.added):
                    check_readable(self._database, label, shape.key, of_nodes=True)
                    stored = self.stored(label)
                    places = self._pair(rows, shape, stored, np.isin(stored.ids, ids))
                    changes.also_changed = joined_ids([changes.also_changed, stored.ids[places]])
                    ids[numbers] = rows.ids
        self._ids = [ids]
        return ids

    def _pair(
        self,
        rows: RefreshRows,
        shape: _MatchShape,
        stored: StoredEntities,
        is_taken: BoolArray,
        is_exact: bool = False,
    ) -> IntArray:
        """Match unpaired rows to entities in ``stored``. Returns the indexes of those entities.

        With ``is_exact``, an identity counts only if one row and one entity have it.
        """
        free = np.flatnonzero(~is_taken)
        for theirs, ours in zip(stored.ends, rows.ends, strict=True):
            free = free[np.isin(theirs[free], ours)]
        if not len(free):
            return free
        key = [name for name in shape.key if name in rows.properties]
        ends = [ids[free] for ids in stored.ends]
        old_cells, old = self._read(stored.ids[free], ends, shape.columns, key)
        new = identities(rows.ends, [rows.properties[name] for name in key])
        if not (key or rows.ends):  # any row may be paired with any entity
            new = [()] * len(rows.ids)
            old = [()] * len(free)
        for number in np.flatnonzero(rows.ids < NEW).tolist():
            new[number] = None  # the row is paired already
        if is_exact:
            uses = Counter([*new, *old])
            new = [identity if uses[identity] == 2 else None for identity in new]
        new_cells = _cells(rows, shape.columns)
        found = paired(new, new_cells, old, old_cells)
        numbers = np.flatnonzero(found >= 0)
        places = free[found[numbers]]
        rows.ids[numbers] = stored.ids[places]
        differs = new_cells[numbers] != old_cells[found[numbers]]
        # Keys are compared as text, so a stored key may have another type than the row's. It stays.
        differs[:, [shape.columns.index(name) for name in key if name not in shape.retyped]] = False
        _mark(rows, numbers, shape.columns, differs)
        return places

    def _read(
        self, ids: IntArray, ends: Sequence[IntArray], columns: Sequence[str], key: Sequence[str]
    ) -> tuple[IntArray, list[Hashable]]:
        """Read stored entities. Returns a matrix of their values' hashes, and their identities.

        An identity consists of the ids of the end nodes, if any, and the key.
        """
        cells, found = np.empty((len(ids), len(columns)), np.int64), []
        for rows, page in read_pages(self._database, ids, columns, of_nodes=self._of_nodes):
            for number, vector in enumerate(page):
                cells[rows, number] = cell_hashes(vector)
            values = [page[columns.index(name)] for name in key]
            found += identities([nodes[rows] for nodes in ends], values)
        return cells, found


def as_stored(batch: Batch) -> dict[str, Vector]:
    """Return a batch's property columns, converted to the values that the graph would store."""
    objects = {name: v for name, v in batch.properties.items() if v.kind is Kind.OBJECT}
    checked = WriteSet(allows_nested=True)
    try:
        checked.create_nodes(np.arange(len(batch)), (), objects)
    except GraphError as error:
        raise FileProblem(f"{batch.file}: {error}") from None
    stored = next((op.properties for op in checked if isinstance(op, CreateNodes)), {})
    return batch.properties | stored


def _cells(rows: RefreshRows, columns: Sequence[str]) -> IntArray:
    hashes = [cell_hashes(rows.properties[name]) for name in columns]
    return np.array(hashes, np.int64).reshape(len(columns), len(rows.ids)).T


def _mark(rows: RefreshRows, numbers: IntArray, columns: Sequence[str], differs: BoolArray) -> None:
    for name, column in zip(columns, differs.T, strict=True):
        rows.differs.setdefault(name, np.zeros(len(rows.ids), np.bool_))[numbers] = column


def _joined(parts: Sequence[RefreshRows]) -> RefreshRows:
    first = parts[0]
    ends = [joined_ids(ids) for ids in zip(*(part.ends for part in parts), strict=True)]
    properties = {
        n: Vector.concat([part.properties[n] for part in parts]) for n in first.properties
    }
    return RefreshRows(first.names, joined_ids([part.ids for part in parts]), ends, properties)
