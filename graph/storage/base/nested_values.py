"""Helpers for nested property values: memory estimates, and index paths like ``address.city``.

A property value is *nested* if Neo4j could not store it: a map, or a list with maps, lists, nulls
or members of several types. It is stored as plain dictionaries and lists, which nobody changes
afterwards. ``keys.py`` validates it.

An index names the path ``address.city`` by one string, so that the log and snapshots need no other
form for it. Its keys are joined by ``_SEPARATOR``, because a key may contain a dot.
"""

import sys
from collections.abc import Iterable, Sequence
from typing import Any

from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.points import point_field
from rayft.graph.values.semantics import is_temporal
from rayft.graph.values.temporal.values import component
from rayft.graph.values.vector import Vector

_SEPARATOR = "\0."
_CONTAINERS = frozenset([dict, list, tuple])
_PLAIN = frozenset([str, int, float, bool, bytes, type(None)])
# The estimated size of a date, a point or a similar object, including its fields.
_STRUCTURE_BYTES = 400


def joined_path(keys: Iterable[str]) -> str:
    """Encode a sequence of keys as one index path string. No key may be a path itself."""
    return _SEPARATOR.join(keys)


def path_keys(name: str) -> list[str]:
    """Split an index path into its keys. A plain property key gives a list of one."""
    return name.split(_SEPARATOR)


def is_path(name: str) -> bool:
    return _SEPARATOR in name


def top_keys_of(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return the first key of each path, such as ``address`` for ``address.city``.

    If ``names`` has only plain keys, the same tuple is returned.
    """
    return tuple([path_keys(name)[0] for name in names]) if any(map(is_path, names)) else names


def dotted(name: str) -> str:
    """Format a path or a property key in dotted notation."""
    return name.replace(_SEPARATOR, ".")


def _value_at(value: Any, keys: Sequence[str]) -> Any:
    """Evaluate ``value.key.key`` for a stored value; null where Cypher would raise an error."""
    for key in keys:
        if isinstance(value, dict):
            value = value.get(key)
        elif isinstance(value, driver.Point):
            value = point_field(value, key)
        else:
            value = component(value, key) if is_temporal(value) else None
    return value


def values_at(paths: Sequence[str], values: Sequence[Any]) -> list[Any]:
    """Extract the nested value at each path from that path's top-level property value."""
    return [_value_at(v, path_keys(path)[1:]) for path, v in zip(paths, values, strict=True)]


def column_at(path: str, column: Vector) -> Vector:
    """Extract the nested value at ``path`` from each row of the top-level property's column."""
    keys = path_keys(path)[1:]
    return Vector.from_values([_value_at(v, keys) for v in column.to_list()]) if keys else column


def has_null_inside(value: Any) -> bool:
    """Whether a list or map holds a null at any depth, and so equals nothing."""
    unvisited = [value]
    visited_ids = set()
    while unvisited:
        value = unvisited.pop()
        if type(value) in _CONTAINERS and id(value) not in visited_ids:
            visited_ids.add(id(value))
            members = value.values() if type(value) is dict else value
            classes = set(map(type, members))
            if type(None) in classes:
                return True
            if not classes.isdisjoint(_CONTAINERS):
                unvisited += members
    return False


def nested_bytes(value: Any) -> int:
    """Estimate the memory of a nested value with all its parts. Returns 0 for any other value."""
    if type(value) is list:
        classes = set(map(type, value))
        if len(classes) <= 1 and classes.isdisjoint(_CONTAINERS):
            return 0
    elif type(value) is not dict:
        return 0
    return _deep_bytes(value)


def _deep_bytes(value: Any) -> int:
    kind = type(value)
    if kind in _PLAIN:
        return sys.getsizeof(value)
    if kind is dict:
        own = sys.getsizeof(value) + sum(map(sys.getsizeof, value))
        return own + sum(map(_deep_bytes, value.values()))
    if kind is list:
        return sys.getsizeof(value) + sum(map(_deep_bytes, value))
    return _STRUCTURE_BYTES + (len(value.data) if isinstance(value, NumberVector) else 0)
