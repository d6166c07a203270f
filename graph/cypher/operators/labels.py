"""Scans by dynamic labels and dynamic relationship types.

Nodes are found by the ordinary scans and index lookups, with one for each label and input chunk. A
node with several of the labels is returned only for the first: later scans skip the nodes that have
an earlier label, so no set of seen nodes is needed. If the rows ask for many different names, they
share one scan.

A label or type is *dynamic* if an expression computes it, as in ``MATCH (n:$all(row.labels))`` or
``MATCH (n:$any(row.labels))``. In both operators, ``names`` is that expression, and ``every`` says
that an entity must have all of the names, instead of any.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import chain
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    ArgumentOperator,
    Execution,
    UnaryOperator,
    page_sizes,
    pick,
    slices,
)
from rayft.graph.cypher.operators.index_scans import IndexSeekOperator, IndexTarget
from rayft.graph.cypher.operators.scans import NodeScanOperator, all_ids, cross
from rayft.graph.cypher.operators.writes.merge_lookups import index_for, row_keys
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE
from rayft.graph.values.arrays import spans
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Without an index, a chunk with at most this many rows is cross-joined with the label's nodes,
# and a later filter checks the properties. A longer chunk uses a hash join.
_CROSSED_ROWS_MAX = 4  # tuning only; tests vary it from 0 to 16
# With more labels than this, one scan of all nodes is faster than one scan per label.
_LABELS_MAX = 16  # tuning only; tests vary it from 0 to 2
# If a chunk's rows ask for more distinct labels or types than this, they share one scan of all
# entities.
_NAMES_MAX = 64  # tuning only; tests vary it from 0 to 2


def _any_label(root: GraphReads, ids: IntArray, labels: tuple[str, ...]) -> BoolArray:
    found = np.zeros(len(ids), dtype=np.bool_)
    for label in labels:
        found |= root.has_label(ids, label)
    return found


def _kept(chunk: Chunk, mask: BoolArray) -> Iterator[Chunk]:
    """Yield the rows where the mask is true as one chunk, or nothing if there are none."""
    if mask.all():
        yield chunk
    elif mask.any():
        rows = np.flatnonzero(mask)
        yield chunk.take(rows, len(rows))


class DynamicLabelOperator(UnaryOperator):
    """Finds nodes by dynamic labels, through an index if one covers the properties.

    ``values`` maps property keys to their required values, and determines the access path. A filter
    above rechecks the properties, but not the labels.
    """

    variable: str
    names: Compiled
    every: bool
    values: dict[str, Compiled]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            execution.budget.check()
            values = boxed(self.names.operand(chunk, execution.context))
            if len(values) == 1:
                yield from self._nodes(execution, chunk, given_names(values[0]))
                continue
            groups = rows_by_names(values)
            if len(groups) > _NAMES_MAX and not self.values and set(map(len, groups)) == {1}:
                wanted = {name: rows.tolist() for (name,), rows in groups.items()}
                yield from _by_one_scan(execution, chunk, self.variable, Kind.NODE, wanted)
                continue
            for names, rows in groups.items():
                yield from self._nodes(execution, chunk.take(rows, len(rows)), names)

    def _nodes(self, execution: Execution, chunk: Chunk, names: tuple[str, ...]) -> Iterator[Chunk]:
        """Join rows that ask for the same label ``names`` with the nodes that match them."""
        root = execution.context.root
        used_labels = tuple(name for name in names if counts_of(root).label_count(name))
        if not self.every:
            yield from self._alternatives(execution, chunk, used_labels)
            return
        if len(used_labels) < len(names):
            return
        index = index_for(root, names, self.values)
        rarest = min(names, key=counts_of(root).label_count) if names else None
        scanned_label = rarest if index is None else index[0]
        for found in self._labelled(execution, chunk, scanned_label):
            ids = found.columns[self.variable].data
            mask = np.ones(len(ids), dtype=np.bool_)
            for label in set(names) - {scanned_label}:
                mask &= root.has_label(ids, label)
            yield from _kept(found, mask)

    def _alternatives(
        self, execution: Execution, chunk: Chunk, names: tuple[str, ...]
    ) -> Iterator[Chunk]:
        """Join each row with the nodes that have any of the labels ``names``, once each."""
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
        """Join each row with the nodes of a label. A later filter checks their properties."""
        rows = ArgumentOperator()
        inner = replace(execution, argument=chunk)
        index = None if label is None else index_for(execution.context.root, (label,), self.values)
        if index is not None:
            values = tuple(self.values[key] for key in index[1])
            members = IndexTarget(self.variable, NODE, index[0], index[1])
            yield from IndexSeekOperator(rows, members, values).run(inner)
        elif self.values and chunk.length > _CROSSED_ROWS_MAX:
            yield from self._joined(execution, chunk, label)
        else:
            yield from NodeScanOperator(rows, self.variable, label).run(inner)

    def _joined(self, execution: Execution, chunk: Chunk, label: str | None) -> Iterator[Chunk]:
        """Scan the label once, and hash-join its nodes with the rows by their property values."""
        context = execution.context
        size = execution.chunk_rows
        columns = {key: value.evaluate(chunk, context) for key, value in self.values.items()}
        rows_by_key: dict[Any, list[int]] = {}
        for row, key in enumerate(row_keys(columns, chunk.length)):
            if key is not None:
                rows_by_key.setdefault(key, []).append(row)
        for ids in all_ids(execution, Kind.NODE, label):
            stored_values = {key: context.root.node_property(ids, key) for key in columns}
            rows: list[int] = []
            nodes: list[int] = []
            for node, key in zip(ids.tolist(), row_keys(stored_values, len(ids)), strict=True):
                for row in rows_by_key.get(key, ()):
                    rows.append(row)
                    nodes.append(node)
            found = Vector.of(Kind.NODE, nodes)
            yield from slices(
                pick(chunk, np.array(rows, dtype=np.int64), {self.variable: found}), size
            )


class DynamicTypeOperator(UnaryOperator):
    """Finds relationships by dynamic types. A filter above rechecks them."""

    variable: str
    names: Compiled
    every: bool

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            # Maps each type to the rows that need it. The key None means any type, as for
            # ``$all([])``.
            wanted: dict[str | None, list[int]] = {}
            for row, value in enumerate(boxed(self.names.evaluate(chunk, execution.context))):
                for name in given_names(value) or (None,) * self.every:
                    wanted.setdefault(name, []).append(row)
            if len(wanted) > _NAMES_MAX:
                yield from _by_one_scan(execution, chunk, self.variable, Kind.RELATIONSHIP, wanted)
                wanted = {None: wanted[None]} if None in wanted else {}
            for name, rows in wanted.items():
                asking = chunk.take(np.array(rows, dtype=np.int64), len(rows))
                sizes = page_sizes(execution, FEW_ROWS)
                for ids in all_ids(execution, Kind.RELATIONSHIP, name, sizes):
                    found = Chunk({self.variable: Vector(Kind.RELATIONSHIP, ids)}, len(ids))
                    yield from cross(asking, found, execution.chunk_rows)


def _by_one_scan(
    execution: Execution, chunk: Chunk, variable: str, kind: Kind, wanted: Mapping[Any, list[int]]
) -> Iterator[Chunk]:
    """Scan all entities once, and join each with the input rows that need its label or type.

    ``wanted`` maps each label or type to the numbers of those rows.
    """
    root = execution.context.root
    size = execution.chunk_rows
    for ids in all_ids(execution, kind, None, page_sizes(execution, FEW_ROWS)):
        if kind is Kind.NODE:
            places, sets = root.label_sets(ids)
        else:
            numbers, places = np.unique(root.relationship_types(ids), return_inverse=True)
            sets = [(root.type_name(number),) for number in numbers.tolist()]
        # ``sets`` are the distinct sets of names, and entity i has ``sets[places[i]]``. List the
        # input rows that ask for each set.
        of_sets = [[row for name in names for row in wanted.get(name, ())] for names in sets]
        rows = np.fromiter(chain(*of_sets), np.int64)
        lengths = np.array([*map(len, of_sets)])
        starts = (lengths.cumsum() - lengths)[places]
        counts = lengths[places]
        step = max(size // max(int(lengths.max()), 1), 1)  # many rows may ask for one name
        for part in (slice(at, at + step) for at in range(0, len(ids), step)):
            execution.budget.check()
            if len(found := ids[part].repeat(counts[part])):
                asking = rows[spans(starts[part], counts[part])]
                yield pick(chunk, asking, {variable: Vector(kind, found)})
