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

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import read_for
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.rules.late_paths import lengths_of
from rayft.graph.cypher.rules.reach import ignores_duplicates
from rayft.graph.cypher.syntax import Binary, Expression, Literal, Variable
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
    column = Variable(f"{p.HIDDEN}length{expand.relationship}")
    below: p.Plan = replace(expand, length=column.name)
    # The columns that tell anything about the path, and the values that are its length.
    names, lengths = {expand.relationship}, [call("size", Variable(expand.relationship))]
    is_measured = False
    for step in reversed(chain):
        if isinstance(step, p.Optional):
            below = replace(step, inner=below, nulls=(*step.nulls, (column.name, int(Kind.INT))))
            continue
        if isinstance(step, p.BuildPath) and not step.acyclic and names & {*step.relationships}:
            names.add(step.variable)
            lengths += lengths_of(step) if len(step.relationships) == 1 else ()
        elif names & read_for(_measuring(step, dict.fromkeys(lengths, Literal(0))), ()):
            return plan
        changed = _measuring(step, dict.fromkeys(lengths, column))
        below, is_measured = replace(changed, input=below), is_measured or changed != step
        if isinstance(step, p.Project):
            names = {name for name, value in step.items if value in lengths}
            lengths, column = [*map(Variable, names)], Variable(min(names, default=""))
    return below if is_measured else plan


def _below(step: Any) -> Any:
    return step.inner if isinstance(step, p.Optional) else step.input


def _measuring(step: Any, new: Mapping[Expression, Expression]) -> Any:
    """The step with ``new`` values in the places where the least of a length is enough."""
    match step:
        case p.Filter(_, Binary("<" | "<=", left) as test):
            return replace(step, predicate=replace(test, left=new.get(left, left)))
        case p.Project(_, items):
            return replace(step, items=tuple((name, new.get(e, e)) for name, e in items))
        case p.Aggregation(_, _, old):
            least = [a for a in old if a.function == "min" and a.arguments[0] in new]
            found = (replace(a, arguments=(new[a.arguments[0]],)) if a in least else a for a in old)
            return replace(step, aggregates=tuple(found))
    return step
