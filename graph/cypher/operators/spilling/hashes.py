"""Hashes grouping and join keys, so that sorting by hash brings equal keys together.

Equivalent values (``semantics.group_key``) have one hash, whatever form their column has. No
result depends on a hash, so it need not be the same in another process.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.values.arrays import distinct_objects
from rayft.graph.values.references import NodeRef, RelationshipRef, Work
from rayft.graph.values.semantics import group_key
from rayft.graph.values.vector import IntArray, Kind, Vector

# Hidden columns: the hash of a row's keys, and its place in the input.
HASH = "\0hash"
ROW = "\0row"
BY_HASH = ((HASH, False),)
BY_ROW = ((ROW, False),)
# 2 ** 64 divided by the golden ratio (Knuth, TAOCP 3, section 6.4).
_FACTOR = np.uint64(0x9E3779B97F4A7C15)
_HALF = np.uint64(32)


def row_numbers(first: int, count: int) -> Vector:
    return Vector(Kind.INT, np.arange(first, first + count))


def hashes(keys: Sequence[Vector], budget: Budget) -> Vector:
    """A hash of 32 bits for each row, which ``stable_order`` sorts in one pass."""
    mixed = np.zeros(len(keys[0]), np.uint64)
    for key in keys:
        mixed ^= mixed >> _HALF
        mixed += _integers(key, budget).view(np.uint64)
        mixed *= _FACTOR
    return Vector(Kind.INT, (mixed >> _HALF).view(np.int64))


def _integers(vector: Vector, budget: Budget) -> IntArray:
    """Map each value to an integer, so that equivalent values such as 1 and 1.0 get the same."""
    data = vector.slice(0, len(vector)).data  # slice, so that ``vector`` does not cache the objects
    if vector.kind is Kind.STRING:
        return np.fromiter(map(hash, data.tolist()), np.int64, len(data))
    if vector.kind is Kind.OBJECT:
        values, places = distinct_objects(data)
        return np.array([_integer(v, budget) for v in values.tolist()], np.int64).take(places)
    found = _of_floats(data) if vector.kind is Kind.FLOAT else data.astype(np.int64)
    return found if vector.valid is None else np.where(vector.valid, found, hash(None))


def _of_floats(data: Any) -> IntArray:
    """Map floats to integers: a whole number to its value, NaN to 0, and others to their bits."""
    data = np.where(np.isnan(data), 0.0, data)
    is_whole = (data >= -(2.0**63)) & (data < 2.0**63) & (np.floor(data) == data)
    hashes: IntArray = np.where(
        is_whole, np.where(is_whole, data, 0).astype(np.int64), data.view(np.int64)
    )
    return hashes


def _integer(value: Any, budget: Budget) -> int:
    """Like ``_integers``, for one Python value."""
    cls = type(value)
    if cls is int or cls is bool:
        return int(value)
    if cls is NodeRef or cls is RelationshipRef:
        return int(value.id)
    if cls is not float:
        return hash(group_key(value, Work(budget.check)))
    if value.is_integer() and -(2.0**63) <= value < 2.0**63:
        return int(value)
    return int(np.float64(value).view(np.int64)) if value == value else 0
