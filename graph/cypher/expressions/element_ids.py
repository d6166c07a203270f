"""Compares ``elementId(x)`` with other values by numeric entity ids, without its string.

For ``elementId(n) = $id``, the parameter is converted to a number once, and compared with
``id(n)``. That saves building a string for each node.
"""

from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.comparison import CompareNode, compare_vectors
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, counted
from rayft.graph.values.element_ids import node_number, relationship_number
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import Chunk, Kind, Vector

# An id that no entity has.
_NO_ENTITY = -1
_POWERS = 10 ** np.arange(16)  # ``ID_MAX`` has 15 digits


class ElementIdOrder(CompareNode):
    """Compares the element ids of the two variables ``names``."""

    names: tuple[str, str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        left, right = (chunk.columns[name] for name in self.names)
        if left.kind is not right.kind or left.kind not in (Kind.NODE, Kind.RELATIONSHIP):
            return super().evaluate(chunk, context)
        return compare_vectors(self.operator, _ranks(left), _ranks(right), chunk.length, context)


def _ranks(ids: Vector) -> Vector:
    """Integers in the order of the ids' strings: by their digits, and then by length.

    As strings, "10" sorts before "9". So each id is padded with zeros on the right to a fixed
    number of digits. The number of its own digits breaks the tie between "1" and "10".
    """
    # ``digits`` is the number of digits minus one, so it is below 16.
    digits = _POWERS[1:].searchsorted(ids.data, "right")
    return Vector(Kind.INT, ids.data * _POWERS[::-1].take(digits) * 16 + digits, ids.valid)


class NumbersAsked(Compiled):
    """Converts element id strings, or lists of them, to numeric entity ids.

    An element id that is not valid for this database becomes -1.
    """

    inner: Compiled
    kind: Kind

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        database = context.root.database
        values = boxed(self.inner.evaluate(chunk, context), chunk.length)
        return tighten(counted((numbers_asked(v, self.kind, database) for v in values), context))


def numbers_asked(value: Any, kind: Kind, database: str) -> Any:
    """Convert an element id string, or a list of them, to numeric entity ids."""
    if value is None:
        return None
    if type(value) is str:
        number = (node_number if kind is Kind.NODE else relationship_number)(value, database)
        return _NO_ENTITY if number is None else number
    if type(value) is list or type(value) is tuple:
        return [
            numbers_asked(item, kind, database) if item is None or type(item) is str else _NO_ENTITY
            for item in value
        ]
    return _NO_ENTITY
