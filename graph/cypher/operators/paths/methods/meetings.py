"""The operator of ``plan.CommonEnds``."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import Execution, Operator, page_sizes, pages, pick
from rayft.graph.cypher.operators.paths.methods.inputs import rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.meetings import meeting_nodes
from rayft.graph.traversal.path_sets import least_hops
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["CommonEndsOperator"]

_ELEMENT_BYTES = 200


class CommonEndsOperator(Operator):
    """Input rows with each node at which paths from their two sources meet."""

    __slots__ = ("input", "listing", "plan")

    def __init__(self, input: Operator, plan: p.CommonEnds, listing: Operator) -> None:
        self.input, self.plan, self.listing = input, plan, listing

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            chunk = rows_with_nodes(execution, chunk, self.plan.sources)
            for at in range(chunk.length):
                execution.budget.check()
                yield from self._rows_for(execution, chunk.slice(at, at + 1))

    def _rows_for(self, execution: Execution, row: Chunk) -> Iterator[Chunk]:
        ends, target = self._ends(execution, row), self.plan.target
        if ends is None:
            listed = self.listing.stream(replace(execution, argument=row))
            columns = (chunk.columns[target] for chunk in listed)
        else:
            columns = (
                Vector(Kind.NODE, ends[page]) for page in pages(len(ends), page_sizes(execution))
            )
        for nodes in columns:
            yield pick(row, np.zeros(len(nodes), dtype=np.int64), {target: nodes})

    def _ends(self, execution: Execution, row: Chunk) -> IntArray | None:
        """The nodes, the nearest first; None if their subgraph does not fit in memory."""
        plan, budget = self.plan, execution.budget
        sources = np.concatenate([row.columns[name].data for name in plan.sources])
        steps = Steps(plan.types or None, plan.direction, plan.minimum, None, None)
        with Attempt(budget):
            subgraph = reached_subgraph(steps.network(execution, row, 0), sources)
            budget.expect(_ELEMENT_BYTES * subgraph.size)
            first, second = subgraph.positions(sources).tolist()
            found = meeting_nodes(subgraph, (first, second), plan.minimum, budget).nonzero()[0]
            hops = least_hops(subgraph, np.array([first]), budget).take(found)
            return subgraph.nodes.take(found.take(hops.argsort(kind="stable")))
        return None
