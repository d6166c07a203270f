"""Planning of CREATE, MERGE, SET, REMOVE and DELETE."""

from __future__ import annotations

from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import reads_structure
from rayft.graph.cypher.planner.context import PLAIN, PlannerContext, Scope
from rayft.graph.cypher.planner.nested_updates import with_nested_updates
from rayft.graph.cypher.syntax import (
    AddToMap,
    Create,
    Delete,
    Direction,
    DynamicLabels,
    Expression,
    Literal,
    MapLiteral,
    Merge,
    NodePattern,
    PathPattern,
    Property,
    Remove,
    RemoveDynamicProperty,
    RemoveProperty,
    Set,
    SetDynamicProperty,
    SetLabels,
    SetProperties,
    SetProperty,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import assigned
from rayft.graph.cypher.syntax.variables import free_variables, rewrite
from rayft.graph.values.vector import Kind

__all__ = ["plan_create", "plan_delete", "plan_merge", "plan_update"]

# By the numbers of nodes and relationships that a MERGE would create.
_FAST_WAYS = {(1, 0): "node", (0, 1): "relationship", (1, 1): "neighbour"}

PathParts = tuple[str, tuple[str, ...], tuple[str, ...]]


class _Created:
    """What a pattern creates, collected path by path."""

    def __init__(self, context: PlannerContext, scope: Scope) -> None:
        self.context = context
        self.scope: Scope = dict(scope)
        self.nodes: list[p.CreateNode] = []
        self.relationships: list[p.CreateRelationship] = []
        self.paths: list[PathParts] = []

    def add(self, pattern: PathPattern) -> None:
        names: list[str] = []
        for node in pattern.nodes:
            name = node.variable or self.context.fresh("n")
            if name not in self.scope:
                self.nodes.append(_new_node(name, node))
                self.scope[name] = Kind.NODE
            names.append(name)
        edges: list[str] = []
        for position, relationship in enumerate(pattern.singles):
            source, target = names[position], names[position + 1]
            if relationship.direction is Direction.IN:
                source, target = target, source
            name = relationship.variable or self.context.fresh("r")
            test, kind = relationship.test, "".join(relationship.types)
            given = test.names if isinstance(test, DynamicLabels) else None
            self.relationships.append(
                p.CreateRelationship(name, kind, source, target, relationship.properties, given)
            )
            self.scope[name] = Kind.RELATIONSHIP
            edges.append(name)
        if pattern.variable is not None:
            self.paths.append((pattern.variable, tuple(names), tuple(edges)))
            self.scope[pattern.variable] = Kind.OBJECT

    def reads(self) -> frozenset[str]:
        return free_variables((*self.nodes, *self.relationships))


def _new_node(name: str, node: NodePattern) -> p.CreateNode:
    if node.test is None:
        return p.CreateNode(name, node.labels, node.properties)
    given = assigned(node.test)
    assert given is not None, "analysis refuses what does not say which labels a node gets"
    return p.CreateNode(name, given[0], node.properties, given[1])


def _as_nodes(plan: p.Plan, scope: Scope, names: list[str]) -> p.Plan:
    """Make columns of ids of the bound nodes among ``names``."""
    for name in dict.fromkeys(names):
        if name in scope and scope[name] is not Kind.NODE:
            plan = p.AsEntity(plan, name, True, rows=plan.rows)
            scope[name] = Kind.NODE
    return plan


def plan_create(
    context: PlannerContext, plan: p.Plan, clause: Create, scope: Scope
) -> tuple[p.Plan, Scope]:
    """CREATE. Paths that read what an earlier path of the clause creates run after it."""
    created = _Created(context, scope)
    for pattern in clause.patterns:
        attempt = _Created(context, created.scope)
        attempt.add(pattern)
        if attempt.reads() & (set(created.scope) - set(scope)):
            plan = _create(context, plan, created, scope)
            scope = dict(created.scope)
            created = _Created(context, scope)
        created.add(pattern)
    return _create(context, plan, created, scope), created.scope


def _create(context: PlannerContext, plan: p.Plan, created: _Created, scope: Scope) -> p.Plan:
    ends = [name for r in created.relationships for name in (r.source, r.target)]
    scope = dict(scope)
    plan = _as_nodes(plan, scope, ends)
    plan, nodes = context.lift(plan, tuple(created.nodes), scope)
    plan, relationships = context.lift(plan, tuple(created.relationships), scope)
    if nodes or relationships:
        plan = p.Create(plan, nodes, relationships, rows=plan.rows)
    for variable, path_nodes, path_edges in created.paths:
        plan = p.BuildPath(plan, variable, path_nodes, path_edges, rows=plan.rows)
    return plan


# --------------------------------------------------------------------------- SET and REMOVE


def _update_item(item: Any) -> p.UpdateItem:
    value = getattr(item, "value", Literal(None))  # to remove a property is to set it to null
    if isinstance(item, SetProperty | RemoveProperty):
        return p.UpdateItem("property", item.subject, item.key, value)
    if isinstance(item, SetDynamicProperty | RemoveDynamicProperty):
        return p.UpdateItem("dynamic_property", item.subject, value=value, names=(item.key,))
    if isinstance(item, SetProperties):
        action = "merge" if item.merge else "replace"
        return p.UpdateItem(action, Variable(item.variable), value=value)
    if isinstance(item, AddToMap):
        return p.UpdateItem("merge", item.subject, value=value)
    action = "add_labels" if isinstance(item, SetLabels) else "remove_labels"
    return p.UpdateItem(action, Variable(item.variable), labels=item.labels, names=item.dynamic)


def plan_update(
    context: PlannerContext, plan: p.Plan, clause: Set | Remove, scope: Scope
) -> p.Plan:
    items = with_nested_updates(map(_update_item, clause.items), scope)
    plan, items = context.lift(plan, items, scope)
    return p.Update(plan, items, rows=plan.rows)


def plan_delete(context: PlannerContext, plan: p.Plan, clause: Delete, scope: Scope) -> p.Plan:
    context.has_deleted = True
    plan, expressions = context.lift(plan, clause.expressions, scope)
    return p.Delete(plan, expressions, clause.detach, rows=plan.rows)


# --------------------------------------------------------------------------- MERGE


def plan_merge(
    context: PlannerContext, plan: p.Plan, clause: Merge, scope: Scope
) -> tuple[p.Plan, Scope]:
    """MERGE, by one of the fast ways where row order cannot show, else row by row."""
    # With a name for everything, the search and the creation bind the same columns.
    plan, pattern = context.lift(plan, context.named(clause.pattern), scope)
    parts: tuple[Any, ...] = (*pattern.nodes, *pattern.singles)
    read = free_variables(tuple((part.properties, part.test) for part in parts))
    scope_in = scope | dict.fromkeys(read - scope.keys())
    created = _Created(context, scope)
    created.add(pattern)
    ends = [name for r in created.relationships for name in (r.source, r.target)]
    plan = _as_nodes(plan, scope_in, ends)
    match, _ = context.plan_pattern(context, p.Argument(), (pattern,), None, scope_in)
    on_create = with_nested_updates(map(_update_item, clause.on_create), created.scope)
    on_match = with_nested_updates(map(_update_item, clause.on_match), created.scope)
    names = {node.variable for node in pattern.nodes}
    fast = _fast_way(created, scope_in, on_create, on_match)
    if fast and not _named_apart(created, on_create + on_match, scope_in):
        fast = ""
    paths = list(created.paths)
    merged: p.Plan = p.Merge(
        plan,
        match,
        context.fresh("row"),
        tuple(created.nodes),
        tuple(created.relationships),
        paths[0] if paths and not fast else None,
        on_create,
        on_match,
        tuple(sorted(name for name in names if name is not None and name in scope)),
        fast=fast,
        undirected=any(r.direction is Direction.BOTH for r in pattern.singles),
        rows=plan.rows,
    )
    if fast:
        for variable, path_nodes, path_edges in paths:
            merged = p.BuildPath(merged, variable, path_nodes, path_edges, rows=plan.rows)
    return merged, created.scope


def _fast_way(
    created: _Created,
    scope: Scope,
    on_create: tuple[p.UpdateItem, ...],
    on_match: tuple[p.UpdateItem, ...],
) -> str:
    """Which vectorized form a MERGE can use: see ``plan.Merge``.

    The fast ways look up all rows at once and then create what is missing. That is the same as
    row after row if what ON CREATE and ON MATCH write cannot change what a later row finds, and
    if the values that the pattern compares with do not depend on the graph's state.
    """
    way = _FAST_WAYS.get((len(created.nodes), len(created.relationships)), "")
    made: list[p.CreateNode | p.CreateRelationship] = [*created.nodes, *created.relationships]
    properties = tuple(new.properties for new in made if new.properties is not None)
    maps = [each for each in properties if isinstance(each, MapLiteral)]
    if not way or len(maps) < len(properties):
        return ""
    if created.relationships and reads_structure(properties):  # such as the degree of an end
        return ""
    if way == "neighbour":
        is_named = created.nodes[0].names or created.relationships[0].name is not None
        # The operator compares what ``+=`` writes with the node's keys only.
        has_maps = any(item.action == "merge" for item in on_create + on_match)
        if is_named or (has_maps and created.relationships[0].properties is not None):
            return ""
    keys = {key for each in maps for key, _ in each.items}
    labels = {label for node in created.nodes for label in node.labels}
    entities = {name for name, kind in scope.items() if kind is not PLAIN}
    items = on_create + on_match
    if all(item.action not in ("merge", "replace") for item in on_match):
        # Of what the rows hold, only the properties that ON MATCH names can change.
        entities &= _may_change((properties, items), {item.key for item in on_match})
    entities |= {new.variable for new in made}
    for item in items:
        if not any(_harmless(item, new.variable, keys, labels, entities) for new in made):
            return ""
    if items and free_variables(properties) & entities:
        return ""
    return way


def _named_apart(created: _Created, items: tuple[p.UpdateItem, ...], scope: Scope) -> bool:
    """Whether rows may go by the labels or types that they name, in place of one after the other.

    Not if ON CREATE or ON MATCH change labels, by which rows with other names would find the node.
    """
    names = [name for node in created.nodes for name in node.names]
    names += [r.name for r in created.relationships if r.name is not None]
    if not names or not items:
        return True
    if any(item.action in ("add_labels", "remove_labels") for item in items):
        return False
    return all(scope.get(name) is PLAIN for name in free_variables(tuple(names)))


def _may_change(tree: object, keys: set[str]) -> frozenset[str]:
    """The variables of which a tree reads one of ``keys``, or more than single properties."""

    def visit(node: object) -> Literal | None:
        if isinstance(node, Property) and isinstance(node.subject, Variable):
            return None if node.key in keys else Literal(None)
        return None

    return free_variables(rewrite(tree, visit))


def _harmless(
    item: p.UpdateItem, variable: str, keys: set[str], labels: set[str], entities: set[str]
) -> bool:
    if item.subject != Variable(variable) or item.names:
        return False
    if item.action == "property":
        if item.key in keys:
            return False
    elif item.action == "add_labels":
        return True
    elif item.action == "remove_labels":
        return not set(item.labels) & labels
    elif item.action != "merge" or variable in free_variables(item.value):
        # What ``+=`` writes is only known at run time; the operator looks before it begins.
        return False
    return item.value is None or not _touches(item.value, variable, entities)


def _touches(value: Expression, variable: str, entities: set[str]) -> bool:
    """Whether a value reads an entity of the row other than the merged one."""
    return bool(free_variables(value) & entities - {variable})
