"""Decides whether a row that raised an error could match the rest of its pattern.

That rest is called the *remainder* (``planner/matching/remainders.py``).

Nothing here runs before an expression has failed. The search for a match has a limit of work. If it
reaches that limit, it assumes a match, so that an error is reported and no row is lost silently.

In ``MATCH (a)-[r* WHERE 10 / r.size > 1]->(b:Shop)``, a relationship with size 0 raises an error.
That error counts only if the relationship lies on a path to a shop.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from enum import Enum, auto

import numpy as np
from msgspec import Struct

from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.operators.base import Execution, Operator, with_row_numbers
from rayft.graph.cypher.operators.profile import Profile
from rayft.graph.cypher.plan import REMAINDER_RESULT
from rayft.graph.errors import GraphError
from rayft.graph.values.vector import BoolArray, Chunk, IntArray

# Work limits for the search for a match, counted in operator rows and in steps of checked paths.
# ``_TRIAL_WORK_MAX`` allows a first attempt of a few milliseconds, and ``_WORK_MAX`` a few seconds.
_TRIAL_WORK_MAX = 1 << 14  # tuning only; tests vary it from 0 to 100
_WORK_MAX = 1 << 24


class RemainderQuery(Enum):
    """Selects the method of ``RemainderPlanner`` whose plan is to be run.

    MATCHING_ROWS gives the numbers of the input rows that may match. FAILING_WALKS gives a row if
    some walk may have a failing step. CHECKED_PATHS enumerates the paths, and evaluates the
    predicate for them, which raises the error if it matters.
    """

    MATCHING_ROWS = auto()
    FAILING_WALKS = auto()
    CHECKED_PATHS = auto()


class _WorkExceededError(Exception):
    pass


class _WorkLimit(Profile):
    """Stops a plan when its operators have given too many rows.

    It takes the place of a ``Profile``, because that sees the chunks of every operator.
    """

    __slots__ = ("_left",)

    def __init__(self, work_max: int) -> None:
        super().__init__(None)
        self._left = work_max

    def spend(self, work: int) -> None:
        self._left -= work
        if self._left < 0:
            raise _WorkExceededError

    def watch(self, number: int, chunks: Iterator[Chunk]) -> Iterator[Chunk]:
        for chunk in chunks:
            yield chunk
            self.spend(chunk.length)


class RemainderCheck(Struct, eq=False):
    """Decides whether an error at a plan step matters, by matching the rest of the pattern.

    ``prepare`` compiles the plan for a ``RemainderQuery``, and returns it with its input rows.
    """

    prepare: Callable[[RemainderQuery, Execution, Chunk], tuple[Operator, Chunk]]
    can_check_paths: bool

    def matching(self, execution: Execution, chunk: Chunk) -> BoolArray:
        """The mask of the rows for which the remainder may have a match."""
        numbered = with_row_numbers(chunk, REMAINDER_RESULT)
        found = self._attempt(RemainderQuery.MATCHING_ROWS, execution, numbered)
        mask = np.full(chunk.length, found is None)
        for rows in found or ():
            mask[rows] = True
        return mask

    def check_steps(self, execution: Execution, chunk: Chunk, error: GraphError) -> None:
        """Raise if a match for the rows of ``chunk`` has a step whose predicate raises an error.

        ``error`` is the error that the search has met. If this method returns, the search may skip
        all steps that raise errors.
        """
        cache = execution.context.cache
        paths = RemainderQuery.CHECKED_PATHS
        # This chunk has been checked already.
        if cache.get(self) is chunk:
            return
        # First try to enumerate the paths, which is fastest if they are few. Once a chunk has had
        # too many, later chunks skip this attempt.
        has_few = cache.get((self, paths), self.can_check_paths)
        has_few = has_few and self._run(paths, execution, chunk, _TRIAL_WORK_MAX) is not None
        cache[self, paths] = has_few
        is_harmless = (
            has_few
            or self._attempt(RemainderQuery.FAILING_WALKS, execution, chunk) == []
            or (self.can_check_paths and self._run(paths, execution, chunk, _WORK_MAX) is not None)
        )
        if not is_harmless:
            raise error
        cache[self] = chunk

    def _attempt(
        self, query: RemainderQuery, execution: Execution, chunk: Chunk
    ) -> list[IntArray] | None:
        """Like ``_run``, but also return None if an expression fails on a row's values."""
        try:
            return self._run(query, execution, chunk, _WORK_MAX)
        except GraphError as error:
            if not is_value_error(error):
                raise
            return None

    def _run(
        self, query: RemainderQuery, execution: Execution, chunk: Chunk, work_max: int
    ) -> list[IntArray] | None:
        """Run a remainder plan and return its result column, or None if it exceeds ``work_max``."""
        budget = execution.budget
        limit = _WorkLimit(work_max)
        found = []
        budget.before_long_step()  # generated code passes only some columns, so it falls back here
        operator, rows = self.prepare(query, execution, chunk)
        own = Execution(execution.context.without_cache(), budget, rows, execution.chunk_rows)
        used_bytes = budget.used_bytes
        try:
            for result in operator.stream(replace(own, writer=execution.writer, profile=limit)):
                numbers = result.columns[REMAINDER_RESULT].data
                if query is RemainderQuery.CHECKED_PATHS:
                    limit.spend(int(numbers.sum()))
                    continue
                found.append(numbers)
                if query is RemainderQuery.FAILING_WALKS:
                    break
        except _WorkExceededError:
            return None
        finally:  # operators that were stopped early have not released their memory
            budget.release(max(budget.used_bytes - used_bytes, 0))
        return found


def matching_rows(
    remainder: RemainderCheck | None, execution: Execution, chunk: Chunk, failed: list[int]
) -> IntArray:
    """Return those of the row numbers ``failed`` that may still match the rest of the pattern."""
    rows = np.array(failed, dtype=np.int64)
    if remainder is None or not failed:
        return rows
    return rows[remainder.matching(execution, chunk.take(rows, len(rows)))]
