"""Analyzes the plan steps above an expansion, up to the one that aggregates or limits its rows.

The *readers* of a step are the steps above it, the lowest first. Where they leave an inner plan,
the list has an ``Exit``, and goes on with the outer plan. The *consumer* is the first reader that
does not process each row independently, such as an aggregation. It decides whether duplicates
matter.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import prod

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import heeds_duplicates
from rayft.graph.cypher.algebra.columns import bound_by, read_for, wanted_inside
from rayft.graph.cypher.algebra.effects import is_row_wise, tells_duplicates_apart
from rayft.graph.cypher.rules.top import rows_wanted
from rayft.graph.cypher.syntax import Literal, Variable
from rayft.graph.cypher.syntax.variables import Names


@dataclass(frozen=True, slots=True)
class Exit(p.Plan):
    """Marks where rows leave an inner plan of the step ``owner``. No finished plan has one."""

    owner: p.Plan


def ignores_duplicates(plan: p.Plan) -> bool:
    """Whether duplicate input rows have no effect on a step's output."""
    if isinstance(plan, p.Aggregation):
        return not any(map(heeds_duplicates, plan.aggregates)) and not tells_duplicates_apart(plan)
    return isinstance(plan, p.Distinct)


def ignores_order(plan: p.Plan) -> bool:
    """Whether a step is an ungrouped aggregation whose functions do not depend on row order."""
    if not isinstance(plan, p.Aggregation) or plan.keys:
        return False
    return all(item.function in ("avg", "count", "max", "min", "sum") for item in plan.aggregates)


def until_consumer(readers: Sequence[p.Plan]) -> tuple[list[p.Plan], p.Plan | None]:
    """Return the leading row-wise steps, and the *consumer*: the first step that is not row-wise.

    The consumer is None if every row is needed.

    The walk continues out of an OPTIONAL MATCH or a CALL subquery. The end of any other inner plan
    is the consumer, and is returned as an equivalent ``Distinct`` or ``Aggregation``.
    """
    for at, step in enumerate(readers):
        if not isinstance(step, Exit):
            if not is_row_wise(step):
                return [*readers[:at]], None if tells_duplicates_apart(step) else step
        elif not isinstance(step.owner, (p.Apply, p.Optional)) or not is_row_wise(step.owner):
            return [*readers[:at]], _as_consumer(step.owner, readers[at + 1 :])
    return [*readers], None


def until_reduced(readers: Sequence[p.Plan]) -> tuple[list[p.Plan], p.Plan | None]:
    """Like ``until_consumer``, but return a ``Top`` as an aggregation that needs the same input.

    LIMIT 1 needs only the minimum or maximum of the first sort key among otherwise equal rows. Any
    other limit needs the number of duplicates of each row.
    """
    passed, top = until_consumer(readers)
    if not isinstance(top, p.Top) or (wanted := rows_wanted(top)) is None:
        return passed, top
    later = readers[len(passed) + 1 :]
    ends = [at for at, e in enumerate(later) if isinstance(e, (Exit, p.Aggregation, p.Project))]
    if not ends or isinstance(later[ends[0]], Exit):
        return passed, top
    names = needed_below(later[: ends[0] + 1]).union(dict(top.items))
    first, descending = top.items[0]
    item = p.AggregateItem(f"{p.HIDDEN}rows", "count", (), False)
    if wanted == Literal(1):
        item = p.AggregateItem(first, "max" if descending else "min", (Variable(first),), False)
    keys = tuple((name, Variable(name)) for name in sorted(names - {item.name}))
    return passed, p.Aggregation(p.Argument(), keys, (item,))


def counting_paths_once(step: p.VariableExpand, readers: list[p.Plan]) -> list[p.Plan]:
    """Replace ``count(DISTINCT p)`` by ``count(p)``, if no step in between duplicates rows.

    The expansion must have a single input row.
    """
    passed, consumer = until_consumer(readers)
    if not isinstance(consumer, p.Aggregation) or any(type(each) is Exit for each in readers):
        return readers
    if not all(isinstance(each, (p.BuildPath, p.Filter, p.SemiApply)) for each in passed):
        return readers
    builders = [each for each in passed if isinstance(each, p.BuildPath)]
    paths = [(Variable(e.variable),) for e in builders if step.relationship in e.relationships]
    items = tuple(
        replace(item, distinct=False)
        if item.function == "count" and item.arguments in paths
        else item
        for item in consumer.aggregates
    )
    return [*passed, replace(consumer, aggregates=items), *readers[len(passed) + 1 :]]


def _as_consumer(owner: p.Plan, outer: Sequence[p.Plan]) -> p.Plan | None:
    """Describe the end of an inner plan of ``owner`` as a step; None if it needs every row.

    ``outer`` are the steps above ``owner``.
    """
    match owner:
        case p.SemiApply() | p.RollUp(mode="exists") | p.PathMethod():
            return p.Distinct(p.Argument(), ())
        case p.RollUp(mode="count"):
            rows = p.AggregateItem(owner.name, "count", (), False)
            return p.Aggregation(p.Argument(), (), (rows,))
        case p.AccessUnion() | p.Cartesian() | p.HashJoin() | p.Union():
            passed, consumer = until_consumer(outer)
            if consumer and ignores_duplicates(consumer) and not tells_duplicates_apart(owner):
                names = wanted_inside(owner, needed_below([*passed, consumer]))
                return p.Distinct(p.Argument(), tuple(sorted(names)))
    return None


def needed_below(readers: Sequence[p.Plan], needed: Names = frozenset()) -> Names:
    """Return the input columns that the steps ``readers`` require to output ``needed``."""
    for step in reversed(readers):
        needed = needed & bound_by(step.owner) if isinstance(step, Exit) else read_for(step, needed)
    return needed


def outer_rows(readers: Sequence[p.Plan]) -> float:
    """The number of outer rows for which an inner plan is expected to run."""
    owners = [step.owner for step in readers if isinstance(step, Exit)]
    joins = (p.Apply, p.Optional, p.RollUp, p.SemiApply)
    rows = [owner.input.rows for owner in owners if isinstance(owner, joins)]
    rows += [owner.listing.rows for owner in owners if isinstance(owner, p.PathMethod)]
    return prod(max(each, 1.0) for each in rows)
