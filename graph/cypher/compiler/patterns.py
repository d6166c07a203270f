"""Compiles the plan nodes that follow single relationships, and build paths of them."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import guarded_input
from rayft.graph.cypher.operators import expand, rows
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.values.vector import Kind


def _expand(compiler: Compiler, plan: p.Expand, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    columns = dict(columns)
    operator: Operator
    if plan.into:
        assert plan.target is not None
        operator = expand.ExpandIntoOperator(
            source,
            plan.source,
            plan.relationship,
            plan.target,
            plan.types or None,
            expand.DIRECTIONS[plan.direction],
            plan.distinct_from,
        )
    else:
        operator = expand.ExpandOperator(
            source,
            plan.source,
            plan.relationship,
            plan.target,
            plan.types or None,
            expand.DIRECTIONS[plan.direction],
            plan.distinct_from,
            None if plan.names is None else compiler.expression(plan.names.names, columns),
        )
        if plan.target is not None:
            columns[plan.target] = Kind.NODE
    if plan.relationship is not None:
        columns[plan.relationship] = Kind.RELATIONSHIP
    return operator, columns


def _degree(compiler: Compiler, plan: p.Degree, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = expand.DegreeOperator(
        source,
        plan.source,
        plan.name,
        plan.types or None,
        expand.DIRECTIONS[plan.direction],
        plan.every,
    )
    return operator, {**columns, plan.name: Kind.INT}


def _bound_relationship(
    compiler: Compiler, plan: p.BoundRelationship, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    ends = (plan.source, plan.target)
    bound = (plan.source_bound, plan.target_bound)
    operator: Operator
    if plan.many:
        operator = expand.BoundRelationshipsOperator(
            source,
            plan.variable,
            ends,
            bound,
            plan.types,
            plan.direction,
            plan.minimum,
            plan.maximum,
        )
    else:
        operator = expand.BoundRelationshipOperator(
            source, plan.variable, *ends, *bound, plan.types, plan.direction
        )
    return operator, {**columns, plan.source: Kind.NODE, plan.target: Kind.NODE}


def _build_path(compiler: Compiler, plan: p.BuildPath, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = rows.BuildPathOperator(
        source, plan.variable, plan.nodes, plan.relationships, plan.acyclic
    )
    return operator, {**columns, plan.variable: Kind.OBJECT}


def _as_entity(compiler: Compiler, plan: p.AsEntity, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    kind = Kind.NODE if plan.node else Kind.RELATIONSHIP
    operator = rows.AsEntityOperator(source, plan.variable, kind)
    return operator, {**columns, plan.variable: kind}


METHODS: Methods = {
    p.Expand: _expand,
    p.Degree: _degree,
    p.BoundRelationship: _bound_relationship,
    p.BuildPath: _build_path,
    p.AsEntity: _as_entity,
}
