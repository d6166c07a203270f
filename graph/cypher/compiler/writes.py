"""Compiles the plan nodes that change the graph."""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.binder.substitution import replaced
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.operators.base import ArgumentOperator, Operator
from rayft.graph.cypher.operators.writes import create
from rayft.graph.cypher.operators.writes.statement_writer import PropertySource
from rayft.graph.cypher.operators.writes.waves import OLD_VALUE
from rayft.graph.cypher.runtime.evaluation import Compiled, Scope
from rayft.graph.cypher.syntax.variables import descendants
from rayft.graph.values.vector import Kind

if TYPE_CHECKING:
    from rayft.graph.cypher.operators.writes import delete, merge, update
else:
    delete = LazyModule("rayft.graph.cypher.operators.writes.delete")
    merge = LazyModule("rayft.graph.cypher.operators.writes.merge")
    update = LazyModule("rayft.graph.cypher.operators.writes.update")


def _properties(
    compiler: Compiler, properties: s.Expression | None, columns: Columns
) -> PropertySource:
    if properties is None:
        return PropertySource()
    if isinstance(properties, s.MapLiteral):
        # If a key is repeated, its last value wins.
        items = dict(properties.items).items()
        return PropertySource(tuple((k, compiler.own_expression(v, columns)) for k, v in items))
    return PropertySource(whole=compiler.own_expression(properties, columns))


def _blueprint(
    compiler: Compiler, plan: p.Create | p.Merge, columns: Columns
) -> create.CreationTemplate:
    """Compile the nodes and relationships that a CREATE or MERGE makes for each row."""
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
    return create.CreationTemplate(nodes, relationships)


def _create(compiler: Compiler, plan: p.Create, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    blueprint = _blueprint(compiler, plan, columns)
    operator = create.CreateOperator(source, compiler.generated(plan), blueprint=blueprint)
    return operator, {**columns, **blueprint.kinds}


def _update_operator(
    compiler: Compiler, source: Operator, plan: p.Update, columns: Columns
) -> update.UpdateOperator:
    """Compile SET or REMOVE items as groups, each of which computes all values before it writes."""
    runs = plan.simultaneous()
    # An item that reads nothing need not wait for those before it, which saves a step.
    for place in reversed(range(1, len(runs))):
        if runs[place][0].subject == runs[place - 1][0].subject and all(
            map(_is_fixed, runs[place])
        ):
            runs[place - 1 : place + 1] = [runs[place - 1] + runs[place]]
    subjects = {run[0].subject: compiler.own_expression(run[0].subject, columns) for run in runs}
    groups = tuple(
        update.UpdateGroup(
            subjects[run[0].subject],
            tuple(_step(compiler, item, columns) for item in run),
            _accumulated(run),
            _from_old_value(compiler, run, columns),
        )
        for run in runs
    )
    return update.UpdateOperator(
        source, compiler.generated(plan), groups=groups, ends_clause=plan.ends_clause
    )


def _accumulated(items: tuple[p.UpdateItem, ...]) -> str | None:
    """Return ``n`` for items such as ``n.a = n.a + 1, n.b = 2``, or else None.

    The items must assign different properties of one variable, and read one of those properties.
    """
    subject = items[0].subject
    assignments = [item for item in items if item.value is not None]
    assigned = {s.Property(subject, item.key) for item in assignments if item.action == "property"}
    if not isinstance(subject, s.Variable) or len(assigned) < len(assignments):
        return None
    parts = descendants(tuple(item.value for item in assignments))
    return (
        subject.name
        if any(type(part) is s.Property and part in assigned for part in parts)
        else None
    )


def _from_old_value(
    compiler: Compiler, items: tuple[p.UpdateItem, ...], columns: Columns
) -> Compiled | None:
    """For ``SET n[key] = n[key] + 1``, compile the value with ``OLD_VALUE`` for ``n[key]``.

    Returns None unless the only assignment has a computed key, and reads its own old value.
    """
    first, *others = items
    is_lone = first.action == "dynamic_property" and all(item.value is None for item in others)
    if not is_lone or not isinstance(first.subject, s.Variable) or is_random(first.names):
        return None
    value = replaced(first.value, {s.Index(first.subject, first.names[0]): s.Variable(OLD_VALUE)})
    if value is None or value == first.value:
        return None
    scope = Scope({**columns, OLD_VALUE: None}, compiler.functions, "", frozenset(columns))
    return compile_expression(value, scope)


def _is_fixed(item: p.UpdateItem) -> bool:
    """Whether an item sets labels, or one property to a constant, of a variable."""
    is_constant = item.action == "property" and isinstance(item.value, (s.Literal, s.Parameter))
    is_label = item.value is None and not item.names
    return isinstance(item.subject, s.Variable) and (is_constant or is_label)


def _step(compiler: Compiler, item: p.UpdateItem, columns: Columns) -> update.UpdateStep:
    value = None if item.value is None else compiler.own_expression(item.value, columns)
    names = tuple(compiler.own_expression(name, columns) for name in item.names)
    return update.UpdateStep(item.action, item.key, value, item.labels, names)


def _update(compiler: Compiler, plan: p.Update, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return _update_operator(compiler, source, plan, columns), columns


def _delete(compiler: Compiler, plan: p.Delete, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    expressions = tuple(compiler.own_expression(e, columns) for e in plan.expressions)
    return delete.DeleteOperator(
        source, compiler.generated(plan), expressions=expressions, detach=plan.detach
    ), columns


def _merge(compiler: Compiler, plan: p.Merge, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    blueprint = _blueprint(compiler, plan, columns)
    output_columns: Columns = {**columns, **blueprint.kinds}
    if plan.path is not None:
        # The first item of ``path`` is its variable.
        output_columns[plan.path[0]] = Kind.OBJECT
    on_create, on_match = (
        _update_operator(
            compiler, ArgumentOperator(), p.Update(p.Argument(), items), output_columns
        )
        if items
        else None
        for items in (plan.on_create, plan.on_match)
    )
    match, _ = compiler.inner(plan.match, columns, plan.row)
    generated = compiler.generated(plan)
    operator = merge.MergeOperator(
        source,
        generated,
        plan=plan,
        match=match,
        blueprint=blueprint,
        actions=(on_create, on_match),
    )
    return operator, output_columns


METHODS: Methods = {
    p.Create: _create,
    p.Update: _update,
    p.Delete: _delete,
    p.Merge: _merge,
}
