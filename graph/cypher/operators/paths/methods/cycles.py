"""The operator of ``plan.OnCycle``, which finds the strongly connected components once."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.base import Execution, Operator, pick, slices
from rayft.graph.cypher.operators.paths.methods.inputs import gathered, rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.components import strong_components
from rayft.graph.values.vector import Chunk

__all__ = ["OnCycleOperator"]

# Fewer rows search one by one, because each of those searches may end early.
_ROWS_MIN = 8
# The work of reading what a row reaches. Rows for this share of all nodes take the whole graph.
_ROW_WORK, _NODES_PER_ROW = 500, 4


class OnCycleOperator(Operator):
    """Input rows whose nodes are in one component with a cycle."""

    __slots__ = ("input", "plan", "search", "steps")

    def __init__(
        self, input: Operator, plan: p.OnCycle, steps: Steps, search: Operator | None
    ) -> None:
        self.input, self.plan, self.steps, self.search = input, plan, steps, search

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in gathered(self.input.stream(execution), execution):
            chunk = rows_with_nodes(execution, chunk, {self.plan.source, self.plan.target})
            found = None
            if chunk.length >= _ROWS_MIN:
                with Attempt(execution.budget):
                    found = self._on_cycles(execution, chunk)
            if found is None and self.search is not None:
                yield from self.search.stream(replace(execution, argument=chunk))
            else:
                yield from slices(found or chunk, execution.chunk_rows)

    def _on_cycles(self, execution: Execution, chunk: Chunk) -> Chunk:
        plan = self.plan
        sources, targets = chunk.columns[plan.source].data, chunk.columns[plan.target].data
        network = self.steps.network(execution, chunk, 0, plan.reverse)
        whole = network.compact(_ROW_WORK * chunk.length)
        if whole is not None and 0 < len(whole.subgraph.nodes) < _NODES_PER_ROW * chunk.length:
            subgraph = whole.subgraph
        else:
            subgraph = reached_subgraph(network, distinct(sources), plan.maximum)
        components = strong_components(subgraph, execution.budget)
        left = components.take(subgraph.sources())
        has_cycle = np.zeros(len(components), dtype=np.bool_)
        has_cycle[left[left == components.take(subgraph.targets)]] = True
        starts, ends = subgraph.positions(sources), subgraph.positions(targets)
        own = components.take(starts)
        passed = has_cycle.take(own) & (starts >= 0) & (ends >= 0) & (components.take(ends) == own)
        return pick(chunk, passed.nonzero()[0], {})
