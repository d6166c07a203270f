"""Implements the operator that unites several scans or index lookups for one variable.

The planner uses it for alternatives such as ``n:A|B`` or ``n.id = $a OR n.code = $b``
(``planner/access_paths/``). An entity that several alternatives find is output once.
"""

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    pick,
    slices,
    with_row_numbers,
)
from rayft.graph.cypher.operators.deferred_errors import (
    defer_error,
)
from rayft.graph.cypher.operators.remainders import RemainderCheck, matching_rows
from rayft.graph.cypher.operators.scans import all_ids
from rayft.graph.cypher.plan import AccessUnion, Timing
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector


class AccessUnionOperator(UnaryOperator):
    """Joins each input row with the distinct entities that the access paths ``parts`` find.

    A single part yields no duplicates for a row, so only the results of earlier parts are kept
    for deduplication. With early timing, a part that fails is run again, so all results are kept.
    """

    plan: AccessUnion
    kind: Kind
    parts: tuple[Operator, ...]
    remainder: RemainderCheck | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        # Batch the results, or the operators above could run once for each part's single row.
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
        """Yield the results of the parts, each encoded as ``id * chunk.length + row``.

        In a lookup that was moved early, a part may raise an error for a row that would never match
        (``deferred_errors.py``). Its rows are then bisected to find those at fault. If such a row
        may match the rest of the pattern, it is joined with all candidates by the *fallback scan*,
        so that a later filter raises the error.
        """
        budget = execution.budget
        seen = np.zeros(0, dtype=np.int64)
        # Each task is a part, or None for the fallback scan, and a range of the chunk's rows.
        tasks: list[tuple[Operator | None, int, int]]
        tasks = [(part, 0, chunk.length) for part in reversed(self.parts)]
        failed: set[int] = set()
        is_early = self.plan.timing is Timing.EARLY
        while tasks:
            part, start, stop = tasks.pop()
            pieces = [seen]
            try:
                for found in self._found(execution, part, chunk, start, stop):
                    budget.check()
                    pairs = found[~among(found, seen)]
                    if tasks or is_early:
                        pieces.append(pairs)
                        budget.charge(pairs.nbytes)
                    yield pairs
            except GraphError as error:
                if not is_early or part is None or not is_value_error(error):
                    raise
                defer_error(execution)
                middle = (start + stop) // 2
                if middle == start:
                    failed.add(start)
                else:
                    tasks += (part, middle, stop), (part, start, middle)
            if len(pieces) > 1:
                seen = distinct(np.concatenate(pieces))
            if failed and not tasks:
                rows = matching_rows(self.remainder, execution, chunk, sorted(failed))
                tasks = [(None, row, row + 1) for row in rows[::-1].tolist()]
                failed = set()
        budget.release(seen.nbytes)

    def _found(
        self, execution: Execution, part: Operator | None, chunk: Chunk, start: int, stop: int
    ) -> Iterator[IntArray]:
        """Run one access path, or the fallback scan if None, for rows ``start`` to ``stop``.

        Each result is encoded as ``id * chunk.length + row``.
        """
        if part is None:
            for ids in all_ids(execution, self.kind, self.plan.fallback_label):
                yield ids * chunk.length + start
            return
        numbered = with_row_numbers(chunk.slice(start, stop), self.plan.row)
        for found in part.stream(execution.inner(numbered, self.plan.row)):
            rows = found.columns[self.plan.row].data + start
            yield found.columns[self.plan.variable].data * chunk.length + rows

    def _rows(self, execution: Execution, chunk: Chunk, pairs: list[IntArray]) -> Iterator[Chunk]:
        ids, rows = np.divmod(np.concatenate(pairs), chunk.length)
        found = pick(chunk, rows, {self.plan.variable: Vector(self.kind, ids)})
        return slices(found, execution.chunk_rows)
