"""Implements the GDS procedures that create, list and drop whole projections.

A *projection* is a named, compressed copy of a part of the graph, on which algorithms run
(``DESIGN.md``). ``content_procedures.py`` has the procedures for the data inside one.
"""

from datetime import UTC
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax.gds_names import PROJECT
from rayft.graph.gds import catalog_access, native_projection
from rayft.graph.gds.catalog_access import UserCatalog
from rayft.graph.gds.configuration import refusal
from rayft.graph.gds.cypher_projection import project_by_queries
from rayft.graph.gds.declaring import CATALOG, Rows, procedure, readable_size
from rayft.graph.gds.estimates import ESTIMATE, estimate_projection
from rayft.graph.gds.packed_projection import PackedProjection
from rayft.graph.gds.statistics import centrality_distribution
from rayft.graph.storage.projections.catalog import DRAFT_OWNER, StoredProjection
from rayft.graph.values.temporal.values import date_time_of_instant

_DEFAULT_VALUES = {"Integer": "-9223372036854775808", "Float": "NaN"}


def _list(call: Call, name: Any) -> Rows:
    for stored in UserCatalog(call.execution.context).visible():
        if not name or stored.name == name:
            yield _description(call, stored)


def _exists(call: Call, name: Any) -> Rows:
    yield {"graphName": name, "exists": UserCatalog(call.execution.context).has_own(name)}


def _drop(call: Call, names: Any, fail_if_missing: bool, database: str, owner: str) -> Rows:
    known = UserCatalog(call.execution.context)
    if database and database.lower() != known.caller.database.lower():
        raise refusal(
            f"To drop a graph of the database `{database}`, use a session on that database."
        )
    names = names if isinstance(names, list) else [names]
    if owner == DRAFT_OWNER and known.caller.administers:  # the leader cleans up
        catalog_access.drop_drafts(call.execution, names)
        return
    look_up = known.get if fail_if_missing else known.find
    found = [look_up(each, owner) for each in names]
    for stored in {id(each): each for each in found if each is not None}.values():
        description = _description(call, stored)
        catalog_access.drop(call.execution, stored)
        yield description


def _description(call: Call, stored: StoredProjection) -> dict[str, Any]:
    """Describe a projection. A caller who may not read it gets only its name and database."""
    projection = PackedProjection(stored, call.budget)
    names = {"graphName": stored.name, "database": call.budget.caller.database}
    if not UserCatalog(call.execution.context).may_read(projection):
        return dict.fromkeys(("degreeDistribution", *_DESCRIPTION)) | names
    header = projection.header
    nodes = projection.node_count
    count = projection.relationship_count()
    oriented = _schema(projection)
    plain = {name: each["properties"] for name, each in oriented["relationships"].items()}
    return {
        **names,
        "databaseLocation": "local" if header["stored_nodes"] else "none",
        "memoryUsage": readable_size(stored.size_bytes),
        "sizeInBytes": stored.size_bytes,
        "nodeCount": nodes,
        "relationshipCount": count,
        "configuration": header["configuration"]
        | {"username": call.budget.caller.name_of(stored.owner)},
        "density": count / (nodes * (nodes - 1)) if nodes > 1 else 0.0,
        "creationTime": date_time_of_instant(header["created_ms"] * 1_000_000, UTC),
        "modificationTime": date_time_of_instant(stored.modified_ms * 1_000_000, UTC),
        "schema": oriented | {"relationships": plain},
        "schemaWithOrientation": oriented,
        "degreeDistribution": _degrees(projection) if "degreeDistribution" in call.wanted else None,
    }


def _schema(projection: PackedProjection) -> dict[str, Any]:
    def described(kind: str, state: str) -> str:
        return f"{kind} (DefaultValue({_DEFAULT_VALUES.get(kind, 'null')}), {state})"

    headers = {name: part.header for name, part in projection.properties.items()}
    nodes = {
        label: {
            k: described(h["type"], h["state"]) for k, h in headers.items() if label in h["labels"]
        }
        for label in projection.labels
    }
    relationships = {
        name: {
            "direction": "UNDIRECTED" if part.header["undirected"] else "DIRECTED",
            "properties": dict.fromkeys(
                part.header["properties"], described("Float", part.header["state"])
            ),
        }
        for name, part in projection.types.items()
    }
    return {"graphProperties": {}, "nodes": nodes, "relationships": relationships}


def _degrees(projection: PackedProjection) -> dict[str, Any]:
    """Compute the distribution of out-degrees. An undirected relationship counts at both ends."""
    budget = projection.budget
    degrees = np.zeros(projection.node_count, dtype=np.int64)
    used = budget.used_bytes
    for name, part in projection.types.items():
        if part.header["undirected"]:
            for page in projection.pages(name, None):
                is_counted = (page.sources != page.targets) | (not part.header["aggregated"])
                np.add.at(degrees, page.targets[is_counted], 1)
        degrees += part.array("degrees", budget)
        budget.release(budget.used_bytes - used)
    return centrality_distribution(degrees)


_COUNTS = {"nodeCount": "integer", "relationshipCount": "integer"}
_MADE = {"graphName": "string", **_COUNTS, "projectMillis": "integer"}
_PROJECTIONS = {"nodeProjection": "any", "relationshipProjection": "any"}
_QUERIES = {"nodeQuery": "string", "relationshipQuery": "string"}
_DESCRIPTION = {
    **dict.fromkeys(("graphName", "database", "databaseLocation", "memoryUsage"), "string"),
    "sizeInBytes": "integer",
    **_COUNTS,
    "configuration": "map",
    "density": "float",
    "creationTime": "any",
    "modificationTime": "any",
    "schema": "map",
    "schemaWithOrientation": "map",
}

CATALOG_PROCEDURES = (
    procedure(
        PROJECT,
        "Makes a projection of the nodes with some labels and the relationships of some types.",
        lambda call, *arguments: native_projection.project(call.execution, *arguments),
        {"graphName": "string", **_PROJECTIONS, "configuration": "map"},
        dict.fromkeys(_PROJECTIONS, "map") | _MADE,
        ({},),
        CATALOG,
    ),
    procedure(
        f"{PROJECT}.estimate",
        f"Estimates the memory that {PROJECT} takes.",
        estimate_projection,
        {**_PROJECTIONS, "configuration": "map"},
        ESTIMATE,
        ({},),
    ),
    procedure(
        f"{PROJECT}.cypher",
        "Makes a projection of what one query for nodes and one for relationships return.",
        lambda call, *arguments: project_by_queries(call.execution, *arguments),
        {"graphName": "string", **_QUERIES, "configuration": "map"},
        _QUERIES | _MADE,
        ({},),
        CATALOG,
    ),
    procedure(
        "gds.graph.list",
        "Describes the user's projections, or the one with a name.",
        _list,
        {"graphName": "string"},
        {"degreeDistribution": "map", **_DESCRIPTION},
        ("",),
    ),
    procedure(
        "gds.graph.exists",
        "Whether the user has a projection with a name.",
        _exists,
        {"graphName": "string"},
        {"graphName": "string", "exists": "boolean"},
    ),
    procedure(
        "gds.graph.drop",
        "Removes one or more projections.",
        _drop,
        {"graphName": "any", "failIfMissing": "boolean", "dbName": "string", "username": "string"},
        _DESCRIPTION,
        (True, "", ""),
        CATALOG,
    ),
)
