"""Implements the helper functions of GDS, such as ``gds.util.asNode``.

The functions ``gds.similarity.*`` are in ``cypher/functions/similarity.py``.
"""

import math
import reprlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.graph.algorithms.node_values import as_vector
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.syntax.gds_names import PROJECT, VERSION
from rayft.graph.gds.configuration import refusal
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.values.references import NodeRef, boxed
from rayft.graph.values.vector import Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.gds import catalog_access
else:  # avoids a cycle: the catalog imports the operators, which import functions
    catalog_access = LazyModule("rayft.graph.gds.catalog_access")


GDS_FUNCTIONS = Namespace()

GDS_FUNCTIONS.descriptions.append(
    Description(
        "Aggregating",
        f"{PROJECT}(graphName :: STRING, sourceNode :: ANY, targetNode = null :: ANY, "
        "dataConfig = null :: MAP, configuration = null :: MAP) :: MAP",
        "Makes a projection with a relationship for each row.",
    )
)
GDS_FUNCTIONS.function("gds.version() :: STRING", "The version of GDS that is followed here.")(
    lambda: VERSION
)
GDS_FUNCTIONS.function("gds.util.NaN() :: FLOAT", "Not a number.")(lambda: math.nan)
GDS_FUNCTIONS.function("gds.util.infinity() :: FLOAT", "Positive infinity.")(lambda: math.inf)
GDS_FUNCTIONS.function(
    "gds.util.isFinite(value :: FLOAT) :: BOOLEAN",
    "Whether a value is a finite number.",
    nulls=True,
)(lambda value: value is not None and math.isfinite(value))
GDS_FUNCTIONS.function(
    "gds.util.isInfinite(value :: FLOAT) :: BOOLEAN",
    "Whether a value is infinite, not a number, or null.",
    nulls=True,
)(lambda value: value is None or not math.isfinite(value))


def _id(node: Any) -> int:
    if type(node) is NodeRef:
        return node.id
    if type(node) is not int:
        raise refusal(f"Expected a node or its id, not {reprlib.repr(node):.80}.")
    return node


def _nodes(context: Context, ids: Vector) -> Vector:
    """The nodes with these ids; null for an id that no node has."""
    valid = ~ids.null_mask() & context.root.nodes_alive(ids.data)
    return Vector(Kind.NODE, np.where(valid, ids.data, 0), None if valid.all() else valid)


@GDS_FUNCTIONS.function(
    "gds.util.asNodes(nodeIds :: LIST<ANY>) :: LIST<NODE>",
    "The nodes with some ids, as far as they exist.",
    context=True,
)
def as_nodes(context: Context, ids: Sequence[Any]) -> list[Any]:
    found = boxed(_nodes(context, Vector.of(Kind.INT, [_id(each) for each in ids])))
    return [node for node in found if node is not None]


def _as_node_column(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    (ids,) = arguments
    return _nodes(context, ids) if ids.kind is Kind.INT and len(ids) == length else None


@GDS_FUNCTIONS.function(
    "gds.util.asNode(nodeId :: ANY) :: NODE",
    "The node with an id, or null.",
    context=True,
    vector=_as_node_column,
)
def as_node(context: Context, node: Any) -> Any:
    return next(iter(as_nodes(context, [node])), None)


@GDS_FUNCTIONS.function(
    "gds.graph.exists(graphName :: STRING) :: BOOLEAN",
    "Whether the user has a projection with a name.",
    context=True,
    volatile=True,
)
def exists(context: Context, name: str) -> bool:
    return catalog_access.UserCatalog(context).has_own(name)


@GDS_FUNCTIONS.function(
    "gds.util.nodeProperty(graphName :: STRING, nodeId :: ANY, propertyKey :: STRING, "
    "nodeLabel = '*' :: STRING) :: ANY",
    "The value that a node has for a property in a projection.",
    context=True,
    volatile=True,
)
def node_property(context: Context, name: str, node: Any, key: str, label: str) -> Any:
    catalog = catalog_access.UserCatalog(context)
    stored = catalog.get(name)
    cache_key = (id(stored), key, label)
    if cache_key not in context.cache:
        projection = catalog.open(name)
        values = projection.values(key)
        has_property = projection.members(projection.properties[key].header["labels"])
        has_property &= projection.members(
            projection.chosen("node label", projection.labels, (label,))
        )
        # The entry keeps ``stored`` alive, so that the ``id(stored)`` in its key is not reused.
        context.cache[cache_key] = stored, projection.ids, has_property, values
    _, ids, has_property, values = context.cache[cache_key]
    position = int(np.searchsorted(ids, _id(node)))
    if position == len(ids) or ids[position] != _id(node):
        raise refusal(f"The node with id {_id(node)} is not in the graph `{name}`.")
    value = as_vector(values[position : position + 1]).to_list()[0]
    return value if has_property[position] and value == value else None  # NaN is a missing float
