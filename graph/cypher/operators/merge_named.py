"""MERGE of a node or relationship whose labels or type are values: ``MERGE (n:$(row.label) ...)``.

Rows with the same names go together through the operator that merges all rows at once. That is the
same as row after row if no row can find what a row with other names has created: a relationship has
one type, and of two different sets of labels with the same size neither contains the other. Where
sizes differ, rows go one by one. ON CREATE and ON MATCH follow for all rows in their order, since
two of them may have found the same node by different labels.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import Execution, Operator, arange, concat_chunks
from rayft.graph.cypher.operators.create import one_type
from rayft.graph.cypher.operators.merge import (
    BatchMergeOperator,
    MergeOperator,
    finish,
    gathered,
)
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["MergeNamedOperator"]

_PLACE = "@place"


class MergeNamedOperator(Operator):
    """MERGE with dynamic labels or type. ``fast`` makes the operator for one set of names."""

    __slots__ = ("fast", "general", "input")

    def __init__(
        self, general: MergeOperator, fast: Callable[[MergeOperator], BatchMergeOperator]
    ) -> None:
        self.input = general.input
        self.general = general
        self.fast = fast

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunk = gathered(self.input, execution)
        if chunk is None:
            return
        actions = self.general.actions
        groups = self._groups(execution, chunk)
        if not _apart(groups) or not actions.keep(execution, chunk, self._keys(execution, chunk)):
            yield from self.general.rows(execution, [chunk])
            return
        # The rows leave in the order in which they came: a SET that follows may count on it.
        chunk = chunk.with_columns({_PLACE: Vector(Kind.INT, arange(chunk.length))})
        merged: list[Chunk] = []
        created: list[bool] = []
        for names, rows in groups.items():
            execution.budget.check()
            joined = self.fast(self._of(names)).joined(execution, chunk.take(rows, len(rows)))
            assert joined is not None, "without actions nothing can change the rows' keys"
            merged.append(joined[0])
            created.extend(joined[1])
        whole = concat_chunks(merged)
        order = np.argsort(whole.columns[_PLACE].data, kind="stable")
        columns = {n: v.take(order) for n, v in whole.columns.items() if n != _PLACE}
        ordered = [created[place] for place in order.tolist()]
        yield from finish(execution, actions, Chunk(columns, whole.length), ordered)

    def _keys(self, execution: Execution, chunk: Chunk) -> dict[str, Vector]:
        blueprint = self.general.blueprint
        new = blueprint.nodes[0] if blueprint.nodes else blueprint.relationships[0]
        return new.properties.columns(chunk, execution)

    def _groups(self, execution: Execution, chunk: Chunk) -> dict[tuple[str, ...], IntArray]:
        """The rows by all labels, or by the type, that they ask for."""
        blueprint = self.general.blueprint
        if blueprint.relationships:
            name = blueprint.relationships[0].name
            assert name is not None, "the type is a value"
            return rows_by_names(boxed(name.evaluate(chunk, execution.context)))
        node = blueprint.nodes[0]
        columns = [boxed(name.evaluate(chunk, execution.context)) for name in node.names]
        return rows_by_names(
            [sum(map(given_names, row), node.labels) for row in zip(*columns, strict=True)]
        )

    def _of(self, names: tuple[str, ...]) -> MergeOperator:
        """The general operator with these labels or this type written out."""
        blueprint = self.general.blueprint
        if blueprint.relationships:
            new = replace(blueprint.relationships[0], type=one_type(names), name=None)
            return self.general.with_blueprint(replace(blueprint, relationships=(new,)))
        node = replace(blueprint.nodes[0], labels=names, names=())
        return self.general.with_blueprint(replace(blueprint, nodes=(node,)))


def _apart(groups: Collection[tuple[str, ...]]) -> bool:
    """Whether no set of names contains another."""
    sizes = {len(names) for names in groups}
    return len(sizes) == 1 and len({frozenset(names) for names in groups}) == len(groups)
