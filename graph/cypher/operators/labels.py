"""Nodes by labels that are values.

They are found by the ordinary scans and index lookups, run on each chunk of the input: one for each
label. A node that has several of the labels is given by the first of them only, which is seen from
its labels, so that nothing found needs to be remembered.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import ArgumentOperator, Execution, Operator, pick, slices
from rayft.graph.cypher.operators.index_scans import IndexSeekOperator, Members
from rayft.graph.cypher.operators.merge import index_for, row_keys
from rayft.graph.cypher.operators.scans import NodeScanOperator
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.restricted.estimates import counts_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["DynamicLabelOperator"]


# So few rows are crossed with all nodes of a label, and the filter above tells them apart.
_CROSSED_ROWS_MAX = 4
# One scan of all nodes is better than a scan for each of more labels than this.
_LABELS_MAX = 16


def _any_label(root: GraphReads, ids: IntArray, labels: tuple[str, ...]) -> BoolArray:
    found = np.zeros(len(ids), dtype=np.bool_)
    for label in labels:
        found |= root.has_label(ids, label)
    return found


def _kept(chunk: Chunk, mask: BoolArray) -> Iterator[Chunk]:
    """The rows where the mask is true, if there are any."""
    if mask.all():
        yield chunk
    elif mask.any():
        rows = np.flatnonzero(mask)
        yield chunk.take(rows, len(rows))


class DynamicLabelOperator(Operator):
    """Nodes that have the labels which a value names, by index where one covers the properties.

    ``values``: what properties must equal, by key. They decide how nodes are looked for; a filter
    above has the last word on them, but not on the labels.
    """

    __slots__ = ("every", "input", "names", "values", "variable")

    def __init__(
        self,
        input: Operator,
        variable: str,
        names: Compiled,
        every: bool,
        values: tuple[tuple[str, Compiled], ...],
    ) -> None:
        self.input = input
        self.variable = variable
        self.names = names
        self.every = every
        self.values = dict(values)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            execution.budget.check()
            values = boxed(self.names.operand(chunk, execution.context))
            if len(values) == 1:
                yield from self._nodes(execution, chunk, given_names(values[0]))
                continue
            for names, rows in rows_by_names(values).items():
                yield from self._nodes(execution, chunk.take(rows, len(rows)), names)

    def _nodes(self, execution: Execution, chunk: Chunk, names: tuple[str, ...]) -> Iterator[Chunk]:
        root = execution.context.root
        known = tuple(name for name in names if counts_of(root).label_count(name))
        if not self.every:
            yield from self._alternatives(execution, chunk, known)
            return
        if len(known) < len(names):
            return
        index = index_for(root, names, self.values)
        rarest = min(names, key=counts_of(root).label_count) if names else None
        for found in self._labelled(execution, chunk, rarest if index is None else index[0]):
            ids = found.columns[self.variable].data
            mask = np.ones(len(ids), dtype=np.bool_)
            for label in names:
                mask &= root.has_label(ids, label)
            yield from _kept(found, mask)

    def _alternatives(
        self, execution: Execution, chunk: Chunk, names: tuple[str, ...]
    ) -> Iterator[Chunk]:
        root = execution.context.root
        if len(names) > _LABELS_MAX:
            for found in self._labelled(execution, chunk, None):
                execution.budget.check()
                ids = found.columns[self.variable].data
                yield from _kept(found, _any_label(root, ids, names))
            return
        for number, label in enumerate(names):
            for found in self._labelled(execution, chunk, label):
                ids = found.columns[self.variable].data
                yield from _kept(found, ~_any_label(root, ids, names[:number]))

    def _labelled(self, execution: Execution, chunk: Chunk, label: str | None) -> Iterator[Chunk]:
        """Each row with the nodes of a label that may have the properties asked for."""
        rows = ArgumentOperator()
        rows.number = -1
        inner = replace(execution, argument=chunk)
        index = None if label is None else index_for(execution.context.root, (label,), self.values)
        if index is not None:
            values = tuple(self.values[key] for key in index[1])
            members = Members(self.variable, NODE, index[0], index[1])
            seek = IndexSeekOperator(rows, members, values)
            yield from seek.run(inner)
        elif self.values and chunk.length > _CROSSED_ROWS_MAX:
            yield from self._joined(execution, chunk, label)
        else:
            yield from NodeScanOperator(rows, self.variable, label).run(inner)

    def _joined(self, execution: Execution, chunk: Chunk, label: str | None) -> Iterator[Chunk]:
        """Without an index: one scan for all rows, which are found by their values."""
        context, size = execution.context, execution.chunk_rows
        columns = {key: value.evaluate(chunk, context) for key, value in self.values.items()}
        wanted: dict[Any, list[int]] = {}
        for row, key in enumerate(row_keys(columns, chunk.length)):
            if key is not None:
                wanted.setdefault(key, []).append(row)
        start: int | None = 0
        while start is not None:
            execution.budget.check()
            ids, start = context.root.scan_nodes(label, start, size)
            held = {key: context.root.node_property(ids, key) for key in columns}
            rows: list[int] = []
            nodes: list[int] = []
            for node, key in zip(ids.tolist(), row_keys(held, len(ids)), strict=True):
                for row in wanted.get(key, ()):
                    rows.append(row)
                    nodes.append(node)
            found = Vector.of(Kind.NODE, nodes)
            yield from slices(
                pick(chunk, np.array(rows, dtype=np.int64), {self.variable: found}), size
            )
