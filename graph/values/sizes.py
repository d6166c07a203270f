"""How large a value is: in memory, and when it is written out.

The two differ because lists and maps share their parts. ``tail(list)`` takes only a pointer for
each element, and ``[x IN list | list]`` has the square of its length to compare, hash or print.
"""

from __future__ import annotations

from itertools import islice
from sys import getrefcount, getsizeof
from typing import Any

import numpy as np

from rayft.graph.errors import too_large
from rayft.graph.values import Node, NumberVector, Relationship
from rayft.graph.values.references import ELEMENTS_MAX, NESTING_LEVELS_MAX

__all__ = ["check_size", "own_bytes"]

_CONTAINERS = frozenset((list, tuple, dict))
# Of each list or map, about so many members are looked at, so many levels deep.
_SAMPLED_MEMBERS, _SAMPLED_LEVELS = 3, 4


def _references(sample: list[Any]) -> list[int]:
    return list(map(getrefcount, sample))


_PROBE = [object()]
# The references to a sampled member that only its container holds.
(_UNSHARED,) = _references(_PROBE[:])


def own_bytes(value: Any, levels: int = _SAMPLED_LEVELS) -> int:
    """Estimate the memory of a value and of the parts that nothing else holds, by a sample."""
    size = getsizeof(value)
    if type(value) is list:
        sample = value[:: len(value) // _SAMPLED_MEMBERS or 1]
    elif type(value) is np.ndarray:
        sample = value[:: len(value) // _SAMPLED_MEMBERS or 1].tolist()
    elif type(value) is dict:
        sample = list(islice(value.values(), 2 * _SAMPLED_MEMBERS))
    elif type(value) in (Node, Relationship):  # a virtual one
        return size + own_bytes(value.properties, levels) + getsizeof(getattr(value, "labels", ()))
    elif type(value) is NumberVector:
        return size + 8 * len(value)
    else:
        return size
    if not sample or not levels:
        return size
    members = zip(sample, _references(sample), strict=True)
    owned = sum([own_bytes(member, levels - 1) for member, count in members if count <= _UNSHARED])
    return size + owned * len(value) // len(sample)


def check_size(value: Any, *, texts: bool = False) -> int:
    """Count the elements of a value at all levels. A shared part is walked only once.

    With ``texts``, eight characters of a string in a list or map count as one element more.

    Raises:
        LimitError: the value nests deeper or holds more elements than a value may.
    """
    return _elements(value, {}, 1, texts) if type(value) in _CONTAINERS else 0


def _elements(value: Any, known: dict[int, int], level: int, texts: bool) -> int:
    if level > NESTING_LEVELS_MAX:
        raise too_large(f"A value nests more than {NESTING_LEVELS_MAX} levels deep.")
    members = value.values() if type(value) is dict else value
    count = len(members)
    if texts:
        count += sum([len(member) for member in members if type(member) is str]) // 8
    if not _CONTAINERS.isdisjoint(map(type, members)):
        for member in members:
            if type(member) in _CONTAINERS:
                count += known.get(id(member)) or _elements(member, known, level + 1, texts)
    if count > ELEMENTS_MAX:
        raise too_large(f"A value holds more than {ELEMENTS_MAX} elements.")
    if count > 64:  # a smaller part is sooner walked again
        known[id(value)] = count
    return count
