"""``value IN list`` for whole columns.

Short lists, and lists that few rows share, are compared with their row's value element by element.
Other lists are hashed once, as pairs of (list number, element), and each row looks up its pair of
(list number, value). Hashing gives the same result as ``=``, except for null and NaN. So lists and
maps that contain null or NaN are evaluated row by row.

A ``ListVector`` stores its lists in a *table*, and each row holds the *number* of its list in that
table. So many rows can share one list. ``members_by_columns`` chooses between ``_by_comparison``
and an ``_ElementIndex``, which is cached for the later chunks of the run.
"""

import itertools
from operator import is_
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.expressions.basic import repeat
from rayft.graph.cypher.expressions.bloom_filter import BloomFilter
from rayft.graph.cypher.expressions.comparison import compare_vectors, junction
from rayft.graph.cypher.expressions.logic import as_bools
from rayft.graph.cypher.functions.aggregates_state import grown
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, with_nulls
from rayft.graph.cypher.runtime.grouping import Grouper
from rayft.graph.values.arrays import distinct_objects
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_operations import as_lists, flattened
from rayft.graph.values.nested.list_tables import ListTable
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import StructVector, TupleVector
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Kind, Vector

# The number of element comparisons that cost the same as one lookup.
_COMPARED_PER_ROW = 6  # tuning only; tests vary it from 0 to 4
# The memory that an ``_ElementIndex`` needs for one (list number, element) pair.
_PAIR_BYTES = 40
# A lookup adds its pair to the index even if the pair is not a member. The index is rebuilt once
# these non-members outnumber the members by this margin.
_NON_MEMBERS_MAX = 1 << 17  # tuning only; tests vary it from 0 to 16


def members_by_columns(
    node: Compiled, left: Vector, right: Vector, length: int, context: Context
) -> Vector | None:
    """``left IN right``, either of which may be a constant; None if it must run row by row."""
    if not length or (type(left) is Vector and left.kind is Kind.OBJECT):
        return None
    if length < NESTED_ROWS_MIN and not isinstance(right, ListVector):
        return None
    if left.kind is Kind.STRING and type(right) is Vector:  # Python's own ``in`` is faster
        return None
    # ``x IN [a, b]`` is ``x = a OR x = b``.
    if isinstance(right, TupleVector) and len(right) == length:
        fields = [compare_vectors("=", left, field, length, context) for field in right.fields]
        return with_nulls(junction(fields, conjunction=False), right.present)
    lists = _as_list_vector(node, right, length, context)
    element_count = int(lists.sizes.sum())
    index = context.cache.get((node, _ElementIndex))
    if element_count <= _COMPARED_PER_ROW * length:
        return _by_comparison(left, lists, context)
    if index is None or index.table is not lists.table or index.is_full:
        index = context.cache[node, _ElementIndex] = _ElementIndex(lists.table)
    if (found := index.find_entities(left, lists, context)) is not None:
        return repeat(found, length)
    # Keep comparing until that has cost as much as building the index is expected to.
    index.comparisons_left -= element_count
    if index.comparisons_left >= 0:
        return _by_comparison(left, lists, context)
    return index.find(repeat(left, length), lists, context)


def _as_list_vector(node: Compiled, right: Vector, length: int, context: Context) -> ListVector:
    """Convert the right operand to a ``ListVector`` with one list for each row.

    If the previous chunk had the same list objects, their table is reused, and so is its index.
    """
    if type(right) is not Vector or right.kind is not Kind.OBJECT:
        return as_lists(repeat(right, length))
    values, places = distinct_objects(right.data)
    cached_values, lists = context.cache.get((node, _as_list_vector), ((), None))
    if len(cached_values) != len(values) or not all(map(is_, cached_values, values)):
        lists = as_lists(Vector(Kind.OBJECT, values))
        lists = flattened(lists) if 2 * len(values) <= length else lists
        context.cache[node, _as_list_vector] = values, lists
    return as_lists(repeat(lists.take(places), length))


def _by_comparison(left: Vector, lists: ListVector, context: Context) -> Vector:
    """Evaluate IN by comparing each row's value with every element of its list."""
    found = np.zeros(len(lists), np.bool_)
    unknown = lists.null_mask()
    for rows, elements in lists.pieces(itertools.repeat(4 * CHUNK_ROWS)):
        context.deadline_check()
        values = left if len(left) == 1 else left.take(rows)
        equal, valid = as_bools(compare_vectors("=", values, elements, len(rows), context))
        found[rows.compress(equal)] = True
        if valid is not None:
            unknown[rows[~valid]] = True
    return Vector(Kind.BOOL, found, found | ~unknown if unknown.any() else None)


class _EntityMask(NamedTuple):
    """A set of entities, in which ``mask[id - first_id]`` says whether ``id`` is a member.

    The mask begins and ends with False, so that ids outside its range can be clipped.
    """

    kind: Kind
    first_id: int
    mask: BoolArray


def _entity_mask(one_list: ListVector, context: Context) -> _EntityMask | None:
    """Build the mask for a list of only nodes or only relationships; None if it is unsuitable."""
    bytes_max = _PAIR_BYTES * int(one_list.sizes.sum())
    context.budget.expect(bytes_max)
    parts = [elements for _, elements in one_list.pieces(itertools.repeat(16 * CHUNK_ROWS))]
    if (kind := parts[0].kind) not in (Kind.NODE, Kind.RELATIONSHIP):
        return None
    if any(part.kind is not kind or part.valid is not None for part in parts):
        return None
    ids = np.concatenate([part.data for part in parts])
    first_id = int(ids.min()) - 1
    if (size := int(ids.max()) + 2 - first_id) > bytes_max:
        return None
    mask = np.zeros(size, dtype=np.bool_)
    mask[ids - first_id] = True
    return _EntityMask(kind, first_id, mask)


class _ElementIndex:
    """A hash index of the elements of a table's lists. Each list is added on first use."""

    __slots__ = (
        "_entities",
        "_filter",
        "_grouper",
        "_has_null",
        "_is_indexed",
        "_is_member",
        "_is_usable",
        "_may_be_entities",
        "_member_count",
        "comparisons_left",
        "table",
    )

    def __init__(self, table: ListTable) -> None:
        self.table = table
        self._grouper = Grouper(2, keeps_keys=False)
        self._is_indexed, self._has_null = np.zeros((2, len(table.sizes)), np.bool_)  # per list
        self._is_member = np.zeros(0, np.bool_)  # one flag per (list number, value) pair
        self._is_usable = True
        self._member_count = 0
        self._entities: _EntityMask | None = None
        self._may_be_entities = np.count_nonzero(table.sizes) == 1
        self._filter: BloomFilter | None = None  # created when the first list is added
        # The number of elements to compare directly before indexing any, since indexing costs more.
        self.comparisons_left = 2 * int(table.sizes.sum())

    @property
    def is_full(self) -> bool:
        """Whether lookups have added so many non-members that the index should be rebuilt."""
        return self._grouper.group_count > 2 * self._member_count + _NON_MEMBERS_MAX

    def find_entities(self, values: Vector, lists: ListVector, context: Context) -> Vector | None:
        """Like ``find``, but with a bitmap of ids.

        Returns None unless all rows have the same list of entities, with ids in a narrow range.
        """
        is_entity = values.kind in (Kind.NODE, Kind.RELATIONSHIP) and values.valid is None
        if not is_entity or len(values) < NESTED_ROWS_MIN or not lists.sizes.all():
            return None
        if self._may_be_entities:
            self._may_be_entities = False
            self._entities = _entity_mask(ListVector(lists.numbers[:1], self.table), context)
        if self._entities is None or self._entities.kind is not values.kind:
            return None
        places = values.data - self._entities.first_id
        return Vector(Kind.BOOL, self._entities.mask.take(places, mode="clip"))

    def find(self, values: Vector, lists: ListVector, context: Context) -> Vector | None:
        """Evaluate IN for each row by a lookup; None if values or elements cannot be hashed."""
        if not self._is_usable or not _is_hashable(values):
            return None
        missing = lists.numbers[~self._is_indexed.take(lists.numbers)]
        if len(missing) and not self._index_lists(distinct_codes(missing)[0], values, context):
            self._is_usable = False
            return None
        found = np.zeros(len(lists), np.bool_)
        nulls = values.null_mask()
        if self._filter is not None and len(rows := self._filter.candidates(lists.numbers, values)):
            groups = self._groups(lists.numbers.take(rows), values.take(rows))
            found[rows] = self._is_member.take(groups) & ~nulls.take(rows)
        if values.kind is Kind.FLOAT:
            found &= ~np.isnan(values.data)
        # The result is null for a null value with a non-empty list, for a value that is missing
        # from a list with a null, and for a null list.
        unknown = (nulls & (lists.sizes > 0)) | (self._has_null.take(lists.numbers) & ~found)
        unknown |= lists.null_mask()
        return Vector(Kind.BOOL, found, ~unknown if unknown.any() else None)

    def _index_lists(self, numbers: IntArray, model: Vector, context: Context) -> bool:
        """Add the elements of the lists ``numbers`` to the index; False if they are unhashable."""
        for rows, elements in ListVector(numbers, self.table).pieces(itertools.repeat(CHUNK_ROWS)):
            context.deadline_check()
            self._member_count += len(rows)
            context.budget.expect(_PAIR_BYTES * self._member_count)
            if type(elements) is Vector and elements.kind is Kind.OBJECT:
                elements = model.adopted(elements) or elements
            if not _is_hashable(elements):
                return False
            owners = numbers.take(rows)
            self._filter = self._filter or BloomFilter(int(self.table.sizes.sum()))
            self._filter.add(owners, elements)
            groups = self._groups(owners, elements)
            self._is_member[groups] = self._has_null[owners[elements.null_mask()]] = True
        self._is_indexed[numbers] = True
        return True

    def _groups(self, numbers: IntArray, values: Vector) -> IntArray:
        """Number each (list number, value) pair. A new pair is added as a non-member."""
        groups, count = self._grouper.assign([Vector(Kind.INT, numbers), values], len(numbers))
        self._is_member = grown(self._is_member, count)
        return groups


def _is_hashable(vector: Vector) -> bool:
    """Whether the values are known to contain no nested null or NaN.

    Returns False if finding out would require creating Python objects.
    """
    if not isinstance(vector, StructVector):
        return vector.kind is not Kind.OBJECT or isinstance(vector, TemporalVector)
    fields = vector.fields if vector.present is None else vector.take(vector.present).fields
    return all(
        _is_hashable(field)
        and not field.null_mask().any()
        and not (field.kind is Kind.FLOAT and np.isnan(field.data).any())
        for field in fields
    )
