"""The union of several ways to nodes or relationships: alternatives of labels, or of predicates."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, arange, pick
from rayft.graph.storage.distinct import among, distinct
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["AccessUnionOperator"]


class AccessUnionOperator(Operator):
    """Each input row with what any of the parts finds for it, once.

    No part finds anything twice for a row, so only the finds of earlier parts are remembered.
    """

    __slots__ = ("input", "parts", "row", "variable")

    def __init__(
        self, input: Operator, variable: str, parts: tuple[Operator, ...], row: str
    ) -> None:
        self.input = input
        self.variable = variable
        self.parts = parts
        self.row = row

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            yield from self._found(execution, chunk)

    def _found(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        numbered = chunk.with_columns({self.row: Vector(Kind.INT, arange(chunk.length))})
        inner, budget = execution.inner(numbered, self.row), execution.budget
        seen: IntArray = np.zeros(0, dtype=np.int64)  # id * chunk.length + row
        for part in self.parts:
            pieces = [seen]
            for found in part.stream(inner):
                budget.check()
                rows, entities = found.columns[self.row].data, found.columns[self.variable]
                pairs = entities.data * chunk.length + rows
                new = np.flatnonzero(~among(pairs, seen))
                if part is not self.parts[-1]:
                    pieces.append(pairs[new])
                    budget.charge(pieces[-1].nbytes)
                if len(new):
                    yield pick(chunk, rows[new], {self.variable: entities.take(new)})
            if len(pieces) > 1:
                seen = distinct(np.concatenate(pieces))
        budget.release(seen.nbytes)
