"""Compiles the plan nodes that search along several relationships."""

from dataclasses import replace
from functools import cache

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import rejecting_test, remainder_check
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.paths import variable
from rayft.graph.cypher.operators.paths.ends import EndsOperator
from rayft.graph.cypher.operators.paths.methods.corridor import Goal
from rayft.graph.cypher.operators.paths.methods.nearby import CostLimit
from rayft.graph.cypher.operators.paths.reach import ReachOperator
from rayft.graph.cypher.operators.paths.shortest import ShortestPathOperator
from rayft.graph.cypher.operators.paths.step_traits import step_traits
from rayft.graph.cypher.operators.paths.steps import StepRecovery, Steps, StepValue
from rayft.graph.cypher.syntax import Case, Expression, Literal
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Kind

# The columns that a search supplies to the test or weight of each hop.
_STEP_KINDS: Columns = {
    p.EDGE: Kind.RELATIONSHIP,
    p.PREVIOUS: Kind.RELATIONSHIP,
    p.STEP: Kind.NODE,
    p.WALKED: Kind.OBJECT,
    p.WEIGHT: Kind.FLOAT,
    p.FROM: Kind.NODE,
}


def _expand_ends(
    compiler: Compiler, plan: p.ExpandEnds, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = EndsOperator(source, plan.source, plan.target, plan.hops)
    return operator, {**columns, plan.target: Kind.NODE}


def _steps(compiler: Compiler, plan: p.ShortestPath | p.VariableExpand, columns: Columns) -> Steps:
    """Compile the conditions on the relationships of a variable-length pattern."""
    search = plan if isinstance(plan, p.ShortestPath) else None
    return Steps(
        plan.types or None,
        plan.direction,
        plan.minimum,
        plan.maximum,
        step_value(compiler, plan.test, columns),
        plan.distinct_from,
        step_value(compiler, search.weight if search else None, columns),
        longest=plan.longest and (compiler.expression(plan.longest[0], {}), plan.longest[1]),
        heaviest=compiler.optional(search.heaviest if search else None, {}),
        recovery=_recovery(compiler, plan, columns),
    )


def _recovery(compiler: Compiler, plan: p.FallibleStep, columns: Columns) -> StepRecovery | None:
    """Prepare what a search needs after an error in a hop's test; None if no test can fail."""
    if (check := remainder_check(compiler, plan)) is None:
        return None
    return StepRecovery(check, cache(lambda: step_value(compiler, rejecting_test(plan), columns)))


def step_value(
    compiler: Compiler, expression: Expression | None, columns: Columns
) -> StepValue | None:
    """Compile a predicate or a weight that a path search evaluates for each relationship."""
    if expression is None:
        return None
    free = free_variables(expression)
    scope: Columns = {**columns, **_STEP_KINDS}
    needed = tuple(sorted(free - set(p.STEP_COLUMNS)))
    uses = free & set(p.STEP_COLUMNS)
    return StepValue(compiler.expression(expression, scope), needed, uses, *step_traits(expression))


def _variable_expand(
    compiler: Compiler, plan: p.VariableExpand, outer: Columns
) -> tuple[Operator, Columns]:
    """Compile an expansion as a search for shortest paths, reachable nodes, or all paths."""
    source, columns = compiler.compile(plan.input, outer)
    pair_test = step_value(compiler, plan.pair_test, columns)
    steps = replace(_steps(compiler, plan, columns), pair_test=pair_test)
    operator: Operator
    if plan.only_shortest:
        operator = ShortestPathOperator(
            source,
            plan.source,
            plan.target,
            (True, True),
            (plan.relationship, None, None),
            steps,
            every=True,
            count=compiler.optional(plan.selected, columns),
            length=plan.length,
        )
    elif plan.reach:
        operator = ReachOperator(
            source,
            plan.source,
            plan.target,
            plan.length,
            steps,
            into=plan.into,
            reverse=plan.reverse,
            walks=plan.ends_like_walks,
            pooled=plan.pooled,
            any_order=plan.any_order,
        )
    else:
        operator = variable.VariableExpandOperator(
            source,
            plan.source,
            plan.target,
            steps.minimum,
            steps.maximum,
            plan.relationship,
            into=plan.into,
            reverse=plan.reverse,
            mode=plan.mode,
            length=plan.length,
            steps=steps,
            goal=_goal(compiler, plan),
        )
    columns = {**columns, plan.target: Kind.NODE}
    if plan.length is not None:
        columns[plan.length] = Kind.INT
    if plan.relationship is not None:
        columns[plan.relationship] = Kind.OBJECT
    return operator, columns


def _goal(compiler: Compiler, plan: p.VariableExpand) -> Goal | None:
    """Compile what is known of the paths' ends and costs, by which the expansion can prune."""
    if not (plan.into or plan.end_test or plan.cost_limit) or plan.is_short or is_random(plan.test):
        return None
    passes = plan.end_test and Case(None, ((plan.end_test, Literal(1)),), Literal(0))
    limit = None
    # ``cost_limit`` is (the term for each relationship, the initial value, the upper bound).
    if plan.cost_limit is not None and (term := step_value(compiler, plan.cost_limit[0], {})):
        initial, bound = (compiler.expression(value, {}) for value in plan.cost_limit[1:])
        limit = CostLimit(term, initial, bound)
    target = plan.target if plan.into else None
    return Goal(plan.source, target, plan.reverse, step_value(compiler, passes, {}), limit)


def _shortest_path(
    compiler: Compiler, plan: p.ShortestPath, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = ShortestPathOperator(
        source,
        plan.source,
        plan.target,
        plan.bound,
        (plan.relationship, plan.path, plan.total),
        _steps(compiler, plan, columns),
        every=plan.every,
        count=compiler.optional(plan.count, columns),
    )
    columns = {**columns, plan.source: Kind.NODE, plan.target: Kind.NODE}
    for name in (plan.relationship, plan.path):
        if name is not None:
            columns[name] = Kind.OBJECT
    if plan.total is not None:
        columns[plan.total] = None
    return operator, columns


METHODS: Methods = {
    p.ExpandEnds: _expand_ends,
    p.VariableExpand: _variable_expand,
    p.ShortestPath: _shortest_path,
}
