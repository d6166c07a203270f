"""A cache of the field names of dataclasses, for code that walks trees and plans."""

from __future__ import annotations

from dataclasses import fields, is_dataclass

__all__ = ["field_names"]

_NAMES: dict[type, tuple[str, ...] | None] = {}


def field_names(kind: type) -> tuple[str, ...] | None:
    """The fields of a dataclass in order; ``None`` for other types."""
    try:
        return _NAMES[kind]
    except KeyError:
        names = tuple(item.name for item in fields(kind)) if is_dataclass(kind) else None
        _NAMES[kind] = names
        return names
