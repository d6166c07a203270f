"""Implements basic procedures such as ``db.labels``, which clients call when they connect."""

from collections.abc import Iterable
from typing import Any

from rayft.graph.cypher.runtime.procedure import Procedure, Procedures, Rows, by_name
from rayft.graph.library.graph_types.inference import INFER_GRAPH_TYPE
from rayft.graph.library.procedures.components import components
from rayft.graph.neo4j_versions import NEO4J_VERSION
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP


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


BUILT_IN: Procedures = by_name(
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
    components(NEO4J_VERSION, "community"),
    INFER_GRAPH_TYPE,
    Procedure(
        "db.ping",
        (),
        (("success", "boolean"),),
        lambda root, arguments: [(True,)],
        description="Whether the database answers.",
    ),
)
