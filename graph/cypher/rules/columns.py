"""Columns that nobody asks for any more are dropped before rows are multiplied.

``MATCH (u:User) WITH u, u.bio AS bio MATCH (u)-[r:KNOWS]->(f) RETURN f``::

    Projection f                        Projection f
    Expand(All) (u)-[r:KNOWS]->(f)      Expand(All) (u)-[:KNOWS]->(f)
    Projection u, u.bio AS bio          Prune
    NodeByLabelScan u:User              Projection u, u.bio AS bio
                                        NodeByLabelScan u:User

The rule goes from the result down with the set of names that are needed, and puts a ``Prune``
under every node that copies rows (an expansion copies each input row once for every relationship).
An ``Expand`` does not even make columns that nobody needs, and a path that nobody needs is not
built. The compiler leaves out a ``Prune`` that has nothing to drop.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, cast

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.planner.context import free_variables

__all__ = ["argument_names", "prune_columns"]

Names = frozenset[str]
_NONE: Names = frozenset()


def prune_columns(plan: p.Plan, names: tuple[str, ...]) -> p.Plan:
    """The plan with columns dropped; ``names``: what the result needs."""
    return _Pruner().visit(plan, frozenset(names))


def argument_names(plan: p.Plan, names: tuple[str, ...]) -> frozenset[str]:
    """The columns that a plan needs of its argument in order to give ``names``."""
    walk = _Pruner()
    walk.visit(plan, frozenset(names))
    return walk.argument


class _Pruner:
    """One walk. ``argument`` gathers what the plan being walked needs of its argument."""

    def __init__(self) -> None:
        self.argument: Names = _NONE
        self.previous: Names = _NONE  # what the stage walked last needs of the one before it

    def visit(self, plan: p.Plan, needed: Names) -> p.Plan:
        if isinstance(plan, p.PreviousStage):
            self.previous = needed
            return plan
        if isinstance(plan, p.Argument):
            self.argument |= needed
            return plan
        return _VISITS[type(plan)](self, plan, needed)

    def inner(self, plan: p.Plan, needed: Names) -> tuple[p.Plan, Names]:
        """An inner plan, and what it needs of the outer row."""
        walk = _Pruner()
        pruned = walk.visit(plan, needed)
        return pruned, walk.argument

    def below(self, plan: Any, needed: Names) -> p.Plan:
        """A node that copies rows: its input, narrowed."""
        source = self.visit(plan.input, needed)
        if not isinstance(source, p.Argument):
            source = p.Prune(source, tuple(sorted(needed)), rows=source.rows)
        return cast(p.Plan, replace(plan, input=source))

    def through(self, plan: Any, needed: Names) -> p.Plan:
        """A node that passes its input's columns on."""
        return cast(p.Plan, replace(plan, input=self.visit(plan.input, needed)))

    # ----------------------------------------------------------------- leaves and patterns

    def scan(self, plan: Any, needed: Names) -> p.Plan:
        made = {plan.variable, getattr(plan, "source", ""), getattr(plan, "target", "")}
        asked = ("value", "values", "names", "equal", "given")
        values = [getattr(plan, key, None) for key in asked]
        return self.below(plan, (needed - made) | _free(values))

    def access_union(self, plan: p.AccessUnion, needed: Names) -> p.Plan:
        pruned = [self.inner(part, frozenset((plan.variable,))) for part in plan.parts]
        below = (needed - {plan.variable}).union(*(names for _, names in pruned))
        return self.below(replace(plan, parts=tuple(part for part, _ in pruned)), below)

    def expand(self, plan: p.Expand, needed: Names) -> p.Plan:
        relationship = plan.relationship if plan.relationship in needed else None
        below = needed | {plan.source} | set(plan.distinct_from)
        target = plan.target
        if plan.into:
            below |= {target} if target is not None else _NONE
        else:
            below -= {plan.target or ""} - {plan.source}
            target = target if target in needed else None
        below = below - {plan.relationship or ""} | _free(plan.names)
        return self.below(replace(plan, relationship=relationship, target=target), below)

    def variable_expand(self, plan: p.VariableExpand, needed: Names) -> p.Plan:
        relationship = plan.relationship if plan.relationship in needed else None
        below = needed - {plan.relationship or "", plan.length or ""}
        if not plan.into:
            below -= {plan.target}
        below |= {plan.source} | set(plan.distinct_from) | _row(plan.test)
        if plan.into:
            below |= {plan.target}
        return self.below(replace(plan, relationship=relationship), below)

    def shortest_path(self, plan: p.ShortestPath, needed: Names) -> p.Plan:
        made = {plan.relationship, plan.path, plan.total}
        ends = {(plan.source, plan.bound[0]), (plan.target, plan.bound[1])}
        below = needed - made - {name for name, bound in ends if not bound}
        below |= {name for name, bound in ends if bound} | set(plan.distinct_from)
        below |= _row(plan.test) | _row(plan.weight) | _free(plan.count)
        asked = [name if name in needed else None for name in (plan.relationship, plan.path)]
        total = plan.total if plan.total in needed else None
        pruned = replace(plan, relationship=asked[0], path=asked[1], total=total)
        return self.below(pruned, below)

    def repeat(self, plan: p.Repeat, needed: Names) -> p.Plan:
        lists = tuple(name for name in plan.lists if name in needed)
        relationships = plan.relationships if plan.relationships in needed else None
        inner, asked = self.inner(plan.inner, frozenset((plan.end, *plan.steps, *lists)))
        below = needed - {plan.relationships, *plan.lists}
        below = below | {plan.target} if plan.into else below - {plan.target}
        below |= {plan.source, *plan.distinct_from} | (asked - {plan.row, plan.begin})
        pruned = replace(plan, inner=inner, lists=lists, relationships=relationships)
        return self.below(pruned, below)

    def step_nodes(self, plan: p.StepNodes, needed: Names) -> p.Plan:
        begins, ends = (name if name in needed else None for name in (plan.begins, plan.ends))
        if begins is None and ends is None:
            return self.visit(plan.input, needed)
        below = (needed - {begins, ends}) | {plan.path}
        return self.through(replace(plan, begins=begins, ends=ends), below)

    def select_paths(self, plan: p.SelectPaths, needed: Names) -> p.Plan:
        names = tuple(name for name in plan.names if name in needed)
        inner, asked = self.inner(plan.inner, frozenset((plan.path, *names)))
        quick = plan.quick
        if quick is not None:
            quick, more = self.inner(quick, frozenset((plan.path, *names)))
            asked |= more
        below = (needed - set(plan.names)) | (asked - {plan.row}) | _free(plan.count)
        below |= set(plan.ends) | _row(plan.automaton)
        return self.below(replace(plan, inner=inner, quick=quick, names=names), below)

    def bound_relationship(self, plan: p.BoundRelationship, needed: Names) -> p.Plan:
        ends = {(plan.source, plan.source_bound), (plan.target, plan.target_bound)}
        below = needed - {name for name, bound in ends if not bound}
        below |= {plan.variable} | {name for name, bound in ends if bound}
        return self.below(plan, below)

    def build_path(self, plan: p.BuildPath, needed: Names) -> p.Plan:
        if plan.variable not in needed and not plan.acyclic:
            return self.visit(plan.input, needed)
        below = (needed - {plan.variable}) | set(plan.nodes) | set(plan.relationships)
        return self.through(plan, below)

    def as_entity(self, plan: p.AsEntity, needed: Names) -> p.Plan:
        return self.through(plan, needed | {plan.variable})

    # ----------------------------------------------------------------- rows

    def filter(self, plan: p.Filter, needed: Names) -> p.Plan:
        return self.through(plan, needed | free_variables(plan.predicate))

    def extend(self, plan: p.Extend, needed: Names) -> p.Plan:
        made = {name for name, _ in plan.items}
        return self.through(plan, (needed - made) | _free([e for _, e in plan.items]))

    def project(self, plan: p.Project, needed: Names) -> p.Plan:
        return self.through(plan, _free([e for _, e in plan.items]))

    def prune(self, plan: p.Prune, needed: Names) -> p.Plan:
        return self.through(plan, needed & frozenset(plan.names))

    def recall(self, plan: p.Recall, needed: Names) -> p.Plan:
        self.argument |= set(plan.names)
        return self.through(plan, needed - set(plan.names))

    def aggregation(self, plan: p.Aggregation, needed: Names) -> p.Plan:
        below = _free([e for _, e in plan.keys])
        for item in plan.aggregates:
            below |= _free(item.arguments)
        return self.through(plan, below)

    def distinct(self, plan: p.Distinct, needed: Names) -> p.Plan:
        return self.through(plan, frozenset(plan.names))

    def sort(self, plan: Any, needed: Names) -> p.Plan:
        # Sorting holds its whole input.
        return self.below(plan, needed | {name for name, _ in plan.items})

    def limit(self, plan: p.Limit | p.RowOrder, needed: Names) -> p.Plan:
        return self.through(plan, needed)

    def unwind(self, plan: p.Unwind, needed: Names) -> p.Plan:
        below = (needed - {plan.variable}) | free_variables(plan.source)
        # The list itself is needed for each input row only, not for each of its elements.
        source = self.visit(plan.input, below)
        return replace(plan, input=source, needed=tuple(sorted(needed)))

    def procedure_call(self, plan: p.ProcedureCall, needed: Names) -> p.Plan:
        made = {variable for _, variable in plan.yields}
        return self.below(plan, (needed - made) | _free(plan.arguments))

    def count_store(self, plan: p.CountStore, needed: Names) -> p.Plan:
        return self.through(plan, needed - {plan.name})

    # ----------------------------------------------------------------- two inputs

    def optional(self, plan: p.Optional, needed: Names) -> p.Plan:
        nulls = tuple(item for item in plan.nulls if item[0] in needed)
        inner, asked = self.inner(plan.inner, frozenset(name for name, _ in nulls))
        below = (needed - {name for name, _ in plan.nulls}) | (asked - {plan.row})
        source = self.visit(plan.input, below)
        return replace(plan, input=source, inner=inner, nulls=nulls)

    def semi_apply(self, plan: p.SemiApply, needed: Names) -> p.Plan:
        inner, asked = self.inner(plan.inner, _NONE)
        source = self.visit(plan.input, needed | (asked - {plan.row}))
        return replace(plan, input=source, inner=inner)

    def roll_up(self, plan: p.RollUp, needed: Names) -> p.Plan:
        value = _NONE if plan.value is None else frozenset((plan.value,))
        inner, asked = self.inner(plan.inner, value)
        source = self.visit(plan.input, (needed - {plan.name}) | (asked - {plan.row}))
        return replace(plan, input=source, inner=inner)

    def apply(self, plan: p.Apply, needed: Names) -> p.Plan:
        names = tuple(item for item in plan.names if item[0] in needed)
        inner, asked = self.inner(plan.inner, frozenset(name for name, _ in names))
        imports = tuple(name for name in plan.imports if name in asked)
        below = (needed - {name for name, _ in plan.names}) | set(imports)
        source = self.visit(plan.input, below)
        return replace(plan, input=source, inner=inner, imports=imports, names=names)

    def keep_order(self, plan: p.KeepOrder, needed: Names) -> p.Plan:
        inner, asked = self.inner(plan.inner, needed)
        return self.below(replace(plan, inner=inner), asked)

    def cartesian(self, plan: p.Cartesian, needed: Names) -> p.Plan:
        right, _ = self.inner(plan.right, needed)
        right = p.Prune(right, tuple(sorted(needed)), rows=right.rows)
        return self.below(replace(plan, right=right), needed)

    def hash_join(self, plan: p.HashJoin, needed: Names) -> p.Plan:
        wanted = needed | _free(plan.right_keys)
        right, _ = self.inner(plan.right, wanted)
        right = p.Prune(right, tuple(sorted(wanted)), rows=right.rows)
        return self.below(replace(plan, right=right), needed | _free(plan.left_keys))

    def union(self, plan: p.Union, needed: Names) -> p.Plan:
        names = frozenset(plan.names)
        return replace(plan, parts=tuple(self.visit(part, names) for part in plan.parts))

    def stages(self, plan: p.Stages, needed: Names) -> p.Plan:
        parts: list[p.Plan] = []
        for part in reversed(plan.parts):
            parts.append(p.Prune(self.visit(part, needed), tuple(sorted(needed)), rows=part.rows))
            needed = self.previous
        return replace(plan, parts=tuple(reversed(parts)))

    # ----------------------------------------------------------------- writes

    def create(self, plan: p.Create, needed: Names) -> p.Plan:
        return self.below(plan, needed - _made(plan) | _used(plan))

    def update(self, plan: p.Update, needed: Names) -> p.Plan:
        return self.below(plan, needed | _updated(plan.items))

    def delete(self, plan: p.Delete, needed: Names) -> p.Plan:
        return self.below(plan, needed | _free(plan.expressions))

    def merge(self, plan: p.Merge, needed: Names) -> p.Plan:
        made = _made(plan) | ({plan.path[0]} if plan.path is not None else _NONE)
        after = needed | _updated(plan.on_create + plan.on_match)
        match, asked = self.inner(plan.match, after | made)
        below = (after - made) | _used(plan) | set(plan.bound) | (asked - {plan.row} - made)
        return self.below(replace(plan, match=match), below)


def _free(value: Any) -> Names:
    """Variables that an expression, or any in a sequence, reads."""
    return free_variables(tuple(value) if isinstance(value, list) else value)


def _row(expression: Any) -> Names:
    """What the test or weight of a step reads of the row around."""
    return free_variables(expression) - frozenset(p.STEP_COLUMNS)


def _made(plan: p.Create | p.Merge) -> Names:
    nodes = {node.variable for node in plan.nodes}
    return frozenset(nodes | {relationship.variable for relationship in plan.relationships})


def _used(plan: p.Create | p.Merge) -> Names:
    """What creating reads of the input row."""
    found = free_variables((*plan.nodes, *plan.relationships))
    for relationship in plan.relationships:
        found |= {relationship.source, relationship.target}
    return found - _made(plan)


def _updated(items: tuple[p.UpdateItem, ...]) -> Names:
    found = _NONE
    for item in items:
        found |= free_variables(item)
    return found


_VISITS: dict[type, Callable[[_Pruner, Any, Names], p.Plan]] = {
    p.AllNodesScan: _Pruner.scan,
    p.NodeLabelScan: _Pruner.scan,
    p.AccessUnion: _Pruner.access_union,
    p.DynamicLabelScan: _Pruner.scan,
    p.DynamicTypeScan: _Pruner.scan,
    p.IndexSeek: _Pruner.scan,
    p.IndexIn: _Pruner.scan,
    p.IndexRange: _Pruner.scan,
    p.IndexSearch: _Pruner.scan,
    p.IndexArea: _Pruner.scan,
    p.IdSeek: _Pruner.scan,
    p.RelationshipScan: _Pruner.scan,
    p.Expand: _Pruner.expand,
    p.VariableExpand: _Pruner.variable_expand,
    p.ShortestPath: _Pruner.shortest_path,
    p.Repeat: _Pruner.repeat,
    p.StepNodes: _Pruner.step_nodes,
    p.SelectPaths: _Pruner.select_paths,
    p.BoundRelationship: _Pruner.bound_relationship,
    p.BuildPath: _Pruner.build_path,
    p.AsEntity: _Pruner.as_entity,
    p.Filter: _Pruner.filter,
    p.Extend: _Pruner.extend,
    p.Project: _Pruner.project,
    p.Prune: _Pruner.prune,
    p.Recall: _Pruner.recall,
    p.Aggregation: _Pruner.aggregation,
    p.Distinct: _Pruner.distinct,
    p.Sort: _Pruner.sort,
    p.Top: _Pruner.sort,
    p.Limit: _Pruner.limit,
    p.RowOrder: _Pruner.limit,
    p.Unwind: _Pruner.unwind,
    p.ProcedureCall: _Pruner.procedure_call,
    p.WritingCall: _Pruner.procedure_call,
    p.CountStore: _Pruner.count_store,
    p.Optional: _Pruner.optional,
    p.SemiApply: _Pruner.semi_apply,
    p.RollUp: _Pruner.roll_up,
    p.Apply: _Pruner.apply,
    p.KeepOrder: _Pruner.keep_order,
    p.Cartesian: _Pruner.cartesian,
    p.HashJoin: _Pruner.hash_join,
    p.Union: _Pruner.union,
    p.Stages: _Pruner.stages,
    p.Create: _Pruner.create,
    p.Update: _Pruner.update,
    p.Delete: _Pruner.delete,
    p.Merge: _Pruner.merge,
}
