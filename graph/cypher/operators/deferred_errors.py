"""Defers the errors of predicates that the planner has moved to an earlier place in the plan.

Such an *early* step sees rows that may never match the whole pattern. So it keeps a row that causes
an error, and a later *recheck* evaluates the predicate again (``planner/matching/rechecks.py``).

An error aborts the evaluation of a whole chunk, so the step bisects the chunk to find the rows at
fault. It notes in the run's context that it has kept such rows. Until then, every recheck lets rows
pass without evaluating anything.

Generated code never keeps a failed row. It falls back to the operators.

In ``MATCH (a)-->(b:Shop) WHERE 10 / a.size > 1``, the filter may run before the expansion. A node
with size 0 that leads to no shop must not make the statement fail.

A predicate's ``Timing`` says how its errors are handled. WRITTEN raises them. EARLY keeps the row.
RECHECK raises them, but is evaluated only after an early step has failed. CAUGHT drops the row. The
*remainder* is the part of the pattern that is still unmatched at a step.
"""

from collections import deque
from collections.abc import Callable, Iterator
from math import inf
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.fallback import record_predicate_error
from rayft.graph.cypher.expressions.labels import rows_by_names
from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.operators.base import Execution, UnaryOperator
from rayft.graph.cypher.operators.remainders import RemainderCheck, matching_rows
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk

# Stands for a lookup value that could not be computed.
FAILED = object()
# A filter bisects failing chunks until the run has had this many errors, which is enough to
# isolate one bad row. With many bad rows, it is cheaper to pass whole slices on to the recheck.
_FILTER_ERRORS_MAX = 16  # tuning only; tests vary it from 1 to 8
# Seven attempts cover a chunk, its two halves and its four quarters. If all of them fail, bisection
# stops, because it could not isolate a bad row within ``_FILTER_ERRORS_MAX`` errors.
_HOPELESS_ATTEMPTS = 7


def defer_error(execution: Execution) -> None:
    """Count an error of an early step, which turns on the rechecks of this run."""
    execution.budget.before_long_step()  # generated code has no rechecks, so it falls back here
    cache = execution.context.cache
    # The function itself is the key under which the run's cache counts these errors.
    cache[defer_error] = cache.get(defer_error, 0) + 1


def has_deferred_error(execution: Execution) -> bool:
    return defer_error in execution.context.cache


def attempts[Result](
    compute: Callable[[Chunk], Result], chunk: Chunk, execution: Execution, errors_max: float = inf
) -> Iterator[tuple[slice, Result | None]]:
    """Apply ``compute`` to a chunk, and bisect the chunk to isolate the rows that raise errors.

    Yields (slice, result) pairs that cover the chunk, in any order. The result of a failed slice is
    None. Bisection stops once the run has deferred more than ``errors_max`` errors.
    """
    budget = execution.budget
    cache = execution.context.cache
    pending = deque([(0, chunk.length)])
    tried = failed = 0
    while pending:
        if tried == failed == _HOPELESS_ATTEMPTS and errors_max < inf:
            cache[defer_error] += errors_max  # later chunks are not halved either
            yield from ((slice(*rows), None) for rows in pending)
            return
        start, stop = pending.popleft()
        tried += 1
        used_bytes = budget.used_bytes
        result = None
        try:
            result = compute(chunk.slice(start, stop) if stop - start < chunk.length else chunk)
        except GraphError as error:
            if not is_value_error(error):
                raise
            defer_error(execution)
        if result is None:
            failed += 1
            budget.release(max(budget.used_bytes - used_bytes, 0))
            budget.check()
        if result is not None or stop - start <= 1 or cache[defer_error] > errors_max:
            yield slice(start, stop), result
        else:
            middle = (start + stop) // 2
            pending += (start, middle), (middle, stop)


def passing_rows(
    test: Callable[[Chunk], BoolArray], timing: Timing, chunk: Chunk, execution: Execution
) -> BoolArray:
    """Return the mask of the rows that pass ``test``, handling errors as ``timing`` says."""
    if timing is Timing.WRITTEN or (timing is Timing.RECHECK and has_deferred_error(execution)):
        return test(chunk)
    if timing is Timing.CAUGHT:
        return _passing_without_error(test, chunk, execution)
    mask = np.ones(chunk.length, np.bool_)
    if timing is Timing.EARLY:
        for rows, passed in attempts(test, chunk, execution, _FILTER_ERRORS_MAX):
            if passed is not None:
                mask[rows] = passed
    return mask


def _passing_without_error(
    test: Callable[[Chunk], BoolArray], chunk: Chunk, execution: Execution
) -> BoolArray:
    """The mask of the rows that pass ``test``. A row that raises is dropped.

    Its error is recorded in the run's context.
    """

    def recording(rows: Chunk) -> BoolArray:
        try:
            return test(rows)
        except GraphError as error:
            if is_value_error(error):
                record_predicate_error(execution.context, error)
            raise

    mask = np.zeros(chunk.length, np.bool_)
    for rows, passed in attempts(recording, chunk, execution):
        if passed is not None:
            mask[rows] = passed
    return mask


def guarded_rows(
    test: Callable[[Chunk], BoolArray],
    remainder: RemainderCheck,
    chunk: Chunk,
    execution: Execution,
) -> BoolArray:
    """The mask of the rows that pass a predicate which has no recheck.

    A slice that fails is tested again without the rows that cannot match the ``remainder``. An
    error of that test is raised, so a row for which the predicate fails never passes.
    """
    mask = np.zeros(chunk.length, np.bool_)
    failed = list[int]()
    for part, passed in attempts(test, chunk, execution, _FILTER_ERRORS_MAX):
        if passed is None:
            failed += range(part.start, part.stop)
        else:
            mask[part] = passed
    if len(rows := matching_rows(remainder, execution, chunk, sorted(failed))):
        mask[rows] = test(chunk.take(rows, len(rows)))
    return mask


def lookup_values(
    value: Compiled,
    timing: Timing,
    remainder: RemainderCheck | None,
    chunk: Chunk,
    execution: Execution,
) -> list[Any]:
    """Evaluate a lookup key for each row. In an early lookup, an error gives ``FAILED``.

    If the ``remainder`` of the pattern cannot match a failed row, that row gets null instead. This
    saves scanning all candidates for it.
    """

    def compute(rows: Chunk) -> list[Any]:
        if value.constant:
            return [value.value(execution.context)] * rows.length
        return boxed(value.evaluate(rows, execution.context))

    if timing is not Timing.EARLY:
        return compute(chunk)
    values: list[Any] = [None] * chunk.length
    failed: list[int] = []
    for rows, found in attempts(compute, chunk, execution, 0 if value.constant else inf):
        if found is None:
            failed += range(rows.start, rows.stop)
        else:
            values[rows] = found
    for row in matching_rows(remainder, execution, chunk, failed).tolist():
        values[row] = FAILED
    return values


class KeyGuardOperator(UnaryOperator):
    """Drops the rows for which the next step would fail, if the rest of the pattern excludes them.

    It protects a step that has no recheck. The step raises the errors of the rows that remain.
    """

    keys: tuple[Compiled, ...]
    labels: Compiled | None
    remainder: RemainderCheck | None

    def stream(self, execution: Execution) -> Iterator[Chunk]:
        return self.run(execution)  # The guard has no plan node, so it is not measured for PROFILE.

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        budget = execution.budget

        def evaluate(rows: Chunk) -> bool:
            lent = budget.lent_bytes
            for key in self.keys:
                key.evaluate(rows, context)
            if self.labels is not None:
                some = rows.slice(0, min(rows.length, 1)) if self.labels.constant else rows
                rows_by_names(boxed(self.labels.evaluate(some, context)))
            budget.returned(budget.lent_bytes - lent, budget.holdings)
            return True

        for chunk in self.input.stream(execution):
            outcomes = attempts(evaluate, chunk, execution)
            if failed := [rows.start for rows, outcome in outcomes if outcome is None]:
                kept = np.ones(chunk.length, np.bool_)
                kept[failed] = False
                kept[matching_rows(self.remainder, execution, chunk, failed)] = True
                chunk = chunk.take(np.flatnonzero(kept), int(kept.sum()))
            if chunk.length:
                yield chunk
