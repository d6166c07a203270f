"""Compiles the relational plan nodes: filters, projections, aggregation, sorting and limits.

Each function takes the compiler, the node, and the columns ``outer`` of the plan's argument. It
returns the operator and its output columns (``base.py``).
"""

from collections.abc import Collection
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.properties import streams_in_order
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import guarded_input, remainder_check
from rayft.graph.cypher.functions.aggregates import make_aggregate
from rayft.graph.cypher.operators import rows
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.row_counts import PredicateEstimate
from rayft.graph.cypher.plan.walk import is_recheck
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.procedure import find_procedure
from rayft.graph.cypher.syntax import (
    Expression,
    FunctionCall,
    Property,
    Variable,
)
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Kind

if TYPE_CHECKING:
    from rayft.graph.cypher.operators import aggregate, call, shortlist
    from rayft.graph.cypher.operators import sort as sorting
else:
    aggregate = LazyModule("rayft.graph.cypher.operators.aggregate")
    call = LazyModule("rayft.graph.cypher.operators.call")
    shortlist = LazyModule("rayft.graph.cypher.operators.shortlist")
    sorting = LazyModule("rayft.graph.cypher.operators.sort")


def _filter(compiler: Compiler, plan: p.Filter, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    predicate = compiler.expression(plan.predicate, columns)
    share = plan.rows / plan.input.rows if plan.rows < plan.input.rows else 1.0
    estimate = PredicateEstimate(plan.predicate, 1.0 if is_recheck(plan) else share)
    remainder = remainder_check(compiler, plan)
    return rows.FilterOperator(source, predicate, plan.timing, estimate, remainder), columns


def _extend(compiler: Compiler, plan: p.Extend, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = rows.ExtendOperator(source, compiler.items(plan.items, columns))
    return operator, {**columns, **_kinds(plan.items, columns)}


def _project(compiler: Compiler, plan: p.Project, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    items = compiler.items(plan.items, columns)
    _drop(source, columns, free_variables(tuple(e for _, e in plan.items)))
    return rows.ProjectOperator(source, items), _kinds(plan.items, columns)


def _drop(source: Operator, columns: Columns, needed: Collection[str]) -> bool:
    """Tell an expansion not to copy unneeded columns. Return False for other operators."""
    return source.drop({name for name in columns if name not in needed and not _hidden(name)})


def _hidden(name: str) -> bool:
    """Whether this is a hidden column that holds the number of a subquery's outer row."""
    return name.startswith("@row")


def _prune(compiler: Compiler, plan: p.Prune, outer: Columns) -> tuple[Operator, Columns]:
    """Compile a ``Prune``. It needs no operator if nothing is dropped, or its input drops it."""
    source, columns = compiler.compile(plan.input, outer)
    dropped = columns.keys() - plan.names
    if all(map(_hidden, dropped)):
        return source, columns
    kept = {name: kind for name, kind in columns.items() if name not in dropped}
    if len(kept) + sum(map(_hidden, columns)) >= len(columns):
        return source, columns
    if _drop(source, columns, kept):
        return source, kept
    return rows.PruneOperator(source, tuple(kept)), kept


def _recall(compiler: Compiler, plan: p.Recall, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    recalled = {name: outer[name] for name in plan.names}
    return rows.RecallOperator(source, plan.names), {**columns, **recalled}


def _aggregation(
    compiler: Compiler, plan: p.Aggregation, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    compiled_arguments: dict[tuple[Expression, ...], tuple[Compiled, ...]] = {}

    def arguments(given: tuple[Expression, ...]) -> tuple[Compiled, ...]:
        made = tuple(compiler.expression(argument, columns) for argument in given)
        # Aggregates of one property, as in min(n.age), max(n.age), share the compiled argument, so
        # that the property is read once.
        plain = all(isinstance(a, Property) and isinstance(a.subject, Variable) for a in given)
        return compiled_arguments.setdefault(given, made) if plain else made

    aggregates = tuple(
        aggregate.AggregateColumn(
            item.name, make_aggregate(item.function, item.distinct), arguments(item.arguments)
        )
        for item in plan.aggregates
    )
    keys = compiler.items(plan.keys, columns)
    operator = aggregate.AggregationOperator(
        source, keys, aggregates, _subject(plan, keys, columns)
    )
    given: Columns = {item.name: None for item in plan.aggregates}
    return operator, {**_kinds(plan.keys, columns), **given}


def _subject(
    plan: p.Aggregation, keys: tuple[tuple[str, Compiled], ...], columns: Columns
) -> str | None:
    """The node or relationship variable from which all grouping keys are computed.

    Returns None if there is no single such variable, or if the keys are just the variable itself.
    """
    values = tuple(value for _, value in plan.keys)
    names = free_variables(values)
    if len(names) != 1 or all(isinstance(value, Variable) for value in values):
        return None
    (name,) = names
    is_entity = columns.get(name) in (Kind.NODE, Kind.RELATIONSHIP)
    return name if is_entity and not any(key.volatile for _, key in keys) else None


def _distinct(compiler: Compiler, plan: p.Distinct, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = aggregate.DistinctOperator(source, plan.names)
    return operator, {name: columns[name] for name in plan.names}


def _sort(compiler: Compiler, plan: p.Sort, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return sorting.SortOperator(source, plan.items), columns


def _top(compiler: Compiler, plan: p.Top, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    limit = compiler.expression(plan.limit, {})
    skip = compiler.optional(plan.skip, {})
    streams = streams_in_order(plan.input, renumbered=False)
    top = sorting.TopOperator(
        source, plan.items, limit, skip, plan.presorted, streams, plan.exhaust
    )
    return top, columns


def _shortlist(compiler: Compiler, plan: p.Shortlist, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = shortlist.ShortlistOperator(
        source,
        tuple(compiler.expression(vector, columns) for vector in plan.score.arguments),
        compiler.expression(plan.limit, {}),
        compiler.optional(plan.skip, {}),
        is_cosine=plan.score.name == "vector.similarity.cosine",
    )
    return operator, columns


def _limit(compiler: Compiler, plan: p.Limit, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    limit = compiler.optional(plan.limit, {})
    skip = compiler.optional(plan.skip, {})
    ordered = streams_in_order(plan.input, renumbered=False) and not plan.exhaust
    ordered = ordered and limit is not None
    return sorting.LimitOperator(source, limit, skip, plan.exhaust, ordered), columns


def _unwind(compiler: Compiler, plan: p.Unwind, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    bounds = None
    if isinstance(plan.source, FunctionCall) and plan.source.name == "range":
        bounds = tuple(compiler.expression(a, columns) for a in plan.source.arguments)
    dropped: tuple[str, ...] = ()
    if plan.needed is not None:
        needed = set(plan.needed)
        dropped = tuple(name for name in columns if name not in needed and not _hidden(name))
    operator = rows.UnwindOperator(
        source, compiler.expression(plan.source, columns), plan.variable, bounds, dropped
    )
    kept = dict(columns)
    for name in dropped:
        del kept[name]
    return operator, {**kept, plan.variable: None}


def _procedure_call(
    compiler: Compiler, plan: p.ProcedureCall, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    procedure = find_procedure(compiler.procedures, plan.name)
    compile = compiler.own_expression if procedure.writes else compiler.expression
    arguments = tuple(compile(argument, columns) for argument in plan.arguments)
    operator = call.ProcedureCallOperator(source, procedure, arguments, plan.yields)
    return operator, {**columns, **{variable: None for _, variable in plan.yields}}


def _kinds(items: tuple[tuple[str, Expression], ...], columns: Columns) -> Columns:
    """The static kind of each projected column. It is known only if the item is a variable."""
    return {name: columns.get(e.name) if isinstance(e, Variable) else None for name, e in items}


METHODS: Methods = {
    p.Filter: _filter,
    p.Extend: _extend,
    p.Project: _project,
    p.Prune: _prune,
    p.Recall: _recall,
    p.Aggregation: _aggregation,
    p.Distinct: _distinct,
    p.Sort: _sort,
    p.Top: _top,
    p.Shortlist: _shortlist,
    p.Limit: _limit,
    p.Unwind: _unwind,
    p.ProcedureCall: _procedure_call,
    p.WritingCall: _procedure_call,
}
