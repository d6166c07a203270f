"""Avoids computing exact vector similarities for rows that cannot be among the most similar ones.

``MATCH (u:User) RETURN u ORDER BY vector.similarity.cosine(u.v, $q) DESC LIMIT 3``::

    Projection u                               Projection u
    Top anon DESC LIMIT 3                      Top anon DESC LIMIT 3
    Projection vector.similarity.cosine...     Projection vector.similarity.cosine...
    Projection u                               Projection u
    NodeByLabelScan u:User                     Shortlist vector.similarity.cosine(u.v, $q) LIMIT 3
                                               NodeByLabelScan u:User

A ``Shortlist`` drops a row only if enough others beat it. So a filter may stand above it only if
it lets those others pass whenever it lets that row pass. That holds for a lower bound on the score,
and for tests of the vectors' lengths, which neo4j-graphrag and LangChain send.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import subject_of, value_below
from rayft.graph.cypher.algebra.effects import asserts, has_state
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.plan.walk import stacked
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import free_variables

_SIMILARITIES = ("vector.similarity.cosine", "vector.similarity.euclidean")


def shortlist(plan: p.Plan) -> p.Plan:
    """Put a ``Shortlist`` below a ``Top`` whose first key is a descending similarity."""
    # ``plan.items[0]`` is the first sort key, as (column, whether it is descending).
    if not isinstance(plan, p.Top) or plan.presorted or not plan.items[0][1]:
        return plan
    if has_state((plan.limit, plan.skip)):
        return plan
    score: s.Expression | None = s.Variable(plan.items[0][0])
    above: list[p.Step] = [plan]
    source = plan.input
    # Trace the sort column down to the expression that computes it. ``above`` collects the steps
    # that will stand above the ``Shortlist``.
    while isinstance(score, s.Variable) and isinstance(source, p.Step):
        if isinstance(source, p.Distinct):
            source = _scored_afterwards(source, score.name)
        if not (_only_computes(source) or _is_lower_bound(source, score)):
            return plan
        score = value_below(source, score)
        above.append(source)
        source = source.input
    if not (isinstance(score, s.FunctionCall) and score.name in _SIMILARITIES):
        return plan
    # Go on below the projections that only pass the score's variables through.
    while isinstance(source, p.Step) and _passes_on(source, free_variables(score)):
        above.append(source)
        source = source.input
    length_filters, source = _without_length_tests(source, score)
    step = p.Shortlist(source, score, plan.limit, plan.skip, rows=source.rows)
    return stacked(reversed([*above, *length_filters]), step)


def _scored_afterwards(step: p.Distinct, name: str) -> p.Step:
    """Compute the column ``name`` above a DISTINCT whose other columns determine it.

    Graphiti sends ``WITH DISTINCT e, n, m, vector.similarity.cosine(e.v, $q) AS score``.
    """
    below = step.input
    if not (isinstance(below, p.Project) and _only_computes(below)):
        return step
    score = dict(below.items).get(name)
    names = tuple(one for one in step.names if one != name)
    if score is None or not (needed := free_variables(score)):
        return step
    if not (needed <= set(names) and _passes_on(below, needed)):
        return step
    others = replace(below, items=tuple(item for item in below.items if item[0] != name))
    return p.Extend(replace(step, input=others, names=names), ((name, score),), rows=step.rows)


def _only_computes(step: p.Plan) -> bool:
    """Whether a step is a projection that may see fewer rows without any other effect."""
    return isinstance(step, (p.Extend, p.Project)) and not (
        has_state(step.items) or asserts(step.items)
    )


def _passes_on(step: p.Plan, names: frozenset[str]) -> bool:
    """Whether a step ``_only_computes``, and leaves the columns ``names`` unchanged."""
    kept = map(s.Variable, names)
    return _only_computes(step) and all(value_below(step, one) == one for one in kept)


def _is_plain_filter(step: p.Filter) -> bool:
    return step.remainder is None and not (has_state(step.predicate) or asserts(step.predicate))


def _is_lower_bound(step: p.Plan, score: s.Variable) -> bool:
    """Whether a step is a filter such as ``score > $least``, whose bound reads no variable."""
    match step:
        case p.Filter(predicate=s.Binary(">" | ">=", left, bound)) if left == score:
            return _is_plain_filter(step) and not free_variables(bound)
    return False


def _without_length_tests(plan: p.Plan, score: s.FunctionCall) -> tuple[list[p.Filter], p.Plan]:
    """Take the filters that test only the vectors' lengths from the top of a plan, topmost first.

    The other filters then see more rows, so the search ends at one that can fail.

    Returns those filters, and the plan without them.
    """
    # A filter tests only lengths if it has no variable left once these parts are replaced.
    length_reads: dict[s.Expression, s.Expression] = {}
    for vector in score.arguments:
        length_reads[s.FunctionCall("size", (vector,))] = length_reads[s.IsNull(vector, True)] = (
            s.Literal(None)
        )
    # Reading a vector fails if its owner has no properties, so that error is not a new one.
    owners = {name: "map" for name in map(subject_of, score.arguments) if name}
    length_filters: list[p.Filter] = []
    others: list[p.Filter] = []
    while isinstance(plan, p.Filter) and _is_plain_filter(plan):
        if not free_variables(substitute(plan.predicate, length_reads)):
            length_filters.append(plan)
        elif predicate_can_fail(plan.predicate, owners, by_row=True):
            break
        else:
            others.append(plan)
        plan = plan.input
    return length_filters, stacked(reversed(others), plan)
