"""Finds and replaces the variables of any tree: an expression, a clause or a step of a plan."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from rayft.graph.cypher.syntax import (
    Binary,
    CallSubquery,
    Expression,
    Lambda,
    ListComprehension,
    NodePattern,
    Projection,
    ProjectionItem,
    Quantifier,
    Reduce,
    RelationshipPattern,
    RemoveLabels,
    SetLabels,
    SetProperties,
    Variable,
)
from rayft.graph.cypher.syntax.dataclass_fields import TREE_FIELDS
from rayft.graph.cypher.syntax.trees import PATTERNS

__all__ = [
    "Names",
    "all_of",
    "descendants",
    "free_variables",
    "has_pattern",
    "nodes_below",
    "rename_variables",
    "rewrite",
    "takes_all",
]

Names = frozenset[str]

_BINDING_TYPES = frozenset((Lambda, ListComprehension, Quantifier, Reduce))
_PATTERN_TYPES = frozenset(PATTERNS)


def nodes_below(node: Any) -> list[Any]:
    """The nodes directly below a node or in a tuple, those in tuples within it included."""
    found: list[Any] = []
    _gather(node, found)
    return found


def _gather(node: Any, found: list[Any]) -> None:
    is_tuple = type(node) is tuple
    for each in node if is_tuple else TREE_FIELDS[type(node)] or ():
        value = each if is_tuple else getattr(node, each)
        if TREE_FIELDS[type(value)] is not None:
            found.append(value)
        elif type(value) is tuple and value:
            _gather(value, found)


def descendants(tree: Any) -> list[Any]:
    """A tree and all nodes in it, parents first."""
    found = [tree]
    for node in found:
        if TREE_FIELDS[type(node)] != ():
            _gather(node, found)
    return found


def has_pattern(tree: Any) -> bool:
    """Whether a pattern expression stands anywhere in the tree."""
    return not _PATTERN_TYPES.isdisjoint(map(type, descendants(tree)))


def takes_all(tree: Any) -> bool:
    """Whether a tree has a ``*``, by which it may use variables without naming them."""
    projections = [n for n in descendants(tree) if type(n) in (CallSubquery, Projection)]
    return any(n.star if type(n) is Projection else n.everything for n in projections)


def all_of(predicates: Iterable[Expression]) -> Expression | None:
    """The predicates joined by AND in a balanced tree; ``None`` if there are none."""
    found = list(predicates)
    while len(found) > 1:
        pairs = zip(found[::2], found[1::2], strict=False)
        found = [Binary("AND", *pair) for pair in pairs] + found[len(found) - len(found) % 2 :]
    return found[0] if found else None


def free_variables(node: Any) -> frozenset[str]:
    """Variables that the tree reads, without those that it binds itself (``x IN list``).

    Variables inside a pattern count as free: the caller intersects with what is bound.
    """
    if type(node) is Variable:
        return frozenset((node.name,))
    found: set[str] = set()
    nodes = [node]
    for each in nodes:
        if (kind := type(each)) is Variable:
            found.add(each.name)
        elif kind in _BINDING_TYPES:
            found |= _free_around(each)
        else:
            if (kind is NodePattern or kind is RelationshipPattern) and each.variable is not None:
                found.add(each.variable)
            _gather(each, nodes)
    return frozenset(found)


def _free_around(node: Lambda | ListComprehension | Quantifier | Reduce) -> Names:
    if isinstance(node, ListComprehension):
        inner = free_variables(node.predicate) | free_variables(node.projection)
        return free_variables(node.source) | (inner - {node.variable})
    if isinstance(node, Quantifier):
        return free_variables(node.source) | (free_variables(node.predicate) - {node.variable})
    if isinstance(node, Reduce):
        body = free_variables(node.body) - {node.variable, node.accumulator}
        return free_variables(node.initial) | free_variables(node.source) | body
    return free_variables(node.body) - set(node.variables)


def rewrite(node: Any, visit: Callable[[Any], Any]) -> Any:
    """The tree with every (outermost) node for which ``visit`` gives one replaced by that."""
    replacement = visit(node)
    if replacement is not None:
        return replacement
    if isinstance(node, tuple):
        # A loop, since each comprehension would take a frame of the stack for a level of the tree.
        parts: list[Any] = []
        for part in node:
            parts.append(rewrite(part, visit))  # noqa: PERF401
        return tuple(parts) if any(a is not b for a, b in zip(parts, node, strict=True)) else node
    names = TREE_FIELDS[type(node)]
    if names is None:
        return node
    changes = {}
    for name in names:
        value = getattr(node, name)
        if (type(value) is tuple and value) or TREE_FIELDS[type(value)] is not None:
            changed = rewrite(value, visit)
            if changed is not value:
                changes[name] = changed
    return replace(node, **changes) if changes else node


# The parts of reduce() that do not see its variables.
_OUTSIDE = ("initial", "source")


def rename_variables(node: Any, names: Mapping[str, str]) -> Any:
    """The tree with free variables renamed, in patterns too."""

    def visit(current: Any) -> Any:
        if isinstance(current, Variable) and current.name in names:
            return Variable(names[current.name], position=current.position)
        if isinstance(current, (ListComprehension, Quantifier)) and current.variable in names:
            inner = {k: v for k, v in names.items() if k != current.variable}
            source = rename_variables(current.source, names)
            changes: dict[str, Any] = {"source": source}
            for part in ("predicate", "projection"):
                if hasattr(current, part):
                    changes[part] = rename_variables(getattr(current, part), inner)
            return replace(current, **changes)
        if isinstance(current, Reduce) and {current.accumulator, current.variable} & set(names):
            own = (current.accumulator, current.variable)
            inner = {k: v for k, v in names.items() if k not in own}
            changes = {k: rename_variables(getattr(current, k), names) for k in _OUTSIDE}
            return replace(current, body=rename_variables(current.body, inner), **changes)
        if isinstance(current, (SetProperties, SetLabels, RemoveLabels)) and (
            current.variable in names
        ):
            part = "value" if isinstance(current, SetProperties) else "dynamic"
            changed = {part: rename_variables(getattr(current, part), names)}
            return replace(current, variable=names[current.variable], **changed)
        if isinstance(current, ProjectionItem) and current.name in names:
            value = rename_variables(current.expression, names)
            return replace(current, expression=value, name=names[current.name])
        if isinstance(current, Lambda):
            inner = {k: v for k, v in names.items() if k not in current.variables}
            return replace(current, body=rename_variables(current.body, inner))
        if isinstance(current, (NodePattern, RelationshipPattern)) and (
            current.variable is not None and current.variable in names
        ):
            parts = {
                part: rename_variables(getattr(current, part), names)
                for part in ("properties", "test", "where", "filter", "search")
                if hasattr(current, part)
            }
            return replace(current, variable=names[current.variable], **parts)
        return None

    return rewrite(node, visit)
