"""A cache of the field names of dataclasses, for code that walks trees and plans."""

import re
from collections.abc import Mapping
from dataclasses import fields, is_dataclass

_NAMES: dict[type, tuple[str, ...] | None] = {}


def field_names(kind: type) -> tuple[str, ...] | None:
    """The fields of a dataclass in order; ``None`` for other types."""
    try:
        return _NAMES[kind]
    except KeyError:
        names = tuple(item.name for item in fields(kind)) if is_dataclass(kind) else None
        _NAMES[kind] = names
        return names


def with_fields[Node](node: Node, changes: Mapping[str, object]) -> Node:
    """Copy a frozen dataclass with some fields changed. Its constructor is not called."""
    if not changes:
        return node
    # Rewrites copy many nodes, and ``dataclasses.replace`` inspects the class for each of them.
    copy = object.__new__(type(node))
    assign = object.__setattr__
    for name in field_names(type(node)) or ():
        assign(copy, name, changes[name] if name in changes else getattr(node, name))
    return copy


class _TreeFields(dict[type, tuple[str, ...] | None]):
    """Maps each dataclass to the fields that can hold child nodes, judging by their annotations."""

    def __missing__(self, kind: type) -> tuple[str, ...] | None:
        self[kind] = names = (
            tuple(f.name for f in fields(kind) if not _FLAT.fullmatch(str(f.type)))
            if is_dataclass(kind)
            else None
        )
        return names


_FLAT = re.compile(r"(?:\W|None|Direction|Remainder|Timing|bool|float|int|str|tuple)*")
TREE_FIELDS = _TreeFields()


class StaysLocal:
    """Base of the values in a tree that are not sent to the workers of a parallel read."""

    __slots__ = ()
