"""Writes results to the database in short steps, between which a call can be terminated.

Nodes that were deleted since the projection was made are left out. Properties are written *blind*
(``SetNodeProperty.blind``), so other clients may change the same nodes meanwhile. A result that is
too large for one transaction is left to the caller in parts, if it allows that
(``graph/transactions/split_writes.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.runtime.budget import WritePart
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import ErrorText, LimitError
from rayft.graph.storage.entity_changes import NewNode, NodeDeleted
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import CreateNodes, DeleteNodes, WriteSet, is_blind_step
from rayft.graph.storage.write_set_codec import encode

if TYPE_CHECKING:
    from rayft.graph.algorithms import node_values
    from rayft.graph.cypher.operators.writes.procedure_writes import ProcedureWrites
    from rayft.graph.gds import configuration
    from rayft.graph.gds.packed_projection import PackedProjection
    from rayft.graph.gds.projection_format import Array
else:
    configuration = LazyModule("rayft.graph.gds.configuration")
    node_values = LazyModule("rayft.graph.algorithms.node_values")


# The rows from which the size of a result is estimated.
_SAMPLE_ROWS = 1_024
# A result is split from this share of the limit on, since its size is only estimated.
_FULL_SHARE = 0.98
# The size of one part of a result that is split, as a share of the limit of a transaction. Servers
# then need little memory for it, and the estimate may be far off.
_PART_SHARE = 1 / 8


def check_writable(projection: PackedProjection) -> None:
    """Raise ``GraphError`` if a projection was built from integers instead of database nodes."""
    if not projection.header["stored_nodes"]:
        raise configuration.refusal(
            f"The graph `{projection.name}` was projected from integers and not from nodes, so "
            "nothing of it can be written to the database. Project the nodes themselves."
        )


def check_size(call: Call, size_bytes: int) -> None:
    """Raise ``LimitError`` if a result of at least this size cannot be written."""
    bytes_max = call.budget.write_bytes_max
    if bytes_max is not None and size_bytes > bytes_max and call.budget.write_parts is None:
        raise LimitError(
            ErrorText(
                f"The result would take {size_bytes >> 20} MiB, but a transaction may write at "
                f"most {bytes_max >> 20} MiB.",
                "Run this call as a statement of its own, outside an explicit transaction and "
                "without a rayft.transaction_id. It then writes in several transactions.",
            ),
            code="Neo.ClientError.General.LimitReached",
        )


class _Table(NamedTuple):
    """Rows to write. ``step`` makes the write set for some of them."""

    ends: tuple[Array, ...]  # the nodes that must still exist for a row to be written
    values: tuple[Array, ...]
    step: Callable[[Root, IdAllocator, slice], WriteSet]

    def pieces(self) -> list[slice]:
        return list(node_values.pieces(*self.ends[:1], *self.values))

    def write(self, some: list[slice], changes: ProcedureWrites) -> int:
        written = 0
        for piece in some:
            changes.apply(step := self.step(changes.root, changes.allocator, piece))
            written += step.rows
        return written

    def row_bytes(self, root: Root) -> float:
        """Estimate the bytes of a row in the log, from a sample."""
        sample = slice(0, None, max(len(self.ends[0]) // _SAMPLE_ROWS, 1))
        step = self.step(root, IdAllocator(0, 0), sample)
        return len(encode(step, matrices=True)) / len(self.ends[0][sample])


def _write(call: Call, tables: list[_Table]) -> int:
    """Write tables, or leave them to the caller in parts. Return the number of rows written."""
    parts = call.budget.write_parts
    bytes_max = call.budget.write_bytes_max
    tables = [table for table in tables if len(table.ends[0])]
    if parts is not None and bytes_max is not None:
        root = call.changes.root
        sizes = [table.row_bytes(root) for table in tables]
        pairs = list(zip(tables, sizes, strict=True))
        if sum(len(table.ends[0]) * size for table, size in pairs) > bytes_max * _FULL_SHARE:
            for table, size in pairs:
                parts += _parts(table, max(int(bytes_max * _PART_SHARE / size), 1), root)
            return sum(part.rows for part in parts)
    return sum(table.write(table.pieces(), call.changes) for table in tables)


def _parts(table: _Table, rows_max: int, root: Root) -> Iterator[WritePart]:
    """Split a table into parts of at most ``rows_max`` rows, each for its own transaction."""
    count = len(table.ends[0])
    size = min(table.pieces()[0].stop, rows_max)
    for start in range(0, count, rows_max):
        stop = min(start + rows_max, count)
        kept = [root.nodes_alive(ids[start:stop]) for ids in table.ends]
        if len(table.ends) == 1:  # a node without a value gets no property
            kept.append(node_values.is_present(table.values[0][start:stop]))
        some = [slice(at, min(at + size, stop)) for at in range(start, stop, size)]
        yield WritePart(int(np.all(kept, axis=0).sum()), partial(table.write, some))


def write_node_properties(call: Call, columns: Iterable[tuple[Array, str, Array]]) -> int:
    """Set properties, each given as (ids, key, values). Return the number of values written.

    Missing values are skipped.
    """

    def step(ids: Array, key: str, values: Array, root: Root, _: object, rows: slice) -> WriteSet:
        kept = root.nodes_alive(ids[rows]) & node_values.is_present(values[rows])
        made = WriteSet()
        made.set_node_property(
            ids[rows][kept], key, node_values.as_vector(values[rows][kept]), blind=True
        )
        return made

    return _write(call, [_Table(each[:1], each[2:], partial(step, *each)) for each in columns])


def write_relationships(
    call: Call, type_name: str, sources: Array, targets: Array, properties: Mapping[str, Array]
) -> int:
    """Create relationships between the nodes with these ids; return how many."""

    def step(root: Root, allocator: IdAllocator, rows: slice) -> WriteSet:
        kept = root.nodes_alive(sources[rows]) & root.nodes_alive(targets[rows])
        count = int(np.count_nonzero(kept))
        first = allocator.relationships(count)
        made = WriteSet()
        columns = {
            key: node_values.as_vector(values[rows][kept]) for key, values in properties.items()
        }
        for column in columns.values():
            if column.typed:
                column.valid = node_values.is_present(column.data)
        ends = sources[rows][kept], targets[rows][kept]
        made.create_relationships(np.arange(first, first + count), type_name, *ends, columns)
        return made

    return _write(call, [_Table((sources, targets), tuple(properties.values()), step)])


def is_blind(write_set: WriteSet) -> bool:
    """Whether a write set has blind writes: node properties that hold an algorithm's result."""
    return any(map(is_blind_step, write_set.steps))


def deletes_nodes(write_set: WriteSet) -> bool:
    """Whether a write set deletes nodes, which blind writes must then leave out."""
    return any(isinstance(step, DeleteNodes | NodeDeleted) for step in write_set.steps)


def without_deleted_nodes(write_set: WriteSet, root: Root) -> WriteSet:
    """Remove concurrently deleted nodes from the blind writes of a write set.

    Returns the same object if ``root`` has all of them, or if the write set creates nodes.
    """
    if not is_blind(write_set) or any(
        isinstance(s, CreateNodes | NewNode) for s in write_set.steps
    ):
        return write_set
    steps = []
    changed = False
    for step in write_set.steps:
        if is_blind_step(step) and not (alive := root.nodes_alive(step.ids)).all():
            changed = True
            if not alive.any():
                continue
            step = replace(step, ids=step.ids[alive], values=step.values.take(alive))
        steps.append(step)
    return replace(write_set, steps=steps) if changed else write_set
