"""Derives guaranteed properties of a plan's rows: cardinality, unique key and order.

In an inner plan, a property holds for the rows of each outer row separately. A kind of step that is
not listed here is assumed to have none of the properties.
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import DEPENDENT, Scan, assigned_by, bound_by
from rayft.graph.cypher.algebra.effects import is_write
from rayft.graph.cypher.plan.walk import chain_of, inner_plans
from rayft.graph.cypher.syntax import Direction, Expression, Variable
from rayft.graph.cypher.syntax.variables import Names

# A unique key: a set of columns that identifies each row, or None if no key is known. The empty set
# means that there is at most one row.
Key = Names | None


# The steps that only compute or drop columns.
_MAPS = (p.AsEntity, p.Extend, p.Project, p.Prune, p.RollUp)
# The steps that give one row or none for each input row.
_SELECTIONS = (p.BuildPath, p.Degree, p.Filter, p.SemiApply, p.Shortlist)
# The steps that give exactly one row for each input row.
_ONE_FOR_ONE = (*_MAPS, p.CountStore, p.Recall, p.StepNodes)
# The streaming steps, which preserve the order of their input and keep no state between rows.
_STREAMS: tuple[type, ...] = (*_MAPS, *_SELECTIONS, p.Argument, p.Cartesian, p.KeepOrder, p.Unwind)
_STREAMS += (p.BoundRelationship, p.Expand)
_STREAMS += (p.IdSeek, p.IndexIn, p.IndexRange, p.IndexSearch, p.IndexSeek)
_ORDER_KEEPING = (*_STREAMS, *_ONE_FOR_ONE, p.Distinct, p.HashJoin)


def repeats_no_rows(step: p.Plan) -> bool:
    """Whether a step gives at most one row for each input row."""
    if isinstance(step, (p.Apply, p.Memoize, p.Optional)):
        return is_single(step.inner)
    if isinstance(step, (p.IdSeek, p.IndexSeek)):
        return step.unique if isinstance(step, p.IndexSeek) else not step.many
    return isinstance(step, (*_ONE_FOR_ONE, *_SELECTIONS))


def drops_no_rows(step: p.Plan) -> bool:
    """Whether a step gives at least one row for each input row."""
    if isinstance(step, p.Apply) and not step.optional:
        # Find the highest inner step that may drop rows, or else the leaf. An aggregation without
        # keys gives a row even for no input, so the steps below it do not matter.
        last = next(each for each in chain_of(step.inner)[::-1] if not drops_no_rows(each))
        return isinstance(last, p.Argument) or (isinstance(last, p.Aggregation) and not last.keys)
    if isinstance(step, p.BuildPath):
        return not step.acyclic
    return isinstance(step, (*_ONE_FOR_ONE, p.Apply, p.Optional))


def key_behind(key: Key, step: p.Plan, constants: Names = frozenset()) -> Key:
    """Return the unique key of a step's output, given the unique ``key`` of its input.

    ``constants`` are input columns that have one value in all rows.
    """
    if isinstance(step, p.Argument) or _has_one_group(step, constants):
        return frozenset()
    if isinstance(step, (p.Aggregation, p.Distinct)):
        grouped = frozenset(step.names if isinstance(step, p.Distinct) else dict(step.keys))
        input_key = _renamed(key, step.keys) if isinstance(step, p.Aggregation) else key
        # The grouping columns are a key. The input's key is preferred if it is a subset of them.
        return input_key if input_key is not None and input_key <= grouped else grouped
    if key is None or isinstance(step, (p.AsEntity, p.Limit, p.Sort, p.Top)):
        return key
    if isinstance(step, p.Project):
        return _renamed(key, step.items)
    if isinstance(step, p.Prune):
        return key if key.issubset(step.names) else None
    # A join's key is that of its input, plus the columns that tell one row's matches apart.
    added_key = _own_key(step)
    bound = bound_by(step)
    return (
        key | added_key
        if added_key is not None and added_key <= bound and key.isdisjoint(bound)
        else None
    )


def _renamed(key: Key, items: tuple[tuple[str, Expression], ...]) -> Key:
    """Return a key under the names that projection ``items`` give it; None if they drop a part."""
    names = {value.name: name for name, value in items if isinstance(value, Variable)}
    return frozenset(map(names.__getitem__, key)) if key is not None and key <= {*names} else None


def _own_key(step: p.Plan) -> Key:
    """Return the unique key among the rows that a step outputs for a single input row."""
    if isinstance(step, (p.Apply, p.Memoize, p.Optional)):
        return key_of(step.inner)
    if isinstance(step, (p.Cartesian, p.HashJoin)):
        return key_of(step.right)
    if repeats_no_rows(step):
        return frozenset()
    if isinstance(step, p.Expand):
        return None if step.relationship is None else frozenset((step.relationship,))
    if isinstance(step, p.VariableExpand):  # a plain breadth-first search visits each node once
        is_plain = step.reach and step.ends_like_walks and step.minimum <= 1 and not step.into
        return frozenset((step.target,)) if is_plain else None
    if isinstance(step, p.RelationshipScan) and step.direction is Direction.BOTH:
        return frozenset((step.variable, step.source))
    return frozenset((step.variable,)) if isinstance(step, Scan) else None


def key_of(plan: p.Plan) -> Key:
    """Return the unique key of a plan's rows."""
    key: Key = None
    constants: Names = frozenset()  # the columns that have one value in all rows
    for step in chain_of(plan):
        key = key_behind(key, step, constants)
        if key == frozenset():
            constants |= assigned_by(step)
        elif constants:
            constants -= assigned_by(step)
    return key


def _has_one_group(step: p.Plan, constants: Names) -> bool:
    """Whether a step groups only by ``constants``, as in ``WITH user, collect(team) AS teams``."""
    return isinstance(step, p.Aggregation) and all(
        isinstance(value, Variable) and value.name in constants for _, value in step.keys
    )


def is_single(plan: p.Plan) -> bool:
    """Whether a plan gives at most one row."""
    return key_of(plan) == frozenset()


def keeps_order(step: p.Plan) -> bool:
    """Whether a step gives its rows in the order of the input rows that they come from."""
    # If ``CountMatches`` groups by any node other than the pattern's first, its rows come in the
    # order of node ids, and not in input order.
    if isinstance(step, p.CountMatches):
        is_by_row = step.apart and {*step.outputs} <= {step.pattern.nodes[0]}
        return is_by_row and all(map(keeps_order, chain_of(step.inner)))
    if isinstance(step, p.Memoize):
        return all(map(keeps_order, chain_of(step.inner)))
    return isinstance(step, _ORDER_KEEPING) or is_write(step)


def streams_in_order(plan: p.Plan, *, renumbered: bool) -> bool:
    """Whether an inner plan handles its outer rows in order, and so can restart at any of them.

    Once an outer row has enough results, the caller restarts the plan at the next row.
    ``renumbered`` says that the caller then renumbers the remaining rows, which ``Recall``
    requires.
    """
    for step in chain_of(plan):
        if isinstance(step, (p.CountMatches, p.Memoize)):
            if not keeps_order(step) or not streams_in_order(step.inner, renumbered=renumbered):
                return False
        elif not isinstance(step, _STREAMS) and not (renumbered and isinstance(step, p.Recall)):
            return False
    return True


def sorts(step: p.Plan) -> bool:
    """Whether a step establishes a sort order: a sort, a top-k, or an ordered index scan."""
    return isinstance(step, (p.Sort, p.Top)) or (isinstance(step, p.IndexRange) and step.ordered)


def work_of(plan: p.Plan) -> float:
    """Estimate a plan's cost as the total number of rows that its steps output per outer row."""
    total = 0.0
    for step in chain_of(plan):
        # The inner plan of a dependent step runs once for each input row.
        times = max(step.input.rows, 1.0) if isinstance(step, DEPENDENT) else 1.0
        total += step.rows + times * sum(map(work_of, inner_plans(step)))
    return total


def below_run[Step: p.Step](plan: p.Plan, *kinds: type[Step]) -> tuple[p.Plan, list[Step]]:
    """Split the consecutive steps of the given kinds off the top of a plan.

    Return the remaining plan, and those steps with the lowest first.
    """
    run = []
    while isinstance(plan, kinds):
        run.append(plan)
        plan = plan.input
    return plan, run[::-1]
