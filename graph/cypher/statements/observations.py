"""Cardinality feedback: observed row counts correct later plans for the same parameters.

No sample shows that one value of an index is far more common than the others, or how many rows pass
a regular expression. So filters and lookups count their rows (``operators/row_counts.py``). If a
count is far from its estimate, the observed selectivity is kept for the parameters of that
predicate, and ``plan_variants.py`` chooses or makes a plan for it.

A selectivity may depend on the predicate's place in the plan. So a correction is withdrawn if the
new plan does more work than the old one did. Only hashes of the parameters are kept.

A *share* is a selectivity: the fraction of the tested rows that pass. The *work* of a run is the
number of times that it has checked its budget, which does not depend on the machine's speed.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.operators.base import Execution, Operator, UnaryOperator
from rayft.graph.cypher.operators.row_counts import PredicateCount, predicate_counts
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.statements.measurements import is_small
from rayft.graph.cypher.syntax.variables import descendants, free_variables
from rayft.graph.values.vector import Chunk

# An estimate is far off if it is wrong by this factor. Counts below ``_ROWS_MIN`` count as equal.
_RATIO_MAX = 16.0  # tuning only; tests vary it from 1 to 4
_ROWS_MIN = 4.0
# A predicate that tested fewer rows is not corrected: replanning would cost more than it saves.
_CANDIDATES_MIN = 4_000  # tuning only; tests vary it from 1 to 16
# Limits for one statement: the predicates that have corrections, and the corrections in total.
_PREDICATES_MAX = 4
_CORRECTIONS_MAX = 64
# A corrected estimate is withdrawn if its plan does more than this multiple of the earlier work.
_GROWTH_MAX = 2
# A plan without one of these steps has no join order to improve.
_JOINS = (p.Cartesian, p.Expand, p.HashJoin, p.Repeat, p.ShortestPath, p.VariableExpand)
_RANGE_OPERATORS = ("<", "<=", ">", ">=", "STARTS_WITH")

_Key = tuple[s.Expression, int]  # a predicate, and the hash of its parameters and database


class _Correction(NamedTuple):
    """A predicate's observed selectivity, and the work of the run that observed it.

    ``share`` is None if the correction was withdrawn because it led to a worse plan.
    """

    share: float | None
    work: int


class Observations:
    """The corrected selectivities of one statement's predicates.

    Threads share it without a lock. At worst, a correction is lost.
    """

    __slots__ = ("_corrections", "_parameters")

    def __init__(self) -> None:
        # The predicates that may have corrections, with the names of the parameters that they read.
        self._parameters: dict[s.Expression, list[str]] = {}
        self._corrections: dict[_Key, _Correction] = {}  # replaced as a whole, never changed

    def shares(self, database: str, parameters: Mapping[str, object]) -> dict[s.Expression, float]:
        """The observed selectivities that apply to a run."""
        if not (corrections := self._corrections):
            return {}
        keys = [self._key(test, database, parameters) for test in self._parameters.copy()]
        by_test = {key[0]: corrections[key].share for key in keys if key and key in corrections}
        return {test: share for test, share in by_test.items() if share is not None}

    def watching(self, plan: p.Plan, operator: Operator) -> Operator:
        """Wrap a plan's root operator to report each run to ``learn``, if the plan has joins."""
        has_joins = any(isinstance(node, _JOINS) for node in walk(plan))
        return _ObservedOperator(operator, self) if has_joins else operator

    def learn(self, execution: Execution, work: int) -> None:
        """Update the corrections from the counts of a run that has ended."""
        counts = [*filter(_is_far_off, predicate_counts(execution.context))]
        if not counts and not self._corrections:
            return
        run_identity = execution.context.root.database, execution.context.parameters
        corrections = self._corrections.copy()
        # Withdraw the corrections that this run has used, if it did much more work than before
        # them.
        for test in self.shares(*run_identity):
            key = self._key(test, *run_identity)
            if key and key in corrections and work > _GROWTH_MAX * corrections[key].work:
                corrections[key] = _Correction(None, work)
        # Add or update a correction for each bad estimate.
        for count in counts:
            if len(self._parameters) < _PREDICATES_MAX:
                parts = descendants(count.test)
                self._parameters[count.test] = [x.name for x in parts if isinstance(x, s.Parameter)]
            if (key := self._key(count.test, *run_identity)) is None:
                continue
            old = corrections.get(key)
            share = max(count.passed, 0.5) / count.candidates
            if old is not None and old.share is not None:
                corrections[key] = old._replace(share=share)
            # A withdrawn correction is tried again only after a run with even more work.
            elif old is None or work > old.work:
                corrections[key] = _Correction(share, work)
        # Keep only the newest entries.
        self._corrections = dict([*corrections.items()][-_CORRECTIONS_MAX:])

    def _key(
        self, test: s.Expression, database: str, parameters: Mapping[str, object]
    ) -> _Key | None:
        """The key of a predicate's correction; None if it cannot have one."""
        if (names := self._parameters.get(test)) is None:
            return None
        values = [*map(parameters.get, names)]
        return (test, hash((database, repr(values)))) if all(map(is_small, values)) else None


class _ObservedOperator(UnaryOperator):
    """Passes a plan's rows through, and then reports its row counts, even after a timeout."""

    observations: Observations

    def stream(self, execution: Execution) -> Iterator[Chunk]:
        return self.run(execution)  # it has no node in the plan, so PROFILE leaves it out

    def run(self, execution: Execution) -> Iterator[Chunk]:
        checks = execution.budget.checks
        try:
            yield from self.input.stream(execution)
        finally:
            self.observations.learn(execution, execution.budget.checks - checks)


def _is_far_off(count: PredicateCount) -> bool:
    """Whether a predicate on one variable, or a range, was badly estimated."""
    if count.candidates < _CANDIDATES_MIN or isinstance(count.test, s.HasLabels):
        return False
    fewer, more = sorted((count.passed, count.expected))
    if more <= _RATIO_MAX * max(fewer, _ROWS_MIN):
        return False
    # A bound that comes from the rows, as in ``a.id > newest``, cannot be measured before a run.
    is_range = isinstance(count.test, s.Binary) and count.test.operator in _RANGE_OPERATORS
    return is_range or len(free_variables(count.test)) == 1
