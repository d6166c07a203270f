"""Finds and replaces the variables of any tree: an expression, a clause or a step of a plan."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import cast

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.dataclass_fields import TREE_FIELDS, with_fields
from rayft.graph.cypher.syntax.trees import PATTERNS
from rayft.graph.supervision import EXPRESSION_WORK, count_work

Names = frozenset[str]

_BINDING_TYPES = (s.Lambda, s.ListComprehension, s.Quantifier, s.Reduce)
_PATTERN_TYPES = frozenset(PATTERNS)
# The tree nodes that hold a variable's name as a string, rather than as a ``Variable`` node.
_PATTERN_PARTS = (s.NodePattern, s.PathPattern, s.RelationshipPattern)
_NAMING_TYPES = (*_PATTERN_PARTS, s.RemoveLabels, s.SetLabels, s.SetProperties)
# A control character stands between a name and the number that makes it unique.
_SEPARATOR = "\x1f"
# The rules walk an expression many times. Only the walks over a larger one count as work.
_UNCOUNTED_NODES_MAX = 4_096
_SUFFIX = re.compile(rf"{_SEPARATOR}\d+")


def numbered_name(name: str, number: int) -> str:
    """Return a unique internal name for another variable called ``name``. Numbers begin with 1."""
    return f"{name}{_SEPARATOR}{number}"


def derived_name(identity: str, number: int) -> str:
    """Return a unique internal name for a variable that a rewrite derives from ``identity``."""
    return numbered_name(numbered_name(identity, 0), number)


def written_name(identity: str) -> str:
    """The name that a variable has in the statement's text, for messages and EXPLAIN."""
    return _SUFFIX.sub("", identity)


def nodes_below(node: object) -> list[object]:
    """Return the direct children of a tree node or tuple, with nested tuples flattened."""
    found: list[object] = []
    _gather(node, found)
    return found


def _gather(node: object, found: list[object]) -> None:
    """Append the children of a node or tuple to ``found``."""
    if type(node) is tuple:
        for value in node:
            if TREE_FIELDS[type(value)] is not None:
                found.append(value)
            elif type(value) is tuple and value:
                _gather(value, found)
        return
    for name in TREE_FIELDS[type(node)] or ():
        if (value := getattr(node, name)) is None:
            continue
        if TREE_FIELDS[type(value)] is not None:
            found.append(value)
        elif type(value) is tuple and value:
            _gather(value, found)


def descendants(tree: object) -> list[object]:
    """A tree and all nodes in it, parents first."""
    found = [tree]
    for node in found:
        if type(node) is s.Property:
            found.append(node.subject)
        elif TREE_FIELDS[type(node)] != ():
            _gather(node, found)
    if len(found) > _UNCOUNTED_NODES_MAX:
        count_work(len(found) * EXPRESSION_WORK)
    return found


def has_pattern(tree: object) -> bool:
    """Whether the tree contains a pattern expression."""
    return not _PATTERN_TYPES.isdisjoint(map(type, descendants(tree)))


def mentioned(tree: object) -> Names:
    """The variables that a tree reads or updates, and those that its patterns bind."""
    found = set()
    for node in descendants(tree):
        if type(node) is s.Variable:
            found.add(node.name)
        elif isinstance(node, _NAMING_TYPES) and node.variable is not None:
            found.add(node.variable)
    return frozenset(found)


def all_of(predicates: Iterable[s.Expression]) -> s.Expression | None:
    """The predicates joined by AND; ``None`` if there are none."""
    found = list(predicates)
    return joined_by("AND", found) if found else None


def joined_by(operator: str, operands: list[s.Expression]) -> s.Expression:
    """One or more operands, joined by an associative operator in a balanced tree."""
    while len(operands) > 1:
        pairs = zip(operands[::2], operands[1::2], strict=False)
        odd = operands[-1:] if len(operands) % 2 else []
        operands = [*(s.Binary(operator, *pair) for pair in pairs), *odd]
    return operands[0]


def free_variables(node: object) -> frozenset[str]:
    """Variables that the tree reads, without those that it binds itself (``x IN list``).

    Variables inside a pattern count as free: the caller must intersect the result with the
    variables in scope.
    """
    if type(node) is s.Variable:
        return frozenset((node.name,))
    found: set[str] = set()
    nodes = [node]
    for each in nodes:
        if type(each) is s.Variable:
            found.add(each.name)
        elif type(each) is s.Property:
            nodes.append(each.subject)
        elif type(each) is s.Binary:
            nodes += each.left, each.right
        elif TREE_FIELDS[type(each)] == ():
            continue
        elif isinstance(each, _BINDING_TYPES):
            found |= _free_around(each)
        else:
            if (
                isinstance(each, (s.NodePattern, s.RelationshipPattern))
                and each.variable is not None
            ):
                found.add(each.variable)
            _gather(each, nodes)
    if len(nodes) > _UNCOUNTED_NODES_MAX:
        count_work(len(nodes) * EXPRESSION_WORK)
    return frozenset(found)


def _free_around(node: s.Lambda | s.ListComprehension | s.Quantifier | s.Reduce) -> Names:
    if isinstance(node, s.ListComprehension):
        inner = free_variables(node.predicate) | free_variables(node.projection)
        return free_variables(node.source) | (inner - {node.variable})
    if isinstance(node, s.Quantifier):
        return free_variables(node.source) | (free_variables(node.predicate) - {node.variable})
    if isinstance(node, s.Reduce):
        body = free_variables(node.body) - {node.variable, node.accumulator}
        return free_variables(node.initial) | free_variables(node.source) | body
    return free_variables(node.body) - set(node.variables)


def with_children[Tree](tree: Tree, change: Callable[[object], object]) -> Tree:
    """Apply ``change`` to each child of a node or tuple. Return ``tree`` itself if none changes."""
    if isinstance(tree, tuple):
        # Use a loop, because a comprehension would cost an extra stack frame per tree level.
        parts = []
        is_changed = False
        for old in tree:
            if TREE_FIELDS[type(old)] is not None:
                new = change(old)
            else:
                new = with_children(old, change) if type(old) is tuple else old
            parts.append(new)
            is_changed = is_changed or new is not old
        return cast(Tree, tuple(parts)) if is_changed else tree
    changes = {}
    for name in TREE_FIELDS[type(tree)] or ():
        if not (old := getattr(tree, name)):
            continue
        if type(old) is tuple:
            new = with_children(old, change)
        else:
            new = old if TREE_FIELDS[type(old)] is None else change(old)
        if new is not old:
            changes[name] = new
    return with_fields(tree, changes) if changes else tree


def rewrite[Tree](tree: Tree, visit: Callable[[object], object]) -> Tree:
    """Rewrite a tree top-down. ``visit`` returns a node's replacement, or None to descend."""

    def changed(node: object) -> object:
        replacement = visit(node)
        return with_children(node, changed) if replacement is None else replacement

    return cast(Tree, changed(tree))


def rename_variables[Tree](tree: Tree, names: Mapping[str, str]) -> Tree:
    """Rename variables, also in patterns. The binder must already have made all names unique."""

    def renamed(node: object) -> object:
        if isinstance(node, s.Variable):
            return s.Variable(names[node.name]) if node.name in names else node
        if isinstance(node, _PATTERN_PARTS) and node.variable and node.variable in names:
            node = replace(node, variable=names[node.variable])
        return with_children(node, renamed)

    return cast(Tree, renamed(tree))
