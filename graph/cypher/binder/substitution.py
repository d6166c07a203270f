"""Substitutes expressions for the variables of a bound syntax tree.

Variable capture cannot occur, because the binder gives every variable a unique identity.
"""

from collections.abc import Mapping
from typing import cast

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.variables import descendants, rename_variables, rewrite


def inlined[Tree](tree: Tree, values: Mapping[str, s.Expression]) -> Tree | None:
    """Replace variables by their values. Return None if a replacement is impossible.

    A pattern's variable can only be replaced by another variable. Nothing is replaced in a tree
    that contains a full subquery.
    """
    names = {name: value.name for name, value in values.items() if isinstance(value, s.Variable)}
    others = {s.Variable(name): value for name, value in values.items() if name not in names}
    if values:
        for node in descendants(tree):
            if isinstance(node, s.Query):
                return None
            if not isinstance(node, (s.NodePattern, s.RelationshipPattern)):
                continue
            if node.variable in values and node.variable not in names:
                return None
    return replaced(rename_variables(tree, names) if names else tree, others)


def replaced[Tree, Part](tree: Tree, new: Mapping[Part, object]) -> Tree:
    """Replace each subtree that equals a key of ``new`` by that key's value."""
    classes = {*map(type, new)}

    def replacement(node: object) -> object:
        return new.get(cast(Part, node)) if type(node) in classes else None

    return rewrite(tree, replacement) if new else tree
