"""Computes the stable permutation that sorts the rows of a chunk.

A column of one typed kind becomes NumPy keys, and so do the fields of maps and the elements of
short lists. Any other is ranked through ``order_key``, Cypher's total order over all types.
"""

from itertools import repeat
from operator import is_not
from types import NoneType
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE
from rayft.graph.storage.base.sorting import ranks_in_pieces
from rayft.graph.values.arrays import stable_order
from rayft.graph.values.arrow_texts import is_for_kernels, where_present
from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector, TupleVector
from rayft.graph.values.references import Work, boxed
from rayft.graph.values.semantics import order_key
from rayft.graph.values.temporal.vector_fields import cell_operands, order_keys
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextVector, distinct_codes
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

SortItems = tuple[tuple[str, bool], ...]
Keys = list[npt.NDArray[Any]]
# The maximum number of key vectors for sorting lists position by position.
_LIST_KEYS_MAX = 32  # tuning only; tests vary it from 0 to 8
# Sorting this many strings takes about 50 ms, in which the deadline is not checked.
_RANKED_ROWS_MAX = 1 << 17  # tuning only; tests vary it from 64 to 4
# The memory of one list or map element within a sort key, where it is a pair in a tuple.
_KEY_BYTES = 64
# Sort memory per row: for each NumPy key, and for ranking strings or other objects first.
_SORTED_BYTES = 24
_RANKED_BYTES = 220


def permutation(chunk: Chunk, items: SortItems, partition: str | None, budget: Budget) -> IntArray:
    """Return the row indexes sorted by ``partition``, then by ``items`` (column, descending)."""
    keys: Keys = [] if partition is None else [chunk.columns[partition].data]
    with budget.reserving(sorting_bytes([chunk.columns[name] for name, _ in items])):
        for name, descending in items:
            keys.extend(_keys(chunk.columns[name], descending, budget))
        return stable_order(keys)


def sorting_bytes(columns: list[Vector]) -> int:
    """Estimate the temporary memory that ``permutation`` needs to sort by ``columns``."""
    ranked = max([len(column) for column in columns if not column.typed], default=0)
    return _SORTED_BYTES * sum(map(len, columns)) + _RANKED_BYTES * ranked


def _keys(vector: Vector, descending: bool, budget: Budget) -> Keys:
    """Convert a column to NumPy sort keys that give Cypher's order, the most significant first."""
    # Temporal values have numeric keys of their own.
    if cells := cell_operands(vector):
        keys: Keys = [vector.null_mask(), *order_keys(cells[0])]
        return [~key for key in keys] if descending else keys
    if isinstance(vector, TextVector) and len(vector) >= CODED_ROWS_MIN:
        codes, places = distinct_codes(vector.codes)
        distinct = TextVector(codes, vector.dictionary)
        keys = _text_keys(distinct, descending) or _keys(vector.decoded(codes), descending, budget)
        return [key.take(places) for key in keys]
    if keys := _text_keys(vector, descending):
        return keys
    if isinstance(vector, NestedVector) and (keys := _nested_keys(vector, descending, budget)):
        return keys
    kind = vector.kind
    data = vector.data
    if vector.typed and (kind is not Kind.FLOAT or not np.isnan(data).any()):
        # ~x is -x - 1: it reverses the order without overflow at the smallest integer.
        key = (-data if kind is Kind.FLOAT else ~data) if descending else data
        if vector.valid is None:
            return [key]
        # null is larger than any value: last ascending, first descending.
        absent = vector.valid if descending else ~vector.valid
        return [absent, np.where(vector.valid, key, np.zeros_like(key))]
    # All other columns become Python values, and their sort key is each value's rank.
    values = boxed(vector)
    types = set(map(type, values))
    if types == {str}:
        ranks = ranks_in_pieces(values, check=budget.check)
    elif types == {str, NoneType}:
        present = np.fromiter(map(is_not, values, repeat(None)), np.bool_, len(values))
        ranks = np.full(len(values), len(values), dtype=np.int64)
        ranks[present] = ranks_in_pieces(data[present].tolist(), check=budget.check)
    elif list in types or dict in types:
        ranks = _nested_ranks(values, budget)
    else:
        ranks = ranks_in_pieces(values, order_key, budget.check)
    return [-ranks if descending else ranks]


def _text_keys(vector: Vector, descending: bool) -> Keys:
    """Sort keys for many strings that are not objects; empty for other values."""
    is_suited = is_for_kernels(vector) and len(vector) <= _RANKED_ROWS_MAX
    ranks = where_present([vector], kernels.text_ranks) if is_suited else None
    if ranks is None:
        return []
    key = np.where(ranks.null_mask(), len(ranks) + 1, ranks.data)
    return [-key if descending else key]


def _nested_keys(vector: NestedVector, descending: bool, budget: Budget) -> Keys:
    """Sort keys for maps (fields in order of name) and short lists; empty for other values."""
    keys: Keys = [vector.null_mask() ^ descending]
    if isinstance(vector, MapVector | TupleVector):
        places = [*map(vector.keys.index, sorted(vector.keys))] or range(len(vector.fields))
        for place in places:
            budget.check()
            keys += _keys(vector.field(place), descending, budget)
        return keys
    if not isinstance(vector, ListVector):
        return []
    width = int(vector.sizes.max(initial=0))
    if width * vector.vector_count > _LIST_KEYS_MAX:
        return []
    for position in range(width):
        budget.check()
        if isinstance(elements := vector.at(position), NestedVector):
            return []
        keys += [(vector.sizes > position) ^ descending, *_keys(elements, descending, budget)]
    return keys


def _nested_ranks(values: list[Any], budget: Budget) -> IntArray:
    """The sort rank of each value, for a column that includes lists or maps.

    A sort key is as large as its value. So if many rows share a value, its key is built and
    compared only once.
    """
    key_numbers: list[int] = []
    keys: list[Any] = []
    key_by_identity: dict[int, int] = {}
    charged = 0
    for value in values:
        number = key_by_identity.get(id(value))
        if number is None:
            number = key_by_identity[id(value)] = len(keys)
            work = Work(budget.check)
            keys.append(order_key(value, work))
            if work.elements > LARGE_VALUE:
                budget.charge(_KEY_BYTES * work.elements)
                charged += _KEY_BYTES * work.elements
                budget.check()
        key_numbers.append(number)
    ranks = ranks_in_pieces(keys, check=budget.check)[np.array(key_numbers, dtype=np.int64)]
    budget.release(charged)
    return ranks
