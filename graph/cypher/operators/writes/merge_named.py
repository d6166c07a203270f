"""MERGE of a node with dynamic labels: ``MERGE (n:$(row.label) ...)``.

Rows with the same labels are merged as one batch. That equals merging row by row if no row can
match a node that a row with other labels has created. This holds if all label sets have the same
size, because then none contains another. Otherwise the rows run one by one. ON CREATE and ON MATCH
run afterwards for all rows in input order, since two rows may have found the same node by different
labels.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import Execution, Operator, arange, concat_chunks
from rayft.graph.cypher.operators.writes.merge import (
    MergeNodeOperator,
    MergeOperator,
    finish,
    gathered,
)
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["MergeNamedOperator"]

_PLACE = "@place"


class MergeNamedOperator(Operator):
    """MERGE of a node with dynamic labels."""

    __slots__ = ("general", "input")

    def __init__(self, general: MergeOperator) -> None:
        self.input = general.input
        self.general = general

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunk = gathered(self.input, execution)
        if chunk is None:
            return
        actions = self.general.actions
        groups = self._groups(execution, chunk)
        keys = self.general.blueprint.nodes[0].properties.columns(chunk, execution)
        if not _apart(groups) or not actions.keep(execution, chunk, keys):
            yield from self.general.rows(execution, [chunk])
            return
        # Number the rows, to restore the input order afterwards. A later SET may depend on it.
        chunk = chunk.with_columns({_PLACE: Vector(Kind.INT, arange(chunk.length))})
        merged: list[Chunk] = []
        created: list[bool] = []
        for names, rows in groups.items():
            execution.budget.check()
            joined = self._of(names).joined(execution, chunk.take(rows, len(rows)))
            assert joined is not None, "without actions nothing can change the rows' keys"
            merged.append(joined[0])
            created.extend(joined[1])
        whole = concat_chunks(merged)
        order = np.argsort(whole.columns[_PLACE].data, kind="stable")
        columns = {n: v.take(order) for n, v in whole.columns.items() if n != _PLACE}
        ordered = [created[place] for place in order.tolist()]
        yield from finish(execution, actions, Chunk(columns, whole.length), ordered)

    def _groups(self, execution: Execution, chunk: Chunk) -> dict[tuple[str, ...], IntArray]:
        """Group the rows by their full set of labels, static and dynamic."""
        node = self.general.blueprint.nodes[0]
        columns = [boxed(name.evaluate(chunk, execution.context)) for name in node.names]
        return rows_by_names(
            [sum(map(given_names, row), node.labels) for row in zip(*columns, strict=True)]
        )

    def _of(self, names: tuple[str, ...]) -> MergeNodeOperator:
        """A batch MERGE operator with ``names`` as its static labels."""
        blueprint = self.general.blueprint
        node = replace(blueprint.nodes[0], labels=names, names=())
        return MergeNodeOperator(self.general.with_blueprint(replace(blueprint, nodes=(node,))))


def _apart(groups: Collection[tuple[str, ...]]) -> bool:
    """Whether all label sets differ and have the same size, so that none contains another."""
    sizes = {len(names) for names in groups}
    return len(sizes) == 1 and len({frozenset(names) for names in groups}) == len(groups)
