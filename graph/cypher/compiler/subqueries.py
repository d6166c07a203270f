"""Compiles the plan nodes of CALL { } and FOREACH."""

from __future__ import annotations

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.keyed_rows import keyed_rows
from rayft.graph.cypher.operators import apply, subquery
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.values.vector import Kind

__all__ = ["METHODS"]


def _apply(compiler: Compiler, plan: p.Apply, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    hidden = {n: k for n, k in columns.items() if n.startswith("@row")}
    imported = {name: columns[name] for name in plan.imports}
    inner, given = compiler.inner(plan.inner, {**hidden, **imported}, plan.row)
    shape = subquery.ApplyShape(
        plan.row,
        plan.imports,
        tuple((name, Kind(kind)) for name, kind in plan.names),
        plan.unit,
        plan.optional,
        plan.writes,
        plan.each_row,
        not plan.imports and not plan.writes and not is_random(plan.inner),
        tuple(
            subquery.GuardShape(
                compiler.expression(guard.value, imported),
                {key: compiler.optional(same, imported) for key, same in guard.keys},
            )
            for guard in plan.guards
        ),
        frozenset(plan.plain).intersection(plan.imports),
        _key_shape(compiler, plan, imported),
    )
    kinds: Columns = {name: None if plan.optional else given.get(name) for name, _ in plan.names}
    each = RowByRow(plan, compiler.procedures, compiler.functions)
    return subquery.ApplyOperator(source, inner, shape, each), {**columns, **kinds}


def _key_shape(compiler: Compiler, plan: p.Apply, imported: Columns) -> subquery.KeyShape | None:
    if (keyed := keyed_rows(plan)) is None:
        return None
    key = {name: compiler.expression(value, imported) for name, value in keyed.key.items()}
    maps = tuple(compiler.expression(value, imported) for value in keyed.maps)
    return subquery.KeyShape(key, keyed.written, maps, keyed.parameters)


def _row_order(compiler: Compiler, plan: p.RowOrder, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return subquery.RowOrderOperator(source), columns


def _keep_order(compiler: Compiler, plan: p.KeepOrder, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, given = compiler.inner(plan.inner, columns, plan.row)
    kept = {name: kind for name, kind in given.items() if name != plan.row}
    return apply.KeepOrderOperator(source, inner, plan.row), kept


METHODS: Methods = {
    p.KeepOrder: _keep_order,
    p.Apply: _apply,
    p.RowOrder: _row_order,
}
