"""Vectorized list functions for elements that Python compares in the same way as Cypher.

That holds for integers, floats or strings of one type, without null and NaN. For equality it also
holds for the ids of entities. Such elements need no sort keys, type checks or reference objects.

For example, ``SORTED`` is the vectorized form of ``coll.sort``. It cuts the flat array of a
column's elements into one Python list for each row, and calls Python's ``sorted`` on each.
"""

from collections.abc import Callable, Sequence
from itertools import chain, pairwise
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.cypher.expressions.basic import repeat
from rayft.graph.cypher.runtime.evaluation import Context, counted_lists
from rayft.graph.values.arrays import pieces
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_operations import flattened, singletons, typed_lists
from rayft.graph.values.nested.lists import ListVector, object_lists
from rayft.graph.values.references import concat_values, tighten
from rayft.graph.values.vector import CHUNK_ROWS, Kind, Vector

NUMBERS = (Kind.INT, Kind.FLOAT)
_ORDERED = (*NUMBERS, Kind.STRING)
# The maximum number of elements that are converted to objects in one batch.
_PIECE_ELEMENTS = CHUNK_ROWS  # tuning only; tests vary it from 1 to 16
# The memory of one result element while the batches are concatenated.
_ELEMENT_BYTES = 16


class PlainLists(Struct, frozen=True):
    """Vectorizes a list function by applying ``operation`` to plain Python lists.

    It applies only if the elements have one of ``kinds``. Set ``selects`` if the result is a list
    of input elements. Set ``seeks`` if the last argument is a single value, which ``operation``
    then receives as a one-element list.
    """

    operation: Callable[..., Any]
    kinds: tuple[Kind, ...] = (*_ORDERED, Kind.NODE, Kind.RELATIONSHIP)
    selects: bool = False
    seeks: bool = False

    def __call__(self, context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        """Apply the operation to each row, in batches. Return None if the lists are unsuitable."""
        if length < NESTED_ROWS_MIN:
            return None
        inputs = [repeat(argument, length) for argument in arguments]
        if self.seeks:
            inputs[-1] = singletons(inputs[-1])
        columns = [lists for each in inputs if (lists := _without_nulls(each)) is not None]
        sizes = np.sum([lists.sizes for lists in columns], axis=0)
        if len(columns) < len(inputs) or sizes.max() > _PIECE_ELEMENTS:
            return None
        parts = []
        counts = list[int]()
        total = 0
        for rows in pieces(sizes, _PIECE_ELEMENTS):
            context.deadline_check()
            batch = [lists.take(rows) for lists in columns]
            elements = [lists.elements() for lists in batch]
            longest = max(elements, key=len)
            kind = longest.kind
            if kind not in self.kinds or not all(_is_plain(each, kind) for each in elements):
                return None
            results = [*map(self.operation, *map(_as_python_lists, batch, elements))]
            if self.selects:
                counts += map(len, results)
                selected = np.fromiter(chain.from_iterable(results), longest.data.dtype)
                parts.append(Vector(kind, selected))
            else:
                parts.append(tighten(results))
            total += len(parts[-1])
            context.budget.expect(_ELEMENT_BYTES * total)
        output = concat_values(parts)
        if not self.selects:
            return output
        lists = ListVector.of_elements(np.array(counts), output, None, context.deadline_check)
        return counted_lists(lists, context)


def _without_nulls(vector: Vector) -> ListVector | None:
    """Return the column as a ``ListVector``, or None unless every row holds a list."""
    has_objects = type(vector) is Vector and vector.kind is Kind.OBJECT
    lists = object_lists(vector.data) if has_objects else typed_lists(vector)
    if lists is None or lists.null_mask().any():
        return None
    is_shared = lists.table.sizes.sum() <= min(_PIECE_ELEMENTS, int(lists.sizes.sum()) // 2)
    return flattened(lists) if is_shared else lists


def _is_plain(elements: Vector, kind: Kind) -> bool:
    """Whether all elements are of ``kind``, and none is null or NaN."""
    if elements.kind is not kind or elements.null_mask().any():
        return not len(elements)
    return kind is not Kind.FLOAT or not np.isnan(elements.data).any()


def _as_python_lists(lists: ListVector, elements: Vector) -> list[list[Any]]:
    """Cut the flat ``elements`` into one Python list per row."""
    values = elements.data.tolist()
    return [values[start:stop] for start, stop in pairwise([0, *lists.sizes.cumsum().tolist()])]


DISTINCT = PlainLists(lambda *lists: dict.fromkeys(chain(*lists)), selects=True)
GREATEST = PlainLists(lambda items: max(items) if items else None, _ORDERED)
LEAST = PlainLists(lambda items: min(items) if items else None, _ORDERED)
SORTED = PlainLists(sorted, _ORDERED, selects=True)
