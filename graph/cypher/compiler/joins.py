"""Compiles the plan nodes that have more than one input.

Each function takes the compiler, the node, and the columns ``outer`` of the plan's argument. It
returns the operator and its output columns (``base.py``).
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.properties import is_single, keeps_order, streams_in_order
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import guarded_input, remainder_check
from rayft.graph.cypher.operators import (
    apply,
    joins,
    stages,
)
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.memoize import MemoizeOperator, MemoShape
from rayft.graph.cypher.plan.walk import steps_of
from rayft.graph.values.vector import Kind


def _optional_match(
    compiler: Compiler, plan: p.Optional, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, _ = compiler.inner(plan.inner, columns, plan.row)
    nulls = tuple((name, Kind(kind)) for name, kind in plan.nulls)
    operator = apply.OptionalOperator(source, inner, plan.row, nulls)
    return operator, {**columns, **dict(nulls)}


def _semi_apply(compiler: Compiler, plan: p.SemiApply, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, _ = compiler.inner(plan.inner, columns, plan.row)
    ordered = streams_in_order(plan.inner, renumbered=True)
    operator = apply.SemiApplyOperator(source, inner, plan.row, plan.negated, ordered, plan.timing)
    return operator, columns


def _roll_up(compiler: Compiler, plan: p.RollUp, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, _ = compiler.inner(plan.inner, columns, plan.row)
    ordered = streams_in_order(plan.inner, renumbered=True)
    operator = apply.RollUpOperator(
        source, inner, plan.row, plan.name, plan.mode, plan.value, ordered
    )
    kind = {"exists": Kind.BOOL, "count": Kind.INT}.get(plan.mode, Kind.OBJECT)
    return operator, {**columns, plan.name: kind}


def _memoize(compiler: Compiler, plan: p.Memoize, outer: Columns) -> tuple[Operator, Columns]:
    first = steps_of(plan.inner)[0]
    if isinstance(first, p.FallibleStep):
        # Whether a failed lookup key matters may depend on columns that the inner plan lacks.
        source, columns = guarded_input(compiler, replace(first, input=plan.input), outer)
    else:
        source, columns = compiler.compile(plan.input, outer)
    # Undefined keys are left out here. Compiling the inner plan raises the error for them.
    keys = {key: columns[key] for key in plan.keys if key in columns}
    inner, inner_columns = compiler.inner(plan.inner, keys, plan.row)
    added = {name: inner_columns[name] for name in plan.names}
    equal = None if plan.equal is None else compiler.equated(*plan.equal, columns, added)
    shape = MemoShape(
        plan.row, plan.keys, plan.names, equal, is_single(plan.inner), keeps_order(plan)
    )
    return MemoizeOperator(source, inner, shape), {**columns, **added}


def _cartesian(compiler: Compiler, plan: p.Cartesian, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    right, added = compiler.compile(plan.right, {})
    return joins.CartesianOperator(source, right), {**columns, **added}


def _hash_join(compiler: Compiler, plan: p.HashJoin, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    right, added = compiler.compile(plan.right, {})
    pairs = zip(plan.left_keys, plan.right_keys, strict=True)
    keys = [compiler.equated(left, right, columns, added) for left, right in pairs]
    left_keys, right_keys = zip(*keys, strict=True)
    operator = joins.HashJoinOperator(
        source, right, left_keys, right_keys, plan.timing, remainder_check(compiler, plan)
    )
    return operator, {**columns, **added}


def _union(compiler: Compiler, plan: p.Union, outer: Columns) -> tuple[Operator, Columns]:
    parts = tuple(compiler.compile(part, outer)[0] for part in plan.parts)
    return joins.UnionOperator(parts, plan.names), dict.fromkeys(plan.names)


def _stages(compiler: Compiler, plan: p.Stages, outer: Columns) -> tuple[Operator, Columns]:
    parts: list[Operator] = []
    for part in plan.parts:
        operator, compiler.previous = compiler.compile(part, outer)
        parts.append(operator)
    return stages.StagesOperator(tuple(parts)), compiler.previous


def _previous_stage(
    compiler: Compiler, plan: p.PreviousStage, outer: Columns
) -> tuple[Operator, Columns]:
    return stages.PreviousStageOperator(), compiler.previous


METHODS: Methods = {
    p.Optional: _optional_match,
    p.SemiApply: _semi_apply,
    p.RollUp: _roll_up,
    p.Memoize: _memoize,
    p.Cartesian: _cartesian,
    p.HashJoin: _hash_join,
    p.Union: _union,
    p.Stages: _stages,
    p.PreviousStage: _previous_stage,
}
