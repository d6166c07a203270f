"""Implements the GDS procedures that stream, write and drop the data inside a projection.

A *projection* is a named, compressed copy of a part of the graph, on which algorithms run
(``DESIGN.md``). ``catalog_procedures.py`` creates and drops whole projections.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np

from rayft.graph.algorithms.node_values import as_vector, pieces
from rayft.graph.algorithms.options import Option
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.gds import catalog_access
from rayft.graph.gds.configuration import (
    COMMON,
    CONCURRENCY,
    WRITE_CONCURRENCY,
    Configuration,
    option,
    read_configuration,
    refusal,
    shown,
)
from rayft.graph.gds.declaring import CATALOG, DATABASE, Rows, procedure
from rayft.graph.gds.draft import AGGREGATIONS, aggregated
from rayft.graph.gds.jobs import running
from rayft.graph.gds.packed_projection import ALL, PROPERTY, TYPE, PackedProjection, type_part
from rayft.graph.gds.projection_format import Array
from rayft.graph.gds.results import MUTATED, check_new_type, chunks_of
from rayft.graph.gds.writing import check_writable, write_node_properties, write_relationships
from rayft.graph.values.references import objects
from rayft.graph.values.vector import Chunk, Vector

_TO_UNDIRECTED = (
    option("relationshipType", "string"),
    option("mutateRelationshipType", "string"),
    option("aggregation", "any"),
)


def _open(
    call: Call, name: Any, given: Any, *more: Option
) -> tuple[PackedProjection, Configuration]:
    """Read a call's configuration ``given`` with ``more`` options, and open the projection."""
    options = (*more, CONCURRENCY, WRITE_CONCURRENCY, *COMMON)
    configuration = read_configuration("this procedure", options, given)
    known = catalog_access.UserCatalog(call.execution.context)
    return known.open(name, configuration["username"]), configuration


def _names(what: str, given: Any) -> tuple[str, ...]:
    """Read the argument ``what`` as a tuple of strings."""
    names: tuple[str, ...] = option(what, "strings", ()).read("this procedure", given)
    return names


def _with_constants(chunks: Iterator[Chunk], **constants: str) -> Iterator[Chunk]:
    for chunk in chunks:
        more = {name: Vector.constant(value, chunk.length) for name, value in constants.items()}
        yield Chunk({**chunk.columns, **more}, chunk.length)


# ----------------------------------------------------------------------------- node properties


def _property_of(projection: PackedProjection, key: str, labels: Any) -> tuple[Array, Array]:
    """Return the positions of the nodes with one of ``labels``, and their values for ``key``."""
    values = projection.values(key)
    having = projection.properties[key].header["labels"]
    names = _names("nodeLabels", labels)
    chosen = having if "*" in names else projection.chosen("node label", projection.labels, names)
    if lacking := [label for label in chosen if label not in having]:
        raise refusal(f"The label `{lacking[0]}` of `{projection.name}` has no property `{key}`.")
    positions = np.flatnonzero(projection.members(chosen))
    return positions, values[positions]


def _stream_node_properties(call: Call, name: Any, keys: Any, labels: Any, given: Any) -> Rows:
    projection, configuration = _open(call, name, given, option("listNodeLabels", "boolean", False))
    listed = projection.labels if configuration["listNodeLabels"] else ()
    members = {label: projection.members([label]) for label in listed if label != ALL}
    found = {key: _property_of(projection, key, labels) for key in _names("nodeProperties", keys)}
    for key, (positions, values) in found.items():
        for piece in pieces(values):
            places = positions[piece]
            columns = {
                "nodeId": as_vector(projection.ids[places]),
                "nodeProperty": Vector.constant(key, len(places)),
                "propertyValue": as_vector(values[piece]),
            }
            if "nodeLabels" in call.wanted:
                names = [[k for k, has in members.items() if has[at]] for at in places.tolist()]
                columns["nodeLabels"] = objects(names)
            yield Chunk(columns, len(places))


def _write_node_properties(call: Call, name: Any, keys: Any, labels: Any, given: Any) -> Rows:
    projection, configuration = _open(call, name, given)
    check_writable(projection)
    renamed: dict[str, str] = {}
    for each in keys if isinstance(keys, list) else [keys]:
        pairs = each.items() if isinstance(each, Mapping) else [(each, each)]
        renamed.update(_names("nodeProperties", list(pair)) for pair in pairs)  # type: ignore[misc]
    with running(call.execution, "Write node properties", configuration) as job:
        columns = []
        for key, written_key in renamed.items():
            positions, values = _property_of(projection, key, labels)
            columns.append((projection.ids[positions], written_key, values))
        written = write_node_properties(call, columns)
    yield {
        "writeMillis": job.lap_ms(),
        "graphName": name,
        "nodeProperties": sorted(renamed.values()),
        "propertiesWritten": written,
        "configuration": shown(configuration),
    }


def _drop_node_properties(call: Call, name: Any, keys: Any, given: Any) -> Rows:
    projection, configuration = _open(call, name, given, option("failIfMissing", "boolean", True))
    names = _names("nodeProperties", keys)
    if not configuration["failIfMissing"]:
        names = tuple(each for each in names if each in projection.properties)
    names = projection.chosen("node property", projection.properties, names, wildcard=False)
    labels = [projection.properties[each].header["labels"] for each in names]
    removed = sum([int(np.count_nonzero(projection.members(each))) for each in labels])
    if names:
        catalog_access.alter(
            call.execution, projection.stored, {}, [PROPERTY + each for each in names]
        )
    yield {"graphName": name, "nodeProperties": sorted(names), "propertiesRemoved": removed}


# ----------------------------------------------------------------------------- relationships


def _one_type(projection: PackedProjection, name: Any) -> str:
    return projection.chosen("relationship type", projection.types, (name,), wildcard=False)[0]


def _stream_relationships(call: Call, name: Any, keys: Any, types: Any, given: Any) -> Rows:
    projection, _ = _open(call, name, given)
    wanted = _names("relationshipProperties", keys)
    named = _names("relationshipTypes", types)
    chosen: Sequence[str] = projection.chosen("relationship type", projection.types, named)
    # '*' selects the types that have all wanted properties. If no type has them, all are kept, so
    # that reading the first one raises the error.
    if "*" in named:
        headers = {each: projection.types[each].header["properties"] for each in chosen}
        chosen = [each for each in chosen if set(wanted) <= set(headers[each])] or chosen
    for type_name in chosen:
        found = projection.relationships(type_name, wanted).directed()
        ids = projection.ids
        ends = {"sourceNodeId": ids[found.sources], "targetNodeId": ids[found.targets]}
        if not wanted:
            yield from _with_constants(chunks_of(call, ends), relationshipType=type_name)
        for key, values in found.properties.items():
            chunks = chunks_of(call, ends | {"propertyValue": values})
            yield from _with_constants(chunks, relationshipType=type_name, relationshipProperty=key)


def _write_relationships(call: Call, name: Any, type_name: Any, keys: Any, given: Any) -> Rows:
    projection, configuration = _open(call, name, given)
    check_writable(projection)
    wanted = _names("relationshipProperties", keys or None)
    with running(call.execution, "Write relationships", configuration) as job:
        found = projection.relationships(_one_type(projection, type_name), wanted).directed()
        ends = projection.ids[found.sources], projection.ids[found.targets]
        written = write_relationships(call, type_name, *ends, found.properties)
    yield {
        "writeMillis": job.lap_ms(),
        "graphName": name,
        "relationshipType": type_name,
        "relationshipProperty": wanted[0] if wanted else None,
        "relationshipProperties": list(wanted),
        "relationshipsWritten": written,
        "propertiesWritten": written * len(wanted),
        "configuration": shown(configuration),
    }


def _drop_relationships(call: Call, name: Any, type_name: Any) -> Rows:
    projection, _ = _open(call, name, {})
    header = projection.types[_one_type(projection, type_name)].header
    catalog_access.alter(call.execution, projection.stored, {}, [TYPE + type_name])
    yield {
        "graphName": name,
        "relationshipType": type_name,
        "deletedRelationships": header["count"],
        "deletedProperties": dict.fromkeys(header["properties"], header["count"]),
    }


def _to_undirected(call: Call, name: Any, given: Any) -> Rows:
    projection, configuration = _open(call, name, given, *_TO_UNDIRECTED)
    source = _one_type(projection, configuration["relationshipType"])
    target = configuration["mutateRelationshipType"]
    aggregation = configuration["aggregation"]
    header = projection.types[source].header
    if not target or header["undirected"]:
        raise refusal(
            "To make relationships undirected, give a directed `relationshipType`, and a name "
            "for the new type as `mutateRelationshipType`."
        )
    check_new_type(projection, target)
    # ``aggregation`` is a map by property, or one value for all. The key "" keeps that value even
    # if the type has no properties.
    named = (
        aggregation
        if isinstance(aggregation, Mapping)
        else dict.fromkeys(("", *header["properties"]), aggregation)
    )
    aggregations = {key: str(each or "NONE").upper() for key, each in named.items()}
    if not set(aggregations.values()) <= set(AGGREGATIONS):
        raise refusal(
            f"`aggregation` must be one of {', '.join(AGGREGATIONS)}, not {aggregation!r:.80}."
        )
    with running(call.execution, "ToUndirected", configuration) as job:
        relationships = projection.relationships(source, header["properties"])
        relationships.undirected = True
        relationships.aggregated = False
        for key in relationships.properties:
            if aggregations.get(key) == "COUNT":
                relationships.properties[key] = np.ones(len(relationships.sources))
        if set(aggregations.values()) - {"DEFAULT", "NONE"}:
            relationships = aggregated(relationships, aggregations, call.budget)
        computed = job.lap_ms()
        parts = type_part(target, [relationships], projection.node_count, MUTATED, call.budget)
        catalog_access.alter(call.execution, projection.stored, parts)
    yield dict.fromkeys(_TIMES, 0) | {
        "computeMillis": computed,
        "mutateMillis": job.lap_ms(),
        "inputRelationships": header["count"],
        "relationshipsWritten": relationships.count,
        "configuration": shown(configuration),
    }


# --- declarations

_NAME = {"graphName": "string"}
_CONFIGURATION = {"configuration": "map"}
_TYPE = {"relationshipType": "string"}
_ENDS = {"sourceNodeId": "integer", "targetNodeId": "integer", **_TYPE}
_TIMES = ("preProcessingMillis", "computeMillis", "postProcessingMillis", "mutateMillis")
# The defaults of the last two arguments: all labels or types, and an empty configuration.
_OF_ALL: tuple[Any, ...] = (["*"], {})


def _streams(many: bool) -> Iterator[Procedure]:
    """Declare the stream procedures for one property or, with ``many``, for several.

    The procedures for several properties have an extra column with the property's name.
    """
    ending = "Properties" if many else "Property"
    what = "some properties" if many else "a property"
    yield procedure(
        f"gds.graph.node{ending}.stream",
        f"Gives {what} of the nodes of a projection.",
        _stream_node_properties,
        {**_NAME, f"node{ending}": "any", "nodeLabels": "any", **_CONFIGURATION},
        {"nodeId": "integer"}
        | ({"nodeProperty": "string"} if many else {})
        | {"propertyValue": "any", "nodeLabels": "list of string"},
        _OF_ALL,
    )
    yield procedure(
        f"gds.graph.relationship{ending}.stream",
        f"Gives {what} of the relationships of a projection.",
        _stream_relationships,
        {**_NAME, f"relationship{ending}": "any", "relationshipTypes": "any", **_CONFIGURATION},
        _ENDS | ({"relationshipProperty": "string"} if many else {}) | {"propertyValue": "float"},
        _OF_ALL,
    )


def _relationship_write(
    name: str, argument: str, kind: str, defaults: tuple[Any, ...]
) -> Procedure:
    counts = dict.fromkeys(("relationshipsWritten", "propertiesWritten", "writeMillis"), "integer")
    return procedure(
        f"gds.graph.{name}.write",
        "Writes the relationships of a type of a projection to the database.",
        _write_relationships,
        {**_NAME, **_TYPE, argument: kind, **_CONFIGURATION},
        {**_NAME, **_TYPE, argument: kind, **counts, **_CONFIGURATION},
        defaults,
        DATABASE,
    )


CONTENT_PROCEDURES = (
    *_streams(many=False),
    *_streams(many=True),
    _relationship_write("relationship", "relationshipProperty", "string", ("", {})),
    _relationship_write("relationshipProperties", "relationshipProperties", "list", ({},)),
    procedure(
        "gds.graph.nodeProperties.write",
        "Writes node properties of a projection to the database.",
        _write_node_properties,
        {**_NAME, "nodeProperties": "any", "nodeLabels": "any", **_CONFIGURATION},
        {"writeMillis": "integer", **_NAME, "nodeProperties": "list of string"}
        | {"propertiesWritten": "integer", **_CONFIGURATION},
        _OF_ALL,
        DATABASE,
    ),
    procedure(
        "gds.graph.nodeProperties.drop",
        "Removes node properties from a projection.",
        _drop_node_properties,
        {**_NAME, "nodeProperties": "any", **_CONFIGURATION},
        {**_NAME, "nodeProperties": "list of string", "propertiesRemoved": "integer"},
        ({},),
        CATALOG,
    ),
    procedure(
        "gds.graph.relationships.stream",
        "Gives the relationships of a projection.",
        lambda call, name, types, given: _stream_relationships(call, name, None, types, given),
        {**_NAME, "relationshipTypes": "any", **_CONFIGURATION},
        _ENDS,
        _OF_ALL,
    ),
    procedure(
        "gds.graph.relationships.drop",
        "Removes the relationships of a type from a projection.",
        _drop_relationships,
        {**_NAME, **_TYPE},
        {**_NAME, **_TYPE, "deletedRelationships": "integer", "deletedProperties": "map"},
        changes=CATALOG,
    ),
    procedure(
        "gds.graph.relationships.toUndirected",
        "Adds the relationships of a type to a projection once more, without their directions.",
        _to_undirected,
        {**_NAME, **_CONFIGURATION},
        dict.fromkeys((*_TIMES, "inputRelationships", "relationshipsWritten"), "integer")
        | _CONFIGURATION,
        ({},),
        CATALOG,
    ),
)
