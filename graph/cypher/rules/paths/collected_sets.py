"""Deduplicates the end nodes of paths before a ``collect`` whose list is only used as a set.

``MATCH (a)-[*]->(x) WITH collect(x) AS old MATCH (y) WHERE NOT y IN old`` gets a DISTINCT before
its aggregation, so that a search can replace the listing. The DISTINCT compares only the nodes at
the ends of the paths, because it would merge collected values such as 1 and 1.0.

``readers`` are the steps above the expansion, the lowest first. The *consumer* is the first of them
that does not handle each row independently, and an ``Exit`` marks the end of an inner plan
(``readers.py``).
"""

from collections.abc import Sequence

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.aggregates import heeds_duplicates
from rayft.graph.cypher.algebra.columns import PROJECTIONS, assigned_by, bound_by, read_for
from rayft.graph.cypher.algebra.effects import is_random_step
from rayft.graph.cypher.plan.walk import own_parts
from rayft.graph.cypher.rules.paths.readers import Exit, ignores_duplicates, until_consumer
from rayft.graph.cypher.syntax.variables import Names, free_variables, rewrite

_TO_SET = ("apoc.coll.toset", "coll.distinct")


def with_distinct_ends(step: p.VariableExpand, readers: list[p.Plan]) -> list[p.Plan]:
    """Add a DISTINCT before a ``collect`` of the paths' ends, if no later step sees duplicates."""
    passed, _ = until_consumer(readers)
    aggregation, *later = readers[len(passed) :] or [step]
    if not isinstance(aggregation, p.Aggregation) or is_random_step(aggregation):
        return readers
    collects = [*filter(heeds_duplicates, aggregation.aggregates)]
    if {item.function for item in collects} != {"collect"}:
        return readers
    ends = {step.source, step.target}.difference(*map(assigned_by, passed))
    if any(isinstance(each, Exit) and not isinstance(each.owner, p.Optional) for each in passed):
        return readers
    read = read_for(aggregation, ())
    # The aggregation must read at least one end of the paths, and nothing else.
    if not set() < read <= ends or _sees_duplicates(later, frozenset(e.name for e in collects)):
        return readers
    return [*passed, p.Distinct(step, tuple(sorted(read)), rows=step.rows), aggregation, *later]


def _sees_duplicates(steps: Sequence[p.Plan], lists: Names) -> bool:
    """Whether the result may depend on how often an element occurs in the columns ``lists``."""
    for at, step in enumerate(steps, 1):
        if isinstance(step, Exit) or is_random_step(step):
            return True
        # ``derived`` are the new columns made from the lists. ``read`` are the lists whose
        # duplicates this step can observe.
        derived: set[str] = set()
        if isinstance(step, (p.Extend, p.Project)):
            derived = {name for name, value in step.items if _is_made_of(value, lists)}
            read = _read_as_lists(tuple(e for name, e in step.items if name not in derived), lists)
        elif isinstance(step, p.Unwind) and _is_made_of(step.source, lists):
            _, consumer = until_consumer(steps[at:])
            read = frozenset() if consumer and ignores_duplicates(consumer) else lists
        elif isinstance(step, (p.Aggregation, p.Filter, p.Unwind)):
            read = _read_as_lists(own_parts(step), lists)
        else:
            read = lists & read_for(step, bound_by(step))
        if read:
            return True
        kept = frozenset[str]() if isinstance(step, PROJECTIONS) else lists - bound_by(step)
        if not (lists := kept | derived):
            return False
    # The lists reach the result.
    return True


def _is_made_of(value: s.Expression, lists: Names) -> bool:
    """Whether a value is one of ``lists``, perhaps filtered, mapped or extended."""
    match value:
        case s.Variable(name):
            return name in lists
        case s.Binary("+", left, right):
            sides = [side for side in (left, right) if lists & free_variables(side)]
            return bool(sides) and all(_is_made_of(side, lists) for side in sides)
        case s.ListComprehension(_, source, test, item):
            return _is_made_of(source, lists) and not _read_as_lists((test, item), lists)
    return False


def _read_as_lists(values: tuple[object, ...], lists: Names) -> Names:
    """Return the columns among ``lists`` whose order or duplicates ``values`` may observe."""

    def without_sets(part: object) -> object:
        match part:
            case s.Binary("IN", other, source) | s.Quantifier("all" | "any", _, source, other):
                return rewrite(other, without_sets) if _is_made_of(source, lists) else None
            case s.FunctionCall(name, (source,)) if name in _TO_SET and _is_made_of(source, lists):
                return s.Literal(None)
        return None

    return lists & free_variables(rewrite(values, without_sets))
