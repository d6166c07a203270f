"""Range indexes: their keys, and the part of an index that a query asks for.

The ``RangeIndex`` in a schema only makes keys. Each root has its own entries (``State.ranges``,
``sorted_entries.py``). An entity has an entry if it has the first property. Its key is the sort
keys of all properties end to end, with that of null for a missing one, so entries are in the order
of ``ORDER BY`` over the properties.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from rayft.graph.cypher.runtime import semantics
from rayft.graph.cypher.runtime.semantics import rank_of
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.sort_keys import (
    END,
    equality_key,
    equality_keys,
    sort_key,
    string_prefix,
    type_range,
)
from rayft.graph.storage.index.sorted_entries import SortedEntries
from rayft.graph.storage.keys import Key
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import Vector

__all__ = ["RangeIndex", "RangeShape", "complete"]

# ``<`` holds between no two values of these types, and ``<=`` only between equal ones.
_ONLY_EQUAL = (semantics.POINT, semantics.DURATION, semantics.IDENTIFIER)
# The estimate of distinct keys is renewed when this share of the entries has changed.
_CHANGED_SHARE = 0.125


class _Incomplete(bytes):
    """A key with null or NaN in it, which equals no other."""

    __slots__ = ()


def complete(key: Key | None) -> bool:
    """Whether a key of a range index can equal another, so that uniqueness concerns it."""
    return type(key) is bytes


class RangeIndex(Index):
    """An index of kind ``range``, or that of a uniqueness constraint."""

    __slots__ = ("_estimate",)

    ordered = True

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        self._estimate = (0, 0.0)  # after how many changes it was made, and the distinct keys

    def key(self, values: Sequence[Any]) -> bytes | None:
        if values[0] is None:
            return None
        return equality_key(values) or _Incomplete(b"".join(map(sort_key, values)))

    def keys(self, columns: Sequence[Vector]) -> list[Any]:
        keys = equality_keys(columns)
        if all(keys):
            return keys
        rows = zip(*[column.to_list() for column in columns], strict=True)
        return [key or self.key(row) for key, row in zip(keys, rows, strict=True)]

    def distinct_keys(self, entries: SortedEntries) -> int:
        """An estimate of the number of different keys in a root's entries of this index."""
        changes, distinct = self._estimate
        if abs(entries.changes - changes) >= _CHANGED_SHARE * entries.size or entries.size < 64:
            distinct = entries.distinct_keys()
            self._estimate = entries.changes, distinct
        return round(distinct)


@dataclass(frozen=True, slots=True)
class RangeShape:
    """A range of an index without its values, which follow one another in this order of fields.

    Attributes:
        equal: so many values are those of the first properties.
        low: so many values give the lower bound. One bounds the next property as ``>`` does. Each
            further one bounds the property after that where all before are equal, as in
            ``a > x OR (a = x AND b > y)``.
        high: likewise for the upper bound.
        low_inclusive, high_inclusive: whether the last value of the bound belongs to the range.
        prefix: in place of bounds, one value is a string that the next property starts with.
        missing: of a range without any values. If it is not 0, members without the first property
            are included where ORDER BY puts null, sorted by so many properties.
    """

    equal: int = 0
    low: int = 0
    low_inclusive: bool = False
    high: int = 0
    high_inclusive: bool = False
    prefix: bool = False
    descending: bool = False
    missing: int = 0

    def bounds(self, values: Sequence[Any]) -> tuple[bytes, bytes]:
        """The first key of the range and the key that it ends before, for any Cypher values.

        The range is exact but for bounds that are lists, for which it holds all lists.
        """
        begin = equality_key(values[: self.equal])
        if begin is None:
            return END, END
        rest = values[self.equal :]
        if self.prefix:
            if not isinstance(rest[0], str):
                return END, END
            begin += string_prefix(rest[0])
        low, high = b"", END
        if self.low:
            low, high = _side(rest[: self.low], self.low_inclusive, upper=False)
        if self.high:
            least, most = _side(rest[self.low :], self.high_inclusive, upper=True)
            low, high = max(low, least), min(high, most)
        return (begin + low, begin + high) if low < high else (END, END)


def _side(values: Sequence[Any], inclusive: bool, upper: bool) -> tuple[bytes, bytes]:
    """The range of the keys that are above, or (``upper``) below, one bound."""
    rank = rank_of(values[0])
    least, most = type_range(rank)
    if rank == semantics.LIST:
        return least, most
    key = equality_key(values[:1])
    if key is None or (rank == semantics.VECTOR and len(values) == 1):
        return END, END
    if rank in _ONLY_EQUAL or rank == semantics.VECTOR:
        return (key, key + END) if inclusive or len(values) > 1 else (END, END)
    for value in values[1:]:
        further = None if rank_of(value) == semantics.LIST else equality_key((value,))
        if further is None:
            inclusive = True
            break
        key += further
    if upper:
        return least, key + END if inclusive else key
    return key if inclusive else key + END, most
