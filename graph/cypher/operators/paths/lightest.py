"""Finds weighted shortest paths for one input row: ``*WSHORTEST`` and ``*ALLSHORTEST``.

The search algorithms are in ``graph/traversal``. This module adds Cypher's own features: the weight
of a path's first node, integer totals, and predicates that read the path so far.

Searches add floats, which round integers from 2**53 on. The paths with such totals are held back,
and their totals are added up and compared again as integers.

A path's *total* is the sum of its weights. A *place* is an index into the arrays of a
``SearchTree``. ``every`` asks for all paths that tie for the lowest total, instead of one.
``steps.greedy`` says that a predicate reads the path so far, and ``steps.heaviest`` is an upper
limit on the total.
"""

import sys
from collections.abc import Iterator
from itertools import pairwise

import numpy as np

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.paths.steps import Steps, checked_weights, step_columns
from rayft.graph.cypher.operators.paths.walks import FoundPaths, path_vector
from rayft.graph.cypher.plan import EDGE, STEP, WALKED, WEIGHT
from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.traversal.cheapest import CheapestPaths
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.path_sets import EXACT_FLOAT_MAX
from rayft.graph.traversal.relaxation import Relaxation
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.subgraph import FloatArray
from rayft.graph.traversal.ties import all_cheapest, are_tied
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.traversal.walks import Walks
from rayft.graph.values.references import tighten
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

_BLOCK_ROWS = 8192  # tuning only; tests vary it from 1 to 16
# The estimated work of SciPy's Dijkstra search, per node and adjacency entry of a subgraph.
_DIJKSTRA_WORK = 20  # tuning only; tests vary it from 0 to 1e6
# Below a LIMIT, the cost radii of the first searches, in multiples of the heaviest first step.
_FIRST_RADIUS = 8.0  # tuning only; tests vary it from 0.5 to 2
_RADII = (_FIRST_RADIUS, 4 * _FIRST_RADIUS)
_INTEGER_LIMIT = 2.0**63
# A search goes beyond a filter's limit on the total by this fraction, which exceeds any rounding.
_MARGIN = 1e-9
# A search for one path compares it with at most this many others that floats cannot tell from it.
_ALTERNATIVES_MAX = 4_096
_STEP_BYTES = 64


class LightestSearch:
    """Finds the lowest-weight paths for one input row. Without a weight, each step weighs 1."""

    def __init__(
        self, execution: Execution, steps: Steps, chunk: Chunk, row: int, network: StoredNetwork
    ) -> None:
        self._execution = execution
        self._steps = steps
        self._chunk = chunk
        self._row = row
        self._network = network
        self._needs_rounds = steps.maximum is not None or steps.greedy
        self._cost_max = sys.float_info.max  # a step of infinite weight is not taken
        if steps.heaviest is not None and steps.heaviest.constant:
            bound = steps.heaviest.value(execution.context)
            if type(bound) in (int, float) and bound < self._cost_max:
                self._cost_max = bound + _MARGIN * abs(bound)
        self._cheapest = CheapestPaths(network, self._cost_max)

    def paths(self, origin: int, target: int | None, *, every: bool) -> Iterator[FoundPaths]:
        """The lightest paths from the origin to ``target``, or to all other nodes.

        Raises:
            CypherTypeError, CypherArgumentError: a weight is not a number, or is negative.
        """
        if target == origin:
            return
        held_back: list[tuple[FoundPaths, list[int]]] = []
        held = HeldMemory(self._network.budget)
        for paths in self._by_floats(origin, target, every=every):
            assert paths.totals is not None
            if (is_large := paths.totals.data >= EXACT_FLOAT_MAX).any():
                large_paths = paths.take(is_large.nonzero()[0])
                held.add(_STEP_BYTES * int(large_paths.lengths.sum()))
                if (totals := self._integer_totals(large_paths)) is not None:
                    held_back.append((large_paths, totals))
                    paths = paths.take((~is_large).nonzero()[0])
            if len(paths.lengths):
                yield paths
        if held_back and not every and not self._steps.greedy:
            held_back += self._alternatives(
                origin, target, np.concatenate([p.lasts for p, _ in held_back])
            )
        yield from _lightest(held_back, every=every)

    def _by_floats(self, origin: int, target: int | None, *, every: bool) -> Iterator[FoundPaths]:
        """Choose a search, and yield the paths that are the lightest when floats are added."""
        if every and self._steps.greedy:
            found = self._enumerated(origin, target)
        elif target is not None and not (every or self._needs_rounds):
            found = self._route(origin, target)
        elif self._execution.soon and not (every or self._needs_rounds):
            yield from self._nearest_first(origin)
            return
        else:
            tree, places = self.tree(origin, target, ties=every)
            if not len(places):
                return
            if not every:
                yield self._of_tree(origin, tree, places)
                return
            found = all_cheapest(self._network, origin, tree, places, self._steps.maximum)
        for walks, costs in found:
            nodes = walks.nodes
            steps = nodes[:, :-1].ravel(), walks.relationships.ravel(), nodes[:, 1:].ravel()
            yield self._with_totals(FoundPaths.of_walks(walks), costs, steps)

    def _nearest_first(self, origin: int) -> Iterator[FoundPaths]:
        """Yield the paths to all nodes, lightest first.

        The search is repeated with a growing cost radius, so that a LIMIT can stop it early.
        """
        heaviest_first_step = max(self._network.weighted(origin)[2], default=0.0)
        radii = [
            n * heaviest_first_step for n in _RADII if n * heaviest_first_step < self._cost_max
        ]
        for previous_radius, radius in pairwise([-1.0, *radii, self._cost_max]):
            tree = CheapestPaths(self._network, radius).tree(origin)
            places = (tree.nodes != origin).nonzero()[0]
            places = places[tree.costs[places].argsort(kind="stable")]
            yielded_count = int(tree.costs[places].searchsorted(previous_radius, "right"))
            if yielded_count < len(places):
                yield self._of_tree(origin, tree, places, yielded_count)

    def _route(self, origin: int, target: int) -> Iterator[tuple[Walks, FloatArray]]:
        """Yield one lightest path between two nodes with its cost, if there is a path."""
        if (route := self._cheapest.route(origin, target)) is not None:
            path, cost = route
            yield Walks(np.array([path.nodes]), np.array([path.relationships])), np.array([cost])

    def tree(self, origin: int, target: int | None, *, ties: bool) -> tuple[SearchTree, IntArray]:
        """Return a shortest-path tree, and the indexes of its wanted end nodes, lightest first."""
        targets = None if target is None else np.array([target])
        if self._needs_rounds:
            tree, places = self._by_length(origin, targets, ties)
        else:
            tree = self._cheapest.tree(origin, targets)
            if ties and target is not None and len(place := tree.place(target)):
                tree = CheapestPaths(self._network, tree.costs[place].item()).tree(origin)
            places = np.arange(len(tree.nodes)) if target is None else tree.place(target)
        nodes = tree.nodes.take(places)
        places = places[nodes != origin if target is None else nodes == target]
        return tree, places[tree.costs.take(places).argsort(kind="stable")]

    def _by_length(
        self, origin: int, targets: IntArray | None, ties: bool
    ) -> tuple[SearchTree, IntArray]:
        """Search one hop per round, as needed for a hop limit or a test that reads the path."""
        network = self._network
        maximum = self._steps.maximum
        test = self._passes_after if self._steps.greedy else None
        search = Relaxation(
            network, origin, targets, self._cost_max, by_length=True, ties=ties, test=test
        )
        may_ignore_limit = test is None and not ties
        while len(search.waiting) and search.rounds != maximum:
            search.advance()
            # A hop limit is often only a precaution. So try a search without it, and accept the
            # result if its paths are within the limit.
            compact = network.compact() if may_ignore_limit else None
            if (
                compact is not None
                and maximum
                and network.work > _DIJKSTRA_WORK * compact.subgraph.size
            ):
                tree = self._cheapest.tree(origin, targets)
                may_ignore_limit = False
                ends = np.arange(len(tree.nodes)) if targets is None else tree.place(targets.item())
                if tree.depths[ends].max(initial=0) <= maximum:
                    return tree, ends
        return search.labels(), search.best_labels()

    # ----------------------------------------------------------------- totals

    def _of_tree(
        self, origin: int, tree: SearchTree, places: IntArray, skip: int = 0
    ) -> FoundPaths:
        """Return the tree's paths to the nodes at ``places[skip:]``, with their total weights.

        The skipped places also count in deciding whether the totals are integers or floats.
        """
        paths = FoundPaths.of_tree(origin, tree, places[skip:])
        first = np.zeros(1, dtype=np.int64)
        if len(places) == 1:
            nodes = paths.nodes(first)[0]
            steps = nodes[:-1], paths.relationships(first)[0], nodes[1:]
        else:
            parents, relationships_at = tree.links
            steps = tree.nodes[parents[places]], relationships_at(places), tree.nodes[places]
        return self._with_totals(paths, tree.costs.take(places[skip:]), steps)

    def _with_totals(self, paths: FoundPaths, costs: FloatArray, steps: Edges) -> FoundPaths:
        """Attach each path's total weight. Totals are integers if all weights of ``steps`` are."""
        here, ids, there = steps
        backwards = self._network.backwards
        added, is_integral = self._first_weights(paths.lasts if backwards else paths.firsts)
        totals = costs + added
        if is_integral and ((totals == totals.round()) & (totals < _INTEGER_LIMIT)).all():
            columns = step_columns(ids, (there, here) if backwards else (here, there))
            if _are_integers(self._weigh(columns)):
                return paths._replace(totals=Vector(Kind.INT, totals.astype(np.int64)))
        return paths._replace(totals=Vector(Kind.FLOAT, totals))

    def _integer_totals(self, paths: FoundPaths) -> list[int] | None:
        """Add up the weights of each path exactly. Returns None unless all are integers."""
        indexes = np.arange(len(paths.lengths))
        backwards = self._network.backwards
        # ``nodes`` has the nodes of all paths in a row. Without each path's last node they are the
        # starts of the steps (``here``), and without its first node their ends (``there``).
        nodes = paths.nodes(indexes).ravel()
        ends = paths.lengths.cumsum()
        here = np.delete(nodes, ends + indexes)
        there = np.delete(nodes, ends + indexes - paths.lengths)
        ids = paths.relationships(indexes).ravel()
        weights = self._weigh(step_columns(ids, (there, here) if backwards else (here, there)))
        added, is_integral = self._first_weights(paths.lasts if backwards else paths.firsts)
        if not is_integral or not _are_integers(weights):
            return None
        sums = np.add.reduceat(np.array(weights.to_list(), dtype=object), ends - paths.lengths)
        return [total + int(first) for total, first in zip(sums, added.tolist(), strict=True)]

    def _alternatives(
        self, origin: int, target: int | None, ends: IntArray
    ) -> Iterator[tuple[FoundPaths, list[int]]]:
        """Yield paths to ``ends`` that are the lightest as floats, with their exact totals."""
        tree, places = self.tree(origin, target, ties=True)
        places = places[np.isin(tree.nodes.take(places), ends)]
        count = 0
        for walks, _ in all_cheapest(self._network, origin, tree, places, self._steps.maximum):
            if (totals := self._integer_totals(paths := FoundPaths.of_walks(walks))) is not None:
                yield paths, totals
            if (count := count + len(walks)) > _ALTERNATIVES_MAX:
                break

    def _weigh(self, step: dict[str, Vector]) -> Vector:
        """Evaluate the weight expression for the steps that the columns ``step`` describe."""
        assert self._steps.weight is not None
        rows = np.full(len(step[EDGE]), self._row)
        return self._steps.weight.vector(self._execution, self._chunk, rows, step)

    def _first_weights(self, nodes: IntArray) -> tuple[FloatArray, bool]:
        """The weights of the nodes at which paths begin, and whether they are integers."""
        weights = np.zeros(len(nodes))
        if self._steps.weight is None or STEP not in self._steps.weight.uses:
            return weights, True
        step = step_columns(nodes, (nodes, nodes))
        step[EDGE] = Vector.nulls(Kind.RELATIONSHIP, len(nodes))
        vector = self._weigh(step)
        non_null = np.flatnonzero(~vector.null_mask())
        weights[non_null] = checked_weights(vector.take(non_null))
        return weights, _are_integers(vector.take(non_null))

    # ----------------------------------------------------------------- tests that read the path

    def _passes_after(
        self, tree: SearchTree, parents: IntArray, relationships: IntArray, nodes: IntArray
    ) -> BoolArray:
        """Whether each step passes the test, if it extends the tree's path to its parent."""
        places, rows = numbered(parents)
        _, along, over = tree.paths(places)
        before = Walks(along.reshape(len(places), -1), over.reshape(len(places), -1))
        return self._passes(before.longer(rows, relationships, nodes), tree.costs[parents])

    def _passes(self, walks: Walks, costs: FloatArray) -> BoolArray:
        """Whether the last step of each walk passes the test. ``costs`` are without that step."""
        steps = self._steps
        ids = walks.relationships[:, -1]
        here = walks.nodes[:, -2]
        there = walks.nodes[:, -1]
        more = {WALKED: path_vector(walks.nodes, walks.relationships)}
        if steps.test is not None and WEIGHT in steps.test.uses:
            totals = costs + self._network.weights(here, ids, there)
            more[WEIGHT] = Vector(Kind.FLOAT, totals + self._first_weights(walks.nodes[:, 0])[0])
        rows = np.full(len(ids), self._row)
        mask = steps.allowed(self._execution, self._chunk, rows, ids, (here, there), more)
        return np.ones(len(ids), dtype=np.bool_) if mask is None else mask

    def _enumerated(self, origin: int, target: int | None) -> Iterator[tuple[Walks, FloatArray]]:
        """Find all lightest paths by enumeration, because the test depends on the path so far.

        Every path without a repeated node is tried, unless it is heavier than one that was found.
        """
        network = self._network
        held = HeldMemory(self._network.budget)
        best: dict[int, float] = {}
        kept: dict[int, list[tuple[Walks, FloatArray]]] = {}
        stack = [(Walks.of_length_zero(np.array([origin], dtype=np.int64)), np.zeros(1))]
        while stack:
            walks, totals = stack.pop()
            held.add(-walks.nbytes)
            if walks.relationships.shape[1] == self._steps.maximum:
                continue
            for rows, ids, nodes in network.expand(walks.nodes[:, -1]):
                if not len(rows):
                    continue
                longer = walks.longer(rows, ids, nodes)
                is_allowed = self._passes(longer, totals[rows])
                is_allowed = is_allowed & (walks.nodes[rows] != nodes[:, None]).all(axis=1)
                longer = longer.take(is_allowed)
                weights = network.weights(longer.nodes[:, -2], ids[is_allowed], nodes[is_allowed])
                sums = totals[rows[is_allowed]] + weights
                if target in best:
                    may_be_lightest = sums <= best[target] * (1 + _MARGIN)
                    longer = longer.take(may_be_lightest)
                    sums = sums[may_be_lightest]
                _keep(longer, sums, target, best, kept)
                held.add(longer.nbytes)
                for start in range(0, len(sums), _BLOCK_ROWS):
                    stop = start + _BLOCK_ROWS
                    stack.append((longer.slice(start, stop), sums[start:stop]))
        for parts in kept.values():
            yield from parts


def _are_integers(vector: Vector) -> bool:
    return vector.kind is Kind.INT or all(type(value) is int for value in vector.to_list())


def _lightest(found: list[tuple[FoundPaths, list[int]]], *, every: bool) -> Iterator[FoundPaths]:
    """Of paths with exact totals, yield the lightest ones to each node, lightest first."""
    ranked = sorted(
        (total, batch, at)
        for batch, (_, totals) in enumerate(found)
        for at, total in enumerate(totals)
    )
    least: dict[int, int] = {}
    for total, batch, at in ranked:
        paths = found[batch][0]
        if (end := paths.lasts.item(at)) not in least or (every and total == least[end]):
            least[end] = total
            totals = tighten([total if total < _INTEGER_LIMIT else float(total)])
            yield paths.take(np.array([at]))._replace(totals=totals)


def _keep(
    walks: Walks,
    totals: FloatArray,
    target: int | None,
    best: dict[int, float],
    kept: dict[int, list[tuple[Walks, FloatArray]]],
) -> None:
    """Keep each end node's lowest weight in ``best``, and its walks of that weight in ``kept``."""
    for row, (node, total) in enumerate(zip(walks.nodes[:, -1].tolist(), totals, strict=True)):
        if target is not None and node != target:
            continue
        known = best.get(node, np.inf)
        steps_max = walks.nodes.shape[1] + (kept[node][0][0].nodes.shape[1] if node in kept else 0)
        if node not in kept or not are_tied(np.array(total), np.array(known), steps_max):
            if total > known:
                continue
            best[node], kept[node] = total, []
        kept[node].append((walks.slice(row, row + 1), totals[row : row + 1]))
