"""Internal functions that implement SET and REMOVE on nested properties, such as ``n.a.b``.

A *path* is the list of keys between a statement's variable and the map that it changes. Stored maps
are never changed: each map along the path is copied.

For example, if ``n.a`` is ``{b: 1, c: 2}``, ``SET n.a.b = 5`` has the path ``["a"]`` and the
changes ``{b: 5}``. ``@owner`` returns ``n``, and ``@changed`` the properties to set on it: ``{a:
{b: 5, c: 2}}``.
"""

from collections.abc import Mapping
from typing import Any

from rayft.graph.authorization.restricted.rules import read_rules
from rayft.graph.cypher.expressions.basic import property_of
from rayft.graph.cypher.expressions.collections import element_of
from rayft.graph.cypher.functions.definition import Family
from rayft.graph.cypher.functions.entities import labels, relationship_type
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.syntax import AddToMap
from rayft.graph.errors import CypherTypeError, GraphError
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.semantics import type_name

FAMILY = Family()


@FAMILY.add("@owner(base :: ANY, path :: ANY) :: ANY", needs_context=True, reads=None)
def owner_on(context: Context, base: Any, path: list[Any]) -> Any:
    """Follow the keys in ``path`` up to the first node or relationship, or to the last value."""
    return _until_entity(context, base, path)[0]


@FAMILY.add(
    "@changed(base :: ANY, path :: ANY, changes :: ANY, mustExist :: ANY) :: ANY",
    nulls=True,
    needs_context=True,
    reads="key",
)
def changed_properties(
    context: Context, base: Any, path: list[Any], changes: Any, must_exist: bool
) -> Mapping[str, Any]:
    """Apply ``changes`` to the nested map at ``path``, and return the properties to set.

    A change to null removes its key. Missing maps are created, unless ``must_exist``.
    """
    owner, keys = _until_entity(context, base, path)
    if not isinstance(changes, dict):
        raise CypherTypeError(AddToMap.MISUSE)
    if not keys:
        return changes
    # Descend along the keys, and collect the map at each level (None if it is missing).
    nested_maps = [_stored(context, owner, keys)]
    while True:
        outer = nested_maps[-1]
        keys_so_far = keys[: len(nested_maps)]
        if not isinstance(outer, dict) and (outer is not None or must_exist):
            raise _no_map(outer, keys_so_far)
        if len(nested_maps) == len(keys):
            break
        nested_maps.append((outer or {}).get(_key(keys[len(nested_maps)])))
    old = nested_maps[-1] or {}
    if all(value is None and key not in old for key, value in changes.items()):
        return {}  # the changes only remove keys that do not exist
    new = {k: v for k, v in {**old, **changes}.items() if v is not None or k not in changes}
    # Ascend again, and put the changed map into a copy of each enclosing map.
    for outer, key in zip(reversed(nested_maps[:-1]), reversed(keys[1:]), strict=True):
        new = {**(outer or {}), key: new}
    return {keys[0]: new}


def _until_entity(context: Context, value: Any, path: list[Any]) -> tuple[Any, list[Any]]:
    """Follow the keys in ``path`` up to the first entity. Return it and the remaining keys."""
    for place, key in enumerate(path):
        if type(value) is NodeRef or type(value) is RelationshipRef:
            return value, path[place:]
        value = element_of(value, key, context)
    return value, []


def _stored(context: Context, owner: NodeRef | RelationshipRef, keys: list[Any]) -> Any:
    """Read the property whose nested value is being changed.

    Refuses a property that the user may not read, since it would look null and be overwritten.
    """
    key = _key(keys[0])
    value = property_of(owner, key, context)
    root = context.root.base if isinstance(context.root, Overlay) else context.root
    if value is None and root.restrictions is not None:
        of_node = isinstance(owner, NodeRef)
        names = labels(context, owner) if of_node else [str(relationship_type(context, owner))]
        rule = read_rules(root.restrictions).key(key, of_node)
        if rule is not None and not rule.allows(names):
            raise GraphError(
                f"To change a part of the property `{key}`, a user needs the privilege to read it.",
                code="Neo.ClientError.Security.Forbidden",
            )
    return value


def _key(key: Any) -> str:
    if type(key) is not str:
        raise CypherTypeError(
            f"The key of a property or map must be a String, not {type_name(key)}."
        )
    return key


def _no_map(value: Any, keys: list[str]) -> CypherTypeError:
    name = ".".join(keys)[:200]
    if value is None:
        return CypherTypeError(f"+= cannot add to `{name}`, which does not exist. Set it to a Map.")
    return CypherTypeError(
        f"Cannot change a part of `{name}`, because it is not a Map but of type "
        f"{type_name(value)}. Set it as a whole."
    )
