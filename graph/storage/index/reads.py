"""Lookups in indexes, verified against the asking root.

An index holds a superset (``index_entries.py``), so every candidate is checked here: the node has
the label (the relationship is of the type) and the key in *this* root. A handle given out by one
root is only a description; the entries are found by name in the root that is asked, since roots may
refer to different objects.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
from neo4j.spatial import Point

from rayft.graph.errors import SchemaError
from rayft.graph.storage.columns import OBJECT, STRING, Column
from rayft.graph.storage.distinct import distinct
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.key_orders import Prefixes, SortedRuns, Texts, family, next_text
from rayft.graph.storage.index.point_keys import Box, Points
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.index.words import all_texts
from rayft.graph.storage.keys import Key, key_of, tuple_key
from rayft.graph.storage.reads import Reads
from rayft.graph.storage.schema import NODE, RANGE, TEXT, ConstraintInfo, IndexInfo
from rayft.graph.values.vector import BoolArray, IntArray, Vector

__all__ = ["IndexReads"]

_EMPTY: IntArray = np.empty(0, dtype=np.int64)
# From here on, a candidate is cheaper to verify as a vector than one by one.
_VECTOR_ROWS_MIN = 24


class IndexReads(Reads):
    """Index half of a root's reads. *Members* are nodes with a label or relationships of a type."""

    __slots__ = ()

    def indexes(self) -> list[IndexInfo]:
        """All indexes, in order of creation."""
        return [index.info for index in self.schema.indexes.values()]

    def constraints(self) -> list[ConstraintInfo]:
        """All constraints, in order of creation."""
        return list(self.schema.constraints.values())

    def find_index(
        self, label: str, keys: tuple[str, ...], kind: str = RANGE, entity: str = NODE
    ) -> IndexInfo | None:
        """The index on exactly these properties, in this order, if there is one."""
        index = self.schema.find(label, keys, kind, entity)
        return None if index is None else index.info

    def index_distinct(self, index: IndexInfo) -> int:
        """Estimate of the number of distinct keys (an upper bound, garbage included)."""
        return len(self.serving_index(index).entries)

    def index_size(self, index: IndexInfo) -> int:
        """Estimate of the number of indexed nodes or relationships (an upper bound)."""
        return self.live_max(self.serving_index(index))

    # equality

    def index_lookup(
        self, index: IndexInfo, values: Sequence[tuple[Any, ...]]
    ) -> tuple[IntArray, IntArray]:
        """Members whose properties equal each probe, as (probe number, id) pairs.

        Pairs are ordered by probe, then by id. A probe with a null (or NaN) finds nothing.
        """
        owner = self.serving_index(index)
        if len(values) == 1:
            found_ids = self.lookup_key(owner, tuple_key(values[0]))
            return np.zeros(len(found_ids), dtype=np.int64), np.array(found_ids, dtype=np.int64)
        single = owner.single
        keys = [key_of(v[0]) for v in values] if single else [tuple_key(v) for v in values]
        rows: list[int] = []
        ids: list[int] = []
        for row, found in enumerate(owner.entries.get_many(keys)):
            if found is None:
                continue
            if isinstance(found, int):
                rows.append(row)
                ids.append(found)
            else:
                several = sorted(set(found.copy()))
                rows += [row] * len(several)
                ids += several
        return self._verified(owner, keys, rows, ids)

    def index_lookup_one(self, index: IndexInfo, values: tuple[Any, ...]) -> list[int]:
        """Members whose properties equal one probe, ascending: the shortest path there is."""
        return self.lookup_key(self.serving_index(index), tuple_key(values))

    def lookup_key(self, index: Index, key: Key | None) -> list[int]:
        """Members that have ``key`` in this root, ascending."""
        if key is None:
            return []
        found = index.entries.get(key)
        if found is None:
            return []
        if isinstance(found, int):
            return [found] if self.matches(index, key, found) else []
        several = sorted(set(found.copy()))
        if len(several) < _VECTOR_ROWS_MIN:
            return [owner for owner in several if self.matches(index, key, owner)]
        rows = [0] * len(several)
        return self._verified(index, [key], rows, several)[1].tolist()  # type: ignore[no-any-return]

    def matches(self, index: Index, key: Key, owner: int) -> bool:
        """Whether ``owner`` is one of the index's members and has exactly this key."""
        return self.is_member(index.info, owner) and self.entry_key(index, owner) == key

    def _verified(
        self, index: Index, keys: Sequence[Key | None], rows: list[int], ids: list[int]
    ) -> tuple[IntArray, IntArray]:
        if not ids:
            return _EMPTY, _EMPTY
        if len(ids) < _VECTOR_ROWS_MIN:
            good = [self.matches(index, keys[r], i) for r, i in zip(rows, ids, strict=True)]
            kept = [position for position, ok in enumerate(good) if ok]
            found_rows = np.array([rows[position] for position in kept], dtype=np.int64)
            return found_rows, np.array([ids[position] for position in kept], dtype=np.int64)
        found = np.array(ids, dtype=np.int64)
        row_ids = np.array(rows, dtype=np.int64)
        mask = self.members(index.info, found)
        current = self.entry_keys(index, found)
        wanted = [keys[row] for row in rows]
        mask &= np.fromiter(map(operator.eq, wanted, current), np.bool_, len(rows))
        return row_ids[mask], found[mask]

    # ranges, prefixes, texts

    def index_range(
        self,
        index: IndexInfo,
        low: Any,
        low_inclusive: bool,
        high: Any,
        high_inclusive: bool,
        equal: tuple[Any, ...] = (),
    ) -> IntArray:
        """Members with a property between two values, as ``<`` orders them. Ids ascending.

        ``equal`` are the values of the properties before that one; None stands for no bound. There
        is a bound or, for an index on several properties, something in ``equal``. Where nothing can
        be between (null, NaN, two types) nothing is found.
        """
        owner = self.serving_index(index)
        if (low is None and high is None and not equal) or len(equal) >= len(index.properties):
            raise SchemaError(f"index {index.name!r} cannot answer this range")
        bounds = [key_of(bound) for bound in (low, high) if bound is not None]
        begin = tuple([key_of(value) for value in equal])
        families = {family(bound) for bound in bounds}
        if None in families or None in begin or len(families) > 1:
            return _EMPTY
        low = None if low is None else bounds[0]
        high = None if high is None else bounds[-1]
        name = next(iter(families), None)

        def inside(key: Any) -> bool:
            return (name is None or family(key) == name) and _within(
                key, low, low_inclusive, high, high_inclusive
            )

        order = owner.order()
        place = len(begin)
        if isinstance(order, Prefixes):
            keys = [key for key in order.beginning(begin) if inside(key[place])]
            candidates = owner.candidates(keys)
        else:
            assert isinstance(order, SortedRuns), "a text index answers no ranges"
            candidates = owner.candidates(order.between(low, low_inclusive, high, high_inclusive))
        ids = self._still_members(index, candidates)
        current = self.entry_keys(owner, ids)
        if owner.single:
            good = [inside(key) for key in current]
        else:
            tuples = [key if isinstance(key, tuple) else () for key in current]
            good = [bool(key) and key[:place] == begin and inside(key[place]) for key in tuples]
        return ids[np.array(good, dtype=np.bool_)]

    def index_search(self, index: IndexInfo, comparison: str, text: str) -> IntArray:
        """Members whose property is a string for which ``comparison`` holds. Ids ascending.

        ``comparison``: ``STARTS WITH``; of a text index also ``ENDS WITH`` and ``CONTAINS``.
        """
        owner = self.serving_index(index)
        if index.kind != TEXT:
            assert comparison == "STARTS WITH", "only a text index knows how strings go on"
            return self.index_range(index, text, True, next_text(text), False)
        order = owner.order()
        assert isinstance(order, Texts)
        ids = self._still_members(index, owner.candidates(order.search(comparison, text)))
        holds = _COMPARISONS[comparison]
        good = [key is not None and holds(key, text) for key in self.entry_keys(owner, ids)]
        return ids[np.array(good, dtype=np.bool_)]

    def index_area(self, index: IndexInfo, system: Point, box: Box) -> IntArray:
        """At least all members whose property is a point in a box. Ids ascending.

        ``system``: any point of the coordinate system that is meant.
        """
        owner = self.serving_index(index)
        order = owner.order()
        assert isinstance(order, Points), "only a point index knows where points lie"
        return self._still_members(index, owner.candidates(order.within(system, box)))

    def _still_members(self, index: IndexInfo, candidates: list[int]) -> IntArray:
        if not candidates:
            return _EMPTY
        ids = distinct(np.array(candidates, dtype=np.int64))
        return ids[self.members(index, ids)]

    # members and their keys

    def is_member(self, rule: IndexInfo | ConstraintInfo, owner: int) -> bool:
        """Whether a node has the label, or a relationship the type, of an index or constraint."""
        names = _names_of(rule)
        if rule.entity == NODE:
            for name in names:
                label = self.label_names.ids.get(name)
                if label is not None and owner in self.labels_members[label]:
                    return True
            return False
        row = self.table.get(owner)
        return row is not None and row[0] in [self.type_names.ids.get(name) for name in names]

    def members(self, rule: IndexInfo | ConstraintInfo, ids: IntArray) -> BoolArray:
        """``is_member`` of each."""
        names = _names_of(rule)
        if rule.entity == NODE:
            mask = self.has_label(ids, names[0])
            for name in names[1:]:
                mask = mask | self.has_label(ids, name)
            return mask
        numbers = [self.type_names.ids[name] for name in names if name in self.type_names.ids]
        if len(numbers) != 1:
            return np.isin(self.table.ends(ids)[0], numbers)
        of_type: BoolArray = self.table.ends(ids)[0] == numbers[0]
        return of_type

    def scan_members(
        self, rule: IndexInfo | ConstraintInfo, start: int, limit: int
    ) -> tuple[IntArray, int | None]:
        """Up to ``limit`` members from id ``start`` on, ascending, and where to go on (or None).

        Of an index on several labels or types these are the members that have the first.
        """
        scan = self.scan_nodes if rule.entity == NODE else self.scan_relationships
        return scan(rule.label, start, limit)

    def values_of(self, rule: IndexInfo | ConstraintInfo, ids: IntArray) -> list[Vector]:
        """The values of the rule's properties, whatever the labels of ``ids``."""
        read = self.node_property if rule.entity == NODE else self.relationship_property
        if isinstance(rule, IndexInfo) and rule.whole:
            held = [
                # Embeddings stay packed.
                (
                    name,
                    column.vector(ids).to_list() if column.counts[STRING] else column.stored(ids),
                )
                for name, column in zip(self.key_names.names, self.columns_of(rule), strict=True)
                if column.counts[STRING] or column.counts[OBJECT]
            ]
            return [all_texts(held, len(ids))]
        return [read(ids, name) for name in rule.properties]

    def columns_of(self, rule: IndexInfo | ConstraintInfo) -> list[Column]:
        """The columns of properties that the rule concerns, by number of the key."""
        return self.node_columns if rule.entity == NODE else self.relationship_columns

    def entry_key(self, index: Index, owner: int) -> Key | None:
        """The key that the properties of ``owner`` give, whatever its labels."""
        if index.info.whole:
            return self.entry_keys(index, np.array([owner], dtype=np.int64))[0]
        numbers = self.key_names.ids
        columns = self.columns_of(index.info)
        values = []
        for name in index.info.properties:
            number = numbers.get(name)
            values.append(None if number is None else columns[number].value(owner))
        return index.key(values)

    def entry_keys(self, index: Index, ids: IntArray) -> list[Key | None]:
        """``entry_key`` of each."""
        if isinstance(index, VectorIndex):
            number = self.key_names.ids.get(index.info.properties[0])
            if number is None:
                return [None] * len(ids)
            return index.stored_keys(self.columns_of(index.info)[number].stored(ids))
        return index.keys(self.values_of(index.info, ids))

    def live_max(self, index: Index) -> int:
        """An upper bound of the entries of ``index`` that are live in this root."""
        info = index.info
        count = self.label_count if info.entity == NODE else self.type_count
        if info.whole:
            return sum(map(count, info.labels))
        needed = info.properties if index.partial else info.properties[:1]
        numbers = [self.key_names.ids[name] for name in needed if name in self.key_names.ids]
        values = sum([self.columns_of(info)[number].count for number in numbers])
        return min(sum(map(count, info.labels)), values)

    def serving_index(self, info: IndexInfo) -> Index:
        """The entries behind a description. Raises ``SchemaError`` if the index has gone."""
        index = self.schema.serving(info.name)
        if index is None:
            raise SchemaError(
                f"index {info.name!r} has been dropped; plan the query again",
                code="Neo.ClientError.Schema.IndexNotFound",
            )
        return index


def _names_of(rule: IndexInfo | ConstraintInfo) -> tuple[str, ...]:
    return rule.labels if isinstance(rule, IndexInfo) else (rule.label,)


_COMPARISONS: dict[str, Callable[[Any, str], bool]] = {
    "CONTAINS": operator.contains,
    "ENDS WITH": str.endswith,
    "STARTS WITH": str.startswith,
}


def _within(key: Any, low: Any, low_inclusive: bool, high: Any, high_inclusive: bool) -> bool:
    if low is not None and not (key >= low if low_inclusive else key > low):
        return False
    return high is None or bool(key <= high if high_inclusive else key < high)
