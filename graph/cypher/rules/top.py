"""Limit pushdown: avoids work for the rows that a LIMIT drops.

ORDER BY with LIMIT keeps only the rows that can be in the result (top-k).

``MATCH (u:User) RETURN u.name AS name ORDER BY name LIMIT 3``::

    Projection name                Projection name
    Limit LIMIT 3                  Top name ASC LIMIT 3
    Sort name ASC                  Projection u.name AS name
    Projection u.name AS name      NodeByLabelScan u:User
    NodeByLabelScan u:User

``Top`` and ``Limit`` then move below the steps that only add columns and have no state, so that
those are computed for the rows of the result alone.

``MATCH (u:User) RETURN u.bio AS bio, u.age AS age ORDER BY age LIMIT 3``::

    Projection bio, age                        Projection bio, age
    Top age ASC LIMIT 3                        Projection u.bio AS bio, u.age AS age
    Projection u.bio AS bio, u.age AS age      Top anon ASC LIMIT 3
    NodeByLabelScan u:User                     Projection u.age AS anon
                                               NodeByLabelScan u:User

A copy of ``Top`` can also select the first rows before subqueries and optional matches run.

``MATCH (u:User) OPTIONAL MATCH (u)-[r]->(p) RETURN u, count(p) AS n ORDER BY u LIMIT 3``::

    Projection u, n                       Projection u, n
    Top u ASC LIMIT 3                     Top u ASC LIMIT 3
    EagerAggregation u, count(p) AS n     EagerAggregation u, count(p) AS n
    Optional r, p                         Optional r, p
      Expand(All) (u)-[r]->(p)              Expand(All) (u)-[r]->(p)
    NodeByLabelScan u:User                Top anon ASC LIMIT 3
                                          Projection u AS anon
                                          NodeByLabelScan u:User

Each input row of the copy must already have the sort values, and must produce at least one result
row of its own. So no step in between may drop a row, and each aggregation must group by a unique
key of those input rows. A LIMIT without ORDER BY is copied below such an aggregation, too.

Among 100,000 accounts, each of the last two rewrites makes a page with details, such as ``MATCH
(a:Account) RETURN a.id, [(a)-[:MADE]->(p) | p.note] ORDER BY a.balance DESC LIMIT 10`` or its form
with OPTIONAL MATCH, over ten times as fast.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import takewhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import extended, subject_of, value_below
from rayft.graph.cypher.algebra.effects import asserts, has_state, writes
from rayft.graph.cypher.algebra.properties import drops_no_rows, key_of
from rayft.graph.cypher.plan.walk import stacked, steps_of
from rayft.graph.cypher.syntax import Binary, Case, Expression, Literal, Parameter, Variable

# With fewer rows than this, joining them all is faster than sorting twice.
_ROWS_MIN = 32  # tuning only; tests vary it from 0 to 16


def top(plan: p.Plan) -> p.Plan:
    """Fuse a ``Sort`` and the ``Limit`` above it into a ``Top``."""
    if not isinstance(plan, p.Limit) or plan.limit is None:
        return plan
    # Steps that only add columns may stand between the two. They end up above the ``Top``.
    passed = [] if plan.exhaust else [step for step, _ in _descent(plan, _adds_columns)]
    sort = (passed or [plan])[-1].input
    steps = [replace(step, rows=plan.rows) for step in reversed(passed)]
    if not isinstance(sort, p.Sort):
        return plan
    fused = p.Top(sort.input, sort.items, plan.limit, plan.skip, exhaust=plan.exhaust)
    return stacked(steps, replace(fused, rows=plan.rows))


def limit_early(plan: p.Plan) -> p.Plan:
    """Push a ``Limit`` or ``Top`` below the steps that only add columns."""
    if not isinstance(plan, (p.Limit, p.Top)) or (isinstance(plan, p.Limit) and plan.exhaust):
        return plan
    # Pairs of a step and the sort keys on its input, the lowest step first.
    passed = [*_descent(plan, _adds_columns)][::-1]
    if not any(_computes(step, passed[0][1]) for step, _ in passed):
        return plan
    return stacked(
        [replace(step, rows=plan.rows) for step, _ in passed], _limited(plan, *passed[0])
    )


def _descent(
    plan: p.Limit | p.Top, may_pass: Callable[[p.Step], bool]
) -> Iterator[tuple[p.Step, list[Expression]]]:
    """Yield the steps that a limit can move below, top-down, with the sort keys on their input."""
    keys = plan.items if isinstance(plan, p.Top) else ()
    values: list[Expression] = [Variable(name) for name, _ in keys]
    for step in takewhile(may_pass, reversed(steps_of(plan.input))):
        below = [value_below(step, value) for value in values]
        values = [v for v in below if v and (isinstance(v, Variable) or subject_of(v))]
        if len(values) < len(below):
            return
        yield step, values


def _limited(plan: p.Limit | p.Top, step: p.Step, values: list[Expression]) -> p.Limit | p.Top:
    """Put the limit on the input of ``step``, where ``values`` are its sort keys."""
    if isinstance(plan, p.Limit):
        return replace(plan, input=step.input)
    # These names cannot clash: no later step reads them, and any lower sort has dropped its own.
    names = [f"{p.HIDDEN}sort {place}" for place in range(len(values))]
    keyed = extended(step.input, dict(zip(names, values, strict=True)))
    order = tuple((name, down) for name, (_, down) in zip(names, plan.items, strict=True))
    return replace(plan, input=keyed, items=order)


def _adds_columns(plan: p.Plan) -> bool:
    """Whether a step gives exactly one row for each input row, and may skip rows unnoticed."""
    if isinstance(plan, (p.Project, p.Extend)):
        return not has_state(plan.items)
    if isinstance(plan, p.RollUp):
        return not has_state(plan.inner)
    return isinstance(plan, p.BuildPath) and not plan.acyclic


def _computes(step: p.Plan, values: list[Expression]) -> bool:
    """Whether a step does more than pass columns through and compute the sort keys ``values``."""
    if not isinstance(step, (p.Project, p.Extend)):
        return True
    return not all(isinstance(item, Variable) or item in values for _, item in step.items)


def top_below_joins(plan: p.Plan) -> p.Plan:
    """Copy a ``Top`` or ``Limit`` below the lowest subquery or optional match that allows it."""
    if not isinstance(plan, (p.Limit, p.Top)) or (count := rows_wanted(plan)) is None:
        return plan
    groupings: list[list[Expression | None]] = []  # the keys of each aggregation that was passed
    # The steps above the copy, and its sort keys, for the lowest valid place so far.
    lowest_place = None
    passed = list[p.Step]()
    for step, values in _descent(plan, _keeps_groups):
        passed.insert(0, step)
        groupings += [[*map(Variable, dict(step.keys))]] if type(step) is p.Aggregation else []
        groupings = [[value_below(step, key) for key in each] for each in groupings]
        if isinstance(step, (p.Apply, p.Optional)) and step.input.rows >= _ROWS_MIN:
            key = key_of(step.input)
            # Each aggregation above must group by a unique key of these input rows.
            has_own_groups = all(key and {*map(Variable, key)} <= {*each} for each in groupings)
            lowest_place = (
                ([*passed], values) if has_own_groups and (values or groupings) else lowest_place
            )
    if not lowest_place or writes(plan) or asserts(plan) or has_state(plan):
        return plan
    passed, values = lowest_place
    early_limit = _limited(replace(plan, limit=count, skip=None), passed[0], values)
    share = plan.rows / max(passed[0].input.rows, 1.0)
    return stacked([*(replace(step, rows=step.rows * share) for step in passed), plan], early_limit)


def _keeps_groups(step: p.Plan) -> bool:
    """Whether each input row of a step contributes to at least one output row."""
    return bool(step.keys) if isinstance(step, p.Aggregation) else drops_no_rows(step)


def rows_wanted(plan: p.Limit | p.Top) -> Expression | None:
    """Return an expression for SKIP + LIMIT, or None unless both are literals or parameters."""
    limit = plan.limit
    skip = plan.skip
    if limit is None or (isinstance(plan, p.Top) and plan.presorted):
        return None
    if not {type(limit), type(skip or limit)} <= {Literal, Parameter}:
        return None
    if skip is None:
        return limit
    # The sum saturates instead of overflowing.
    integer_max = Literal(2**63 - 1)
    fits = Binary("<", skip, Binary("-", integer_max, limit))
    return Case(None, ((fits, Binary("+", skip, limit)),), integer_max)
