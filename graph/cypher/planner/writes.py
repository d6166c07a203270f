"""Chooses the physical plan steps for CREATE, MERGE, SET, REMOVE and DELETE.

``planner.py`` calls this module for each updating clause. The resulting nodes are defined in
``plan/writes.py``, and run by ``operators/writes/``.
"""

from dataclasses import replace
from functools import partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import columns_of, extended
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan.walk import stacked
from rayft.graph.cypher.planner.context import Planned, PlannerContext, Scope
from rayft.graph.cypher.planner.nested_updates import with_nested_updates
from rayft.graph.cypher.planner.subqueries import as_one_clause
from rayft.graph.cypher.planner.update_stages import Items, stages_of
from rayft.graph.cypher.syntax.label_logic import assigned
from rayft.graph.cypher.syntax.variables import Names, free_variables, has_pattern, rewrite
from rayft.graph.values.vector import Kind

# The patterns of MERGE that a batch can look up, by their numbers of new (nodes, relationships).
_FAST_WAYS = {(1, 0): "node", (0, 1): "relationship", (1, 1): "neighbour"}


class _Created:
    """Collects the nodes, relationships and paths that a pattern creates."""

    def __init__(self, context: PlannerContext, scope: Scope) -> None:
        self.context = context
        self.scope: Scope = dict(scope)
        self.nodes: list[p.CreateNode] = []
        self.relationships: list[p.CreateRelationship] = []
        # Each named path, as its variable and the variables of its nodes and relationships.
        self.paths: list[tuple[str, tuple[str, ...], tuple[str, ...]]] = []

    def add(self, pattern: s.PathPattern) -> None:
        """Record the new elements of a pattern, and add their variables to ``self.scope``."""
        names: list[str] = []
        for node in pattern.nodes:
            name = node.variable or self.context.fresh("n")
            if name not in self.scope:
                self.nodes.append(_new_node(name, node))
                self.scope[name] = Kind.NODE
            names.append(name)
        edges: list[str] = []
        for position, relationship in enumerate(pattern.singles):
            source = names[position]
            target = names[position + 1]
            if relationship.direction is s.Direction.IN:
                source, target = target, source
            name = relationship.variable or self.context.fresh("r")
            test = relationship.test
            static_type = "".join(relationship.types)
            dynamic_type = test.names if isinstance(test, s.DynamicLabels) else None
            self.relationships.append(
                p.CreateRelationship(
                    name, static_type, source, target, relationship.properties, dynamic_type
                )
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
    labels = assigned(node.test)
    assert labels is not None, "analysis refuses what does not say which labels a node gets"
    # ``labels`` is a pair: the written labels, and the expressions of the dynamic ones.
    return p.CreateNode(name, labels[0], node.properties, labels[1])


def _read_by(pattern: s.PathPattern) -> Names:
    """The variables in the properties, labels and types of a pattern."""
    parts: tuple[s.NodePattern | s.RelationshipPattern, ...] = (*pattern.nodes, *pattern.singles)
    return free_variables(tuple((part.properties, part.test) for part in parts))


def plan_create(context: PlannerContext, plan: p.Plan, clause: s.Create, scope: Scope) -> Planned:
    """Plan a CREATE. Its patterns and subqueries are computed for all rows first.

    Only a value that reads a new variable of the clause must wait for the path that binds it.
    """
    if not has_pattern(clause):
        plan_on = partial(_create_steps, context, clause, scope)
        return as_one_clause(context, (plan, scope), clause, plan_on)
    whole = _Created(context, scope)
    for pattern in clause.patterns:
        whole.add(pattern)
    new_variables = whole.scope.keys() - scope.keys()

    def visit(part: object) -> object:
        """Lift the subqueries of each property value that reads no new variable."""
        nonlocal plan
        if not isinstance(part, s.Expression) or isinstance(part, s.MapLiteral):
            return None
        if new_variables.isdisjoint(free_variables(part)):
            plan, part = context.lift(plan, part, scope)
        return part

    clause = rewrite(clause, visit)
    return _create_steps(context, clause, scope, plan)


def _create_steps(context: PlannerContext, clause: s.Create, scope: Scope, plan: p.Plan) -> Planned:
    """Plan the patterns of a CREATE as few ``Create`` steps as possible.

    A pattern whose values read an earlier pattern's entities begins a new step, as the second one
    in ``CREATE (a {k: 1}), (b {k: a.k})``.
    """
    created = _Created(context, scope)
    for pattern in clause.patterns:
        if _read_by(pattern) & (created.scope.keys() - scope.keys()):
            plan = _create(context, plan, created, scope)
            scope = dict(created.scope)
            created = _Created(context, scope)
        created.add(pattern)
    return _create(context, plan, created, scope), created.scope


def _create(context: PlannerContext, plan: p.Plan, created: _Created, scope: Scope) -> p.Plan:
    """Add one ``Create`` step for the collected elements, and the steps that build their paths."""
    plan = created.with_ends(plan, scope := dict(scope))
    plan, new = context.lift(plan, (tuple(created.nodes), tuple(created.relationships)), scope)
    return created.with_paths(p.Create(plan, *new, rows=plan.rows) if any(new) else plan)


# --------------------------------------------------------------------------- SET and REMOVE


def _update_item(item: s.SetItem | s.RemoveItem) -> p.UpdateItem:
    """Convert an item of SET or REMOVE from its syntax tree to its form in a plan."""
    value: s.Expression = s.Literal(None)  # to remove a property is to set it to null
    if isinstance(item, s.AddToMap | s.SetDynamicProperty | s.SetProperties | s.SetProperty):
        value = item.value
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
    """Plan a SET or REMOVE. Each row computes its values after the earlier rows are updated.

    If the items contain subqueries, they may be divided into stages (``update_stages.py``).
    """
    items = with_nested_updates(map(_update_item, clause.items), scope)
    columns = scope
    if isinstance(clause, s.Remove):
        plan, items = _with_fixed_owners(context, plan, items, scope)
        # The items now also read the hidden columns that hold their subjects.
        columns = {**dict.fromkeys(sorted(free_variables(items) & columns_of(plan))), **scope}
    if not has_pattern(items):
        return p.Update(plan, items, rows=plan.rows), scope
    stages = stages_of(p.Update(plan, items).simultaneous(), context.query.types)
    for stage in stages:
        plan_on = partial(_update_steps, context, stage, stage is stages[-1], columns)
        plan, _ = as_one_clause(context, (plan, columns), tuple(stage), plan_on)
    return plan, scope


def _with_fixed_owners(
    context: PlannerContext, plan: p.Plan, items: Items, scope: Scope
) -> tuple[p.Plan, Items]:
    """Evaluate the subjects of a REMOVE for all rows before anything is removed, as Neo4j does.

    A subject that is not a variable, such as ``l[0]`` in ``REMOVE l[0].k``, becomes a column.
    """
    owners: dict[s.Expression, str] = {}
    fixed = []
    for written in items:
        is_label = written.value is None
        plan, item = (plan, written) if is_label else context.lift(plan, written, scope)
        if item.action != "merge" and not isinstance(item.subject, s.Variable):
            name = owners.setdefault(item.subject, context.fresh("v"))
            item = replace(item, subject=s.Variable(name))
        fixed.append(item)
    return extended(plan, {name: owner for owner, name in owners.items()}), tuple(fixed)


def _update_steps(
    context: PlannerContext, stage: list[Items], is_last: bool, scope: Scope, plan: p.Plan
) -> Planned:
    """Plan one stage of a SET or REMOVE. ``is_last`` says that it is the clause's last stage."""
    # Each group with a subquery begins a new ``Update`` step, because the conditions and lists
    # around the subquery may read what earlier items have written. Other groups join the last step.
    parts: list[Items] = []
    for group in stage:
        parts += [group] if has_pattern(group) or not parts else [parts.pop() + group]
    for part in parts:
        ends_clause = is_last and part is parts[-1]
        plan = p.Update(*context.lift(plan, part, scope), ends_clause, rows=plan.rows)
    return plan, scope


def plan_delete(context: PlannerContext, plan: p.Plan, clause: s.Delete, scope: Scope) -> Planned:
    context.has_deleted = True
    plan, expressions = context.lift(plan, clause.expressions, scope)
    return p.Delete(plan, expressions, clause.detach, rows=plan.rows), scope


# --------------------------------------------------------------------------- MERGE


def plan_merge(context: PlannerContext, plan: p.Plan, clause: s.Merge, scope: Scope) -> Planned:
    """Plan a MERGE. Each row evaluates its subqueries after the earlier rows are merged."""
    plan_on = partial(_merge_steps, context, clause, scope)
    return as_one_clause(context, (plan, scope), clause, plan_on)


def _merge_steps(context: PlannerContext, clause: s.Merge, scope: Scope, plan: p.Plan) -> Planned:
    """Plan a ``Merge`` step, with a plan that matches the pattern and the elements to create."""
    # Name all anonymous elements, so that matching and creating bind the same columns.
    plan, pattern = context.lift(plan, context.named(clause.pattern), scope)
    plan, pattern = _with_fixed_values(context, plan, pattern)
    # The two calls above may have added hidden columns, which the pattern now reads.
    scope_in = scope | dict.fromkeys(_read_by(pattern) - scope.keys())
    created = _Created(context, scope)
    created.add(pattern)
    plan = created.with_ends(plan, scope_in)
    match, _ = context.plan_pattern(context, p.Argument(), (pattern,), None, scope_in)
    on_create = with_nested_updates(map(_update_item, clause.on_create), created.scope)
    on_match = with_nested_updates(map(_update_item, clause.on_match), created.scope)
    bound = tuple(sorted(scope.keys() & {node.variable for node in pattern.nodes}))
    new_elements = (tuple(created.nodes), tuple(created.relationships))
    row = context.fresh("row")
    undirected = any(r.direction is s.Direction.BOTH for r in pattern.singles)
    merge = p.Merge(
        plan, match, row, *new_elements, None, on_create, on_match, bound, undirected=undirected
    )
    # The empty string means that no lookup for a whole batch applies.
    fast_way = _FAST_WAYS.get((len(merge.nodes), len(merge.relationships)), "")
    if not context.query.is_optimized or (fast_way == "neighbour" and merge.named):
        fast_way = ""
    path = next(iter(created.paths), None)
    return replace(merge, fast=fast_way, path=path, rows=plan.rows), created.scope


def _with_fixed_values(
    context: PlannerContext, plan: p.Plan, pattern: s.PathPattern
) -> tuple[p.Plan, s.PathPattern]:
    """Compute a pattern's random values once, as columns.

    Otherwise ``MERGE (n {k: rand()})`` would search for one value, and create another.
    """
    items: dict[str, s.Expression] = {}

    def fixed(value: s.Expression) -> s.Expression:
        if not is_random(value):
            return value
        items[name := context.fresh("v")] = value
        return s.Variable(name)

    def visit(part: object) -> object:
        if isinstance(part, s.MapLiteral):
            return replace(part, items=tuple((key, fixed(value)) for key, value in part.items))
        return replace(part, names=fixed(part.names)) if isinstance(part, s.DynamicLabels) else None

    pattern = rewrite(pattern, visit) if is_random(pattern) else pattern
    return extended(plan, items), pattern
