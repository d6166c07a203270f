"""Moves a tree into another scope, without letting a name there capture one of its own."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import bound_variables
from rayft.graph.cypher.syntax.variables import Names, descendants, free_variables, rewrite

__all__ = ["Fresh", "mentioned", "replaced", "substituted"]

# Gives a variable that is like a name, and that no statement has.
Fresh = Callable[[str], s.Variable]

_DECLARING = (s.NodePattern, s.PathPattern, s.RelationshipPattern, s.Unwind)


def mentioned(tree: Any) -> Names:
    """At least the variables that a tree reads, and those that its patterns bind."""
    found = {
        n.name if type(n) is s.Variable else getattr(n, "variable", None) for n in descendants(tree)
    }
    return frozenset([name for name in found if name is not None])


def substituted(tree: Any, values: Mapping[str, s.Expression]) -> Any:
    """The tree with values in place of some variables, all at once; None if that is not possible.

    A variable of a pattern or of UNWIND can only be replaced by another variable.
    """
    used = mentioned(tree)
    values = {n: value for n, value in values.items() if n in used and value != s.Variable(n)}
    if not values:
        return tree
    names = free_variables(tuple(values.values())).union(values)
    for node in descendants(tree):
        if isinstance(node, (s.PathSearch, s.Query)) or not names.isdisjoint(bound_variables(node)):
            return None
        is_declared = isinstance(node, _DECLARING) and node.variable in values
        if is_declared and not isinstance(values[node.variable], s.Variable):
            return None

    def visit(node: Any) -> Any:
        if isinstance(node, s.Variable):
            return values.get(node.name, node)
        if type(node) not in _DECLARING or node.variable not in values:
            return None
        new: Any = values[node.variable]
        return replace(rewrite(replace(node, variable=None), visit), variable=new.name)

    return rewrite(tree, visit)


def replaced(tree: Any, new: Mapping[Any, Any]) -> Any:
    """The tree with others in place of some parts, whatever their variables mean there."""
    kinds = {*map(type, new)}
    return rewrite(tree, lambda node: new.get(node) if type(node) in kinds else None)
