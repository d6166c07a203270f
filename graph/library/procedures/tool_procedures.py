"""Procedures for tools: the database's identity, settings, statistics, and Memgraph's schema.

A Neo4j setting is listed only if it also applies to Rayft. The procedures for Neo4j's query
collection report that Rayft does not collect queries.

The table ``TOOL_PROCEDURES`` at the end declares all of them, with the function that computes each
one's rows. Some need the client's connection or the state of the cluster, so the *gateway* (the
process that talks to clients) answers them. ``of_gateways`` declares those only so that SHOW
PROCEDURES lists them.
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, by_name, chunk_of
from rayft.graph.errors import CypherArgumentError
from rayft.graph.library.procedures.graph_schema import SchemaGroup, survey
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EXISTS, KEY, NODE, UNIQUE
from rayft.graph.values.vector import Chunk, Kind, Vector

Row = tuple[Any, ...]
Columns = tuple[tuple[str, str], ...]

# The Neo4j settings that also apply to Rayft, as (name, value, description). None of them can be
# changed at run time.
CONFIGURATION = (
    ("client.allow_telemetry", "false", "Whether clients may report how they are used."),
    ("db.query.default_language", "CYPHER_5", "The version of Cypher, if a query names none."),
    ("initial.dbms.default_database", "neo4j", "The database of clients that name none."),
    ("server.bolt.enabled", "true", "Whether clients are served over Bolt."),
)


def _string_columns(*names: str) -> tuple[tuple[str, str], ...]:
    return tuple((name, "string") for name in names)


def _info(name: str = "") -> Any:
    """Build the implementation of ``dbms.info``, or of ``db.info`` if ``name`` is empty.

    Both procedures return null as the time of creation.
    """

    def compute(call: Call, arguments: Row) -> Iterable[Chunk]:
        identity = call.root.database.replace("-", "").upper()
        yield chunk_of(_INFO, [(identity, name or call.budget.caller.database, None)])

    return compute


def _list_config(root: GraphReads, arguments: Row) -> list[Row]:
    part = (arguments[0] or "").lower()
    return [
        (name, text, value, False, value, value, False, "")
        for name, value, text in CONFIGURATION
        if part in name
    ]


def _checked_name(root: GraphReads, arguments: Row) -> list[Row]:
    """Reject an empty name. Nothing is created, because a name is registered at its first use."""
    if not arguments[0]:
        raise CypherArgumentError(
            "The name of a label, relationship type or property must have at least one character.",
            code="Neo.ClientError.Schema.TokenNameError",
        )
    return []


def of_gateways(
    name: str, inputs: Columns, outputs: Columns, text: str, defaults: Row = ()
) -> Procedure:
    """Declare a stub for a procedure that only gateways can run, so that the engine lists it."""

    def refuse(root: GraphReads, arguments: Row) -> list[Row]:
        raise _not_standalone_error(name)

    return Procedure(
        name, inputs, outputs, refuse, defaults=defaults, description=text, of_gateways=True
    )


def _not_standalone_error(name: str) -> CypherArgumentError:
    return CypherArgumentError(
        f"CALL {name}(...) must be a statement by itself, sent over Bolt. YIELD, WHERE and "
        "RETURN may follow, but no clause that uses the graph."
    )


def _metadata(call: Call, arguments: Row) -> list[Row]:
    """Answer ``tx.getMetaData`` in a trigger. Gateways answer it for clients."""
    if (metadata := call.budget.caller.metadata) is None:
        raise _not_standalone_error("tx.getMetaData")
    return [(metadata,)]


def _query_jmx(root: GraphReads, arguments: Row) -> list[Row]:
    """Answer ``dbms.queryJmx`` with no rows, because there is no Java virtual machine."""
    if not _JMX_PATTERN.fullmatch(arguments[0] or ""):
        raise CypherArgumentError(
            f"{arguments[0]!r} is not a valid JMX name pattern. It needs a domain and keys, as in "
            "'java.lang:type=Memory' or '*:*'.",
            code="Neo.ClientError.Procedure.ProcedureCallFailed",
        )
    return []


_JMX_PATTERN = re.compile(r"(?:[^:\n]*:(?:\*(?:,.+)?|[^=,:]+=.*))?")
_UPGRADED = "The servers raise the format of their data by themselves: see SHOW SERVERS."
_SECTIONS = ("GRAPH COUNTS", "TOKENS", "QUERIES")


def _retrieve_stats(root: GraphReads, arguments: Row) -> list[Row]:
    section = (arguments[0] or "").upper()
    if section == "GRAPH COUNTS":
        return [(section, _graph_counts(root))]
    if section == "TOKENS":
        tokens = {"labels": root.labels(), "relationshipTypes": root.types()}
        return [(section, {**tokens, "propertyKeys": root.keys()})]
    if section in _SECTIONS:
        return []
    raise CypherArgumentError(
        f"Unknown section `{arguments[0]}`: the valid ones are {', '.join(_SECTIONS)}."
    )


def _graph_counts(root: GraphReads) -> dict[str, Any]:
    nodes = [{"label": label, "count": root.label_count(label)} for label in root.labels()]
    types = [{"relationshipType": t, "count": root.type_count(t)} for t in root.types()]
    indexes = [
        {"labels": [i.label], "properties": list(i.properties), "totalSize": root.index_size(i)}
        for i in root.indexes()
        if i.entity == NODE and i.properties
    ]
    return {
        "nodes": [{"count": root.node_count}, *nodes],
        "relationships": [{"count": root.relationship_count}, *types],
        "indexes": indexes,
    }


def _not_collected(root: GraphReads, arguments: Row) -> list[Row]:
    return [(arguments[0], False, "Rayft does not collect queries.")]


# ----------------------------------------------------------------------------- Memgraph

_MEMGRAPH = {
    "BOOLEAN": "Boolean",
    "DATE": "Date",
    "DURATION": "Duration",
    "FLOAT": "Float",
    "INTEGER": "Integer",
    "LOCAL DATETIME": "LocalDateTime",
    "LOCAL TIME": "LocalTime",
    "MAP": "Map",
    "POINT": "Point",
    "STRING": "String",
    "ZONED DATETIME": "ZonedDateTime",
}


def _memgraph_type(name: str) -> str:
    return "List" if name.startswith("LIST") else _MEMGRAPH.get(name, "Any")


def _properties(group: SchemaGroup) -> list[dict[str, Any]]:
    """Describe a group's properties for SHOW SCHEMA INFO."""
    descriptions = []
    for key, types in sorted(group.properties.items()):
        names = Counter[str]()
        for name, count in types.items():
            names[_memgraph_type(name)] += count
        descriptions.append(
            {
                "key": key,
                "count": types.total(),
                "filling_factor": 100.0 * types.total() / group.count,
                "types": [{"type": name, "count": count} for name, count in sorted(names.items())],
            }
        )
    return descriptions


def schema_info(call: Call, arguments: Row) -> Iterable[Chunk]:
    """SHOW SCHEMA INFO: one row with a JSON text, as Memgraph's tools read it."""
    root = call.root
    counts = survey(call.root, call.budget)
    nodes = [
        {"labels": list(g.labels), "count": g.count, "properties": _properties(g)}
        for g in counts.nodes
    ]
    edges = [
        {
            "type": name,
            "start_node_labels": list(counts.nodes[source].labels),
            "end_node_labels": list(counts.nodes[target].labels),
            "count": group.count,
            "properties": _properties(group),
        }
        for (name, source, target), group in sorted(counts.connections.items())
    ]
    indexes = [
        {
            "labels": [i.label],
            "properties": [*map(dotted, i.properties)],
            "count": root.index_size(i),
        }
        for i in root.indexes()
        if i.entity == NODE and i.properties and i.constraint is None
    ]
    constraints = [
        {"type": "unique", "labels": [rule.label], "properties": list(rule.properties)}
        for rule in root.constraints()
        if (rule.entity, rule.kind) == (NODE, UNIQUE)
    ]
    schema = {
        "nodes": nodes,
        "edges": edges,
        "node_indexes": indexes,
        "edge_indexes": [],
        "node_constraints": constraints,
        "enums": [],
    }
    yield Chunk({"schema": Vector.objects([json.dumps(schema)], Kind.STRING)}, 1)


_PROPERTY_COLUMNS = (
    ("propertyName", "string"),
    ("propertyTypes", "list of string"),
    ("mandatory", "boolean"),
    ("propertyObservations", "integer"),
    ("totalObservations", "integer"),
)
# The type names that differ between Memgraph's SHOW SCHEMA INFO and its ``schema.*`` procedures.
_PROCEDURE_TYPE_NAMES = {"Integer": "Int", "List": "List[Any]", "ZonedDateTime": "DateTime"}


def _property_rows(group: SchemaGroup, required: Collection[str] = ()) -> Iterable[Row]:
    """Yield a row of ``_PROPERTY_COLUMNS`` for each property of a group of entities."""
    for key, types in sorted(group.properties.items()):
        names = {_PROCEDURE_TYPE_NAMES.get(name, name) for name in map(_memgraph_type, types)}
        yield key, sorted(names), key in required, types.total(), group.count
    if not group.properties:
        yield "", [], False, 0, group.count


def _passes_filters(config: Mapping[str, Any] | None, names: Collection[str], what: str) -> bool:
    """Whether ``names`` pass the include and exclude filters. ``what`` is "Labels" or "Rels"."""
    wanted, unwanted = ((config or {}).get(f"{verb}{what}") for verb in ("include", "exclude"))
    return (not wanted or not set(wanted).isdisjoint(names)) and set(names).isdisjoint(
        unwanted or ()
    )


def _node_types(call: Call, arguments: Row) -> Iterable[Chunk]:
    """Run Memgraph's ``schema.node_type_properties``."""
    if {"includeRels", "excludeRels"} & (arguments[0] or {}).keys():
        raise CypherArgumentError(
            "The options includeRels and excludeRels are not supported for nodes. Use "
            "includeLabels and excludeLabels."
        )
    rows: list[Row] = []
    for group in survey(call.root, call.budget).nodes:
        if _passes_filters(arguments[0], group.labels, "Labels"):
            name = "".join(f":`{label}`" for label in group.labels)
            rules = [rule for one in group.labels for rule in call.root.constraints_on(NODE, one)]
            keys = [key for rule in rules if rule.kind in (EXISTS, KEY) for key in rule.properties]
            rows += [(name, list(group.labels), *found) for found in _property_rows(group, keys)]
    yield chunk_of(_NODE_TYPES, rows)


def _relationship_types(call: Call, arguments: Row) -> Iterable[Chunk]:
    """Run Memgraph's ``schema.rel_type_properties``."""
    counts = survey(call.root, call.budget)
    rows: list[Row] = []
    for (name, source, target), group in sorted(counts.connections.items()):
        ends = (list(counts.nodes[source].labels), list(counts.nodes[target].labels))
        if _passes_filters(arguments[0], ends[0], "Labels") and _passes_filters(
            arguments[0], (name,), "Rels"
        ):
            rows += [(f":`{name}`", *ends, *each) for each in _property_rows(group)]
    yield chunk_of(_RELATIONSHIP_TYPES, rows)


_NODE_TYPES = (("nodeType", "string"), ("nodeLabels", "list of string"), *_PROPERTY_COLUMNS)
_RELATIONSHIP_TYPES = (
    ("relType", "string"),
    ("sourceNodeLabels", "list of string"),
    ("targetNodeLabels", "list of string"),
    *_PROPERTY_COLUMNS,
)
_KILLED = _string_columns("connectionId", "username", "message")
_INFO = _string_columns("id", "name", "creationDate")
_SECTION = (("section", "string"),)
_CONFIG = (("config", "map"),)
_DONE = (("section", "string"), ("success", "boolean"), ("message", "string"))
_SETTINGS = (
    *_string_columns("name", "description", "value"),
    ("dynamic", "boolean"),
    *_string_columns("defaultValue", "startupValue"),
    ("explicitlySet", "boolean"),
    *_string_columns("validValues"),
)

TOOL_PROCEDURES: Procedures = by_name(
    Procedure("db.info", (), _INFO, compute=_info(), description="The id of the database."),
    Procedure("dbms.info", (), _INFO, compute=_info("system"), description="The id of the system."),
    Procedure(
        "dbms.listConfig",
        _string_columns("searchString"),
        _SETTINGS,
        _list_config,
        defaults=("",),
        description="Settings of Neo4j that hold here, with a text in their names.",
    ),
    Procedure(
        "dbms.listCapabilities",
        (),
        (*_string_columns("name", "description"), ("value", "any")),
        lambda root, arguments: [],
        description="Capabilities that plug-ins have registered: none, as in Neo4j.",
    ),
    Procedure(
        "dbms.queryJmx",
        _string_columns("query"),
        (*_string_columns("name", "description"), ("attributes", "map")),
        _query_jmx,
        description="Beans of a Java virtual machine: there are none. Metrics are at /metrics.",
    ),
    Procedure(
        "dbms.upgradeStatus",
        (),
        _string_columns("status", "description", "resolution"),
        lambda root, arguments: [("CURRENT", _UPGRADED, "Nothing needs to be done.")],
        description="Whether dbms.upgrade() must be called after an upgrade: never.",
    ),
    Procedure(
        "dbms.upgrade",
        (),
        _string_columns("status", "upgradeResult"),
        lambda root, arguments: [("CURRENT", "Success")],
        description=f"Does nothing. {_UPGRADED}",
    ),
    *(
        Procedure(
            f"db.create{what}",
            _string_columns(f"new{what}"),
            (),
            _checked_name,
            description="Checks a name. It needs no creation: it exists once something has it.",
        )
        for what in ("Label", "Property", "RelationshipType")
    ),
    Procedure(
        "db.stats.retrieve",
        _SECTION + _CONFIG,
        (("section", "string"), ("data", "map")),
        _retrieve_stats,
        defaults=({},),
        description="Counts of the graph (GRAPH COUNTS) or its names (TOKENS).",
    ),
    Procedure(
        "db.stats.status",
        (),
        (("section", "string"), ("status", "string"), ("data", "map")),
        lambda root, arguments: [("QUERIES", "idle", {})],
        description="Whether queries are collected; they are not.",
    ),
    *(
        Procedure(
            f"db.stats.{verb}",
            _SECTION + (_CONFIG if verb == "collect" else ()),
            _DONE,
            _not_collected,
            defaults=({},) if verb == "collect" else (),
            description="Queries are not collected: says so.",
        )
        for verb in ("collect", "stop", "clear")
    ),
    of_gateways(
        "tx.setMetaData",
        (("data", "map"),),
        (),
        "What SHOW TRANSACTIONS shows as metaData of the client's transaction.",
    ),
    Procedure(
        "tx.getMetaData",
        (),
        (("metadata", "map"),),
        rows=_metadata,
        description="The metadata of the client's transaction.",
    ),
    of_gateways(
        "dbms.listConnections",
        (),
        _string_columns("connectionId", "connectTime", "connector", "username", "userAgent")
        + _string_columns("serverAddress", "clientAddress"),
        "The user's connections to all servers; for administrators, those of all users.",
    ),
    of_gateways(
        "rayft.changes.wait",
        (("from", "string"), ("seconds", "number")),
        (*_string_columns("newest", "bookmark"), ("waited", "float")),
        "Waits for a change after an identifier, and returns the newest identifier.",
    ),
    of_gateways(
        "rayft.cluster.events",
        (),
        _string_columns("time", "event")
        + tuple((name, "integer") for name in ("server", "term", "observer")),
        "The recent elections, losses and restarts of servers.",
    ),
    of_gateways(
        "rayft.cluster.jobs",
        (),
        (
            *_string_columns("id", "kind", "name", "database"),
            ("group", "integer"),
            ("state", "string"),
            ("healthy", "boolean"),
            ("last_success", "string"),
            ("lag_seconds", "float"),
            ("set_aside", "integer"),
            *_string_columns("detail", "last_error", "last_error_time", "last_report"),
            ("expected_seconds", "integer"),
            ("problems", "list of string"),
        ),
        "The state of backups, archived logs, standbys and subscribers of PostgreSQL.",
    ),
    of_gateways(
        "rayft.cluster.replicas",
        (),
        (
            *_string_columns("id", "database", "user", "process", "state"),
            ("lag_seconds", "float"),
            ("lag_entries", "integer"),
        ),
        "The embedded replicas that follow the cluster, with their lag.",
    ),
    of_gateways(
        "rayft.cluster.forgetJob",
        _string_columns("job"),
        _string_columns("id"),
        "Forgets the jobs with this id or name, until they report again.",
    ),
    of_gateways("dbms.killConnection", _string_columns("id"), _KILLED, "Closes a connection."),
    of_gateways(
        "dbms.killConnections", (("ids", "list of string"),), _KILLED, "Closes connections."
    ),
    *(
        of_gateways(
            f"dbms.{prefix}routing.getRoutingTable",
            (("context", "map"), ("database", "string")),
            (("ttl", "integer"), ("servers", "list of map")),
            "The addresses of writers, readers and routers.",
            defaults=(None,),
        )
        for prefix in ("", "cluster.")
    ),
    Procedure(
        "schema.node_type_properties",
        _CONFIG,
        _NODE_TYPES,
        compute=_node_types,
        defaults=({},),
        description="The properties of nodes by their sets of labels, as in Memgraph.",
    ),
    Procedure(
        "schema.rel_type_properties",
        _CONFIG,
        _RELATIONSHIP_TYPES,
        compute=_relationship_types,
        defaults=({},),
        description="The properties of relationships by type and ends, as in Memgraph.",
    ),
)
