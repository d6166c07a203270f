"""Evaluates the operands of a *fold* for all relationships and nodes of a subgraph.

A fold is a value that is accumulated along a path, such as the sum of its relationships' costs. The
path algorithms in ``graph/traversal`` then aggregate these arrays without listing the paths.

In ``reduce(s = 0, r IN relationships(p) | s + r.km)``, the operator is ``+``, the first operand is
0, and the term of each step is ``r.km``. ``plan.PathFold`` documents the other fields.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.operators.paths.methods.values import RowContext
from rayft.graph.cypher.operators.paths.steps import StepValue
from rayft.graph.traversal.path_sets import (
    EXACT_FLOAT_MAX,
    UFUNCS,
    Fold,
    Formula,
    MustListError,
    Numbers,
    PathSet,
)

_OPERATIONS = {**UFUNCS, "/": np.divide}


@dataclass(frozen=True, slots=True)
class CompiledFold:
    """A compiled ``plan.PathFold``: a sum, product, minimum or maximum along a path.

    ``term`` is the value of a step. ``first`` and ``last`` are the values at the two end nodes,
    which they read from the column ``STEP``.
    """

    operator: str
    first: StepValue
    term: StepValue
    last: StepValue | None
    is_plain_sum: bool  # whether it is a sum from 0 of one term that reads only the relationship
    begins_at_target: bool
    operations: tuple[tuple[str, StepValue], ...]
    divisions: tuple[StepValue, ...]
    penalty: CompiledPenalty | None


@dataclass(frozen=True, slots=True)
class CompiledPenalty:
    """A compiled ``plan.PathPenalty``."""

    per_step: float
    rest: CompiledFold
    precedes_target: bool


def evaluated(compiled: CompiledFold, row: RowContext, paths: PathSet, *, reverse: bool) -> Fold:
    """Evaluate a fold's operands for all steps and end nodes of a set of paths.

    Raises ``MustListError`` for values that could give another result than enumerating the paths,
    such as huge numbers.
    """
    subgraph = paths.subgraph
    terms = row.of_steps(compiled.term, subgraph, reverse=reverse)
    first = row.of_nodes(compiled.first, subgraph.nodes.take(paths.sources))
    last = None
    if compiled.last is not None:
        values = row.of_nodes(compiled.last, subgraph.nodes[paths.ends])
        last = np.ones(len(paths.ends), dtype=values.dtype)
        last[paths.ends] = values
    fold = Fold(compiled.operator, first, terms, last)
    if fold.operator in ("max", "min"):
        # Unlike a sum, a running minimum or maximum need not become null after a null operand.
        if fold.has_nulls:
            raise MustListError
        return fold
    # Below this bound no sum overflows, and floats hold a sum of integers exactly.
    uses_per_step = max(paths.maximum or 1, 1) if paths.unique == "nothing" else 1
    magnitude = sum([np.nansum(np.abs(each.astype(np.float64))) for each in fold.operands])
    if uses_per_step * magnitude >= EXACT_FLOAT_MAX:
        raise MustListError
    # A division is treated as a product, which is wrong for a division of integers. So the initial
    # value, or else an operand of each division, must be a float.
    initial_operands = [first, last] if compiled.begins_at_target and last is not None else [first]
    if compiled.divisions and not any(map(are_floats, initial_operands)):
        for division in compiled.divisions:
            if not are_floats(row.of_steps(division, subgraph, reverse=reverse)):
                raise MustListError
    return fold


def may_round(fold: Fold) -> bool:
    """Whether the value of a path can depend on the order in which its operands are combined."""
    if fold.operator == "*":  # a product of whole numbers soon has more digits than a float holds
        return any(not _are_integers(each) for each in fold.operands)
    return fold.operator == "+" and fold.has_fractions


def formula_of(
    compiled: CompiledFold, fold: Fold, row: RowContext, paths: PathSet, *, reverse: bool
) -> Formula | None:
    """Build the formula of a fold whose order is known, or None if nothing in it is rounded.

    It is right only if the initial value is the same for all paths from a first node.
    """
    if (penalty := compiled.penalty) is not None:
        rest = penalty.rest
        rest = replace(rest, operations=rest.operations or (("+", rest.term),))
        formula = formula_of(rest, fold, row, paths, reverse=reverse)
        return formula and replace(
            formula, penalty=penalty.per_step, penalty_precedes=penalty.precedes_target
        )
    # The statement's operations at each step, as pairs of an operator and its operand per edge.
    written = [
        (how, row.of_steps(operand, paths.subgraph, reverse=reverse))
        for how, operand in compiled.operations
    ] or [(fold.operator, fold.terms)]
    if not may_round(fold) and all(_are_integers(operands) for _, operands in written):
        return None
    operations = tuple((_OPERATIONS[how], each.astype(np.float64)) for how, each in written)
    first = fold.first.astype(np.float64)
    start = np.full(len(paths.ends), np.nan)
    last = None if fold.last is None else fold.last.astype(np.float64)
    if not reverse:
        start[paths.sources] = first
        return Formula(start, operations, last, reverse=False)
    if compiled.begins_at_target and last is not None:
        return Formula(UFUNCS[fold.operator](first[0], last), operations, None, reverse=True)
    start[:] = first[0]
    return Formula(start, operations, last, reverse=True)


def are_floats(numbers: Numbers) -> bool:
    """Whether each of the numbers is a Float or null."""
    return int not in map(type, numbers) if numbers.dtype == object else numbers.dtype == np.float64


def _are_integers(numbers: Numbers) -> bool:
    return float not in map(type, numbers) if numbers.dtype == object else numbers.dtype == np.int64
