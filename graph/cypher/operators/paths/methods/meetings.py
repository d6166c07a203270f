"""Implements the ``CommonEnds`` operator, which finds the nodes ``x`` of ``(a)-[*]->(x)<-[*]-(b)``.

A typical use is finding common ancestors. The two paths must share no relationship, and
``graph/traversal/meetings.py`` decides that without listing them.
"""

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    page_sizes,
    pages,
    pick,
    slices,
)
from rayft.graph.cypher.operators.paths.methods.inputs import rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.meetings import meeting_nodes
from rayft.graph.traversal.path_sets import PathSet, least_hops
from rayft.graph.traversal.subgraph import Subgraph
from rayft.graph.traversal.summaries import SummaryRequest, summarise
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The column that numbers the input rows of the fallback plan, which enumerates the paths.
ROW = f"{p.HIDDEN}row of common ends"
_ELEMENT_BYTES = 200
# Enumerating and testing this many paths takes as long as ``meeting_nodes`` for one row.
_FEW_PATHS = 64  # tuning only; tests vary it from 0 to 16


class CommonEndsOperator(UnaryOperator):
    """Joins each input row with every node at which paths from its two source nodes meet.

    ``listing`` is the fallback plan, which enumerates the paths. It runs if there are few paths, or
    if the algorithm fails inside ``with Attempt(...)``, which suppresses the error.
    """

    plan: p.CommonEnds
    listing: Operator

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            chunk = rows_with_nodes(execution, chunk, self.plan.sources)
            if chunk.length > 1 and self._has_few_paths(execution, chunk):
                yield from self._listed(execution, chunk)
                continue
            for row in slices(chunk, 1):
                execution.budget.check()
                if (ends := self._ends(execution, row)) is None:
                    yield from self._listed(execution, row)
                    continue
                for page in pages(len(ends), page_sizes(execution)):
                    nodes = Vector(Kind.NODE, ends[page])
                    yield pick(row, np.zeros_like(nodes.data), {self.plan.target: nodes})

    def _listed(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        numbered = chunk.with_columns({ROW: Vector(Kind.INT, np.arange(chunk.length))})
        target = self.plan.target
        for found in self.listing.stream(execution.inner(numbered, ROW)):
            yield pick(chunk, found.columns[ROW].data, {target: found.columns[target]})

    def _reached(self, execution: Execution, chunk: Chunk, sources: IntArray) -> Subgraph:
        """The subgraph of all that the pattern's relationships reach from ``sources``."""
        steps = Steps(self.plan.types or None, self.plan.direction, 0, None, None)
        return reached_subgraph(steps.network(execution, chunk, 0), sources)

    def _has_few_paths(self, execution: Execution, chunk: Chunk) -> bool:
        """Whether the paths from the first source are few or never branch, so listing is faster."""
        sources = chunk.columns[self.plan.sources[0]].data
        budget = execution.budget
        with Attempt(budget):
            subgraph = self._reached(execution, chunk, sources)
            if np.diff(subgraph.offsets).max() <= 1:
                return True
            paths_max = _FEW_PATHS * chunk.length
            if len(subgraph.targets) > paths_max:
                return False
            # Count the paths without listing them. A count is negative if it overflows.
            starts = subgraph.positions(sources)
            ends = np.ones(len(subgraph.nodes), dtype=np.bool_)
            paths = PathSet(subgraph, starts, ends, 0, None, "relationships", False, budget)
            (summary,) = summarise(
                paths, SummaryRequest((), counts=True, trails=False, by_source=False)
            )
            return bool(summary.counts.min() > 0 and summary.counts.sum(dtype=float) <= paths_max)
        return False

    def _ends(self, execution: Execution, row: Chunk) -> IntArray | None:
        """The common end nodes, nearest first; None if their subgraph does not fit in memory."""
        plan = self.plan
        budget = execution.budget
        sources = np.concatenate([row.columns[name].data for name in plan.sources])
        with Attempt(budget):
            subgraph = self._reached(execution, row, sources)
            budget.expect(_ELEMENT_BYTES * subgraph.size)
            first, second = subgraph.positions(sources).tolist()
            found = meeting_nodes(subgraph, (first, second), plan.minimum, budget).nonzero()[0]
            hops = least_hops(subgraph, np.array([first]), budget).take(found)
            return subgraph.nodes.take(found.take(hops.argsort(kind="stable")))
        return None
