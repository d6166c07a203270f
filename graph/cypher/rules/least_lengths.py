"""Where only the least length of the paths between two nodes matters, no path is made.

``MATCH p = (a:User)-[r*]->(b) RETURN b, min(length(p)) AS hops``::

    EagerAggregation b, min(length(p)) AS hops      EagerAggregation b, min(anon) AS hops
    BuildPath p = (a)-[r]-(b)                       BuildPath p = (a)-[r]-(b)
    VarLengthExpand(All) (a)-[r*1..]->(b)           VarLengthExpand(All) (a)-[r*1..]->(b)
    NodeByLabelScan a:User                          NodeByLabelScan a:User

The statement asks for distances. This rule lets the expansion give the length as a column of its
own. Then nobody needs the path, so ``columns.py`` drops it, and ``reach.py`` can replace the
enumeration by a search. The least length also decides ``WHERE length(p) <= $n``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.rules.reach import ignores_duplicates
from rayft.graph.cypher.syntax import Binary, Expression, FunctionCall, Variable
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Kind

__all__ = ["least_lengths"]


def least_lengths(plan: p.Plan) -> p.Plan:
    """The plan with ``VariableExpand.length`` in place of paths whose least length is enough."""
    if not ignores_duplicates(plan):
        return plan
    chain: list[Any] = [plan]
    while isinstance(_below(chain[-1]), (p.Filter, p.Project, p.BuildPath, p.Optional)):
        chain.append(_below(chain[-1]))
    expand = _below(chain[-1])
    if not isinstance(expand, p.VariableExpand) or expand.relationship is None or expand.length:
        return plan
    path = _Path(expand.relationship)
    below: p.Plan = replace(expand, length=path.column)
    for step in reversed(chain):
        changed = path.without(step)
        if changed is None:
            return plan
        below = replace(changed, **{"inner" if isinstance(step, p.Optional) else "input": below})
    return below if path.measured else plan


def _below(step: Any) -> Any:
    return step.inner if isinstance(step, p.Optional) else step.input


class _Path:
    """What the rows know of a path, on their way up from the expansion that found it."""

    def __init__(self, relationships: str) -> None:
        self.column = f"{p.HIDDEN}length{relationships}"
        self.names = {relationships}  # columns that tell anything about the path
        self.lengths: list[Expression] = [_call("size", Variable(relationships))]
        self.measured = False

    def without(self, step: p.Plan) -> Any:
        """The step with the column for the length; ``None`` if it needs more of the path."""
        if isinstance(step, p.BuildPath):
            return self._built(step)
        if isinstance(step, p.Filter):
            return self._filtered(step)
        if isinstance(step, p.Project):
            return self._projected(step)
        if isinstance(step, p.Optional):
            return replace(step, nulls=(*step.nulls, (self.column, int(Kind.INT))))
        if isinstance(step, p.Distinct):
            return None if self.names.intersection(step.names) else step
        assert isinstance(step, p.Aggregation)
        least = [a for a in step.aggregates if a.function == "min" and self._is(a.arguments[0])]
        if self._shows((step.keys, tuple(a for a in step.aggregates if a not in least))):
            return None
        items = (
            replace(a, arguments=(self._length(),)) if a in least else a for a in step.aggregates
        )
        return replace(step, aggregates=tuple(items))

    def _built(self, step: p.BuildPath) -> p.Plan | None:
        if not self.names.intersection(step.relationships):
            return step
        self.names.add(step.variable)
        if len(step.relationships) == 1:
            path = Variable(step.variable)
            self.lengths += _call("length", path), _call("size", _call("relationships", path))
        return None if step.acyclic else step

    def _filtered(self, step: p.Filter) -> p.Plan | None:
        test = step.predicate
        bounds = isinstance(test, Binary) and test.operator in ("<", "<=")
        if isinstance(test, Binary) and bounds and self._is(test.left):
            bounded = replace(step, predicate=replace(test, left=self._length()))
            return None if self._shows(test.right) else bounded
        return None if self._shows(test) else step

    def _projected(self, step: p.Project) -> p.Plan | None:
        names = [name for name, value in step.items if self._is(value)]
        if self._shows(tuple(value for name, value in step.items if name not in names)):
            return None
        items = tuple((name, self._length() if name in names else e) for name, e in step.items)
        self.names, self.lengths = set(names), [Variable(name) for name in names]
        self.column = names[0] if names else ""
        return replace(step, items=items)

    def _is(self, expression: Expression) -> bool:
        return expression in self.lengths

    def _shows(self, tree: object) -> bool:
        return not self.names.isdisjoint(free_variables(tree))

    def _length(self) -> Expression:
        self.measured = True
        return Variable(self.column)


def _call(name: str, argument: Expression) -> Expression:
    return FunctionCall(name, (argument,))
