"""``rayft.import.create``: many nodes and relationships at once, for ``memgraph_ha import``.

They come as the bytes of a write set (``write_set_codec.py``), so columns stay columns from the
files to the graph. What is new there has no ids yet: nodes are numbered from 0 on, and get ids here
in that order.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.procedures.procedures import Call, Procedure, Procedures
from rayft.graph.errors import CorruptionError, CypherArgumentError
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet
from rayft.graph.storage.write_set_codec import decode
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["BULK_PROCEDURES", "CREATE_ROWS"]

CREATE_ROWS: Final = "rayft.import.create"


def _create(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    given = _decoded(arguments[0])
    nodes = [op for op in given if isinstance(op, CreateNodes)]
    relationships = [op for op in given if isinstance(op, CreateRelationships)]
    others = len(given.operations) - len(nodes) - len(relationships)
    if others or given.capture or given.log_settings:
        raise CypherArgumentError(f"{CREATE_ROWS} creates nodes and relationships, and no more.")
    count = sum(len(op.ids) for op in nodes)
    allocator = call.changes.allocator
    numbers = np.concatenate([op.ids for op in nodes]) if nodes else np.arange(0)
    if not np.array_equal(np.sort(numbers), np.arange(count)):
        raise CypherArgumentError(f"The nodes must have the numbers 0 to {count - 1}, each once.")
    first = allocator.nodes(count)
    step = WriteSet()  # made by its own methods, because they check names and values
    for op in nodes:
        step.create_nodes(op.ids + first, op.labels, op.properties)
    for relation in relationships:
        _check_alive(call, relation.sources)
        _check_alive(call, relation.targets)
        start = allocator.relationships(len(relation.ids))
        ids = np.arange(start, start + len(relation.ids), dtype=np.int64)
        ends = (relation.sources, relation.targets)
        step.create_relationships(ids, relation.type, *ends, relation.properties)
    call.budget.check()
    call.changes.apply(step)
    yield Chunk({"first": Vector.of(Kind.INT, [first])}, 1)


def _decoded(data: Any) -> WriteSet:
    if not isinstance(data, bytes):
        raise CypherArgumentError(f"{CREATE_ROWS} takes a byte array.")
    try:
        return decode(data)
    except CorruptionError as error:
        raise CypherArgumentError(f"{CREATE_ROWS} cannot read these rows: {error}") from None


def _check_alive(call: Call, ids: IntArray) -> None:
    alive = call.root.nodes_alive(ids)
    if not alive.all():
        gone = ids[~alive].item(0)
        raise CypherArgumentError(f"Node {gone}, at which a relationship should be, is not there.")


BULK_PROCEDURES: Procedures = {
    CREATE_ROWS: Procedure(
        CREATE_ROWS,
        (("rows", "any"),),
        (("first", "integer"),),
        compute=_create,
        description="Creates the nodes and relationships that 'memgraph_ha import' has read.",
        writes=True,
    )
}
