"""Index lookups of a restricted view, with the meaning of those in ``storage/reading/indexes.py``.

The root's index is asked, and an entry counts if its entity and all its values are visible. So an
index never finds an entity by a hidden value, and never sorts by one.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any, cast

import numpy as np

from rayft.graph.authorization.restricted.reads import RestrictedReads, pages
from rayft.graph.authorization.restricted.texts import visible_texts
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.base.nested_values import column_at
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.point_keys import Box
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.index.search_entries import LiveSegments
from rayft.graph.storage.index.words import FulltextIndex, FulltextReader, all_texts
from rayft.graph.storage.overlay import NeedsRootError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RANGE, SEARCHED, ConstraintInfo, IndexInfo
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.vector import BoolArray, IntArray, Vector

Rule = IndexInfo | ConstraintInfo
Pairs = tuple[IntArray, IntArray]

# The maximum number of consecutive hidden entries that generated code skips before it gives up,
# since it cannot account for their time.
_SKIPPED_MAX = 1_024  # tuning only; tests vary it from 1 to 4
# The maximum number of ids to check one by one rather than as an array.
_FEW_IDS = 32  # tuning only; tests vary it from 0 to 16


class RestrictedIndexReads(RestrictedReads):
    """The base class of ``RestrictedRoot`` that has its index lookups."""

    __slots__ = ()

    # ----------------------------------------------------------------- the schema

    def indexes(self) -> list[IndexInfo]:
        return [*filter(self._visible.rules.lists, self._root.indexes())]

    def constraints(self) -> list[ConstraintInfo]:
        return [*filter(self._visible.rules.lists, self._root.constraints())]

    def indexes_on(self, entity: str, label: str) -> Sequence[IndexInfo]:
        return [*filter(self._visible.rules.lists, self._root.indexes_on(entity, label))]

    def constraints_on(self, entity: str, label: str) -> list[ConstraintInfo]:
        return [*filter(self._visible.rules.lists, self._root.constraints_on(entity, label))]

    def find_index(
        self, label: str, keys: tuple[str, ...], kind: str = RANGE, entity: str = NODE
    ) -> IndexInfo | None:
        index = self._root.find_index(label, keys, kind, entity)
        return index if index is not None and self._visible.rules.lists(index) else None

    def serving_index(self, info: IndexInfo) -> Index:
        return self._root.serving_index(info)

    def search_segments(self, index: Index, before_long_step: Callable[[], None]) -> LiveSegments:
        """Return all segments, unfiltered. A vector search drops hidden entities when scoring."""
        return self._root.search_segments(index, before_long_step)

    def fulltext(self, index: IndexInfo, before_long_step: Callable[[], None]) -> FulltextReader:
        before_long_step()
        whole = self._root.fulltext(index, before_long_step)
        return visible_texts(whole, cast(GraphReads, self), self._visible)

    def index_size(self, index: IndexInfo) -> int:
        owner = self._root.serving_index(index)
        if owner.ordered:
            return sum([len(keys) - keys.count(None) for keys in self._keys(owner)])
        of_nodes = index.entity == NODE
        members = sum(map(self.label_count if of_nodes else self.type_count, index.labels))
        if index.whole:
            return members
        needed = index.properties if owner.partial else index.properties[:1]
        return min(members, sum([self._value_count(key, of_nodes) for key in needed]))

    def index_distinct(self, index: IndexInfo) -> int:
        if index.kind in SEARCHED or not index.properties:
            return 0
        return len(set().union(*self._keys(self._root.serving_index(index))) - {None})

    def _keys(self, index: Index) -> Iterator[list[Key | None]]:
        """Yield the keys of the visible members of an index on one label, page by page."""
        for ids in pages(partial(self.scan_members, index.info)):
            yield self.entry_keys(index, ids)

    # ----------------------------------------------------------------- equality

    def _entries(self, index: IndexInfo, ids: IntArray) -> BoolArray:
        """Return a mask of the entities whose entries in an index are visible."""
        return self._visible.values(ids, index.top_keys, index.entity == NODE)

    def _kept(self, index: IndexInfo, ids: IntArray) -> IntArray:
        return ids[self._entries(index, ids)]

    def _kept_pairs(self, index: IndexInfo, found: Pairs) -> Pairs:
        """Filter the result of a lookup, which is (input rows, entity ids)."""
        mask = self._entries(index, found[1])
        return found[0][mask], found[1][mask]

    def _kept_list(self, index: IndexInfo, found: list[int]) -> list[int]:
        if len(found) > _FEW_IDS:
            kept: list[int] = self._kept(index, np.array(found, dtype=np.int64)).tolist()
            return kept
        return [*filter(self._visible.value_test(index.top_keys, index.entity == NODE), found)]

    def index_lookup(self, index: IndexInfo, values: Sequence[tuple[Any, ...]]) -> Pairs:
        return self._kept_pairs(index, self._root.index_lookup(index, values))

    def index_lookup_rows(self, index: IndexInfo, columns: Sequence[Vector]) -> Pairs:
        return self._kept_pairs(index, self._root.index_lookup_rows(index, columns))

    def index_lookup_one(self, index: IndexInfo, values: Sequence[Any]) -> list[int]:
        return self._kept_list(index, self._root.index_lookup_one(index, values))

    def lookup_key(self, index: Index, key: Any) -> list[int]:
        return self._kept_list(index.info, self._root.lookup_key(index, key))

    # ----------------------------------------------------------------- ranges, texts and points

    def index_walk(
        self, index: IndexInfo, shape: RangeShape, values: Sequence[Any]
    ) -> Iterator[int]:
        """Like ``Root.index_walk``, for generated code.

        Raises ``NeedsRootError`` if hidden values must sort as null, or too many hidden entries
        must be skipped.
        """
        if self._sorts_hidden_as_null(index, shape, values):
            raise NeedsRootError
        test = self._visible.value_test(index.top_keys, index.entity == NODE)
        skipped = 0
        for owner in self._root.index_walk(index, shape, values):
            if test(owner):
                skipped = 0
                yield owner
            elif (skipped := skipped + 1) > _SKIPPED_MAX:
                raise NeedsRootError

    def index_pages(
        self, index: IndexInfo, shape: RangeShape, values: Sequence[Any], sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        kept = partial(self._kept, index)
        if not self._sorts_hidden_as_null(index, shape, values):
            return map(kept, self._root.index_pages(index, shape, values, sizes))
        # For this user a hidden value is null. So read only real values from the index, and find
        # the entities with a null or hidden value by a scan.
        found = map(kept, self._root.index_pages(index, replace(shape, missing=0), values, sizes))
        missing = self._missing(index, sizes)
        return chain(missing, found) if shape.descending else chain(found, missing)

    def _sorts_hidden_as_null(
        self, index: IndexInfo, shape: RangeShape, values: Sequence[Any]
    ) -> bool:
        """Whether the range includes nulls, and hidden values may have to be sorted among them."""
        # The planner never gets a composite index whose values may be hidden (``ReadRules.lists``).
        if not shape.missing or index.properties[1:] or shape.bounds(values)[0]:
            return False
        return self._visible.may_hide(index.top_keys[0], index.entity == NODE, index.label)

    def _missing(self, index: IndexInfo, sizes: Iterator[int]) -> Iterator[IntArray]:
        """Yield pages of the visible entities whose indexed value is null or hidden."""
        start: int | None = 0
        while start is not None:
            ids, start = self.scan_members(index, start, next(sizes))
            yield ids[column_at(index.properties[0], self.values_of(index, ids)[0]).null_mask()]

    def index_search(
        self, index: IndexInfo, comparison: str, text: str, sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        found = self._root.index_search(index, comparison, text, sizes)
        return map(partial(self._kept, index), found)

    def index_area(self, index: IndexInfo, system: driver.Point, box: Box) -> IntArray:
        return self._kept(index, self._root.index_area(index, system, box))

    # ----------------------------------------------------------------- members and their keys

    def is_member(self, rule: Rule, owner: int) -> bool:
        visible = self._visible.value_test((), rule.entity == NODE)
        return self._root.is_member(rule, owner) and visible(owner)

    def members(self, rule: Rule, ids: IntArray) -> BoolArray:
        return self._root.members(rule, ids) & self._visible.entities(ids, rule.entity == NODE)

    def scan_members(self, rule: Rule, start: int, limit: int) -> tuple[IntArray, int | None]:
        scan = self.scan_nodes if rule.entity == NODE else self.scan_relationships
        return scan(rule.label, start, limit)

    def values_of(self, rule: Rule, ids: IntArray) -> list[Vector]:
        of_nodes = rule.entity == NODE
        if isinstance(rule, IndexInfo) and rule.whole:
            keys = [key for key, _ in self.keys_held(ids, of_nodes=of_nodes)]
            held = [(key, self._property(ids, key, of_nodes).to_list()) for key in keys]
            return [all_texts(held, len(ids))]
        return [self._property(ids, key, of_nodes) for key in rule.top_keys]

    def indexed_values(self, rule: Rule, owner: int) -> list[Any]:
        values = zip(rule.top_keys, self._root.indexed_values(rule, owner), strict=True)
        test_for = self._visible.value_test
        of_nodes = rule.entity == NODE
        return [value if test_for((key,), of_nodes)(owner) else None for key, value in values]

    def entry_keys(self, index: Index, ids: IntArray) -> list[Key | None]:
        if isinstance(index, FulltextIndex) or index.ordered:
            return index.keys(self.values_of(index.info, ids)) if len(ids) else []
        of_nodes = index.info.entity == NODE
        mask = self._visible.values(ids, index.info.properties[:1], of_nodes)
        return self._root.entry_keys(index, self._or_absent(ids, mask, of_nodes))

    def stored_matrix(
        self, rule: Rule, key: str, ids: IntArray, checksums: IntArray | None = None
    ) -> Array | None:
        are_visible = self._visible.values(ids, (key,), rule.entity == NODE).all()
        return self._root.stored_matrix(rule, key, ids, checksums) if are_visible else None

    def stored_values(self, rule: Rule, key: str, ids: IntArray) -> list[Any]:
        of_nodes = rule.entity == NODE
        shown = self._or_absent(ids, self._visible.values(ids, (key,), of_nodes), of_nodes)
        return self._root.stored_values(rule, key, shown)
