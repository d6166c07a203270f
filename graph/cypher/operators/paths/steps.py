"""One step of a search: which relationships may be walked from a set of nodes, and what they cost.

A pattern of several relationships may be traversed from either end, or from both at once. A step's
test and weight always refer to the pattern as written, from left to right. So the step's node
(``STEP``) is the one at the right end of the relationship, whichever way the search goes.

In ``(a)-[r:ROAD*1..5 WHERE r.open]->(b)``, the ``Steps`` have the type ROAD, a direction, the
bounds 1 and 5, and the test ``r.open``. A test or weight reads these hidden columns: ``EDGE`` is
the relationship, ``FROM`` its left node, ``STEP`` its right node, ``WALKED`` the path so far, and
``WEIGHT`` that path's total weight. ``network`` and ``stepper`` hand these rules to the searches in
``graph/traversal``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

import numpy as np

from rayft.graph.cypher.expressions.logic import accepted_rows, is_value_error
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.expand import DIRECTIONS, differs
from rayft.graph.cypher.operators.remainders import RemainderCheck
from rayft.graph.cypher.plan import EDGE, FROM, STEP, WALKED, WEIGHT
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax import Direction
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.traversal.frontiers import Stepper
from rayft.graph.traversal.layouts import Way
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from rayft.graph.traversal.subgraph import FloatArray
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Results are not cached if a parameter is a string or list that is longer than this.
_KEY_LENGTH_MAX = 64


@dataclass(frozen=True, slots=True)
class StepValue:
    """A compiled test or weight of a step. ``columns`` are the input columns that it reads."""

    expression: Compiled
    columns: tuple[str, ...]
    uses: frozenset[str]  # the step columns that it reads, such as EDGE and STEP
    is_cheap: bool = False  # see ``step_traits``
    text: str | None = None

    def cache_key(self, execution: Execution) -> str | None:
        """Return a key for the expression and its parameter values; None if it is not cacheable."""
        given = execution.context.parameters
        values = [given.get(name) for name in sorted(self.expression.parameters)]
        if self.text is None or not all(map(_is_small, values)):
            return None
        return f"{self.text}{values!r}"

    def vector(
        self, execution: Execution, chunk: Chunk, rows: IntArray, step: dict[str, Vector]
    ) -> Vector:
        """Evaluate the expression for some steps. ``rows`` has the input row of each step."""
        names = (*self.columns, *execution.carried)
        columns = {name: chunk.columns[name].take(rows) for name in names}
        columns.update(step)
        return self.expression.evaluate(Chunk(columns, len(rows)), execution.context)


@dataclass(frozen=True, slots=True)
class StepRecovery:
    """Lets a search continue after its test raised an error for a step that is in no match."""

    remainder: RemainderCheck
    rejecting: Callable[[], StepValue | None]  # compiles the test that rejects such steps


@dataclass(frozen=True, slots=True)
class Steps:
    """The rules for the hops of a path: their types, direction, number, predicates and weight.

    ``distinct_from`` names the columns with relationships that the path must not use again.
    ``longest`` is a limit on the length from a later filter, and whether that limit is inclusive.
    ``pair_test`` is a predicate on each two consecutive relationships.
    """

    types: tuple[str, ...] | None
    direction: Direction
    minimum: int
    maximum: int | None
    test: StepValue | None
    distinct_from: tuple[str, ...] = ()
    weight: StepValue | None = None
    longest: tuple[Compiled, bool] | None = None  # see ``plan.VariableExpand``
    pair_test: StepValue | None = None  # see ``plan.VariableExpand``
    heaviest: Compiled | None = None  # a constant limit on the total weight, from a later filter
    recovery: StepRecovery | None = None

    def network(
        self, execution: Execution, chunk: Chunk, row: int, reverse: bool = False
    ) -> StoredNetwork:
        """Build the network of allowed steps for one input row.

        ``reverse`` says that ``direction`` is seen from the pattern's right end. A test that reads
        the path so far (``greedy``) is left out, because a network tests single steps.
        """
        steps = replace(self, test=None) if self.greedy else self
        values = [value for value in (steps.test, steps.weight) if value is not None]

        def allowed(
            left: IntArray, ids: IntArray, right: IntArray, recovers: bool = True
        ) -> BoolArray | None:
            rows = np.full(len(ids), row)
            return steps.allowed(execution, chunk, rows, ids, (left, right), recovers=recovers)

        def weights(left: IntArray, ids: IntArray, right: IntArray) -> FloatArray:
            assert steps.weight is not None
            step = step_columns(ids, (left, right))
            return checked_weights(
                steps.weight.vector(execution, chunk, np.full(len(ids), row), step)
            )

        rules = None
        if values or steps.distinct_from:
            keys = [v.cache_key(execution) if v else "" for v in (steps.test, steps.weight)]
            rules = StepRules(
                allowed if steps.test is not None or steps.distinct_from else None,
                None if steps.weight is None else weights,
                all(value.is_cheap and not value.expression.volatile for value in values),
                None if None in keys or steps.distinct_from else tuple(keys),
                reads_nodes=any(value.uses & {FROM, STEP} for value in values),
                allowed_ahead=None if steps.recovery is None else partial(allowed, recovers=False),
            )
        root = execution.context.root
        ways = (Way(DIRECTIONS[self.direction], self.types),)
        return StoredNetwork(root, execution.budget, ways, rules, backwards=reverse)

    def stepper(self, execution: Execution, chunk: Chunk, reverse: bool = False) -> Stepper:
        """Build the ``Stepper`` that expands the searches of all rows of a chunk together."""

        def test(
            rows: IntArray, left: IntArray, ids: IntArray, right: IntArray
        ) -> BoolArray | None:
            return self.allowed(execution, chunk, rows, ids, (left, right))

        network_of = partial(self.network, execution, chunk, reverse=reverse)
        return Stepper(network_of, None if self.alike else test, self.minimum, self.maximum)

    def recovered(self, execution: Execution, chunk: Chunk, error: GraphError) -> Steps:
        """After an invalid weight has raised ``error``, return a copy that skips such steps.

        Raises ``error`` if a match for the rows of ``chunk`` could depend on such a step.
        """
        if self.weight is None or self.recovery is None or not is_value_error(error):
            raise error
        try:
            self.recovery.remainder.check_steps(execution, chunk, error)
        except GraphError as found:
            raise (error if is_value_error(found) else found) from None
        return replace(self, test=self.recovery.rejecting(), recovery=None)

    def bounded(self, execution: Execution) -> Steps:
        """Lower ``maximum`` to the length limit of a later filter (``longest``), if possible."""
        if self.longest is None or not self.longest[0].constant:
            return self
        value = self.longest[0].value(execution.context)
        if type(value) is not int or (self.maximum is not None and self.maximum < value):
            return self
        return replace(self, maximum=max(value if self.longest[1] else value - 1, 0))

    @property
    def alike(self) -> bool:
        """Whether the allowed hops and their weights are the same for every input row."""
        reads_row = any(value and value.columns for value in (self.test, self.weight))
        return not self.distinct_from and not reads_row

    @property
    def greedy(self) -> bool:
        """Whether the test reads the path so far, so that the search must go from left to right."""
        return self.test is not None and bool(self.test.uses & {WALKED, WEIGHT})

    def allowed(
        self,
        execution: Execution,
        chunk: Chunk,
        rows: IntArray,
        relationships: IntArray,
        ends: tuple[IntArray, IntArray],
        more: dict[str, Vector] | None = None,
        *,
        recovers: bool = True,
    ) -> BoolArray | None:
        """A mask of the steps that pass the test and reuse no bound relationship (None: all).

        ``ends``: the nodes at the left and at the right of each relationship.
        """
        mask = differs(chunk, self.distinct_from, rows, relationships)
        if self.test is not None and len(rows):
            step = step_columns(relationships, ends) | (more or {})
            try:
                passed = accepted_rows(self.test.vector(execution, chunk, rows, step))
            except GraphError as error:
                if self.recovery is None or not recovers or not is_value_error(error):
                    raise
                self.recovery.remainder.check_steps(execution, chunk, error)
                test = self.recovery.rejecting() or self.test
                passed = accepted_rows(test.vector(execution, chunk, rows, step))
            mask = passed if mask is None else mask & passed
        return mask


def _is_small(value: object) -> bool:
    """Whether a value is a short scalar or list of scalars, whose ``repr`` can be a cache key."""
    items = value if type(value) is list and len(value) <= _KEY_LENGTH_MAX else [value]
    return all(
        len(item) <= _KEY_LENGTH_MAX if type(item) is str else type(item) in (bool, int, float)
        for item in items
    )


def step_columns(relationships: IntArray, ends: tuple[IntArray, IntArray]) -> dict[str, Vector]:
    return {
        EDGE: Vector(Kind.RELATIONSHIP, relationships),
        FROM: Vector(Kind.NODE, ends[0]),
        STEP: Vector(Kind.NODE, ends[1]),
    }


def checked_weights(vector: Vector) -> FloatArray:
    """Convert weights to floats. Raises ``GraphError`` for a negative or non-numeric weight."""
    if vector.kind in (Kind.INT, Kind.FLOAT) and (vector.valid is None or vector.valid.all()):
        weights: FloatArray = vector.data.astype(np.float64)
    else:
        values = boxed(vector)
        wrong = [v for v in values if type(v) not in (int, float)]
        if wrong:
            raise CypherTypeError(
                "The weight of a step in a path must be a number, but it was "
                f"{'null' if wrong[0] is None else repr(wrong[0])}. Use coalesce(..., 0) for steps "
                "without one."
            )
        weights = np.array(values, dtype=np.float64)
    good = weights >= 0  # false for NaN, too
    if not good.all():
        value = weights[~good][0]
        raise CypherArgumentError(
            f"The weight of a step in a path must not be negative, but it was {value:g}."
        )
    return weights
