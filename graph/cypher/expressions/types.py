"""Evaluates the predicates ``IS :: type`` and ``IS NORMALIZED``.

All elements of a typed vector have the same type, so the type is tested only once.
"""

import unicodedata
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.evaluation import Compiled, Context, bool_vector, counted, in_pieces
from rayft.graph.cypher.runtime.value_types import conforms
from rayft.graph.cypher.syntax import ValueType
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.vector import Chunk, Kind, Vector

# An example value of each vector kind, which is type-tested in place of the vector's elements.
_EXAMPLES: dict[Kind, Any] = {
    Kind.BOOL: True,
    Kind.INT: 0,
    Kind.FLOAT: 0.0,
    Kind.NODE: NodeRef(0),
    Kind.RELATIONSHIP: RelationshipRef(0),
}


class IsTypedNode(Compiled):
    """``IS [NOT] :: type``; never null."""

    operand_node: Compiled
    type: ValueType
    negated: bool

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        vector = self.operand_node.evaluate(chunk, context)
        if vector.typed:
            has = np.full(len(vector), conforms(_EXAMPLES[vector.kind], self.type))
            if vector.valid is not None:
                has[~vector.valid] = conforms(None, self.type)
        else:
            pieces = in_pieces(boxed(vector), context)
            values = [conforms(value, self.type) for piece in pieces for value in piece]
            has = np.array(values, dtype=np.bool_)
        return Vector(Kind.BOOL, ~has if self.negated else has)


class IsNormalizedNode(Compiled):
    """``IS [NOT] [form] NORMALIZED``: null for a value that is not a string."""

    operand_node: Compiled
    form: Any
    negated: bool

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        vector = self.operand_node.evaluate(chunk, context)
        if vector.typed:
            return Vector.nulls(Kind.BOOL, len(vector))
        return bool_vector(counted(map(self._of, vector.data.tolist()), context))

    def _of(self, value: Any) -> bool | None:
        if not isinstance(value, str):
            return None
        return unicodedata.is_normalized(self.form, value) != self.negated
