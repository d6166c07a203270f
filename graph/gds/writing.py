"""Writes results to the database in short steps, between which a call can be terminated.

Nodes that were deleted since the projection was made are left out. Properties are written *blind*
(``SetNodeProperty.blind``), so other clients may change the same nodes meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from rayft.graph.algorithms.node_values import as_vector, is_present, pieces
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.gds.configuration import refusal
from rayft.graph.gds.packed_projection import PackedProjection
from rayft.graph.gds.parts import Array
from rayft.graph.storage.entity_changes import NewNode
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import CreateNodes, SetNodeProperty, WriteSet

__all__ = [
    "check_writable",
    "is_blind",
    "without_deleted_nodes",
    "write_node_property",
    "write_relationships",
]


def check_writable(projection: PackedProjection) -> None:
    """Raise ``GraphError`` if a projection was built from integers instead of database nodes."""
    if not projection.header["stored_nodes"]:
        raise refusal(
            f"The graph `{projection.name}` was projected from integers and not from nodes, so "
            "nothing of it can be written to the database. Project the nodes themselves."
        )


def write_node_property(call: Call, ids: Array, key: str, values: Array) -> int:
    """Set a node property, skipping missing values. Return the number of values written."""
    written = 0
    for piece in pieces(values):
        kept = call.changes.root.nodes_alive(ids[piece]) & is_present(values[piece])
        step = WriteSet()
        step.set_node_property(ids[piece][kept], key, as_vector(values[piece][kept]), blind=True)
        call.changes.apply(step)
        written += int(np.count_nonzero(kept))
    return written


def write_relationships(
    call: Call, type_name: str, sources: Array, targets: Array, properties: Mapping[str, Array]
) -> int:
    """Create relationships between the nodes with these ids; return how many."""
    written = 0
    for piece in pieces(sources, *properties.values()):
        root = call.changes.root
        kept = root.nodes_alive(sources[piece]) & root.nodes_alive(targets[piece])
        count = int(np.count_nonzero(kept))
        first, step = call.changes.allocator.relationships(count), WriteSet()
        columns = {key: as_vector(values[piece][kept]) for key, values in properties.items()}
        for column in columns.values():
            if column.typed:
                column.valid = is_present(column.data)
        ends = sources[piece][kept], targets[piece][kept]
        step.create_relationships(np.arange(first, first + count), type_name, *ends, columns)
        call.changes.apply(step)
        written += count
    return written


def is_blind(write_set: WriteSet) -> bool:
    """Whether a write set has blind writes: node properties that hold an algorithm's result."""
    return any(type(step) is SetNodeProperty and step.blind for step in write_set.steps)


def without_deleted_nodes(write_set: WriteSet, root: Root) -> WriteSet:
    """Remove concurrently deleted nodes from the blind writes of a write set.

    Returns the same object if ``root`` has all of them, or if the write set creates nodes.
    """
    if not is_blind(write_set) or any(
        isinstance(s, CreateNodes | NewNode) for s in write_set.steps
    ):
        return write_set
    steps, changed = [], False
    for step in write_set.steps:
        if type(step) is SetNodeProperty and step.blind:
            alive = root.nodes_alive(step.ids)
            changed |= not alive.all()
            if not alive.any():
                continue
            step = replace(step, ids=step.ids[alive], values=step.values.take(alive))
        steps.append(step)
    return replace(write_set, steps=steps) if changed else write_set
