"""Copies conditions from later steps into a path listing or search, so that it can prune.

The conditions stay where they are. The listing gets a copy, and ignores it if it raises an error.

A *listing* is an expansion that enumerates its paths one by one. ``readers`` are the steps above
it, the lowest first (``readers.py``).
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import assigned_by
from rayft.graph.cypher.algebra.effects import asserts, is_random_step, is_row_wise
from rayft.graph.cypher.algebra.types import call, is_constant
from rayft.graph.cypher.plan.walk import own_parts
from rayft.graph.cypher.planner.access_paths.conditions import upper_bounds
from rayft.graph.cypher.rules.paths.uses import PathUses
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import all_of, free_variables

_STEP = s.Variable(p.STEP)


def with_goal(
    step: p.VariableExpand, readers: Sequence[p.Plan], fresh: Callable[[str], str]
) -> p.VariableExpand:
    """Copy later conditions on the target, the length or a cost into an expansion, for pruning."""
    plain_readers = [*takewhile(_is_plain, readers)]
    tests = [
        test
        for test in _conditions(plain_readers, {step.target})
        if free_variables(test) == {step.target}
    ]
    if (test := all_of(tests)) is not None and not step.into:
        step = replace(step, end_test=substitute(test, {s.Variable(step.target): _STEP}))
    match readers[len(plain_readers) :]:
        case [
            p.Aggregation(below, keys, (p.AggregateItem(name, "min", (value,)),)) as least,
            *rest,
        ]:
            # In ``WITH b, min(cost) AS c WHERE c < 10``, a path that costs 10 or more cannot
            # matter. So treat the aggregation as a projection, to find such bounds in later
            # filters.
            if not is_random_step(least):
                plain_readers += [
                    p.Project(below, (*keys, (name, value))),
                    *takewhile(_is_filter, rest),
                ]
    if not any(upper_bounds(_conditions(plain_readers, set()))):
        return step
    # Find out which of the bounded values are the path's length, or a sum over its relationships.
    uses = PathUses(step, plain_readers, fresh)
    for value, is_closed, bound in upper_bounds(_conditions(uses.bare, set())):
        column = uses.values.get(value, value) if _is_assigned_once(value, plain_readers) else None
        match uses.folds.get(column.name) if isinstance(column, s.Variable) else None:
            case p.PATH_LENGTH if step.longest is None:
                step = replace(step, longest=(bound, is_closed))
            case p.PathFold("+", term, (initial,), ()) if is_constant(initial):
                if free_variables(term) == {p.EDGE}:
                    return replace(step, cost_limit=(term, initial, bound))
    return step


def with_bounds(step: p.ShortestPath, readers: Sequence[p.Plan]) -> p.ShortestPath:
    """Copy a later filter's upper bound on the weight (or unweighted length) into a search."""
    names = {name for name in (step.path, step.relationship, step.total) if name}
    lengths = [call("length", s.Variable(str(step.path)))]
    lengths.append(call("size", s.Variable(str(step.relationship))))
    for value, is_closed, bound in upper_bounds(_conditions(readers, names)):
        if step.weight is not None and value == s.Variable(str(step.total)):
            return replace(step, heaviest=bound)
        if step.weight is None and value in lengths:
            return replace(step, longest=(bound, is_closed))
    return step


def _is_plain(step: p.Plan) -> bool:
    """Whether dropping a row before this step has the same effect as dropping it afterwards."""
    return is_row_wise(step) and not is_random_step(step) and not asserts(own_parts(step))


def _is_filter(step: p.Plan) -> bool:
    return isinstance(step, p.Filter)


def _is_assigned_once(value: s.Expression, readers: Sequence[p.Plan]) -> bool:
    return sum(bool(free_variables(value) & assigned_by(step)) for step in readers) <= 1


def _conditions(readers: Sequence[p.Plan], names: set[str]) -> Iterator[s.Expression]:
    """Yield the predicates of the leading row-wise steps, until one reassigns any of ``names``."""
    for step in takewhile(_is_plain, readers):
        if names & assigned_by(step):
            return
        if isinstance(step, p.Filter):
            yield step.predicate
