"""Vectors as the driver has them, from version 6 on."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from rayft.graph.values.number_vectors import COORDINATE_TYPES, NumberVector

__all__ = ["is_vector", "own_value", "vector_type"]

# Of coordinates: the driver's name, and Cypher's.
_COORDINATES: Final = {
    "i8": "INTEGER8",
    "i16": "INTEGER16",
    "i32": "INTEGER32",
    "i64": "INTEGER",
    "f32": "FLOAT32",
    "f64": "FLOAT",
}


def is_vector(value: Any) -> bool:
    """Whether it is a driver's ``Vector``, which drivers before version 6 do not have."""
    return type(value).__module__ == "neo4j.vector"


def vector_type(value: Any) -> str:
    """The type of a vector's coordinates, as the function ``vector`` takes it."""
    return _COORDINATES[str(value.dtype.value)]


def own_value(value: Any) -> Any:
    """A property as the engine has it: it has vectors of its own."""
    if is_vector(value):
        return NumberVector.of(value.to_native(), COORDINATE_TYPES.index(vector_type(value)))
    if isinstance(value, list):
        return [own_value(member) for member in value]
    if isinstance(value, Mapping):
        return {key: own_value(member) for key, member in value.items()}
    return value
