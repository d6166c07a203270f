"""Basic procedures such as ``db.labels``, which clients and browsers call when they connect."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from rayft.graph.cypher.runtime.procedure import Procedure, Procedures, Rows
from rayft.graph.library.graph_types.inference import INFER_GRAPH_TYPE
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP

__all__ = ["BUILT_IN", "components", "components_25"]

# The Neo4j version whose Cypher and procedures this engine follows. Drivers and tools read it to
# choose their dialect.
COMPATIBLE_VERSION = "5.26.0"


def _in_use(root: GraphReads, names: Iterable[str], entity: str) -> Rows:
    """Return rows for ``names``, and for the labels or types that indexes and constraints use."""
    indexed = (name for i in root.indexes() if i.entity == entity for name in i.labels)
    ruled = (rule.label for rule in root.constraints() if rule.entity == entity)
    return [(name,) for name in dict.fromkeys((*names, *indexed, *ruled)) if name]


def _labels(root: GraphReads, arguments: tuple[Any, ...]) -> Rows:
    return _in_use(root, root.labels(), NODE)


def _types(root: GraphReads, arguments: tuple[Any, ...]) -> Rows:
    return _in_use(root, root.types(), RELATIONSHIP)


def _keys(root: GraphReads, arguments: tuple[Any, ...]) -> Rows:
    return [(name,) for name in root.keys()]  # noqa: SIM118 - not a dictionary


def components(edition: str) -> Procedure:
    """Build ``dbms.components``, which reports a Neo4j version and ``edition`` to clients."""
    return Procedure(
        "dbms.components",
        (),
        (("name", "string"), ("versions", "list of string"), ("edition", "string")),
        lambda root, arguments: [("Neo4j Kernel", [COMPATIBLE_VERSION], edition)],
        description="The version of Neo4j whose Cypher and procedures are followed here.",
    )


def components_25(plain: Procedure) -> Procedure:
    """Build the Cypher 25 form of ``dbms.components``, which adds a row of Cypher versions.

    It is a separate procedure, because programs for Neo4j 5 expect a single row.
    """
    run = plain.run
    if run is None:  # a user's procedure has taken the name
        return replace(plain, name="@dbms.components")
    return replace(
        plain,
        name="@dbms.components",
        run=lambda root, arguments: [*run(root, arguments), ("Cypher", ["5", "25"], "")],
    )


def _ping(root: GraphReads, arguments: tuple[Any, ...]) -> Rows:
    return [(True,)]


BUILT_IN: Procedures = {
    procedure.name: procedure
    for procedure in (
        Procedure(
            "db.labels",
            (),
            (("label", "string"),),
            _labels,
            description="Labels that some node has, or that an index or a constraint names.",
        ),
        Procedure(
            "db.relationshipTypes",
            (),
            (("relationshipType", "string"),),
            _types,
            description="Types that some relationship has, or an index or a constraint names.",
        ),
        Procedure(
            "db.propertyKeys",
            (),
            (("propertyKey", "string"),),
            _keys,
            description="Keys of properties that some node or relationship has.",
        ),
        components("community"),
        INFER_GRAPH_TYPE,
        Procedure(
            "db.ping",
            (),
            (("success", "boolean"),),
            _ping,
            description="Whether the database answers.",
        ),
    )
}
