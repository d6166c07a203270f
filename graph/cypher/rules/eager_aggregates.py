"""Eager aggregation: aggregates over one branch of a pattern are computed in a per-row subquery.

``MATCH (u:User {id: $id})-[:KNOWS]->(f) MATCH (f)-[:KNOWS]->(g) RETURN u, f,
count(DISTINCT g.id) AS n``::

    EagerAggregation u, f, count(DISTINCT g.id) AS n     EagerAggregation u, f, max(anon) AS n
    Expand(All) (f)-[:KNOWS]->(g)                        Filter anon > 0
    Expand(All) (u)-[:KNOWS]->(f)                        Apply sees f
    Filter u.id = $id                                      EagerAggregation count(DISTINCT ...
    NodeByLabelScan u:User {id: $id}                       Expand(All) (f)-[:KNOWS]->(g)
                                                         Expand(All) (u)-[:KNOWS]->(f)
                                                         Filter u.id = $id
                                                         NodeByLabelScan u:User {id: $id}

``memoize.py`` then runs the subquery once for each distinct node (Yan, Larson 1995). Counts,
minima, maxima and averages from several runs of the subquery can be merged. Sums and DISTINCT
aggregates require that all rows of a group get the same result from it, so the node at which the
branch starts must be a grouping key.

Without the rule, the time of ``MATCH (c:Customer)-[:LIVES_IN]->(t) OPTIONAL MATCH
(t)<-[:LIVES_IN]-(o) WITH c, t, count(DISTINCT o.name) AS n RETURN max(n)`` grows with the square of
the customers in a city.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import decomposed, partial_column
from rayft.graph.cypher.algebra.columns import argument_names, bound_by, read_for
from rayft.graph.cypher.algebra.effects import is_random, writes
from rayft.graph.cypher.algebra.properties import key_of
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.plan.walk import is_recheck, stacked, steps_of, walk
from rayft.graph.cypher.syntax import Binary, Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Kind

# The minimum fan-out of a branch (output rows per input row), and its minimum input rows.
_FAN_OUT_MIN = 16  # tuning only; tests vary it from 0 to 4
_ROWS_MIN = 16  # tuning only; tests vary it from 0 to 4


def eager_aggregates(plan: p.Plan) -> p.Plan:
    """Split an aggregation into a subquery over the last high-fan-out branch, and a final merge."""
    if not isinstance(plan, p.Aggregation) or not plan.aggregates or not plan.keys:
        return plan
    chain = steps_of(plan.input)
    for at, step in reversed([*enumerate(chain)]):
        if not isinstance(step, (p.Expand, p.Filter, p.Optional, p.Prune)):
            break
        rows = step.input.rows
        has_high_fan_out = rows >= _ROWS_MIN and plan.input.rows >= _FAN_OUT_MIN * rows
        if has_high_fan_out and isinstance(step, (p.Expand, p.Optional)):
            return _in_two_steps(plan, step.input, chain[at:]) or plan
    return plan


def _in_two_steps(plan: p.Aggregation, below: p.Plan, branch: list[p.Step]) -> p.Plan | None:
    """Compute the aggregates of ``plan`` in a subquery that runs ``branch`` for each row.

    ``below`` gives the rows, and ``branch`` has the steps between it and ``plan``. Returns None if
    the rewrite is impossible or gains nothing.
    """
    bound = frozenset[str]().union(*map(bound_by, branch))
    # The grouping keys must come from before the branch, and the aggregated values from the branch.
    if bound & free_variables(plan.keys) or not free_variables(plan.aggregates) <= bound:
        return None
    # Postpone rechecks of the input rows until after the subquery, so that only a row with a match
    # can raise a deferred error.
    postponed = [step for step in branch if is_recheck(step) and not read_for(step, ()) & bound]
    inner_steps = [
        replace(step, rows=step.rows / max(below.rows, 1.0))
        for step in branch
        if step not in postponed
    ]
    inner = p.Aggregation(stacked(inner_steps, p.Argument()), (), plan.aggregates)
    imports = argument_names(inner, ())
    key = key_of(below)
    # The subquery must depend on one column, whose values repeat. Otherwise no cache can help.
    if len(imports) != 1 or (key is not None and key <= imports) or is_random(plan) or writes(plan):
        return None
    # All rows of a group get the same result if the imported column is a grouping key. It must be a
    # node, since other values can be equal but not identical, like 1 and 1.0. The source of an
    # expansion is always a node.
    sources = {step.source for step in walk(inner) if isinstance(step, p.Expand)}
    is_same = imports <= sources and Variable(*imports) in dict(plan.keys).values()
    inner_aggregates: list[p.AggregateItem] = []
    merged = [new for item in plan.aggregates if (new := _merged(item, inner_aggregates, is_same))]
    if len(merged) < len(plan.aggregates):
        return None
    match_count = partial_column(p.AggregateItem("", "count", (), False), inner_aggregates)
    inner = replace(inner, aggregates=tuple(inner_aggregates))
    names = tuple((item.name, int(Kind.OBJECT)) for item in inner_aggregates)
    # The size of the inner plan makes this column name unique: any subquery that this rule has
    # created inside that plan is smaller.
    row = f"{p.HIDDEN}row eager {len(walk(inner))}"
    joined = p.Apply(below, inner, row, tuple(imports), names, rows=below.rows)
    # An aggregation gives a row even without a match. The original plan dropped such input rows.
    matched = p.Filter(joined, Binary(">", match_count, Literal(0)), rows=below.rows)
    return replace(plan, input=stacked(postponed, matched), aggregates=tuple(merged))


def _merged(
    item: p.AggregateItem, own: list[p.AggregateItem], is_same: bool
) -> p.AggregateItem | None:
    """Return the aggregate that merges the subquery's results for ``item``, or None if none can.

    The subquery's aggregates are appended to ``own``. ``is_same`` says that all rows of a group get
    the same result from the subquery.
    """
    definition = definition_of(item.function)
    if not definition.partials or (item.function == "sum" and not is_same):
        return None
    if is_same and (item.distinct or item.function == "avg"):
        # All rows of the group have the same value, and ``max`` just picks it.
        return p.AggregateItem(item.name, "max", (partial_column(item, own),), False)
    if item.distinct and not definition.ignores_duplicates:
        return None
    merged = decomposed(item, own)
    if merged.function != "avg_of_sums":
        return merged
    arguments = *merged.arguments, partial_column(item, own)
    return replace(merged, function="avg_of_means", arguments=arguments)
