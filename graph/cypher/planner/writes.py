"""Planning of CREATE, MERGE, SET, REMOVE and DELETE."""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import reads_structure
from rayft.graph.cypher.plan.walk import stacked
from rayft.graph.cypher.planner.context import PLAIN, Planned, PlannerContext, Scope
from rayft.graph.cypher.planner.nested_updates import with_nested_updates
from rayft.graph.cypher.syntax.label_logic import assigned
from rayft.graph.cypher.syntax.variables import Names, free_variables, rewrite
from rayft.graph.values.vector import Kind

__all__ = ["plan_create", "plan_delete", "plan_merge", "plan_update"]

# The vectorized forms of MERGE, keyed by the numbers of (nodes, relationships) that it may create.
_FAST_WAYS = {(1, 0): "node", (0, 1): "relationship", (1, 1): "neighbour"}


class _Created:
    """Collects the nodes, relationships and paths that a pattern creates."""

    def __init__(self, context: PlannerContext, scope: Scope) -> None:
        self.context = context
        self.scope: Scope = dict(scope)
        self.nodes: list[p.CreateNode] = []
        self.relationships: list[p.CreateRelationship] = []
        self.paths: list[tuple[str, tuple[str, ...], tuple[str, ...]]] = []

    def add(self, pattern: s.PathPattern) -> None:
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
            if relationship.direction is s.Direction.IN:
                source, target = target, source
            name = relationship.variable or self.context.fresh("r")
            test, kind = relationship.test, "".join(relationship.types)
            given = test.names if isinstance(test, s.DynamicLabels) else None
            self.relationships.append(
                p.CreateRelationship(name, kind, source, target, relationship.properties, given)
            )
            self.scope[name] = Kind.RELATIONSHIP
            edges.append(name)
        if pattern.variable is not None:
            self.paths.append((pattern.variable, tuple(names), tuple(edges)))
            self.scope[pattern.variable] = Kind.OBJECT

    def with_ends(self, plan: p.Plan, scope: Scope) -> p.Plan:
        """Convert the already bound end nodes into id columns, and update ``scope``."""
        for name in (end for new in self.relationships for end in (new.source, new.target)):
            if scope.get(name, Kind.NODE) is not Kind.NODE:
                plan, scope[name] = p.AsEntity(plan, name, True, rows=plan.rows), Kind.NODE
        return plan

    def with_paths(self, plan: p.Plan) -> p.Plan:
        return stacked([p.BuildPath(plan, *path, rows=plan.rows) for path in self.paths], plan)


def _new_node(name: str, node: s.NodePattern) -> p.CreateNode:
    if node.test is None:
        return p.CreateNode(name, node.labels, node.properties)
    given = assigned(node.test)
    assert given is not None, "analysis refuses what does not say which labels a node gets"
    return p.CreateNode(name, given[0], node.properties, given[1])


def _read_by(pattern: s.PathPattern) -> Names:
    """The variables in the properties, labels and types of a pattern."""
    parts: tuple[s.NodePattern | s.RelationshipPattern, ...] = (*pattern.nodes, *pattern.singles)
    return free_variables(tuple((part.properties, part.test) for part in parts))


def plan_create(context: PlannerContext, plan: p.Plan, clause: s.Create, scope: Scope) -> Planned:
    """Plan a CREATE. A path that reads an earlier path's entities gets a separate step."""
    created = _Created(context, scope)
    for pattern in clause.patterns:
        if _read_by(pattern) & (created.scope.keys() - scope.keys()):
            plan = _create(context, plan, created, scope)
            scope = dict(created.scope)
            created = _Created(context, scope)
        created.add(pattern)
    return _create(context, plan, created, scope), created.scope


def _create(context: PlannerContext, plan: p.Plan, created: _Created, scope: Scope) -> p.Plan:
    plan = created.with_ends(plan, scope := dict(scope))
    plan, new = context.lift(plan, (tuple(created.nodes), tuple(created.relationships)), scope)
    return created.with_paths(p.Create(plan, *new, rows=plan.rows) if any(new) else plan)


# --------------------------------------------------------------------------- SET and REMOVE


def _update_item(item: s.SetItem | s.RemoveItem) -> p.UpdateItem:
    value = getattr(item, "value", s.Literal(None))  # to remove a property is to set it to null
    if isinstance(item, s.SetProperty | s.RemoveProperty):
        return p.UpdateItem("property", item.subject, item.key, value)
    if isinstance(item, s.SetDynamicProperty | s.RemoveDynamicProperty):
        return p.UpdateItem("dynamic_property", item.subject, value=value, names=(item.key,))
    if isinstance(item, s.SetProperties):
        action = "merge" if item.merge else "replace"
        return p.UpdateItem(action, s.Variable(item.variable), value=value)
    if isinstance(item, s.AddToMap):
        return p.UpdateItem("merge", item.subject, value=value)
    action = "add_labels" if isinstance(item, s.SetLabels) else "remove_labels"
    return p.UpdateItem(action, s.Variable(item.variable), labels=item.labels, names=item.dynamic)


def plan_update(
    context: PlannerContext, plan: p.Plan, clause: s.Set | s.Remove, scope: Scope
) -> Planned:
    items = with_nested_updates(map(_update_item, clause.items), scope)
    return p.Update(*context.lift(plan, items, scope), rows=plan.rows), scope


def plan_delete(context: PlannerContext, plan: p.Plan, clause: s.Delete, scope: Scope) -> Planned:
    context.has_deleted = True
    plan, expressions = context.lift(plan, clause.expressions, scope)
    return p.Delete(plan, expressions, clause.detach, rows=plan.rows), scope


# --------------------------------------------------------------------------- MERGE


def plan_merge(context: PlannerContext, plan: p.Plan, clause: s.Merge, scope: Scope) -> Planned:
    """Plan a MERGE: vectorized if the order of the rows cannot matter, and otherwise row by row."""
    # Name all anonymous elements, so that matching and creating bind the same columns.
    plan, pattern = context.lift(plan, context.named(clause.pattern), scope)
    scope_in = scope | dict.fromkeys(_read_by(pattern) - scope.keys())
    created = _Created(context, scope)
    created.add(pattern)
    plan = created.with_ends(plan, scope_in)
    match, _ = context.plan_pattern(context, p.Argument(), (pattern,), None, scope_in)
    on_create = with_nested_updates(map(_update_item, clause.on_create), created.scope)
    on_match = with_nested_updates(map(_update_item, clause.on_match), created.scope)
    bound = tuple(sorted(scope.keys() & {node.variable for node in pattern.nodes}))
    new, row = (tuple(created.nodes), tuple(created.relationships)), context.fresh("row")
    undirected = any(r.direction is s.Direction.BOTH for r in pattern.singles)
    merge = p.Merge(plan, match, row, *new, None, on_create, on_match, bound, undirected=undirected)
    # The vectorized forms build the path only after ON CREATE and ON MATCH.
    reads_path = pattern.variable in free_variables((on_create, on_match))
    if context.query.is_optimized and not reads_path and (fast := _fast_way(merge, scope_in)):
        return created.with_paths(replace(merge, fast=fast, rows=plan.rows)), created.scope
    return replace(merge, path=next(iter(created.paths), None), rows=plan.rows), created.scope


def _fast_way(merge: p.Merge, scope: Scope) -> str:
    """Choose the vectorized form of a MERGE (see ``plan.Merge``). An empty string means none.

    These forms look up all rows at once, and then create the missing entities. That equals running
    row by row if ON CREATE and ON MATCH cannot change a later row's match, and if the pattern's
    property values do not depend on the graph.
    """
    way = _FAST_WAYS.get((len(merge.nodes), len(merge.relationships)), "")
    made: list[p.CreateNode | p.CreateRelationship] = [*merge.nodes, *merge.relationships]
    maps = tuple(new.properties for new in made if new.properties is not None)
    items = merge.on_create + merge.on_match
    actions = {item.action for item in items}
    # A property value that reads the graph's structure, such as a degree, changes with each row.
    if not way or (merge.relationships and reads_structure(maps)):
        return ""
    # The operator checks the keys that ``+=`` writes against those of the node, but not against
    # those of the relationship.
    if way == "neighbour" and (merge.named or ("merge" in actions and made[1].properties)):
        return ""
    entities = {name for name, kind in scope.items() if kind is not PLAIN}
    if merge.named and items:
        # Rows are batched by their dynamic labels or type. If ON CREATE or ON MATCH changed a
        # label, the rows of another batch could match the node.
        names = free_variables(replace(made[0], properties=None))
        if names & entities or actions & {"add_labels", "remove_labels"}:
            return ""
    if all(item.action not in ("merge", "replace") for item in merge.on_match):
        # In the entities of the input rows, only the properties that ON MATCH sets can change.
        entities &= _may_change((maps, items), {item.key for item in merge.on_match})
    entities |= (own := {new.variable for new in made})
    keys = {key for each in maps if isinstance(each, s.MapLiteral) for key, _ in each.items}
    labels = {label for node in merge.nodes for label in node.labels}
    for item in items:
        if not isinstance(item.subject, s.Variable) or item.subject.name not in own or item.names:
            return ""
        read = free_variables(item.value) & entities
        is_harmless = {
            "property": item.key not in keys and read <= {item.subject.name},
            "add_labels": True,
            "remove_labels": labels.isdisjoint(item.labels),
            "merge": not read,  # the operator checks the map's keys at run time
        }
        if not is_harmless.get(item.action):
            return ""
    return "" if items and free_variables(maps) & entities else way


def _may_change(tree: object, keys: set[str]) -> frozenset[str]:
    """Return the variables through which a tree could see a write to the properties ``keys``.

    These are the variables that it uses whole, or from which it reads one of those properties.
    """

    def visit(node: object) -> s.Literal | None:
        if isinstance(node, s.Property) and isinstance(node.subject, s.Variable):
            return None if node.key in keys else s.Literal(None)
        return None

    return free_variables(rewrite(tree, visit))
