"""Prunes a path enumeration to the *corridor*: the nodes from which the target is still in reach.

An enumeration builds a corridor once it has followed many paths. The corridor stores the distance
from each node to each row's target. If the statement limits a cost, it also stores the lowest
remaining cost from each node.

For example, in ``MATCH p = (a)-[*..6]->(b)`` with a known ``b``, a partial path of 4 hops is
dropped if its last node is more than 2 hops from ``b``. The distances come from searches that run
backwards from the targets. A *position* is the index of a node in the subgraph, or -1 if the node
is not in it.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.operators.base import Execution, entity_ids
from rayft.graph.cypher.operators.paths.histories import Histories
from rayft.graph.cypher.operators.paths.methods.nearby import CostLimit
from rayft.graph.cypher.operators.paths.methods.values import ENTRY_BYTES, RowContext
from rayft.graph.cypher.operators.paths.steps import Steps, StepValue
from rayft.graph.storage.base.distinct import distinct, numbered
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.components import strong_components
from rayft.graph.traversal.limits import HeldMemory, SearchBudget
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX, MustListError, least_costs, least_hops
from rayft.graph.traversal.subgraph import FloatArray, Subgraph
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind

# Limits on the number of backward searches, and on the distances that they store in total. Beyond
# either limit, several targets share a search.
_SEARCHES_MAX = 256  # tuning only; tests vary it from 1 to 4
_DISTANCES_MAX = 1 << 22  # tuning only; tests vary it from 16 to 256


@dataclass(frozen=True, slots=True)
class Goal:
    """Describes where the paths from the column ``source`` must end, so that they can be pruned.

    They end at the node in column ``target``, or at a node for which ``end_test`` is 1. If both are
    None, they may end anywhere.
    """

    source: str
    target: str | None
    reverse: bool
    end_test: StepValue | None
    cost_limit: CostLimit | None


@dataclass(frozen=True, slots=True)
class _CorridorCosts:
    """The data for pruning by cost.

    ``weights`` belongs to the sorted ``relationships``. ``rest`` has the lowest cost from each node
    of the subgraph to a target.
    """

    relationships: IntArray
    weights: FloatArray
    rest: FloatArray
    limit: float


class Corridor:
    """Decides which partial paths of a chunk's rows may still become a match."""

    def __init__(self, execution: Execution, chunk: Chunk, steps: Steps, goal: Goal) -> None:
        """Compute the distances to the goal.

        Raises ``MustListError`` if nothing could be pruned. Errors from evaluating expressions
        propagate, too.
        """
        budget = execution.budget
        self._maximum = steps.maximum
        # The corridor is shared by all rows, so ignore the conditions that differ between rows.
        if chunk.length > 1:
            is_shared = steps.test is None or not steps.test.columns
            steps = replace(steps, distinct_from=(), test=steps.test if is_shared else None)
        starts = _nodes_in(chunk, goal.source)
        network = steps.network(execution, chunk, 0, goal.reverse)
        row = RowContext(execution, chunk)
        limit = goal.cost_limit
        within_cost = limit and limit.subgraph(row, steps, starts, reverse=goal.reverse)
        bound_targets = None if goal.target is None else _nodes_in(chunk, goal.target)
        # Read the part of the graph that the paths can reach.
        self._subgraph = subgraph = within_cost or reached_subgraph(
            network, starts, steps.maximum, bound_targets
        )
        self._held = HeldMemory(budget)
        self._held.add(ENTRY_BYTES * subgraph.size)
        if goal.target == goal.source:
            self._subgraph = subgraph = _within_components(subgraph, starts, budget)
        ends, self._searches = _ends(row, subgraph, goal)
        if goal.cost_limit is None and len(ends[0]) == len(subgraph.nodes) and not goal.target:
            raise MustListError
        self._held.resize(2 * subgraph.size_bytes + 8 * len(ends) * len(subgraph.nodes))
        # Components are in topological order, so a path past its target's component is hopeless.
        # This also prunes for rows that share a search with other targets.
        self._components = self._last = None
        self._is_closed = goal.target == goal.source
        if goal.target is not None and len(ends) > 1:
            self._components = strong_components(subgraph, budget)
            targets, _ = entity_ids(chunk.columns[goal.target], Kind.NODE)
            self._last = self._components.take(subgraph.positions(targets))
        backward_graph = subgraph.transposed()
        # ``_hops[s, n]`` is the distance from position n to the nearest target of search s.
        self._hops = np.stack([least_hops(backward_graph, some, budget) for some in ends])
        self._costs = _costs(row, subgraph, goal, np.concatenate(ends))

    def allows(self, rows: IntArray, nodes: IntArray, trails: Histories) -> BoolArray:
        """Return a mask of the partial paths that can still reach their goal.

        Path ``i`` belongs to the input row ``rows[i]``, and currently ends at ``nodes[i]``.
        """
        positions = self._subgraph.positions(nodes)
        hops = self._hops[self._searches.take(rows), positions] + trails.length
        allowed: BoolArray = hops < np.inf if self._maximum is None else hops <= self._maximum
        if self._components is not None and self._last is not None:
            node_components = self._components.take(positions)
            target_components = self._last.take(rows)
            allowed &= (
                node_components == target_components
                if self._is_closed
                else node_components <= target_components
            )
        if (costs := self._costs) is not None:
            places = costs.relationships.searchsorted(trails.matrix(np.arange(len(rows))))
            spent = costs.weights.take(places, mode="clip").sum(axis=1)
            allowed &= spent + costs.rest.take(positions) <= costs.limit
        return allowed & (positions >= 0)


def _nodes_in(chunk: Chunk, column: str) -> IntArray:
    """The distinct ids of the nodes in a column, without nulls."""
    ids, valid = entity_ids(chunk.columns[column], Kind.NODE)
    return distinct(ids if valid is None else ids[valid])


def _within_components(subgraph: Subgraph, starts: IntArray, budget: SearchBudget) -> Subgraph:
    """Keep only the steps that lie on a cycle, since a path back to its start uses no others."""
    components = strong_components(subgraph, budget)
    sources = subgraph.sources()
    inner = (components.take(sources) == components.take(subgraph.targets)).nonzero()[0]
    here = subgraph.nodes[sources[inner]]
    there = subgraph.nodes[subgraph.targets[inner]]
    return Subgraph.of_steps(here, subgraph.relationships[inner], there, starts)


def _ends(row: RowContext, subgraph: Subgraph, goal: Goal) -> tuple[list[IntArray], IntArray]:
    """The start positions of each backward search, and the number of the search for each row."""
    if goal.target is None:
        searches = np.zeros(row.chunk.length, dtype=np.int64)
        if goal.end_test is None:
            return [np.arange(len(subgraph.nodes))], searches
        return [row.of_nodes(goal.end_test, subgraph.nodes).nonzero()[0]], searches
    ids, _ = entity_ids(row.chunk.columns[goal.target], Kind.NODE)
    targets, numbers = numbered(subgraph.positions(ids))
    count = min(len(targets), _SEARCHES_MAX, 2 + _DISTANCES_MAX // max(subgraph.size, 1))
    shares = [targets[at::count] for at in range(count)]
    return [some[some >= 0] for some in shares], numbers % count


def _costs(
    row: RowContext, subgraph: Subgraph, goal: Goal, ends: IntArray
) -> _CorridorCosts | None:
    """Prepare pruning by cost; None unless the query limits a sum of non-negative numbers."""
    if goal.cost_limit is None or not len(subgraph.targets):
        return None
    term = goal.cost_limit.term
    limit = goal.cost_limit.radius(row)
    if limit is None:
        return None
    weights = row.of_steps(term, subgraph, reverse=goal.reverse).astype(np.float64)
    if (weights < 0).any() or not np.nansum(weights) < EXACT_FLOAT_MAX:
        return None
    weights = np.fmin(weights, np.inf)  # a null cost fails every limit, so treat it as infinite
    back = replace(subgraph, weights=weights).where(weights < np.inf).transposed()
    rest = least_costs(back, ends, np.zeros(len(ends)), row.execution.budget)
    order = subgraph.relationships.argsort()
    return _CorridorCosts(
        subgraph.relationships.take(order).astype(np.int64), weights.take(order), rest, limit
    )
