"""Turns a query into a physical plan: binds it, optimizes it, and chooses the physical steps.

The planner tracks the bound variables and their column types beside the growing plan. Steps that
write consume their input first, so a plan never sees half of a clause's effects.

Planning needs statistics and the list of indexes, so a plan is valid for one schema. The engine
plans again when the schema changes. Rewrites of whole physical plans are in ``rules/``.

``plan_query`` is the entry point. For each sequence of clauses, ``plan_pipeline`` rewrites the
logical operators, and ``_plan_operators`` adds the physical steps of one operator after another.
``_plan_operator`` dispatches on the kind of operator. A *scope* maps the variables that the rows
have at some point to the storage kinds of their columns.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.binder.clauses import BoundQuery, bind, may_delete
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.planner.access_paths.sort_keys import LimitedSortKeys
from rayft.graph.cypher.planner.context import (
    Planned,
    PlannedQuery,
    PlannerContext,
    Scope,
    Statistics,
    united,
)
from rayft.graph.cypher.planner.lengths import has_many_paths
from rayft.graph.cypher.planner.logical import operators as logical
from rayft.graph.cypher.planner.logical.counting import counted_by, split_by_length
from rayft.graph.cypher.planner.logical.joins import whole_patterns
from rayft.graph.cypher.planner.logical.optimizer import optimized
from rayft.graph.cypher.planner.matching.matches import apart_from_rows
from rayft.graph.cypher.planner.matching.patterns import PatternSolver, plan_pattern
from rayft.graph.cypher.planner.projection import plan_extension, plan_projection, plan_rows
from rayft.graph.cypher.planner.subqueries import applied, as_one_clause, plan_call, plan_foreach
from rayft.graph.cypher.planner.writes import plan_create, plan_delete, plan_merge, plan_update
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import Names, all_of, free_variables
from rayft.graph.supervision import count_work
from rayft.graph.values.vector import Kind

_Operators = Sequence[logical.LogicalOperator]

# The operators that can remove variables from the scope.
_DROPPING = (logical.Deduplication, logical.Grouping, logical.Projecting)
# The estimated number of elements in a list, and of rows from a procedure call.
_UNWIND_ROWS = 10.0
# The function that plans each kind of updating clause.
_WRITES: dict[type, Callable[[PlannerContext, p.Plan, Any, Scope], Planned]] = {
    s.Create: plan_create,
    s.Delete: plan_delete,
    s.Merge: plan_merge,
    s.Remove: plan_update,
    s.Set: plan_update,
}

# These operators only add variables, and pass all others on. So they can be planned with just the
# part of the scope that they read (``_seen_by``).
_ONLY_ADDING = (logical.MultiJoin, logical.Mutation, logical.PatternJoin)
# A scope with more variables than this is *large*. The planner avoids copying a large scope into
# each step, so that planning time stays linear in the number of clauses.
_SCOPE_MAX = 32  # tuning only; tests vary it from 0 to 4
# In a query with more clauses than this, a plain ``WITH *`` is dropped (``_without_stars``).
_CLAUSES_WITH_STARS_MAX = 64  # tuning only; tests vary it from 0 to 8


def plan_query(query: s.Query, statistics: Statistics, procedures: Procedures) -> PlannedQuery:
    """Plan an analysed query. ``rules.rewrite_plan`` is applied to the result afterwards."""
    count_work(sum(len(part.clauses) for part in query.parts))
    first, *others = [
        bind(_without_stars(part), procedures, query.is_optimized) for part in query.parts
    ]
    context = context_of(first, statistics, procedures)
    parts = [context.plan_clauses(first.clauses, {}, {})]
    for branch in others:  # each branch of a UNION has its own variables
        branch_statistics = _with_sort_keys(statistics, branch)
        context = replace(
            context, statistics=branch_statistics, query=branch, labels={}, reached={}
        )
        parts.append(context.plan_clauses(branch.clauses, {}, {}))
    return united(parts, distinct=not all(query.union_all))


def context_of(query: BoundQuery, statistics: Statistics, procedures: Procedures) -> PlannerContext:
    """Create the context in which the clauses of a bound query are planned."""
    statistics = _with_sort_keys(statistics, query)
    return PlannerContext(statistics, procedures, plan_pattern, plan_pipeline, query)


def _with_sort_keys(statistics: Statistics, query: BoundQuery) -> Statistics:
    return with_fields(statistics, {"sort_keys": LimitedSortKeys(query)})


def plan_pipeline(
    context: PlannerContext, pipeline: logical.Pipeline, scope: Scope, imported: Scope, kept: Names
) -> PlannedQuery:
    """Optimize a logical pipeline and build its physical plan. ``scope`` describes its input.

    Args:
        imported: a subquery's outer variables, which any of its operators can read.
        kept: the variables that the caller still needs after a pipeline without RETURN.
    """
    columns = pipeline.columns
    needed = kept.union(columns or ())
    operators = whole_patterns(_rewritten(context, pipeline.operators, needed))
    plan, output_scope = _plan_operators(context, operators, scope, imported, needed)
    # As in ``COUNT { (a)-[*1..3]->() }``, where only the number of rows is used.
    if pipeline.is_counted:
        plan, output_scope = _by_length(context, operators, scope, (plan, output_scope), needed)
    # Drop the variables that are not result columns.
    if columns is not None and output_scope.keys() != {*columns}:
        plan, output_scope = plan_projection(context, plan, (), columns, output_scope)
    return PlannedQuery(plan, columns or (), output_scope)


def _plan_operators(
    context: PlannerContext, operators: _Operators, given: Scope, imported: Scope, needed: Names
) -> Planned:
    """Choose the physical steps for rewritten operators whose input has the variables ``given``.

    ``imported`` are the outer variables of a subquery, and ``needed`` the variables that must be
    available after the last operator. The loop puts the steps of each operator on top of the plan
    so far. In general ``_plan_operator`` does that. The five numbered special cases are independent
    of each other.
    """
    last_reads = _last_reads(operators, needed)
    plan: p.Plan = p.Argument()
    scope, counted_at = given, _counting_position(operators)
    for at, operator in enumerate(operators):
        count_work()
        # 1. This grouping counts the matches of a pattern such as ``(a)-[*1..3]->(b)``. Replace the
        # plan so far by one fixed-length plan for each length, if that is faster. Those matches can
        # be counted without being enumerated.
        if at == counted_at:
            plan, scope = _by_length(context, operators[:at], given, (plan, scope), operator.reads)
        # 2. A subquery may read its imported variables anywhere, even after a step has dropped
        # their columns, as ``u`` in ``CALL (u) { MATCH (u)-->(f) WITH count(f) AS n RETURN n +
        # u.age AS x }``. ``Recall`` restores the columns that are still needed: before an operator
        # that reads one of them, and before a join, which may multiply the rows.
        dropped_imports = {
            n: k for n, k in imported.items() if n not in scope and last_reads.get(n, 0) >= at
        }
        is_join = isinstance(operator, (logical.MultiJoin, logical.PatternJoin))
        if dropped_imports and (is_join or not operator.reads.isdisjoint(dropped_imports)):
            plan = p.Recall(plan, tuple(dropped_imports), rows=plan.rows)
            scope = dropped_imports | scope
        # 3. If only the distinct values of one variable are used next, as in
        # ``MATCH (a)-[*]->(b) RETURN DISTINCT b``, one search can serve all start nodes. Tell the
        # pattern solver, which uses this for its estimates only.
        if isinstance(operator, (logical.MultiJoin, logical.RecursiveJoin)):
            deduplicated = _distinct_reads(operators[at + 1 : at + 3])
            context.distinct_ends.update(deduplicated if len(deduplicated) == 1 else ())
        # 4. A projection names the variables that later operators read, and drops the others. If
        # there are too many to name, it only adds its new columns, and drops none.
        if isinstance(operator, logical.Projecting):
            still_read = (name for name in scope if last_reads.get(name, 0) > at)
            live = tuple(islice(still_read, _SCOPE_MAX + 1))
            if len(live) <= _SCOPE_MAX:
                plan, scope = plan_projection(context, plan, operator.items, live, scope)
            else:
                plan, scope = plan_extension(context, plan, operator.items, scope)
            continue
        # 5. In a large scope, a join or a write is planned with only the variables that it reads.
        visible = _seen_by(operator, scope)
        if isinstance(operator, logical.PatternJoin) and operator.optional:
            plan, output_scope = _optional_join(
                context, plan, operator, visible, operators[at + 1 : at + 2]
            )
        else:
            plan, output_scope = _plan_operator(context, plan, operator, visible)
        # If the operator saw only a part of the scope, the other variables are still there.
        scope = output_scope if visible is scope else scope | output_scope
    return plan, scope


def _seen_by(operator: logical.LogicalOperator, scope: Scope) -> Scope:
    """Return the part of ``scope`` with which to plan ``operator``.

    That is the whole scope, unless it is large and the operator is a join or a write. Such an
    operator gets only the variables that it reads, so that the time to plan it does not grow with
    the scope.

    The scope's first variable is always included, so that the result is never empty. An empty scope
    would mean that the operator is the start of a query, and has a single input row.
    """
    if len(scope) <= _SCOPE_MAX or not isinstance(operator, _ONLY_ADDING):
        return scope
    names = operator.reads.union(islice(scope, 1))
    return {name: scope[name] for name in sorted(names) if name in scope}


def _without_stars(query: s.SingleQuery) -> s.SingleQuery:
    """Drop each plain ``WITH *`` of a long query, since it would only add a step."""
    if len(query.clauses) <= _CLAUSES_WITH_STARS_MAX:
        return query
    bare_with_star = s.With(s.Projection((), True, False, (), None, None), None)
    return replace(
        query, clauses=tuple([clause for clause in query.clauses if clause != bare_with_star])
    )


def _last_reads(operators: _Operators, needed: Names) -> dict[str, int]:
    """Map each variable to the position of the last operator that reads it.

    The ``needed`` variables count as read after the last operator. Reads are recorded only after
    the first operator that drops variables, since all variables are available until then.
    """
    positions: dict[str, int] = {}
    has_dropped = False
    for at, operator in enumerate(operators):
        if has_dropped:
            positions.update(dict.fromkeys(operator.reads, at))
        has_dropped = has_dropped or isinstance(operator, _DROPPING)
    return positions | dict.fromkeys(needed, len(operators))


def _counting_position(operators: _Operators) -> int | None:
    """Return the position of the first grouping if it counts variable-length matches, or None.

    The grouping must read at most one variable besides those that it counts, as in ``MATCH
    (a)-[*1..3]->(b) RETURN a, count(b)``.
    """
    has_recursion = False
    for at, operator in enumerate(operators):
        if isinstance(operator, logical.Grouping):
            keys = counted_by(operator) if has_recursion else None
            return at if keys is not None and len(keys) < p.OUTPUTS_MAX else None
        parts = operator.parts if isinstance(operator, logical.MultiJoin) else (operator,)
        has_recursion = has_recursion or logical.RecursiveJoin in map(type, parts)
    return None


def _by_length(
    context: PlannerContext, operators: _Operators, given: Scope, listing: Planned, needed: Names
) -> Planned:
    """Replace ``listing`` by a union of one plan per path length, if that counts faster.

    ``listing`` is the ordinary plan of ``operators``, which enumerates every path. The union has
    only the ``needed`` variables. ``given`` are the variables of the input.
    """
    plan, scope = listing
    pays = context.query.is_optimized and has_many_paths(plan, context.runs)
    if not pays or not (operators_per_length := split_by_length(operators)):
        return listing
    output_scope = {name: kind for name, kind in scope.items() if name in needed}
    parts = [_plan_operators(context, each, given, {}, needed)[0] for each in operators_per_length]
    return p.Union(tuple(parts), tuple(output_scope), rows=plan.rows), output_scope


def _distinct_reads(readers: Sequence[logical.LogicalOperator]) -> Names:
    """Return the variables that a following DISTINCT or duplicate-insensitive grouping reads.

    The result is empty if ``readers`` does not begin with such an operation.
    """
    match readers:
        case [logical.Deduplication() as first, *_]:
            return first.reads
        case [logical.Projecting(items), logical.Deduplication() as second]:
            return free_variables(items) | second.reads.difference(dict(items))
        case [logical.Grouping(_, aggregates) as first, *_] if all(
            isinstance(call, s.FunctionCall)
            and (call.distinct or definition_of(call.name).ignores_duplicates)
            for _, call in aggregates
        ):
            return first.reads
    return frozenset()


def _rewritten(
    context: PlannerContext, operators: tuple[logical.LogicalOperator, ...], needed: Names
) -> list[logical.LogicalOperator]:
    """Apply the logical rewrites, with the types that hold before and after the first deletion.

    Reading a property of a deleted node raises an error. So after a deletion the rewrites must use
    the weaker types ``surviving``, which prove fewer expressions to be safe to move. The operators
    before and after the first deletion are therefore optimized separately.
    """
    _, types, surviving, is_optimized = context.query
    if not is_optimized:
        return [*operators]
    if context.has_deleted or types == surviving:
        return optimized(operators, needed, surviving)
    deleting = (at for at, each in enumerate(operators) if _may_delete(context, each))
    first_deletion = next(deleting, len(operators))
    later = optimized(operators[first_deletion:], needed, surviving)
    needed = needed.union(*[operator.reads for operator in later])
    return optimized(operators[:first_deletion], needed, types) + later


def _may_delete(context: PlannerContext, operator: logical.LogicalOperator) -> bool:
    return operator.has_effects and may_delete(operator, context.procedures)


def _plan_operator(
    context: PlannerContext, plan: p.Plan, operator: logical.LogicalOperator, scope: Scope
) -> Planned:
    """Add the steps of one logical operator to ``plan``, whose variables are ``scope``."""
    match operator:
        case logical.PatternJoin():
            return _join(context, plan, operator, scope, plan.rows if scope else None)
        case logical.MultiJoin(parts):
            return PatternSolver(context, plan, scope).solve(*[part.match for part in parts])
        case logical.Mutation():
            return _mutation(context, plan, operator, scope)
        case logical.Unnest(source, variable):
            return _unwind(context, plan, source, variable, scope)
        case logical.DependentJoin():
            return plan_call(context, plan, operator, scope)
        case logical.ProcedureJoin(call):
            return _call(context, plan, call, scope)
    return plan_rows(context, plan, operator, scope)


def _join(
    context: PlannerContext,
    plan: p.Plan,
    join: logical.PatternJoin,
    scope: Scope,
    rows: float | None,
) -> Planned:
    """Plan an inner join. ``rows`` estimates its input, or is None if that has no variables.

    A variable-length pattern that shares no variable with the input rows may be searched once, and
    joined with all rows. Any other pattern is matched for each row.
    """
    clause = join.match
    split_conditions = None
    if rows is not None and isinstance(join, logical.RecursiveJoin):
        split_conditions = apart_from_rows(clause, scope.keys(), rows)
    if split_conditions is None:
        return plan_pattern(context, plan, clause.patterns, clause.where, scope)
    search_conditions, row_conditions = split_conditions
    paths, path_scope = plan_pattern(
        context, p.Argument(), clause.patterns, all_of(search_conditions), {}
    )
    # A subquery without imports runs only once, unless its result is too large to be cached.
    plan = applied(context, plan, paths, {}, path_scope)
    scope = scope | path_scope
    return context.filtered(plan, row_conditions, scope), scope


def _optional_join(
    context: PlannerContext,
    plan: p.Plan,
    join: logical.PatternJoin,
    before: Scope,
    later: _Operators,
) -> Planned:
    """Plan an OPTIONAL MATCH as a left outer join with input rows that have the scope ``before``.

    ``later`` begins with the operator that reads the join's rows, if there is one.
    """
    # This hidden column numbers the input rows, so that each match finds its row again.
    row = context.fresh("row")
    inner_scope = {**before, row: None}
    with context.for_each_row(plan):
        inner, scope = _join(
            context, p.Argument(), join, inner_scope, plan.rows if before else None
        )
        # If the next operator only counts the matches of a variable-length pattern, as in
        # ``OPTIONAL MATCH (a)-[*1..3]->(b) RETURN a, count(b)``, they may be counted by length.
        keys = counted_by(later[0]) if later and isinstance(join, logical.RecursiveJoin) else None
        if keys is not None and keys.isdisjoint(join.binds):
            matching = [replace(join, optional=False)]
            inner, scope = _by_length(
                context, matching, inner_scope, (inner, scope), later[0].reads & join.binds
            )
    added_scope = {name: kind for name, kind in scope.items() if name not in before and name != row}
    # The columns, with their kinds, that are null for a row without a match.
    nulls = tuple(
        (name, int(Kind.OBJECT if kind is None else kind)) for name, kind in added_scope.items()
    )
    return p.Optional(
        plan, inner, row, nulls, rows=plan.rows * max(inner.rows, 1.0)
    ), before | added_scope


def _unwind(
    context: PlannerContext, plan: p.Plan, source: s.Expression, variable: str, scope: Scope
) -> Planned:
    plan, lifted = context.lift(plan, source, scope)
    plan = p.Unwind(plan, lifted, variable, rows=plan.rows * _UNWIND_ROWS)
    return plan, {**scope, variable: None}


def _mutation(
    context: PlannerContext, plan: p.Plan, mutation: logical.Mutation, scope: Scope
) -> Planned:
    """Plan an updating clause. FOREACH is planned as a subquery that unwinds its list."""
    if isinstance(clause := mutation.clause, s.Foreach):
        elements = _unwind(context, p.Argument(), clause.source, clause.variable, scope)
        return plan_foreach(context, (plan, scope), elements, clause.clauses), scope
    return _WRITES[type(clause)](context, plan, clause, scope)


def _call(context: PlannerContext, plan: p.Plan, call: s.CallProcedure, scope: Scope) -> Planned:
    """Plan the call of a procedure, with its YIELD and WHERE."""
    procedure = find_procedure(context.procedures, call.name)
    yields = call.yields or ()
    step_class = p.WritingCall if procedure.writes else p.ProcedureCall

    def plan_on(plan: p.Plan) -> Planned:
        plan, arguments = context.lift(plan, call.arguments or (), scope)
        plan = step_class(plan, call.name, arguments, yields, rows=plan.rows * _UNWIND_ROWS)
        return plan, scope | {variable: None for _, variable in yields}

    if procedure.writes:
        # Any procedure that writes is assumed to delete, too.
        context.has_deleted = True
        plan, output_scope = as_one_clause(context, (plan, scope), call, plan_on)
    else:
        plan, output_scope = plan_on(plan)
    return context.filtered(plan, conjuncts(call.where), output_scope), output_scope
