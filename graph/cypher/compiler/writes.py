"""Compiles the plan nodes that change the graph."""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import reach_of, read_by, sees_own_writes
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.writes import create, merge, update
from rayft.graph.cypher.operators.writes.delete import DeleteOperator
from rayft.graph.cypher.operators.writes.merge_named import MergeNamedOperator
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.cypher.operators.writes.statement_writer import PropertySource
from rayft.graph.cypher.syntax import Expression, Literal, MapLiteral, Parameter, Property, Variable
from rayft.graph.cypher.syntax.variables import descendants, free_variables, rewrite
from rayft.graph.values.vector import Kind

__all__ = ["METHODS"]


def _properties(
    compiler: Compiler, properties: Expression | None, columns: Columns
) -> PropertySource:
    if properties is None:
        return PropertySource()
    if isinstance(properties, MapLiteral):
        # If a key is repeated, its last value wins.
        items = dict(properties.items)
        return PropertySource(compiler.items(tuple(items.items()), columns))
    return PropertySource(whole=compiler.expression(properties, columns))


def _blueprint(compiler: Compiler, plan: p.Create | p.Merge, columns: Columns) -> create.Blueprint:
    nodes = tuple(
        create.NodeTemplate(
            n.variable,
            n.labels,
            _properties(compiler, n.properties, columns),
            tuple(compiler.expression(name, columns) for name in n.names),
        )
        for n in plan.nodes
    )
    relationships = tuple(
        create.RelationshipTemplate(
            r.variable,
            r.type,
            r.source,
            r.target,
            _properties(compiler, r.properties, columns),
            compiler.optional(r.name, columns),
        )
        for r in plan.relationships
    )
    return create.Blueprint(nodes, relationships)


def _create(compiler: Compiler, plan: p.Create, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    each_row = sees_own_writes(plan, compiler.functions)
    operator = create.CreateOperator(source, _blueprint(compiler, plan, columns), each_row)
    return operator, {**columns, **_created(plan)}


def _update_items(
    compiler: Compiler, items: tuple[p.UpdateItem, ...], columns: Columns
) -> update.UpdateItems:
    reads = [free_variables((item.value, item.names)) & set(columns) for item in items]
    each_row = _sees_own_writes(compiler, p.Update(p.Argument(), items), columns)
    looks = _looks(items, reads, each_row)
    steps = tuple(
        update.UpdateStep(
            item.action,
            compiler.expression(item.subject, columns),
            item.subject.name if isinstance(item.subject, Variable) else None,
            item.key,
            compiler.optional(item.value, columns),
            item.labels,
            reads[number],
            tuple(compiler.expression(name, columns) for name in item.names),
            looks[number],
            number > 0 and _are_joined(items[number - 1], item),
        )
        for number, item in enumerate(items)
    )
    plan = p.Update(p.Argument(), items)
    values = tuple((item.value, item.names) for item in items)
    compiled = update.UpdateItems(
        steps,
        each_row=each_row,
        each=RowByRow(plan, compiler.procedures, compiler.functions),
        variables=free_variables(items) & set(columns),
        fields=_fields_read(values),
    )
    copies = any(item.action in ("merge", "replace") for item in items)
    if not copies and not read_by(plan, frozenset()):
        return compiled
    parameters = frozenset(x.name for x in descendants(values) if isinstance(x, Parameter))
    reads_ends = "ends" in reach_of(items, compiler.functions)
    return replace(compiled, parameters=parameters, reads_ends=reads_ends)


def _fields_read(values: object) -> dict[str, frozenset[str]]:
    """Return the variables that expressions read only as in ``row.key``, with those keys."""
    keys: dict[str, set[str]] = {}

    def without_lookup(part: object) -> Literal | None:
        if isinstance(part, Property) and isinstance(part.subject, Variable):
            keys.setdefault(part.subject.name, set()).add(part.key)
            return Literal(None)
        return None

    whole = free_variables(rewrite(values, without_lookup))
    return {name: frozenset(some) for name, some in keys.items() if name not in whole}


def _sees_own_writes(compiler: Compiler, plan: p.Plan, columns: Columns) -> bool:
    relationships = {name for name, kind in columns.items() if kind is Kind.RELATIONSHIP}
    return sees_own_writes(plan, compiler.functions, relationships)


def _are_joined(one: p.UpdateItem, other: p.UpdateItem) -> bool:
    return one.action in _SINGLE and other.action in _SINGLE and one.subject == other.subject


def _looks(
    items: tuple[p.UpdateItem, ...], reads: list[frozenset[str]], always: bool
) -> list[bool]:
    """Return for each SET or REMOVE item whether it must see the writes of the earlier items.

    Consecutive assignments to one entity's properties happen at once, as in Neo4j: ``SET p.a = p.b,
    p.b = p.a`` swaps the two. So only the first of them needs the earlier writes.
    """
    looks = [
        always or bool(read) or item.action == "replace"
        for item, read in zip(items, reads, strict=True)
    ]
    first = 0
    for number in range(1, len(items)):
        if _are_joined(items[number - 1], items[number]):
            looks[first], looks[number] = looks[first] or looks[number], False
        else:
            first = number
    return looks


def _update(compiler: Compiler, plan: p.Update, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return update.UpdateOperator(source, _update_items(compiler, plan.items, columns)), columns


def _delete(compiler: Compiler, plan: p.Delete, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    expressions = tuple(compiler.expression(e, columns) for e in plan.expressions)
    return DeleteOperator(source, expressions, plan.detach), columns


def _merge(compiler: Compiler, plan: p.Merge, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    blueprint = _blueprint(compiler, plan, columns)
    given: Columns = {**columns, **_created(plan)}
    if plan.path is not None:
        given[plan.path[0]] = Kind.OBJECT
    actions = merge.MergeActions(
        _update_items(compiler, plan.on_create, given),
        _update_items(compiler, plan.on_match, given),
    )
    match, _ = compiler.inner(plan.match, columns, plan.row)
    each = RowByRow(plan, compiler.procedures, compiler.functions)
    general = merge.MergeOperator(
        source, match, blueprint, plan.path, actions, plan.bound, plan.row, each
    )
    if _sees_own_writes(compiler, plan, given):
        return general, given
    return _merge_operator(plan, general), given


def _merge_operator(plan: p.Merge, general: merge.MergeOperator) -> Operator:
    if plan.fast == "node":
        return MergeNamedOperator(general) if plan.named else merge.MergeNodeOperator(general)
    if plan.fast == "relationship":
        return merge.MergeRelationshipOperator(general, plan.undirected)
    return merge.MergeNeighbourOperator(general) if plan.fast else general


def _created(plan: p.Create | p.Merge) -> Columns:
    nodes: Columns = {n.variable: Kind.NODE for n in plan.nodes}
    return {**nodes, **{r.variable: Kind.RELATIONSHIP for r in plan.relationships}}


_SINGLE = ("property", "dynamic_property")

METHODS: Methods = {
    p.Create: _create,
    p.Update: _update,
    p.Delete: _delete,
    p.Merge: _merge,
}
