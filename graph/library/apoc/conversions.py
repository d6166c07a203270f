"""``apoc.convert`` and ``apoc.json``: conversions between value types, and to and from JSON."""

import itertools
import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.expressions.basic import type_names
from rayft.graph.cypher.functions.demands import (
    prints,
    walks,
)
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.lists import to_set
from rayft.graph.library.apoc.paths import elements
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.values import (
    check_chars,
    labels_from,
    properties_from,
    property_from,
    text_of,
)
from rayft.graph.values import Node, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, has_references
from rayft.graph.values.semantics import crs_name
from rayft.graph.values.values import DeletedRelationship

CONVERSIONS = Namespace()
_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_INTEGERS = range(-(1 << 63), 1 << 63)
_NODES = (NodeRef, Node)
_RELATIONSHIPS = (RelationshipRef, Relationship)


@CONVERSIONS.function(
    "apoc.convert.toList(value :: ANY) :: LIST<ANY>",
    "The value as a list; a path as its nodes and relationships.",
)
def to_list(value: Any) -> Any:
    if isinstance(value, PathRef):
        return elements(value)
    return list(value) if type(value) in (list, tuple) else [value]


@CONVERSIONS.function("apoc.convert.toNode(node :: ANY) :: NODE", "The value if it is a node.")
def to_node(value: Any) -> Any:
    return value if isinstance(value, _NODES) else None


@CONVERSIONS.function(
    "apoc.convert.toRelationship(rel :: ANY) :: RELATIONSHIP", "The value if it is a relationship."
)
def to_relationship(value: Any) -> Any:
    return value if isinstance(value, _RELATIONSHIPS) else None


@CONVERSIONS.function("apoc.convert.toNodeList(list :: ANY) :: LIST<ANY>", "The nodes in a list.")
def to_nodes(value: Any) -> list[Any]:
    return [item for item in to_list(value) if isinstance(item, _NODES)]


@CONVERSIONS.function(
    "apoc.convert.toRelationshipList(relList :: ANY) :: LIST<ANY>", "The relationships in a list."
)
def to_relationships(value: Any) -> list[Any]:
    return [item for item in to_list(value) if isinstance(item, _RELATIONSHIPS)]


@CONVERSIONS.function(
    "apoc.convert.toSet(list :: ANY) :: LIST<ANY>", "The distinct elements of a list."
)
@walks
def to_distinct(value: Any) -> list[Any]:
    return to_set(to_list(value))


@CONVERSIONS.function(
    "apoc.convert.toMap(map :: ANY) :: MAP",
    "A map as it is, and the properties of a node or relationship.",
    context=True,
)
def to_map(context: Context, value: Any) -> dict[str, Any] | None:
    if isinstance(value, (dict, *_NODES, *_RELATIONSHIPS)):
        return properties_from(context, value)
    return None


# ----------------------------------------------------------------------------- JSON


def _node_json(context: Context, node: Any) -> dict[str, Any]:
    """Convert a node to a JSON object of its id, and its labels and properties if it has any."""
    fields: dict[str, Any] = {"id": str(node.id)}
    if labels := labels_from(context, node):
        fields["labels"] = list(labels)
    properties = properties_from(context, node)
    if properties:
        fields["properties"] = json_value(context, properties)
    return fields


def _relationship_json(context: Context, value: Any) -> dict[str, Any]:
    """Convert a relationship to a JSON object that includes both of its end nodes."""
    label: str | None
    if isinstance(value, Relationship):  # a virtual relationship, or a deleted one in a trigger
        label = value.type
        ids = (value.start, value.end)
    else:
        ids_column = np.array([value.id], dtype=np.int64)
        sources, targets = context.root.relationship_ends(ids_column)
        label = type_names(ids_column, context)[0]
        ids = (sources.item(0), targets.item(0))
    ends: list[Any] = [NodeRef(id) if id >= 0 else Node(id, (), {}) for id in ids]
    if isinstance(value, DeletedRelationship):
        ends = [end if gone is None else gone for end, gone in zip(ends, value.ends, strict=True)]
    start, end = (_node_json(context, node) for node in ends)
    fields: dict[str, Any] = {"id": str(value.id), "type": "relationship", "label": label}
    properties = json_value(context, properties_from(context, value))
    fields |= {"start": start, "end": end}
    return fields | {"properties": properties} if properties else fields


def json_value(context: Context, value: Any) -> Any:
    """Convert a value to the types that JSON has."""
    if value is None or isinstance(value, (bool, int, str)):
        return value
    if isinstance(value, float):
        return value if value == value and abs(value) != float("inf") else text_of(value)
    if isinstance(value, _NODES):
        found = _node_json(context, value)
        return {"id": found.pop("id"), "type": "node", **found}
    if isinstance(value, _RELATIONSHIPS):
        return _relationship_json(context, value)
    if isinstance(value, driver.Point):
        crs = crs_name(value)
        flat = crs.startswith("cartesian")
        names = ("x", "y", "z") if flat else ("longitude", "latitude", "height")
        held = dict(itertools.zip_longest(names, value))
        order = names if flat else ("latitude", "longitude", "height")
        return {"crs": crs, **{name: held[name] for name in order}}
    if isinstance(value, PathRef):
        return [json_value(context, item) for item in to_list(value)]
    if isinstance(value, dict):
        return {key: json_value(context, item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [json_value(context, item) for item in value]
    if isinstance(value, bytes):
        return list(value)
    return text_of(value)


def json_text(value: Any) -> str:
    text = _ENCODER.encode(value)
    check_chars(len(text))
    return text


@CONVERSIONS.function(
    "apoc.convert.toJson(value :: ANY) :: STRING",
    "The value as JSON.",
    nulls=True,
    context=True,
)
@prints
def to_json(context: Context, value: Any) -> str:
    return json_text(json_value(context, value))


@CONVERSIONS.function(
    "apoc.convert.toSortedJsonMap(value :: ANY, ignoreCase = true :: BOOLEAN) :: STRING",
    "A map, or the properties of a node, as JSON with its keys in order.",
    context=True,
)
@prints
def to_sorted_json(context: Context, value: Any, ignore_case: bool) -> str:
    held = properties_from(context, value)
    order = sorted(held, key=lambda key: (key.lower() if ignore_case else key, key))
    return json_text({key: json_value(context, held[key]) for key in order})


_PATH_STEP: Final = re.compile(r"\.?([^.\[\]]+)|\[(\d+|'[^']*'|\"[^\"]*\"|\*)\]")


def _value_at_path(value: Any, path: str | None) -> Any:
    """The part of a value at a path such as ``$.films[0].title``."""
    rest = (path or "").strip().removeprefix("$")
    at = 0
    while at < len(rest):
        step = _PATH_STEP.match(rest, at)
        if step is None:
            raise ValueError(f"the path `{path}` is not understood: write $.key[0].")
        at = step.end()
        key = step[1] or step[2].strip("'\"")
        if step[2] == "*" or step[1] == "*":
            items = value.values() if isinstance(value, dict) else value or ()
            return [_value_at_path(item, "$" + rest[at:]) for item in items]
        if isinstance(value, dict):
            value = value.get(key)
        elif isinstance(value, list) and key.isdecimal() and int(key) < len(value):
            value = value[int(key)]
        else:
            return None
    return value


def _with_wide_integers_as_floats(value: Any) -> Any:
    """Convert the integers in a parsed JSON value to floats if they exceed 64 bits."""
    if type(value) is int and value not in _INTEGERS:
        return float(value)
    if type(value) is list:
        return [_with_wide_integers_as_floats(item) for item in value]
    if type(value) is dict:
        return {key: _with_wide_integers_as_floats(item) for key, item in value.items()}
    return value


def from_json(text: str, path: str | None = None) -> Any:
    """Parse a JSON text, and return its value or the part at ``path``."""
    if not text.strip():
        return None
    try:
        return _with_wide_integers_as_floats(_value_at_path(json.loads(text), path))
    except RecursionError:
        raise ValueError("the JSON nests too deeply.") from None


@CONVERSIONS.function(
    "apoc.convert.fromJsonMap(map :: STRING, path = '' :: STRING, pathOptions = null :: "
    "LIST<STRING>) :: MAP",
    "The map parsed from JSON text, or the one at a path such as $.a[0].",
)
def from_json_map(text: str, path: str | None, options: Any) -> dict[str, Any] | None:
    found = from_json(text, path)
    if found is not None and not isinstance(found, dict):
        raise ValueError("the JSON is not a map.")
    return found


@CONVERSIONS.function(
    "apoc.convert.fromJsonList(list :: STRING, path = '' :: STRING, pathOptions = null :: "
    "LIST<STRING>) :: LIST<ANY>",
    "The list parsed from JSON text, or the one at a path such as $.a[0].",
)
def from_json_list(text: str, path: str | None, options: Any) -> list[Any] | None:
    found = from_json(text, path)
    return found if found is None or isinstance(found, list) else [found]


@CONVERSIONS.function(
    "apoc.convert.getJsonProperty(node :: NODE, key :: STRING, path = '' :: STRING, "
    "pathOptions = null :: LIST<STRING>) :: ANY",
    "The value parsed from a node's JSON property.",
    context=True,
)
@CONVERSIONS.function(
    "apoc.convert.getJsonPropertyMap(node :: NODE, key :: STRING, path = '' :: STRING, "
    "pathOptions = null :: LIST<STRING>) :: MAP",
    "The map parsed from a node's JSON property.",
    context=True,
)
def json_property(context: Context, node: Any, key: str, path: str | None, options: Any) -> Any:
    text = property_from(context, node, key)
    return None if text is None else from_json(text_of(text), path)


@CONVERSIONS.procedure(
    "apoc.convert.setJsonProperty(node :: NODE, key :: STRING, value :: ANY)",
    "Sets a property to a value as JSON.",
    writes=True,
)
def set_json_property(call: Call, node: Any, key: str, value: Any) -> None:
    if has_references([value], call.budget.check):
        call.changes.flush()
    call.changes.set_property(node, key, to_json(call.execution.context, value))


@CONVERSIONS.procedure(
    "apoc.convert.toTree(paths :: LIST<PATH>, lowerCaseRels = true :: BOOLEAN, "
    "config = {} :: MAP) :: (value :: MAP)",
    "Paths as maps in one another: from each node a list for each type of relationship.",
)
def to_tree(
    call: Call, paths: Sequence[Any] | None, lower: bool, config: dict[str, Any] | None
) -> Iterator[tuple[Any]]:
    context = call.execution.context
    maps: dict[int, dict[str, Any]] = {}
    child_ids: set[int] = set()
    linked: dict[tuple[int, str], set[int]] = {}  # the children of each node, by type

    def of(id: int) -> dict[str, Any]:
        if id not in maps:
            labels = list(context.root.labels_of(id))
            held = {"_id": id, "_type": ":".join(labels) or None}
            maps[id] = {**held, **context.root.node_properties(id)}
        return maps[id]

    for path in paths or ():
        call.budget.check()
        types = type_names(np.array(path.relationships, dtype=np.int64), context)
        of(path.nodes[0])
        for step, (relationship, type) in enumerate(zip(path.relationships, types, strict=True)):
            parent = of(path.nodes[step])
            child = of(path.nodes[step + 1])
            name = (type or "").lower() if lower else type or ""
            if not (children := linked.setdefault((path.nodes[step], name), set())):
                if parent.get(name, []) != []:
                    raise ValueError(
                        f"a node's property `{name}` has the name of the list of its children. "
                        "Rename the property, or change `lowerCaseRels`."
                    )
                parent[name] = []
            if path.nodes[step + 1] not in children:
                children.add(path.nodes[step + 1])
                held = context.root.relationship_properties(relationship)
                for key, value in held.items():
                    child[f"{name}.{key}"] = value
                parent[name].append(child)
            child_ids.add(path.nodes[step + 1])
    # A tree begins at each node that no path leads to.
    roots = [held for id, held in maps.items() if id not in child_ids]
    yield from ((root,) for root in roots or [{}])
