"""Measures a value in two ways: its memory, and its element count when fully expanded.

The two differ because lists and maps share their parts. ``tail(list)`` takes only a pointer for
each element, and ``[x IN list | list]`` takes quadratic time to compare, hash or print.
"""

from itertools import islice
from sys import getrefcount, getsizeof
from typing import Any

import numpy as np

from rayft.graph.errors import too_large
from rayft.graph.values import Node, NumberVector, Relationship
from rayft.graph.values.references import ELEMENTS_MAX, NESTING_LEVELS_MAX

_CONTAINERS = frozenset((list, tuple, dict))
_LISTS = frozenset((list, tuple))
# The approximate number of members to sample in each list or map, and the maximum sampling depth.
_SAMPLED_MEMBERS = 3
_SAMPLED_LEVELS = 4


def _references(sample: list[Any]) -> list[int]:
    return list(map(getrefcount, sample))


_PROBE = [object()]
# The reference count that ``_references`` reports for a member which only its container holds. A
# higher count means that the member is shared.
(_UNSHARED,) = _references(_PROBE[:])


def own_bytes(value: Any, levels: int = _SAMPLED_LEVELS) -> int:
    """Estimate a value's memory by sampling. Members that are shared do not count."""
    size = getsizeof(value)
    if type(value) is list:
        sample = value[:: len(value) // _SAMPLED_MEMBERS or 1]
    elif type(value) is np.ndarray:
        sample = value[:: len(value) // _SAMPLED_MEMBERS or 1].tolist()
    elif type(value) is dict:
        sample = list(islice(value.values(), 2 * _SAMPLED_MEMBERS))
    elif type(value) in (Node, Relationship):  # a virtual entity, which is not stored
        labels = value.labels if isinstance(value, Node) else ()
        return size + own_bytes(value.properties, levels) + getsizeof(labels)
    elif type(value) is NumberVector:
        return size + 8 * len(value)
    else:
        return size
    if not sample or not levels:
        return size
    members = zip(sample, _references(sample), strict=True)
    owned = [own_bytes(member, levels - 1) for member, count in members if count <= _UNSHARED]
    # The largest member is not extrapolated: it may be the only long text among short ones.
    largest = max(owned, default=0)
    return size + largest + (sum(owned) - largest) * (len(value) - 1) // (len(sample) - 1 or 1)


def check_size(value: Any, *, texts: bool = False, flattened: int | None = None) -> int:
    """Count the elements of a value at all levels. A shared part is walked only once.

    With ``texts``, eight characters of a string in a list or map count as one element more. With
    ``flattened``, only lists are entered, and only down to that number of levels below the value.

    Raises:
        LimitError: the value nests deeper or holds more elements than a value may.
    """
    return _elements(value, {}, 1, texts, flattened) if type(value) in _CONTAINERS else 0


def _elements(value: Any, known: dict[Any, int], level: int, texts: bool, left: int | None) -> int:
    """Count for ``check_size``. ``left`` is the number of levels still to enter, or None.

    ``known`` caches the counts of large parts, by (``id`` of the part, ``left``).
    """
    if level > NESTING_LEVELS_MAX:
        raise too_large(f"A value nests more than {NESTING_LEVELS_MAX} levels deep.")
    members = value.values() if type(value) is dict else value
    count = len(members)
    if texts:
        count += sum([len(member) for member in members if type(member) is str]) // 8
    entered, below = (_CONTAINERS, None) if left is None else (_LISTS, left - 1)
    if left != 0 and not entered.isdisjoint(map(type, members)):
        for member in members:
            if type(member) in entered:
                size = known.get((id(member), below))
                count += size or _elements(member, known, level + 1, texts, below)
    if count > ELEMENTS_MAX:
        raise too_large(f"A value holds more than {ELEMENTS_MAX} elements.")
    if count > 64:  # walking a smaller part again is cheaper than caching its size
        known[id(value), left] = count
    return count
