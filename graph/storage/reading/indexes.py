"""Implements the index lookups of a graph, as a base class of ``Root``.

Each root has its own, exact entries for every index. An ``IndexInfo`` only describes an index; its
entries are looked up in the root by the index's name.

A *root* is one version of the graph. A *range index* has sorted entries (``self.ranges``). A
*search index* is a text, point, full-text or vector index, and consists of *segments*
(``self.searches``). A damaged segment raises ``DamagedSegmentError`` and is rebuilt by the next
call of ``search_segments``, which is why lookups retry in ``while True`` loops. A ``rule`` is the
description of an index or a constraint, and ``owner`` is the id of an entity.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, repeat
from typing import Any

import numpy as np

from rayft.graph.errors import SchemaError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.base.nested_values import column_at
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.point_keys import Box, find_points
from rayft.graph.storage.index.range_building import INDEX_FAULTS, doubt_steps, rebuilt_entries
from rayft.graph.storage.index.ranges import RangeIndex, RangeShape
from rayft.graph.storage.index.search_entries import LiveSegments, SearchIndex, joined_ids
from rayft.graph.storage.index.segments import DamagedSegmentError
from rayft.graph.storage.index.sort_keys import END, equality_key, sort_key
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES, SortedEntries
from rayft.graph.storage.index.text_keys import find_strings
from rayft.graph.storage.index.words import FulltextIndex, FulltextReader, all_texts
from rayft.graph.storage.reading.bulk import Reads
from rayft.graph.storage.schema import (
    ANY_TYPE,
    CLOSED,
    NODE,
    RANGE,
    SEARCHED,
    TTL,
    ConstraintInfo,
    IndexInfo,
)
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Vector

_EMPTY: IntArray = np.empty(0, dtype=np.int64)
# From this many probes on, building their keys column by column is faster.
_VECTOR_ROWS_MIN = 64  # tuning only; tests vary it from 1 to 16


class IndexReads(Reads):
    """The base class of ``Root`` that has its index lookups.

    The *members* of an index are the nodes with its label, or the relationships of its type.
    """

    __slots__ = ()

    def indexes(self) -> list[IndexInfo]:
        """Return all indexes except the internal TTL indexes, in order of creation."""
        return [index.info for index in self.schema.indexes.values() if index.info.kind != TTL]

    def constraints(self) -> list[ConstraintInfo]:
        """Return all constraints except the internal closed-schema marker, in order of creation."""
        return [rule for rule in self.schema.constraints.values() if rule.kind != CLOSED]

    def indexes_on(self, entity: str, label: str) -> Sequence[IndexInfo]:
        """The indexes whose first label or type is ``label``, in order of creation."""
        return self.schema.described(entity, label)

    def constraints_on(self, entity: str, label: str) -> list[ConstraintInfo]:
        """The constraints on a label or type, in order of creation."""
        return self.schema.rules_on([(entity, label)])

    def names_of(self, entity: str, ids: int | IntArray) -> Sequence[str]:
        """Return the labels or the type of one entity, or their union over several entities."""
        if entity != NODE:
            numbers = distinct(self.relationship_types(np.atleast_1d(ids))).tolist()
            return [self.type_name(number) for number in numbers if number >= 0]
        if isinstance(ids, int):
            return self.labels_of(ids)
        return sorted({label for labels in self.label_sets(ids)[1] for label in labels})

    def find_index(
        self, label: str, keys: tuple[str, ...], kind: str = RANGE, entity: str = NODE
    ) -> IndexInfo | None:
        """The index on exactly these properties, in this order, if there is one."""
        index = self.schema.find(label, keys, kind, entity)
        return None if index is None else index.info

    def index_distinct(self, index: IndexInfo) -> int:
        """An estimate of the number of distinct keys in an index."""
        serving = self.serving_index(index)
        if isinstance(serving, RangeIndex):
            return serving.distinct_keys(self.ranges[serving.info.name])
        entries = self.searches.get(index.name)
        if entries is None or index.kind in SEARCHED or serving.expected:
            return serving.expected
        segments = [
            live_segment.segment for live_segment in entries.refreshed(self, serving).live_segments
        ]
        counts = [segment.dictionaries[0].term_count for segment in segments]
        # The answer lies between the largest segment's key count and the sum over all segments.
        # Interpolate by the share of distinct keys: keys that repeat within a segment are likely to
        # repeat across segments.
        most = max(counts, default=0)
        total = sum(counts)
        return most + (total - most) * total // max(sum([one.size for one in segments]), 1)

    def index_size(self, index: IndexInfo) -> int:
        """Count the indexed entities: exactly for a range index, otherwise as an upper bound."""
        serving = self.serving_index(index)
        return (
            self.exact_entries(serving.info.name).size
            if serving.ordered
            else self.live_max(serving)
        )

    def range_entries(self, index: IndexInfo) -> SortedEntries:
        """The entries of a range index. Raises ``SchemaError`` if the index has gone."""
        name = index.name if index.name in self.ranges else self.serving_index(index).info.name
        return self.exact_entries(name)

    # range indexes that disagree with the graph (``range_building.py``)

    def exact_entries(self, name: str) -> SortedEntries:
        """The entries of a range index, which are built again first if they have proved wrong."""
        entries = self.ranges[name]
        # Entries with a doubt are unverified, and are first compared with the graph.
        if entries.lineage.doubt is not None and not entries.lineage.is_wrong:
            for _ in doubt_steps(self.fork(), self.schema.indexes[name], entries):
                pass
        if entries.lineage.is_wrong:
            index = self.schema.indexes[name]
            frozen = self.fork()  # nobody changes the pieces of this fork in place
            members = frozen.labels_members if index.info.entity == NODE else frozen.table
            pieces = members, frozen._columns_of(index.info)
            entries = rebuilt_entries(frozen, index, entries.lineage, pieces)
            # Other threads may be reading or forking the old dictionary.
            self.ranges = {**self.ranges, name: entries}
            INDEX_FAULTS.count += 1
        return entries

    def distrust_index(self, name: str) -> None:
        """Mark a range index as wrong, here and in all related roots. Any thread may call this."""
        if self.ranges[name] is NO_ENTRIES:  # which unrelated indexes share
            self.ranges = {**self.ranges, name: SortedEntries((), [], 0, 0)}
        self.ranges[name].lineage.is_wrong = True
        INDEX_FAULTS.count += 1

    def rebuild_wrong_indexes(self) -> None:
        """Build again all range indexes that have proved wrong."""
        for name, entries in list(self.ranges.items()):
            if entries.lineage.is_wrong:
                self.exact_entries(name)

    # equality

    def _is_unique(self, index: IndexInfo) -> bool:
        """Whether a lookup may stop at its first match."""
        return index.constraint is not None and not self.has_duplicates

    def index_lookup(
        self, index: IndexInfo, values: Sequence[tuple[Any, ...]]
    ) -> tuple[IntArray, IntArray]:
        """Look up each tuple of ``values`` in a range index.

        Returns parallel arrays of (index into ``values``, entity id), sorted in that order. A tuple
        with a null or NaN matches nothing.
        """
        if len(values) >= _VECTOR_ROWS_MIN:
            columns = [
                Vector.from_values([row[place] for row in values])
                for place in range(len(values[0]))
            ]
            return self.index_lookup_rows(index, columns)
        keys = list(map(equality_key, values))
        return self.range_entries(index).lookup(keys, self._is_unique(index))

    def index_lookup_rows(
        self, index: IndexInfo, columns: Sequence[Vector]
    ) -> tuple[IntArray, IntArray]:
        """Look up each row of ``columns`` in a range index, and return (row, id) pairs."""
        return self.range_entries(index).lookup_rows(columns, self._is_unique(index))

    def index_lookup_one(self, index: IndexInfo, values: Sequence[Any]) -> list[int]:
        """Return the sorted ids of the entities whose indexed properties equal ``values``."""
        entries = self.ranges.get(index.name)
        if entries is None or entries.lineage.is_wrong or entries.lineage.doubt is not None:
            serving = self.serving_index(index)
            return self.lookup_key(
                serving, equality_key(values) if serving.ordered else serving.key(values)
            )
        key = equality_key(values)
        return [] if key is None else entries.ids_with(key, self._is_unique(index))

    def lookup_key(self, index: Index, key: Any) -> list[int]:
        """Return the ascending ids that have ``key`` in ``index``. A None key finds nothing."""
        if key is None:
            return []
        if index.ordered:
            return self.exact_entries(index.info.name).ids_with(key, self._is_unique(index.info))
        while True:
            live_segments = self.search_segments(index)
            assert isinstance(index, SearchIndex), "every other index has segments"
            with suppress(DamagedSegmentError):
                found: list[int] = index.holders(live_segments, key).tolist()
                return found

    # ranges

    def index_walk(
        self, index: IndexInfo, shape: RangeShape, values: Sequence[Any]
    ) -> Iterator[int]:
        """Yield the entity ids in an index range one by one, in index order.

        ``values`` are the Cypher values for the bounds that ``shape`` describes. Later writes to
        this root do not change the entries that are read.
        """
        low, high = shape.bounds(values)
        indexed = self.range_entries(index).walk(low, high, shape.descending)
        # If the scan stands in for ORDER BY over all members, it must add those without the
        # property.
        if not shape.missing or low or not self._count_without_entry(index):
            return indexed
        pages = self._members_without_entry(index, shape, repeat(CHUNK_ROWS))
        missing = chain.from_iterable(ids.tolist() for ids in pages)
        return chain(missing, indexed) if shape.descending else chain(indexed, missing)

    def index_pages(
        self, index: IndexInfo, shape: RangeShape, values: Sequence[Any], sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        """Like ``index_walk``, but yield arrays of roughly the given ``sizes``, possibly empty."""
        low, high = shape.bounds(values)
        indexed = self.range_entries(index).pages(low, high, shape.descending, sizes)
        if not shape.missing or low or not self._count_without_entry(index):
            return indexed
        missing = self._members_without_entry(index, shape, sizes)
        return chain(missing, indexed) if shape.descending else chain(indexed, missing)

    def _count_without_entry(self, index: IndexInfo) -> int:
        """The number of members that have no entry, since they lack the first property."""
        count = self.label_count if index.entity == NODE else self.type_count
        return count(index.label) - self.range_entries(index).size

    def _members_without_entry(
        self, index: IndexInfo, shape: RangeShape, sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        """Yield the entities that the index omits because their first property is null.

        They are found by a scan of the label or type, which stops once all have been seen.
        """
        remaining = self._count_without_entry(index)
        sorted_entries = NO_ENTRIES
        start: int | None = 0
        while remaining and start is not None:
            ids, start = self.scan_members(index, start, next(sizes))
            ids = ids[self._indexed_column(index, 0, ids).null_mask()]
            remaining -= len(ids)
            # They must be sorted by the later properties, so collect them in a temporary index.
            if shape.missing > 1 and len(ids):
                later = range(1, len(index.properties))
                columns = [self._indexed_column(index, place, ids).to_list() for place in later]
                keys = [b"".join(map(sort_key, row)) for row in zip(*columns, strict=True)]
                sorted_entries = sorted_entries.with_many(keys, ids)
                ids = _EMPTY
            yield ids
        if sorted_entries.size:
            yield from sorted_entries.pages(b"", END, shape.descending, sizes)

    def _indexed_column(self, index: IndexInfo, place: int, ids: IntArray) -> Vector:
        read = self.node_property if index.entity == NODE else self.relationship_property
        return column_at(index.properties[place], read(ids, index.top_keys[place]))

    # search indexes

    def search_segments(
        self, index: Index, before_long_step: Callable[[], None] = lambda: None
    ) -> LiveSegments:
        """Wait until a search index is built, and return its segments, repaired if damaged."""
        index.wait(lambda: None)
        return self.searches[index.info.name].refreshed(self, index, before_long_step).live_segments

    def fulltext(self, index: IndexInfo, before_long_step: Callable[[], None]) -> FulltextReader:
        """A reader of a full-text index. The root must not be changed while it is in use."""
        serving = self.serving_index(index)
        live_segments = self.search_segments(serving, before_long_step)
        assert isinstance(serving, FulltextIndex), "only a full-text index knows words"
        return FulltextReader(serving, live_segments, partial(self.entry_keys, serving))

    def index_search(
        self, index: IndexInfo, comparison: str, text: str, sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        """Members of a text index for whose string ``comparison`` holds, in arrays.

        Args:
            comparison: ``STARTS WITH``, ``ENDS WITH`` or ``CONTAINS``.
            sizes: the number of distinct strings that each successive array covers.
        """
        serving = self.serving_index(index)
        yielded = list[IntArray]()
        while True:
            live_segments = self.search_segments(serving)
            # After a retry, leave out the ids that were yielded before the damage was found.
            earlier = joined_ids(yielded)
            with suppress(DamagedSegmentError):
                for ids in find_strings(live_segments, comparison, text, sizes):
                    yielded.append(ids)
                    yield ids[~among(ids, earlier)]
                return

    def index_area(self, index: IndexInfo, system: driver.Point, box: Box) -> IntArray:
        """Return a sorted superset of the indexed entities whose points lie in ``box``.

        ``system`` is any point in the wanted coordinate system.
        """
        while True:
            with suppress(DamagedSegmentError):
                return find_points(self.search_segments(self.serving_index(index)), system, box)

    # members and their keys

    def is_member(self, rule: IndexInfo | ConstraintInfo, owner: int) -> bool:
        """Whether a node has the label, or a relationship the type, of an index or constraint."""
        if rule.entity == NODE:
            label = self.label_names.ids.get(rule.label)
            if label is not None and owner in self.labels_members[label]:
                return True
            if type(rule) is IndexInfo:
                for name in rule.more_labels:
                    label = self.label_names.ids.get(name)
                    if label is not None and owner in self.labels_members[label]:
                        return True
            return False
        row = self.table.get(owner)
        if row is None:
            return False
        return rule.label == ANY_TYPE or self.type_names.names[row[0]] in _names_of(rule)

    def members(self, rule: IndexInfo | ConstraintInfo, ids: IntArray) -> BoolArray:
        """Whether each of ``ids`` has the label or type of an index or constraint."""
        names = _names_of(rule)
        if rule.entity == NODE:
            mask = self.has_label(ids, names[0])
            for name in names[1:]:
                mask = mask | self.has_label(ids, name)
            return mask
        if rule.label == ANY_TYPE:
            return self.relationship_types(ids) >= 0
        numbers = [self.type_names.ids[name] for name in names if name in self.type_names.ids]
        if len(numbers) != 1:
            return np.isin(self.table.ends(ids)[0], numbers)
        of_type: BoolArray = self.table.ends(ids)[0] == numbers[0]
        return of_type

    def scan_members(
        self, rule: IndexInfo | ConstraintInfo, start: int, limit: int
    ) -> tuple[IntArray, int | None]:
        """Scan up to ``limit`` entities with the label or type of ``rule``, from id ``start`` on.

        Returns their sorted ids, and the start of the next scan or None. For an index on several
        labels or types, only the first one is scanned.
        """
        scan = self.scan_nodes if rule.entity == NODE else self.scan_relationships
        return scan(None if rule.label == ANY_TYPE else rule.label, start, limit)

    def members_between(self, info: IndexInfo, first: int, last: int) -> IntArray:
        """Return the sorted ids from ``first`` to ``last`` that have an indexed label or type."""
        scan = self.scan_nodes if info.entity == NODE else self.scan_relationships
        found = []
        for label in info.labels:
            start: int | None = first
            while start is not None and start <= last:
                ids, start = scan(label, start, CHUNK_ROWS)
                found.append(ids[ids <= last])
        return joined_ids(found)

    def values_of(self, rule: IndexInfo | ConstraintInfo, ids: IntArray) -> list[Vector]:
        """Read the top-level properties that ``rule`` covers, ignoring the labels of ``ids``."""
        read = self.node_property if rule.entity == NODE else self.relationship_property
        if isinstance(rule, IndexInfo) and rule.whole:
            held = self._columns_of(rule).texts(ids, self.key_names.names)
            return [all_texts(held, len(ids))]
        return [read(ids, name) for name in rule.top_keys]

    def stored_values(self, rule: IndexInfo | ConstraintInfo, key: str, ids: IntArray) -> list[Any]:
        """The values of a property in their stored form, in which vectors are packed."""
        number = self.key_names.ids.get(key)
        return [None] * len(ids) if number is None else self._columns_of(rule)[number].stored(ids)

    def stored_matrix(
        self,
        rule: IndexInfo | ConstraintInfo,
        key: str,
        ids: IntArray,
        checksums: IntArray | None = None,
    ) -> Array | None:
        """Return a property's values as a matrix if they are stored as one; else None.

        ``checksums`` (``heap_matrices.py``) may make this faster, and never change the result.
        """
        number = self.key_names.ids.get(key)
        return None if number is None else self._columns_of(rule)[number].matrix(ids, checksums)

    def _columns_of(self, rule: IndexInfo | ConstraintInfo) -> Properties:
        """Return the property table of nodes or of relationships, whichever ``rule`` applies to."""
        return self.node_columns if rule.entity == NODE else self.relationship_columns

    def entry_key(self, index: Index, owner: int) -> Key | None:
        """Compute one entity's index key from its properties, regardless of its labels."""
        if index.info.whole:
            return self.entry_keys(index, np.array([owner], dtype=np.int64))[0]
        return index.key(self.indexed_values(index.info, owner))

    def indexed_values(self, rule: IndexInfo | ConstraintInfo, owner: int) -> list[Any]:
        """Return one entity's values for ``rule.top_keys``, regardless of its labels."""
        numbers = self.key_names.ids
        columns = self.node_columns if rule.entity == NODE else self.relationship_columns
        values = []
        for name in rule.top_keys:
            number = numbers.get(name)
            values.append(None if number is None else columns[number].value(owner))
        return values

    def entry_keys(self, index: Index, ids: IntArray) -> list[Key | None]:
        """Compute each entity's index key from its properties, regardless of its labels."""
        return index.keys(self.values_of(index.info, ids))

    def member_keys(self, index: Index, ids: IntArray) -> list[Key | None]:
        """Return the index key of each of ``ids``; None if it has none or is not a member."""
        rows = np.flatnonzero(self.members(index.info, ids))
        if len(rows) == len(ids):
            return self.entry_keys(index, ids)
        keys: list[Key | None] = [None] * len(ids)
        if len(rows):
            for row, key in zip(rows.tolist(), self.entry_keys(index, ids[rows]), strict=True):
                keys[row] = key
        return keys

    def live_max(self, index: Index) -> int:
        """An upper bound of the entries of ``index`` that are live in this root."""
        info = index.info
        count = self.label_count if info.entity == NODE else self.type_count
        if info.whole:
            return sum(map(count, info.labels))
        needed = info.top_keys if index.partial else info.top_keys[:1]
        numbers = [self.key_names.ids[name] for name in needed if name in self.key_names.ids]
        values = sum([self._columns_of(info)[number].count for number in numbers])
        return values if info.label == ANY_TYPE else min(sum(map(count, info.labels)), values)

    def serving_index(self, info: IndexInfo) -> Index:
        """Return the index that serves lookups for ``info``. Raises ``SchemaError`` if dropped."""
        index = self.schema.serving(info.name)
        if index is None:
            raise SchemaError(
                f"index {info.name!r} has been dropped; plan the query again",
                code="Neo.ClientError.Schema.IndexNotFound",
            )
        return index


def _names_of(rule: IndexInfo | ConstraintInfo) -> tuple[str, ...]:
    return rule.labels if isinstance(rule, IndexInfo) else (rule.label,)
