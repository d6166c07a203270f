"""Compiles the plan nodes of CALL { } and FOREACH."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import assigned_by, bound_by, read_for
from rayft.graph.cypher.algebra.effects import is_random, is_repeatable_subquery
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.operators import apply, subquery
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.writes.kept_subqueries import KeptSubqueryOperator
from rayft.graph.cypher.operators.writes.subquery import WritingApplyOperator
from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.syntax import Variable
from rayft.graph.values.vector import Kind

# The procedures that merge nodes, and yield the one that remains.
_NODE_MERGES = ("apoc.refactor.mergenodes", "rayft.refactor.mergenodes")


def _apply(compiler: Compiler, plan: p.Apply, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    row_numbers = {n: k for n, k in columns.items() if n.startswith("@row")}
    imported = {name: columns[name] for name in plan.imports}
    enclosing = compiler.in_write
    compiler.in_write = _with_kept_results if plan.writes else enclosing
    inner, inner_columns = compiler.inner(plan.inner, {**row_numbers, **imported}, plan.row)
    compiler.in_write = enclosing
    shape = subquery.ApplyShape(
        plan.row,
        plan.imports,
        tuple((name, Kind(kind)) for name, kind in plan.names),
        plan.unit,
        plan.optional,
        not plan.imports and not plan.writes and not is_random(plan.inner),
    )
    kinds: Columns = {
        name: None if plan.optional else inner_columns.get(name) for name, _ in plan.names
    }
    operator: Operator = subquery.ApplyOperator(source, inner, shape)
    if plan.writes:
        generated = compiler.generated(plan)
        operator = WritingApplyOperator(
            source,
            generated,
            inner=inner,
            shape=shape,
            is_clause=plan.is_clause,
            survivors=tuple(sorted(_survivors(plan))),
        )
    return operator, {**columns, **kinds}


def _survivors(plan: p.Apply) -> set[str]:
    """The columns of a subquery's result that hold what a merge of nodes has yielded."""
    survivors: set[str] = set()
    for step in chain_of(plan.inner):
        new: set[str] = set()
        if isinstance(step, p.WritingCall) and step.name.lower() in _NODE_MERGES:
            new = {variable for _, variable in step.yields}
        elif isinstance(step, p.Apply) and step.writes:
            new = _survivors(step)
        elif isinstance(step, p.Project | p.Extend):
            new = {
                name for name, v in step.items if isinstance(v, Variable) and v.name in survivors
            }
        survivors = (survivors - assigned_by(step)) | new
    return survivors & {name for name, _ in plan.names}


def _with_kept_results(plan: p.Plan, operator: Operator) -> Operator:
    """Wrap the operator of a subquery inside a write, so that rows can reuse its results."""
    if not is_repeatable_subquery(plan):
        return operator
    names = tuple(sorted(bound_by(plan)))
    return KeptSubqueryOperator(operator, tuple(sorted(read_for(plan, names))), names)


def _row_order(compiler: Compiler, plan: p.RowOrder, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return subquery.RowOrderOperator(source), columns


def _keep_order(compiler: Compiler, plan: p.KeepOrder, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, inner_columns = compiler.inner(plan.inner, columns, plan.row)
    kept = dict(inner_columns)
    kept.pop(plan.row, None)
    return apply.KeepOrderOperator(source, inner, plan.row), kept


METHODS: Methods = {
    p.KeepOrder: _keep_order,
    p.Apply: _apply,
    p.RowOrder: _row_order,
}
