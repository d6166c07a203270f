"""Counts how many rows pass each predicate while a plan runs.

If a count is far from the planner's estimate, ``statements/observations.py`` uses it to correct
later plans of the same statement.
"""

from collections.abc import Iterable

from msgspec import Struct

from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.syntax import Expression

# Smaller chunks are not counted, so that small statements pay nothing.
COUNTED_ROWS_MIN = 128  # tuning only; tests vary it from 1 to 16
# An estimate that is right within this factor needs no correction.
_CLOSE_RATIO = 8  # tuning only; tests vary it from 1 to 4


class PredicateCount(Struct):
    """Counts how many rows a predicate tested, how many passed, and how many were expected to."""

    test: Expression
    candidates: int = 0
    passed: int = 0
    expected: float = 0.0


class PredicateEstimate(Struct, eq=False):
    """The predicate of a filter or lookup, with the rows that the planner expects per input row."""

    test: Expression
    rows_per_input: float

    def is_close_to(self, rows: int) -> bool:
        """Whether ``rows`` is close to the estimated number of rows per input row."""
        return rows / _CLOSE_RATIO <= self.rows_per_input <= rows * _CLOSE_RATIO

    def count(self, context: Context, inputs: int, candidates: int, passed: int) -> None:
        counts = context.cache.setdefault(PredicateCount, {})
        count = counts.setdefault(self, PredicateCount(self.test))
        count.candidates += candidates
        count.passed += passed
        count.expected += inputs * self.rows_per_input


def predicate_counts(context: Context) -> Iterable[PredicateCount]:
    counts: dict[PredicateEstimate, PredicateCount] = context.cache.get(PredicateCount, {})
    return counts.values()
