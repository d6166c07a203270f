"""Finds the part of the graph that lies within some cost of a node.

A search may stop at that cost only if no weight in the graph is negative, because a negative weight
could bring a path back below the limit. ``graph/traversal`` builds a weighted subgraph of all steps
only if no weight is negative or null, and caches it between statements. So if that subgraph exists,
a local search is safe.

Without this search, the time of ``MATCH p = (a)-[:ROAD*]->(b) RETURN reduce(s = 0, r IN
relationships(p) | s + r.metres) AS total ORDER BY total LIMIT 1`` grows with the whole graph, even
for two close junctions.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.operators.paths.methods.values import RowContext
from rayft.graph.cypher.operators.paths.steps import Steps, StepValue
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.traversal.breadth import reachable
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.network import SubgraphNetwork
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX
from rayft.graph.traversal.subgraph import NO_IDS, Subgraph
from rayft.graph.values.vector import IntArray

# The work of a path operator per node that it reaches, in the units of ``traversal/limits.py``.
_NODE_WORK = 1_000  # tuning only; tests vary it from 1e12 to 0
# A cost that is added up in another order may differ by this fraction.
_ROUNDING = 1e-9


@dataclass(frozen=True, slots=True)
class CostLimit:
    """A compiled limit on path cost: ``initial`` plus the sum of ``term`` is at most ``bound``."""

    term: StepValue
    initial: Compiled
    bound: Compiled

    def radius(self, row: RowContext) -> float | None:
        """Return the most that the hops of a path may cost in total, with a margin for rounding.

        Returns None unless ``initial`` and ``bound`` are numbers that floats can hold exactly.
        """
        initial, bound = (each.value(row.execution.context) for each in (self.initial, self.bound))
        if not all(type(n) in (int, float) and abs(n) < EXACT_FLOAT_MAX for n in (initial, bound)):
            return None
        return float(bound - initial + _ROUNDING * (abs(bound) + abs(initial)))

    def subgraph(
        self, row: RowContext, steps: Steps, sources: IntArray, *, reverse: bool
    ) -> Subgraph | None:
        """A subgraph with all paths within the limit, if a local search can find one."""
        if (radius := self.radius(row)) is None:
            return None
        around = surroundings(row, steps, self.term, sources, reverse=reverse)
        return None if around is None else around.within(radius)


@dataclass(frozen=True, slots=True)
class Surroundings:
    """Searches by cost from one node. ``source`` is its position in the weighted subgraph."""

    network: SubgraphNetwork
    source: int

    def within(self, radius: float) -> Subgraph:
        """The subgraph of the steps that leave the nodes within cost ``radius`` of the source."""
        tree = CheapestPaths(self.network, radius).tree(self.source)
        return replace(self.network.subgraph.leaving(tree.nodes), weights=None)

    def route(self, target: int) -> Subgraph:
        """The subgraph of one cheapest path to node ``target``; it has no steps if none exists."""
        whole = self.network.subgraph
        nodes = whole.nodes[[self.source]]
        ids = NO_IDS
        if (end := whole.position(target)) >= 0:
            tree = CheapestPaths(self.network).tree(self.source, np.array([end])).in_ids(whole)
            if len(place := tree.place(target)):
                _, nodes, ids = tree.paths(place)
        return Subgraph.of_steps(nodes[:-1], ids, nodes[1:], nodes)


def surroundings(
    row: RowContext, steps: Steps, term: StepValue, sources: IntArray, *, reverse: bool
) -> Surroundings | None:
    """Prepare cost-bounded searches from a single source node.

    Returns None unless the weighted subgraph is cached or is worth building.
    """
    execution = row.execution
    chunk = row.chunk
    if len(sources) != 1 or steps.maximum is not None:
        return None
    weighted = replace(steps, weight=term).network(execution, chunk, 0, reverse)
    if weighted.rules is None or weighted.rules.key is None:
        return None
    if (network := weighted.compact()) is None:
        reached, _ = reachable(steps.network(execution, chunk, 0, reverse), sources)
        network = weighted.compact(_NODE_WORK * len(reached))
    if network is None or (source := network.subgraph.position(sources.item())) < 0:
        return None
    return Surroundings(network, source)
