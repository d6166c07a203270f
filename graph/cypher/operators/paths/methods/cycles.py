"""Implements the ``OnCycle`` operator, which drops rows that cannot close a cyclic pattern.

It computes the graph's strongly connected components once. Two nodes lie on a common cycle only if
they are in the same component, so no paths need to be listed for the other rows.
"""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import Execution, Operator, UnaryOperator, pick, slices
from rayft.graph.cypher.operators.paths.methods.inputs import gathered, rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.components import strong_components
from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.subgraph import Subgraph
from rayft.graph.values.vector import Chunk, IntArray

# With fewer rows, each row gets its own search, which can stop early.
_ROWS_MIN = 8  # tuning only; tests vary it from 2 to 4
# ``_ROW_WORK`` is the estimated work of reading the nodes that one row reaches. The components of
# the whole graph are computed if it has fewer than ``_NODES_PER_ROW`` nodes per input row.
_ROW_WORK = 500  # tuning only; tests vary it from 1e12 to 0
_NODES_PER_ROW = 16


class OnCycleOperator(UnaryOperator):
    """Keeps the rows whose two nodes are in one strongly connected component that has a cycle.

    If a chunk has few rows, or computing the components fails, the operator ``search`` filters the
    rows instead. If that is None, all rows pass, and a later expansion tests them.
    """

    plan: p.OnCycle
    steps: Steps
    search: Operator | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        known: list[_Components] = []
        for chunk in gathered(self.input.stream(execution), execution):
            chunk = rows_with_nodes(execution, chunk, {self.plan.source, self.plan.target})
            kept_rows = None
            if chunk.length >= _ROWS_MIN:
                with Attempt(execution.budget):
                    kept_rows = self._on_cycles(execution, chunk, known)
            if kept_rows is None and self.search is not None:
                yield from self.search.stream(replace(execution, argument=chunk))
            else:
                yield from slices(kept_rows or chunk, execution.chunk_rows)

    def _on_cycles(self, execution: Execution, chunk: Chunk, known: list[_Components]) -> Chunk:
        """Keep the rows on a cycle. ``known`` caches the whole graph's components across chunks."""
        plan = self.plan
        sources = chunk.columns[plan.source].data
        targets = chunk.columns[plan.target].data
        network = self.steps.network(execution, chunk, 0, plan.reverse)
        whole_graph = network.compact(_ROW_WORK * chunk.length)
        if whole_graph is None or not len(whole_graph.subgraph.nodes):
            known.clear()
        elif not known or known[0].subgraph is not whole_graph.subgraph:
            known.clear()
            if len(whole_graph.subgraph.nodes) < _NODES_PER_ROW * chunk.length:
                known.append(_Components(whole_graph.subgraph, execution.budget))
        if known:
            components = known[0]
        else:
            subgraph = reached_subgraph(network, distinct(sources), plan.maximum)
            components = _Components(subgraph, execution.budget)
        return pick(chunk, components.on_one_cycle(sources, targets), {})


class _Components:
    """The strongly connected components of a subgraph."""

    def __init__(self, subgraph: Subgraph, budget: SearchBudget) -> None:
        self.subgraph = subgraph
        self._held = HeldMemory(budget)
        self._numbers = numbers = strong_components(subgraph, budget)
        self._held.add(numbers.nbytes + subgraph.size_bytes)
        # A node is on a cycle if its component has another node, or if it has a self-loop.
        self._is_on_cycle = np.bincount(numbers).take(numbers) > 1
        self._is_on_cycle[subgraph.targets[subgraph.sources() == subgraph.targets]] = True

    def on_one_cycle(self, sources: IntArray, targets: IntArray) -> IntArray:
        """Return each ``i`` for which ``sources[i]`` and ``targets[i]`` lie on one closed walk."""
        starts = self.subgraph.positions(sources)
        places = (self._is_on_cycle.take(starts) & (starts >= 0)).nonzero()[0]
        ends = self.subgraph.positions(targets.take(places))
        return places.compress((ends >= 0) & (self._numbers[ends] == self._numbers[starts[places]]))
