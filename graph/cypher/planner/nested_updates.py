"""Rewrites SET and REMOVE of a nested property as ``entity += map``, which operators support.

``SET n.address.city = $c, n.address.zip = $z`` becomes::

    SET n += @changed(n, ['address'], @map([['city', $c], ['zip', $z]]), false)

In ``SET row.node.rank = 1``, the entity to update is ``row.node`` rather than ``row``. The syntax
does not show that, so ``@owner`` finds the entity at run time (``functions/nested_updates.py``).
"""

from collections.abc import Iterable
from itertools import groupby

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan import UpdateItem
from rayft.graph.cypher.planner.context import Scope
from rayft.graph.values.vector import Kind


def with_nested_updates(items: Iterable[UpdateItem], scope: Scope) -> tuple[UpdateItem, ...]:
    """Rewrite the items whose subject may lie within a property.

    Consecutive items with the same subject are combined into one update.
    """
    rewritten: list[UpdateItem] = []
    # A new ``object()`` equals no other key, so each ``+=`` item forms a group of its own.
    for _, members in groupby(items, lambda i: object() if i.action == "merge" else i.subject):
        group = list(members)
        first = group[0]
        # The rewrite evaluates the subject twice, so the subject must be deterministic.
        if not isinstance(first.subject, (s.Property, s.Index)) or is_random(first.subject):
            rewritten += group
        elif first.action == "merge":
            assert first.value is not None
            rewritten.append(_update(first.subject, first.value, scope, must_exist=True))
        else:
            changes = s.FunctionCall("@map", (s.ListLiteral(tuple(map(_entry, group))),))
            rewritten.append(_update(first.subject, changes, scope, must_exist=False))
    return tuple(rewritten)


def _entry(item: UpdateItem) -> s.Expression:
    """Build the pair ``[key, value]`` of an item. ``item.names`` holds a computed key, if any."""
    assert item.value is not None
    return s.ListLiteral((item.names[0] if item.names else s.Literal(item.key), item.value))


def _update(
    base: s.Expression, changes: s.Expression, scope: Scope, *, must_exist: bool
) -> UpdateItem:
    """Build the update that applies the map ``changes`` to ``base``, such as ``n.address``."""
    # Split ``n.a.b`` into the innermost subject ``n`` and the keys ``['a', 'b']``.
    keys: list[s.Expression] = []
    while isinstance(base, (s.Property, s.Index)):
        keys.insert(0, s.Literal(base.key) if isinstance(base, s.Property) else base.index)
        base = base.subject
    path = s.ListLiteral(tuple(keys))
    kind = scope.get(base.name) if isinstance(base, s.Variable) else None
    owner = base if kind in (Kind.NODE, Kind.RELATIONSHIP) else call("@owner", base, path)
    value = s.FunctionCall("@changed", (base, path, changes, s.Literal(must_exist)))
    return UpdateItem("merge", owner, value=value)
