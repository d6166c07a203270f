"""Computes the keys of range indexes, and the range of keys that a query asks for.

The ``RangeIndex`` in a schema only makes keys. Each root has its own entries (``RootState.ranges``,
``sorted_entries.py``). An entity has an entry if it has the first property. Its key is the sort
keys of all properties end to end, with that of null for a missing one, so entries are in the order
of ``ORDER BY`` over the properties.

A *root* is one version of the graph. A *sort key* is a value as bytes that compare like the values
(``sort_keys.py``). ``END`` is a byte above all others, so ``key + END`` is an exclusive upper bound
of everything that starts with ``key``. For an index on ``(city, age)``, the predicate
``city = 'Rome' AND age > 30`` has ``RangeShape(equal=1, low=True)`` and the values
``['Rome', 30]``.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.base.nested_values import column_at, values_at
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
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values import semantics
from rayft.graph.values.semantics import rank_of
from rayft.graph.values.vector import Vector

# These types have no order in comparisons: ``<`` is never true, and ``<=`` only for equal values.
_ONLY_EQUAL = (semantics.POINT, semantics.DURATION, semantics.IDENTIFIER)
# The bounds of an empty range. They are inverted, so they do not widen a union of ranges.
_EMPTY_RANGE = END, b""
_NULL = sort_key(None)
# The estimate of distinct keys is renewed when this share of the entries has changed.
_CHANGED_SHARE = 0.125


class _KeyWithNull(bytes):
    """An index key that contains null or NaN, and so never counts as a duplicate."""

    __slots__ = ()


def complete(key: Key | None) -> bool:
    """Whether a range index's key has no null or NaN, so that uniqueness applies to it."""
    return type(key) is bytes


def complete_keys(keys: list[Any]) -> list[bytes]:
    """Keep only the keys without null or NaN, to which uniqueness constraints apply."""
    return keys if set(map(type, keys)) == {bytes} else list(filter(complete, keys))


class RangeIndex(Index):
    """A range index. Uniqueness constraints are backed by one, too."""

    __slots__ = ("_estimate",)

    ordered = True

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        self._estimate = (0, 0.0)  # (``entries.changes`` at the time, estimated distinct keys)

    def key(self, values: Sequence[Any]) -> bytes | None:
        """Return the key for one entity's values of the properties; None if the first is null."""
        if (first := values[0]) is None:
            return None
        if len(values) == 1 and (type(first) is int or type(first) is str):
            return sort_key(first)
        return equality_key(values) or _KeyWithNull(b"".join(map(sort_key, values)))

    def keys(self, columns: Sequence[Vector]) -> list[Any]:
        # The keys of each property's column, with None for a value that equals nothing, like null.
        parts: list[list[Any]] = [equality_keys([column]) for column in columns]
        if all(map(all, parts)):
            return parts[0] if self.single else list(map(b"".join, zip(*parts, strict=True)))
        # Fill those gaps with sort keys. A row with a gap is then incomplete, or has no entry at
        # all if its first property is null.
        filled_parts = [
            [key or sort_key(value) for key, value in zip(part, column.to_list(), strict=True)]
            for part, column in zip(parts, columns, strict=True)
        ]
        rows = zip(map(all, zip(*parts, strict=True)), zip(*filled_parts, strict=True), strict=True)
        join = b"".join
        return [
            join(row) if is_complete else (None if row[0] == _NULL else _KeyWithNull(join(row)))
            for is_complete, row in rows
        ]

    def set_distinct_keys(self, entries: SortedEntries, distinct: int) -> None:
        """Restore a previously computed estimate of the distinct keys in ``entries``."""
        self._estimate = entries.changes, distinct

    def distinct_keys(self, entries: SortedEntries) -> int:
        """An estimate of the number of different keys in a root's entries of this index."""
        if self.info.constraint is not None and len(self.info.properties) == 1:
            return entries.size  # the keys are unique, and sampling would read every segment
        changes, distinct = self._estimate
        changed = abs(entries.changes - changes)
        if changed >= (_CHANGED_SHARE * entries.size if entries.size >= 64 else 1):
            distinct = entries.distinct_keys()
            self._estimate = entries.changes, distinct
        return round(distinct)


class PathIndex(RangeIndex):
    """A range index on paths like ``address.city``. Its methods take the top-level values."""

    __slots__ = ()

    def key(self, values: Sequence[Any]) -> bytes | None:
        return super().key(values_at(self.info.properties, values))

    def keys(self, columns: Sequence[Vector]) -> list[Any]:
        return super().keys([*map(column_at, self.info.properties, columns)])


@dataclass(frozen=True, slots=True)
class RangeShape:
    """The shape of an index range. Its values are passed separately, in the order of the fields.

    Attributes:
        equal: the number of leading properties that must equal a value.
        low, high: whether there is a value that bounds the next property, as ``>`` or ``<`` does.
        prefix: in place of bounds, there is a string that the next property starts with.
        guard: a predicate's value is passed, too; if it is false or null, the range is empty.
        branches: alternative subranges; the range is narrowed to the span that covers them all.
        missing: if it is not 0 and the range is the whole index, members without the first property
            are included where ORDER BY puts null, sorted by this many properties.
        ranks: in place of bounds, the next property has a type of these ranks (``semantics.py``).
    """

    equal: int = 0
    low: bool = False
    low_inclusive: bool = False
    high: bool = False
    high_inclusive: bool = False
    prefix: bool = False
    guard: bool = False
    branches: tuple[RangeShape, ...] = ()
    descending: bool = False
    missing: int = 0
    ranks: range | None = None

    def bounds(self, values: Sequence[Any]) -> tuple[bytes, bytes]:
        """Compute the range's inclusive lower and exclusive upper key from its Cypher values.

        If a bound is a list or a map, the range includes all values of that type.
        """
        remaining_values = iter(values)
        low, high = self._own_bounds(remaining_values)
        if self.branches:
            spans = [branch._own_bounds(remaining_values) for branch in self.branches]
            low = max(low, min([span[0] for span in spans]))
            high = min(high, max([span[1] for span in spans]))
        return (low, high) if low < high else (END, END)

    def _own_bounds(self, values: Iterator[Any]) -> tuple[bytes, bytes]:
        """Compute the bounds without the branches, consuming this shape's ``values``."""
        equal_prefix = equality_key(list(islice(values, self.equal)))
        low = b""
        high = END
        if self.ranks is not None:
            low = type_range(self.ranks[0])[0]
            high = type_range(self.ranks[-1])[1]
        if self.low:
            low, high = _range_of_comparison(next(values), self.low_inclusive, upper=False)
        if self.high:
            least, most = _range_of_comparison(next(values), self.high_inclusive, upper=True)
            low = max(low, least)
            high = min(high, most)
        if self.prefix:
            text = next(values)
            low = string_prefix(text) if isinstance(text, str) else END
            high = low + END if low != END else END
        if self.guard and ((holds := next(values)) is None or holds is False):
            return _EMPTY_RANGE
        if equal_prefix is None or low >= high:
            return _EMPTY_RANGE
        return equal_prefix + low, equal_prefix + high


def _range_of_comparison(value: Any, inclusive: bool, upper: bool) -> tuple[bytes, bytes]:
    """Return the index key range for ``x > value``, or for ``x < value`` if ``upper`` is set.

    ``inclusive`` makes that ``>=`` or ``<=``. A list or map gets the whole range of its type.
    """
    rank = rank_of(value)
    least, most = type_range(rank)
    if rank in (semantics.LIST, semantics.MAP):
        return least, most
    key = equality_key((value,))
    if key is None or rank == semantics.VECTOR:
        return _EMPTY_RANGE
    if rank in _ONLY_EQUAL:
        return (key, key + END) if inclusive else _EMPTY_RANGE
    if upper:
        return least, key + END if inclusive else key
    return key if inclusive else key + END, most
