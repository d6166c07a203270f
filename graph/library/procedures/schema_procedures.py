"""Implements the procedures that describe a graph's schema and contents, as in Neo4j and APOC.

They format the labels, relationship types and property types that ``graph_schema.py`` has counted.

The table ``SCHEMA_PROCEDURES`` at the end names the function behind each procedure. A *survey* is
the result of that counting, and a *group* in it holds the nodes with one set of labels, or the
relationships of one type. The procedures that wait for indexes are here, too.
"""

from collections.abc import Iterator
from itertools import product
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, by_name, chunk_of
from rayft.graph.errors import GraphError, SchemaError
from rayft.graph.library.apoc.support.type_names import apoc_type
from rayft.graph.library.procedures.graph_schema import SchemaGroup, Survey, survey
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EXISTS, KEY, NODE, UNIQUE
from rayft.graph.values import Node, Relationship
from rayft.graph.values.vector import Chunk

Row = tuple[Any, ...]

# Maps value types to their names in Neo4j's Java API.
_JAVA = {
    "BOOLEAN": "Boolean",
    "DATE": "Date",
    "DURATION": "Duration",
    "FLOAT": "Double",
    "INTEGER": "Long",
    "LOCAL DATETIME": "LocalDateTime",
    "LOCAL TIME": "LocalTime",
    "MAP": "Map",
    "POINT": "Point",
    "STRING": "String",
    "UUID": "UUID",
    "VECTOR": "Vector",
    "ZONED DATETIME": "DateTime",
    "ZONED TIME": "Time",
}


def java_type(name: str) -> str:
    """Translate a type of ``property_types.py`` to Neo4j's Java name, such as LongArray."""
    if name.startswith("LIST<"):
        return java_type(name.removeprefix("LIST<").removesuffix(" NOT NULL>")) + "Array"
    return _JAVA.get(name, "Any")


# types of properties


def _property_rows(group: SchemaGroup) -> Iterator[Row]:
    """Yield (key, types, is mandatory) per property, or a placeholder row if there is none."""
    for key, types in group.properties.items():
        yield key, sorted(map(java_type, types)), types.total() == group.count
    if not group.properties:
        yield None, None, False


def _node_types(call: Call, arguments: Row) -> list[Chunk]:
    rows: list[Row] = []
    for group in survey(call.root, call.budget).nodes:
        name = "".join(f":`{label}`" for label in group.labels)
        rows += [(name, list(group.labels), *columns) for columns in _property_rows(group)]
    return [chunk_of(_NODE_TYPES, rows)]


def _relationship_types(call: Call, arguments: Row) -> list[Chunk]:
    rows: list[Row] = []
    for name, group in survey(call.root, call.budget).relationships.items():
        rows += [(f":`{name}`", *columns) for columns in _property_rows(group)]
    return [chunk_of(_RELATIONSHIP_TYPES, rows)]


_PROPERTY_TYPES = (
    ("propertyName", "string"),
    ("propertyTypes", "list of string"),
    ("mandatory", "boolean"),
)
_NODE_TYPES = (("nodeType", "string"), ("nodeLabels", "list of string"), *_PROPERTY_TYPES)
_RELATIONSHIP_TYPES = (("relType", "string"), *_PROPERTY_TYPES)


# the graph of labels


def joined_labels(counts: Survey) -> dict[tuple[str, str, str], int]:
    """Count relationships by (source label, type, target label), skipping unlabelled ends."""
    totals: dict[tuple[str, str, str], int] = {}
    for (name, source, target), group in counts.connections.items():
        for triple in product(counts.nodes[source].labels, (name,), counts.nodes[target].labels):
            totals[triple] = totals.get(triple, 0) + group.count
    return totals


_LABEL_GRAPH = (("nodes", "list of node"), ("relationships", "list of relationship"))


def _visualization(call: Call, arguments: Row) -> list[Chunk]:
    """Return the schema as a virtual graph of labels and relationship types, with negative ids."""
    joined = joined_labels(survey(call.root, call.budget, properties=False))
    labels = {label: -number for number, label in enumerate(call.root.labels(), 1)}
    nodes = [
        Node(id, (label,), _label_properties(call.root, label)) for label, id in labels.items()
    ]
    relationships = [
        Relationship(-number, name, labels[source], labels[target], {"name": name})
        for number, (source, name, target) in enumerate(sorted(joined), 1)
    ]
    return [chunk_of(_LABEL_GRAPH, [(nodes, relationships)])]


def _label_properties(root: GraphReads, label: str) -> dict[str, Any]:
    rules = root.constraints_on(NODE, label)
    indexes = [
        dotted(",".join(info.properties))
        for info in root.indexes_on(NODE, label)
        if info.constraint is None and info.properties
    ]
    constraints = [
        f"{info.kind} ({info.enforced_label or ', '.join(info.properties)})" for info in rules
    ]
    return {"name": label, "indexes": indexes, "constraints": constraints}


# APOC


_META = (
    ("label", "string"),
    ("property", "string"),
    ("count", "integer"),
    ("unique", "boolean"),
    ("index", "boolean"),
    ("existence", "boolean"),
    ("type", "string"),
    ("array", "boolean"),
    ("sample", "list"),
    ("left", "integer"),
    ("right", "integer"),
    ("other", "list of string"),
    ("otherLabels", "list of string"),
    ("elementType", "string"),
)


def _apoc_meta_data(call: Call, arguments: Row) -> list[Chunk]:
    """Implement ``apoc.meta.data``, which lists properties and each label's relationship types.

    The whole graph is counted, so the option ``sample`` is ignored.
    """
    root = call.root
    counts = survey(root, call.budget)
    rows: list[Row] = []
    # First a row for each property of each label and type, with the columns of ``_META``.
    for entity, groups in ((NODE, counts.labels), ("relationship", counts.relationships)):
        for name, group in groups.items():
            for key, *flags, kind, is_list in described(root, entity, name, group):
                rows.append((name, key, 0, *flags, kind, is_list, None, 0, 0, [], [], entity))
    # Then two rows for each label and outgoing type: one under the label, one under the type.
    joined = joined_labels(counts)
    targets_of: dict[tuple[str, str], list[str]] = {}
    for source, name, target in sorted(joined):
        targets_of.setdefault((source, name), []).append(target)
    for (label, name), targets in targets_of.items():
        count = sum(joined[label, name, target] for target in targets)
        common_columns: Row = (
            count,
            False,
            False,
            False,
            "RELATIONSHIP",
            True,
            None,
            count,
            0,
            targets,
            [],
        )
        rows += [
            (label, name, *common_columns, "node"),
            (name, label, *common_columns, "relationship"),
        ]
    return [chunk_of(_META, rows)]


def described(root: GraphReads, entity: str, name: str, group: SchemaGroup) -> Iterator[Row]:
    """Yield (key, is unique, is indexed, is required, commonest type, is a list) per property."""
    rules = root.constraints_on(entity, name)
    unique = {key for rule in rules if rule.kind in (UNIQUE, KEY) for key in rule.properties}
    required = {key for rule in rules if rule.kind in (EXISTS, KEY) for key in rule.properties}
    indexed = {key for info in root.indexes_on(entity, name) for key in info.properties}
    for key, types in group.properties.items():
        kind = max(types, key=types.__getitem__)
        is_list = kind.startswith("LIST")
        shown = "LIST" if is_list else apoc_type(kind)
        yield key, key in unique, key in indexed, key in required, shown, is_list


# waiting for indexes, and procedures with constant answers


def _no_rows(root: GraphReads, arguments: Row) -> list[Row]:
    return []


def _await_indexes(call: Call, arguments: Row) -> list[Chunk]:
    """Wait until one index, or all, are populated. The last argument is a timeout in seconds."""
    *names, seconds = arguments
    for name in names:
        _check_index_exists(call.root, (name,))
    indexes = call.root.schema.indexes
    with call.budget.timebox(seconds):
        for name in names or indexes:
            indexes[name].wait(call.budget.check)
    for name in names or indexes:
        if not indexes[name].filled.is_set():
            raise GraphError(
                f"The index '{name}' is not populated after {seconds} seconds.",
                code="Neo.ClientError.Procedure.ProcedureCallFailed",
            )
    return []


def _check_index_exists(root: GraphReads, arguments: Row) -> list[Row]:
    name = arguments[0]
    if name not in root.schema.indexes:
        raise SchemaError(
            f"There is no index named {name!r}.", code="Neo.ClientError.Schema.IndexNotFound"
        )
    return []


def _client_settings(root: GraphReads, arguments: Row) -> list[Row]:
    return [
        (
            "client.allow_telemetry",
            "Whether clients may send data on how they are used to their makers.",
            "false",
            False,
        )
    ]


_SECONDS = ("timeOutSeconds", "integer")
_INDEX_NAME = ("indexName", "string")

SCHEMA_PROCEDURES: Procedures = by_name(
    Procedure(
        "db.schema.nodeTypeProperties",
        (),
        _NODE_TYPES,
        compute=_node_types,
        description="The properties of nodes by their sets of labels, with their types.",
    ),
    Procedure(
        "db.schema.relTypeProperties",
        (),
        _RELATIONSHIP_TYPES,
        compute=_relationship_types,
        description="The properties of relationships by type, with the types of their values.",
    ),
    Procedure(
        "db.schema.visualization",
        (),
        _LABEL_GRAPH,
        compute=_visualization,
        description="A graph with a node for each label and what joins them.",
    ),
    Procedure(
        "apoc.meta.data",
        (("config", "map"),),
        _META,
        compute=_apoc_meta_data,
        defaults=({},),
        description="The properties of labels and types, and which types join which labels.",
    ),
    Procedure(
        "db.awaitIndex",
        (_INDEX_NAME, _SECONDS),
        (),
        compute=_await_indexes,
        defaults=(300,),
        description="Waits until an index is filled.",
    ),
    Procedure(
        "db.awaitIndexes",
        (_SECONDS,),
        (),
        compute=_await_indexes,
        defaults=(300,),
        description="Waits until all indexes are filled.",
    ),
    Procedure(
        "db.prepareForReplanning",
        (_SECONDS,),
        (),
        _no_rows,
        defaults=(300,),
        description="Counts indexes anew before the next plans; counts are always up to date.",
    ),
    Procedure(
        "db.resampleIndex",
        (_INDEX_NAME,),
        (),
        _check_index_exists,
        description="Counts an index anew; counts are always up to date.",
    ),
    Procedure(
        "db.resampleOutdatedIndexes",
        (),
        (),
        _no_rows,
        description="Counts indexes anew; counts are always up to date.",
    ),
    Procedure(
        "dbms.clientConfig",
        (),
        (
            ("name", "string"),
            ("description", "string"),
            ("value", "string"),
            ("dynamic", "boolean"),
        ),
        _client_settings,
        description="Settings that clients follow.",
    ),
    Procedure(
        "dbms.showCurrentUser",
        (),
        (("username", "string"), ("roles", "list of string"), ("flags", "list of string")),
        lambda root, arguments: [("", [], [])],
        description="The user of this connection. Without authentication, the name is empty.",
    ),
)
