"""The union of several ways to nodes or relationships: alternatives of labels, or of predicates."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, arange, pick, slices
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["AccessUnionOperator"]


class AccessUnionOperator(Operator):
    """Each input row with what any of the parts finds for it, once.

    No part finds anything twice for a row, so only the finds of earlier parts are remembered.
    """

    __slots__ = ("input", "kind", "parts", "row", "variable")

    def __init__(
        self, input: Operator, variable: str, kind: Kind, parts: tuple[Operator, ...], row: str
    ) -> None:
        self.input = input
        self.variable = variable
        self.kind = kind
        self.parts = parts
        self.row = row

    def run(self, execution: Execution) -> Iterator[Chunk]:
        # Each of many parts may find one row. The operators above should not run for each.
        enough = execution.soon or execution.chunk_rows
        for chunk in self.input.stream(execution):
            waiting: list[IntArray] = []
            for pairs in self._pairs(execution, chunk):
                waiting.append(pairs)
                if sum(map(len, waiting)) >= enough:
                    yield from self._rows(execution, chunk, waiting)
                    waiting = []
            if waiting:
                yield from self._rows(execution, chunk, waiting)

    def _pairs(self, execution: Execution, chunk: Chunk) -> Iterator[IntArray]:
        """What the parts find, each as ``id * chunk.length + row``."""
        numbered = chunk.with_columns({self.row: Vector(Kind.INT, arange(chunk.length))})
        inner, budget = execution.inner(numbered, self.row), execution.budget
        seen: IntArray = np.zeros(0, dtype=np.int64)
        for part in self.parts:
            pieces = [seen]
            for found in part.stream(inner):
                budget.check()
                columns = found.columns
                pairs = columns[self.variable].data * chunk.length + columns[self.row].data
                pairs = pairs[~among(pairs, seen)]
                if part is not self.parts[-1]:
                    pieces.append(pairs)
                    budget.charge(pairs.nbytes)
                yield pairs
            if len(pieces) > 1:
                seen = distinct(np.concatenate(pieces))
        budget.release(seen.nbytes)

    def _rows(self, execution: Execution, chunk: Chunk, pairs: list[IntArray]) -> Iterator[Chunk]:
        ids, rows = np.divmod(np.concatenate(pairs), chunk.length)
        found = pick(chunk, rows, {self.variable: Vector(self.kind, ids)})
        return slices(found, execution.chunk_rows)
