"""``apoc.meta`` and ``apoc.schema``: schema introspection for tools.

Most procedures here format the result of ``survey`` (``procedures/graph_schema.py``), which counts
the whole graph. Its ``nodes`` has a *group* for each combination of labels, and ``relationships``
one for each type. Its ``connections`` has one for each (type, source, target), where source and
target are indexes into ``nodes``.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import chain
from typing import Any

from rayft.graph.cypher.functions.demands import walks
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.type_names import apoc_type
from rayft.graph.library.apoc.support.values import properties_from
from rayft.graph.library.procedures.graph_schema import SchemaGroup, Survey, survey
from rayft.graph.library.procedures.schema_procedures import described, java_type, joined_labels
from rayft.graph.storage.schema import EXISTS, KEY, NODE
from rayft.graph.values import Node, Relationship

META = Namespace()
Config = Mapping[str, Any] | None


# ----------------------------------------------------------------------------- labels as a graph


class _NameFilter:
    """Filters labels and relationship types by the include and exclude lists of a config map."""

    def __init__(self, config: Config) -> None:
        given = config or {}

        def names(*keys: str) -> frozenset[str]:
            for key in keys:
                if not isinstance(given.get(key) or [], (list, tuple)):
                    raise ValueError(f"`{key}` must be a List of Strings.")
            return frozenset(name for key in keys for name in given.get(key) or ())

        self._labels = names("includeLabels", "labels")
        self._types = names("includeRels", "rels")
        self._excluded_labels = names("excludeLabels", "excludes")
        self._excluded_types = names("excludeRels")

    def has_label(self, name: str) -> bool:
        return name not in self._excluded_labels and (not self._labels or name in self._labels)

    def has_type(self, name: str) -> bool:
        return name not in self._excluded_types and (not self._types or name in self._types)


def _graph(call: Call, config: Config) -> Iterator[Any]:
    """Build a virtual graph with a node per label and a relationship per (label, type, label).

    On each relationship, ``out`` counts the stored relationships of its type that start at the
    source label, ``in`` those that end at the target label, and ``count`` all of the type. Ids are
    negative, since nothing is stored.
    """
    root = call.root
    name_filter = _NameFilter(config)
    counted = survey(root, call.budget, properties=False)
    joined = joined_labels(counted)
    labels = [label for label in sorted(root.labels()) if name_filter.has_label(label)]
    ids = {label: -number for number, label in enumerate(labels, 1)}
    nodes = [
        Node(id, (label,), {"name": label, "count": root.label_count(label)})
        for label, id in ids.items()
    ]
    leaving, entering = _counts_by_end_label(counted)
    relationships: list[Relationship] = []
    for source, name, target in sorted(joined):
        if source in ids and target in ids and name_filter.has_type(name):
            counts = {"out": leaving[source, name], "in": entering[target, name]}
            properties = {"type": name, "count": root.type_count(name), **counts}
            number = -len(relationships) - 1
            relationships.append(Relationship(number, name, ids[source], ids[target], properties))
    yield nodes, relationships


def _counts_by_end_label(
    counted: Survey,
) -> tuple[Counter[tuple[str, str]], Counter[tuple[str, str]]]:
    """Count the outgoing and the incoming relationships for each (node label, type) pair."""
    leaving: Counter[tuple[str, str]] = Counter()
    entering: Counter[tuple[str, str]] = Counter()
    for (name, source, target), group in counted.connections.items():
        for label in counted.nodes[source].labels:
            leaving[label, name] += group.count
        for label in counted.nodes[target].labels:
            entering[label, name] += group.count
    return leaving, entering


for _name, _argument, _text in (
    ("graph", "config = {} :: MAP", "A graph with a node for each label and what joins them."),
    ("graphSample", "config = {} :: MAP", "The same as apoc.meta.graph: everything is counted."),
    ("subGraph", "config :: MAP", "The same for some labels and types: {labels: [], rels: []}."),
):
    META.procedure(
        f"apoc.meta.{_name}({_argument}) :: "
        "(nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
        _text,
    )(_graph)


# ----------------------------------------------------------------------------- counts


@META.procedure(
    "apoc.meta.stats() :: (labelCount :: INTEGER, relTypeCount :: INTEGER, "
    "propertyKeyCount :: INTEGER, nodeCount :: INTEGER, relCount :: INTEGER, labels :: MAP, "
    "relTypes :: MAP, relTypesCount :: MAP, stats :: MAP)",
    "How many nodes and relationships there are, by label and type.",
)
def stats(call: Call) -> Iterator[Any]:
    root = call.root
    leaving, entering = _counts_by_end_label(survey(root, call.budget, properties=False))
    types = {f"()-[:{name}]->()": root.type_count(name) for name in root.types()}
    types |= {f"(:{label})-[:{name}]->()": count for (label, name), count in leaving.items()}
    types |= {f"()-[:{name}]->(:{label})": count for (label, name), count in entering.items()}
    totals = {
        "labelCount": len(root.labels()),
        "relTypeCount": len(root.types()),
        "propertyKeyCount": len(root.keys()),
        "nodeCount": root.node_count,
        "relCount": root.relationship_count,
        "labels": {label: root.label_count(label) for label in root.labels()},
        "relTypes": types,
    }
    counts = {name: root.type_count(name) for name in root.types()}
    yield (*totals.values(), counts, totals)


@META.function(
    "apoc.meta.nodes.count(nodes = [] :: LIST<STRING>, config = {} :: MAP) :: INTEGER",
    "How many nodes have one of some labels; all nodes if none is named.",
    nulls=True,
    context=True,
)
def count_nodes(context: Any, labels: Any, config: Config) -> int:
    if not labels:
        return int(context.root.node_count)
    return sum(context.root.label_count(label) for label in dict.fromkeys(labels))


# ----------------------------------------------------------------------------- properties

_PROPERTY_COLUMNS = (
    "propertyName :: STRING, propertyTypes :: LIST<STRING>, mandatory :: BOOLEAN, "
    "propertyObservations :: INTEGER, totalObservations :: INTEGER"
)


def _property_rows(
    call: Call, entity: str, names: tuple[str, ...], group: SchemaGroup
) -> Iterator[Any]:
    """Yield a row of ``_PROPERTY_COLUMNS`` for each property of a group of entities."""
    required = {
        key
        for name in names
        for rule in call.root.constraints_on(entity, name)
        if rule.kind in (EXISTS, KEY)
        for key in rule.properties
    }
    for key, types in group.properties.items():
        kinds = sorted(map(java_type, types))
        yield key, kinds, key in required, types.total(), group.count
    if not group.properties:
        yield None, None, False, 0, group.count


@META.procedure(
    f"apoc.meta.nodeTypeProperties(config = {{}} :: MAP) :: (nodeType :: STRING, "
    f"nodeLabels :: LIST<STRING>, {_PROPERTY_COLUMNS})",
    "The properties of nodes by their sets of labels, with how many have them.",
)
def node_types(call: Call, config: Config) -> Iterator[Any]:
    name_filter = _NameFilter(config)
    for group in survey(call.root, call.budget).nodes:
        if group.count and (not group.labels or any(map(name_filter.has_label, group.labels))):
            name = ":".join(f"`{label}`" for label in group.labels)
            for row in _property_rows(call, NODE, group.labels, group):
                yield f":{name}", list(group.labels), *row


@META.procedure(
    f"apoc.meta.relTypeProperties(config = {{}} :: MAP) :: (relType :: STRING, "
    f"sourceNodeLabels :: LIST<STRING>, targetNodeLabels :: LIST<STRING>, {_PROPERTY_COLUMNS})",
    "The properties of relationships by type and by the labels of their ends.",
)
def relationship_types(call: Call, config: Config) -> Iterator[Any]:
    name_filter = _NameFilter(config)
    counted = survey(call.root, call.budget)
    for name, source, target in sorted(counted.connections):
        if name_filter.has_type(name):
            end_labels = [list(counted.nodes[end].labels) for end in (source, target)]
            for row in _property_rows(call, "relationship", (name,), counted.relationships[name]):
                yield f":`{name}`", *end_labels, *row


@META.procedure(
    "apoc.meta.schema(config = {} :: MAP) :: (value :: MAP)",
    "A map of labels and types with their properties and what joins them.",
)
def schema(call: Call, config: Config) -> Iterator[Any]:
    counted = survey(call.root, call.budget)
    types = counted.relationships
    properties_by_type = {
        name: _property_map(call, "relationship", name, group) for name, group in types.items()
    }
    value: dict[str, Any] = {
        name: {"type": "relationship", "count": group.count, "properties": properties_by_type[name]}
        for name, group in types.items()
        if group.count
    }
    companion_labels: dict[str, dict[str, None]] = {}
    for group in counted.nodes:
        if group.count:
            for label in group.labels:
                companion_labels.setdefault(label, {}).update(dict.fromkeys(group.labels))
    joins = _relationships_by_label(counted, properties_by_type)
    for label in call.root.labels():
        value[label] = {
            "type": "node",
            "count": call.root.label_count(label),
            "labels": [other for other in companion_labels.get(label, ()) if other != label],
            "properties": _property_map(
                call, NODE, label, counted.labels.get(label, SchemaGroup(()))
            ),
            "relationships": joins.get(label, {}),
        }
    yield (value,)


def _property_map(call: Call, entity: str, name: str, group: SchemaGroup) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, unique, indexed, required, kind, is_list in described(call.root, entity, name, group):
        last = {"unique": unique} if entity == NODE else {"array": is_list}
        found[key] = {"type": kind, "existence": required, "indexed": indexed, **last}
    return found


def _relationships_by_label(
    counted: Survey, properties: dict[str, Any]
) -> dict[str, dict[str, Any]]:
    """Describe the relationship types of each label's nodes, keyed by label and then by type.

    If a type occurs in both directions, only the outgoing one is reported.
    """
    joins: dict[str, dict[str, Any]] = {}
    connections = sorted(counted.connections.items())
    for direction in ("out", "in"):
        for (name, *ends), group in connections:
            here, there = ends if direction == "out" else reversed(ends)
            for label in counted.nodes[here].labels:
                entry = joins.setdefault(label, {}).setdefault(
                    name,
                    {
                        "count": 0,
                        "direction": direction,
                        "labels": {},
                        "properties": properties[name],
                    },
                )
                if entry["direction"] == direction:
                    entry["count"] += group.count
                    entry["labels"].update(dict.fromkeys(counted.nodes[there].labels))
    for entry in chain.from_iterable(map(dict.values, joins.values())):
        entry["labels"] = list(entry["labels"])
    return joins


# ----------------------------------------------------------------------------- types of values


@META.function(
    "apoc.meta.cypher.type(value :: ANY) :: STRING",
    "The type of a value, such as INTEGER or LIST OF STRING.",
    nulls=True,
)
@walks
def type_of_value(value: Any) -> str:
    return apoc_type(value, of_value=True)


@META.function(
    "apoc.meta.cypher.isType(value :: ANY, type :: STRING) :: BOOLEAN",
    "Whether a value has a type, by the names of apoc.meta.cypher.type.",
    nulls=True,
)
@walks
def is_type(value: Any, type: str) -> bool:
    return apoc_type(value, of_value=True).lower() == type.lower()


@META.function(
    "apoc.meta.cypher.types(props :: ANY) :: MAP",
    "The types of the properties of a node, a relationship or a map.",
    context=True,
)
@walks
def types_of_values(context: Any, held: Any) -> dict[str, str]:
    found = properties_from(context, held)
    return {key: apoc_type(value, of_value=True) for key, value in found.items()}


# ----------------------------------------------------------------------------- indexes


def _has_index_or_constraint(
    entity: str, constraints: bool, context: Any, label: str, keys: Any
) -> bool:
    infos = context.root.constraints() if constraints else context.root.indexes()
    return any(
        (info.entity, info.label) == (entity, label) and list(info.properties) == list(keys)
        for info in infos
    )


for _what, _entity, _argument in (
    ("node", NODE, "labelName"),
    ("relationship", "relationship", "type"),
):
    for _article, _thing, _constraints in (("an", "index", False), ("a", "constraint", True)):
        META.function(
            f"apoc.schema.{_what}.{_thing}Exists({_argument} :: STRING, propertyName :: "
            "LIST<STRING>) :: BOOLEAN",
            f"Whether there is {_article} {_thing} on exactly these properties.",
            context=True,
        )(partial(_has_index_or_constraint, _entity, _constraints))
