"""Breadth-first search.

``BreadthFirst`` expands one level at a time: a small (*narrow*) frontier in plain Python, and a
large (*wide*) one with arrays. ``growing_trees`` runs it, and restarts the search in a ``Subgraph``
or in SciPy once the work so far equals their setup cost. All methods visit the nodes in the order
of a first-in, first-out queue, so a caller cannot tell where one took over from another.

A *level* is the set of nodes at one distance from the starts, and the *frontier* is the latest
level. A ``Network`` (``network.py``) supplies the edges, here called *steps*. *Work* is an estimate
of the time spent, in the units of ``limits.py``.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, groupby
from math import inf

import numpy as np

from rayft.graph.storage.adjacency import Edges, Incident
from rayft.graph.storage.base.distinct import common, distinct
from rayft.graph.traversal.compiled import scipy_breadth_first
from rayft.graph.traversal.limits import DEEP_LEVELS, HeldMemory, SearchBudget
from rayft.graph.traversal.network import Network, SubgraphNetwork
from rayft.graph.traversal.numbering import NodeNumbers
from rayft.graph.traversal.subgraph import NO_IDS, Subgraph
from rayft.graph.traversal.tree import ParentLinks, SearchTree
from rayft.graph.values.vector import IntArray

# SciPy's cost per node and edge of a subgraph: ``_PREPARING_WORK`` to set up a search, and
# ``FULL_SEARCH_WORK`` to search the whole subgraph.
_PREPARING_WORK = 0.125
FULL_SEARCH_WORK = 4
# A depth-limited search extrapolates its total work from the work so far, by at most this factor.
_FORECAST_MAX = 8
# A search that has reached ``_TRIMMED_NODES_MIN`` nodes searches backwards from its end nodes, to
# prune the nodes that lead to none. The backward search is abandoned once it costs more than
# ``_TRIMMING_WORK`` for each reached node.
_TRIMMED_NODES_MIN = 4_096  # tuning only; tests vary it from 0 to 16
_TRIMMING_WORK = 50  # tuning only; tests vary it from 1e6 to 1
# A lazy search yields its partial tree each time the tree has grown by this factor.
_GROWTH = 4  # tuning only; tests vary it from 2 to 3
_NARROW_NODE_BYTES = 48
_WIDE_NODE_BYTES = 24
_UNCHARGED_BYTES_MAX = 1 << 16
_LEVEL_BYTES = 100
_INCIDENT_BYTES = 400
_LOGGED_STEP_BYTES = 96

Level = list[int] | IntArray
# The edges by which a level was reached. After an expansion in plain Python, this lists all edges
# of each node in the previous level. After a vectorized expansion, it has two arrays: each new
# node's parent (an index into the previous level) and relationship.
_Steps = list[Incident] | tuple[IntArray, IntArray]


class _StepLog:
    """Records all edges that a search reads, to build a subgraph without reading them again."""

    def __init__(self, budget: SearchBudget) -> None:
        self._held = HeldMemory(budget)
        self._wide: list[Edges] = []
        self._nodes: list[int] = []
        self._relationships: list[Sequence[int]] = []  # parallel to ``_nodes``
        self._ends: list[int] = []

    def add_narrow(self, nodes: list[int], incidents: list[Incident], ends: list[int]) -> None:
        self._held.add(_LOGGED_STEP_BYTES * (len(ends) + 2 * len(nodes)))
        self._nodes += nodes
        self._relationships += [ids for ids, _ in incidents]
        self._ends += ends

    def add_wide(self, steps: Edges) -> None:
        self._held.add(_LOGGED_STEP_BYTES * len(steps[0]))
        self._wide.append(steps)

    def steps(self) -> Edges:
        degrees = np.fromiter(map(len, self._relationships), np.int64)
        sources = np.fromiter(self._nodes, np.int64).repeat(degrees)
        relationships = np.fromiter(chain.from_iterable(self._relationships), np.int64)
        targets = np.fromiter(self._ends, np.int64)
        return _joined([(sources, relationships, targets), *self._wide])


class BreadthFirst:
    """A breadth-first search from one or more start nodes, advanced one level at a time.

    ``frontier`` has the nodes that are ``depth`` steps away. ``numbers`` numbers the reached nodes
    in visiting order. Parent links are recorded only if ``with_paths`` is set.
    """

    def __init__(
        self,
        network: Network,
        starts: Level,
        *,
        with_paths: bool = False,
        log: _StepLog | None = None,
    ) -> None:
        self._log = log
        self.network = network
        self.numbers = NodeNumbers(network)
        self.frontier: Level
        if isinstance(starts, list) or len(starts) <= network.narrow_nodes_max:
            self.frontier = self.numbers.add_few(_listed(starts))
        else:
            self.frontier = starts.take(self.numbers.add(starts))
        self.depth = self._uncharged_bytes = 0
        self._levels = [self.frontier]
        self._steps: list[_Steps] | None = [] if with_paths else None
        self._held: HeldMemory | None = None

    def is_narrow(self) -> bool:
        """Whether to try expanding the frontier in plain Python, rather than with arrays."""
        has_few_nodes = len(self.frontier) <= self.network.narrow_nodes_max
        return has_few_nodes and self.depth >= self.network.narrow_depth_min

    def advance(
        self, goals: NodeNumbers | None = None, *, onward: bool = False
    ) -> tuple[int, int, int] | None:
        """Go on to the next level, unless a step leads to one of ``goals``.

        Such a step ends the search, and is returned as (previous node, relationship, goal). With
        ``onward``, the level may lack dead ends (``Network.expand_onward``).
        """
        network = self.network
        if not self.is_narrow():
            return self._advance_wide(goals, onward)
        incident = network.incident
        entries_max = network.narrow_entries_max
        incidents: list[Incident] = []
        neighbours: list[int] = []
        for node in _listed(self.frontier):
            # ``steps`` is a pair of lists: the node's relationships, and its neighbours.
            incidents.append(steps := incident(node))
            if len(neighbours) + len(ends := steps[1]) > entries_max:
                return self._advance_wide(goals, onward)
            if goals is not None and goals.has_any(ends):
                network.count_narrow_step(len(incidents), len(neighbours))
                goal = next(filter(goals.has, ends))
                return node, steps[0][[*ends].index(goal)], goal
            neighbours += ends
        network.count_narrow_step(len(incidents), len(neighbours))
        if self._log is not None:
            self._log.add_narrow(_listed(self.frontier), incidents, neighbours)
        level = self.numbers.add_few(neighbours)
        kept_bytes = 0 if self._steps is None else _INCIDENT_BYTES * len(incidents)
        self._enter(level, incidents, _NARROW_NODE_BYTES * len(level) + kept_bytes)
        return None

    def _advance_wide(self, goals: NodeNumbers | None, onward: bool) -> tuple[int, int, int] | None:
        """Like ``advance``, with arrays."""
        frontier = np.asarray(self.frontier, dtype=np.int64)
        # If only the nodes matter, the relationships need not be read.
        if goals is None and self._log is None and self._steps is None:
            found = [
                ends.take(self.numbers.add(ends)) for ends in self.network.neighbours(frontier)
            ]
            self._enter(np.concatenate(found), [], _WIDE_NODE_BYTES * sum(map(len, found)))
            return None
        parts: list[Edges] = []
        expand = self.network.expand_onward if onward else self.network.expand
        for places, relationships, neighbours in expand(frontier):
            if goals is not None and len(met := (goals.find(neighbours) >= 0).nonzero()[0]):
                at = met.item(0)
                return frontier.item(places.item(at)), relationships.item(at), neighbours.item(at)
            if self._log is not None:
                self._log.add_wide((frontier.take(places), relationships, neighbours))
            # ``new`` indexes the steps that reach a node for the first time.
            new = self.numbers.add(neighbours)
            if self._steps is None:
                parts.append((NO_IDS, NO_IDS, neighbours.take(new)))
            else:
                parts.append((places.take(new), relationships.take(new), neighbours.take(new)))
        places, relationships, level = _joined(parts)
        self._enter(level, (places, relationships), _WIDE_NODE_BYTES * len(level))
        return None

    def _enter(self, level: Level, steps: _Steps, size_bytes: int) -> None:
        """Make ``level`` the frontier. Memory is charged to the budget only in larger amounts."""
        self.frontier = level
        self.depth += 1
        self._levels.append(level)
        if self._steps is not None:
            self._steps.append(steps)
        self._uncharged_bytes += _LEVEL_BYTES + size_bytes
        if self._uncharged_bytes > _UNCHARGED_BYTES_MAX:
            self._held = self._held or HeldMemory(self.network.budget)
            self._held.add(self._uncharged_bytes)
            self._uncharged_bytes = 0

    def way_back(self, node: int) -> tuple[list[int], list[int]]:
        """The nodes and relationships from a node of the frontier back to a start."""
        assert self._steps is not None, "the search keeps no paths"
        nodes = [node]
        relationships = []
        for depth in range(self.depth, 0, -1):
            # Find the index ``place`` of the parent in the previous level; see ``_Steps``.
            if isinstance(steps := self._steps[depth - 1], list):
                place = 0
                while node not in steps[place][1]:
                    place += 1
                ids, ends = steps[place]
                relationships.append(ids[[*ends].index(node)])
            else:
                at = int(np.equal(self._levels[depth], node).argmax())
                place = steps[0].item(at)
                relationships.append(steps[1].item(at))
            nodes.append(node := int(self._levels[depth - 1][place]))
        return nodes, relationships

    def tree(self, last_level: IntArray | None = None) -> SearchTree:
        """All nodes reached so far, in the order of their visit.

        ``last_level`` replaces the frontier by a subset of it. That is allowed only in a search
        without paths.
        """
        levels = self._levels.copy() if last_level is None else [*self._levels[:-1], last_level]
        depths = partial(_depths, levels)
        links = partial(_links, levels, self._steps)
        return SearchTree(self.network.budget, _flattened(levels), links, depths=depths)


def _depths(levels: list[Level]) -> IntArray:
    return np.arange(len(levels)).repeat([*map(len, levels)])


def _listed(level: Level) -> list[int]:
    return level if isinstance(level, list) else level.tolist()


def _joined(parts: list[Edges]) -> Edges:
    if len(parts) == 1:
        return parts[0]
    first, second, third = map(np.concatenate, zip(*parts, strict=True))
    return first, second, third


def _flattened(levels: Sequence[Level]) -> IntArray:
    """Concatenate the levels into one array. Consecutive lists are converted together."""
    arrays: list[Level] = []
    for kind, group in groupby(levels, type):
        run = [*group]
        arrays += [np.array([n for ids in run for n in ids], np.int64)] if kind is list else run
    return np.concatenate(arrays)


def _links(levels: list[Level], all_steps: list[_Steps] | None) -> ParentLinks:
    """Compute each node's parent (an index into all levels joined) and the edge from it."""
    assert all_steps is not None, "the search keeps no paths"
    parents: list[Level] = [np.full(len(levels[0]), -1)]
    relationships = parents.copy()
    level_start = 0
    for before, level, steps in zip(levels, levels[1:], all_steps, strict=False):
        if isinstance(steps, list):
            first_step_to: dict[int, tuple[int, int]] = {}
            for place, (ids, ends) in enumerate(steps, level_start):
                for relationship, end in zip(ids, ends, strict=True):
                    first_step_to.setdefault(end, (place, relationship))
            parents.append([first_step_to[node][0] for node in level])
            relationships.append([first_step_to[node][1] for node in level])
        else:
            parents.append(steps[0] + level_start)
            relationships.append(steps[1])
        level_start += len(before)
    return ParentLinks(_flattened(parents), _flattened(relationships).take)


def growing_trees(
    network: Network,
    starts: IntArray,
    depth_max: int | None = None,
    *,
    with_paths: bool = False,
    lazy: bool = True,
) -> Iterator[tuple[SearchTree, int]]:
    """Search from ``starts``. Yield ever larger trees, each with the index of its first new node.

    Each tree has whole levels, and the last tree is complete. Unless the search is ``lazy``, only
    the complete tree is yielded.
    """
    known = 0
    for tree in _trees(network, starts, depth_max, with_paths, 1 if lazy else inf, 0):
        if len(tree.nodes) > known or not known:
            yield tree, known
            known = len(tree.nodes)


def _trees(
    network: Network,
    starts: IntArray,
    depth_max: int | None,
    with_paths: bool,
    report_at: float,
    earlier_work: int,
) -> Iterator[SearchTree]:
    """Yield the search tree at ``report_at`` nodes, at growing sizes after that, and at the end.

    ``earlier_work`` is what this search has spent in another network before it moved to this one.
    """
    search = BreadthFirst(network, starts, with_paths=with_paths)
    starts = np.asarray(search.frontier, dtype=np.int64)
    work_at_start = network.work - earlier_work
    scipy_work = inf
    if isinstance(network, SubgraphNetwork):
        # SciPy cannot stop early. So a search that may stop early switches to SciPy only when its
        # work equals that of a complete search.
        is_complete = depth_max is None and report_at == inf
        scipy_work = network.scipy_work(_PREPARING_WORK if is_complete else FULL_SEARCH_WORK)
    while len(search.frontier) and search.depth != depth_max:
        if search.numbers.count >= report_at:
            yield search.tree()
            report_at = _GROWTH * search.numbers.count
        # Before each level, decide whether to start again in SciPy or in a ``Subgraph``.
        next_work = network.frontier_node_work * len(search.frontier)
        work = network.work - work_at_start
        forecast = 1.0
        if depth_max is not None and search.depth >= DEEP_LEVELS and report_at == inf:
            forecast = min(depth_max / search.depth, _FORECAST_MAX)
        if forecast * work + next_work >= scipy_work and isinstance(network, SubgraphNetwork):
            del search
            yield scipy_breadth_first(network, starts, depth_max)
            return
        # One last step in plain Python is cheaper than a new start in a subgraph.
        is_ending = search.depth + 1 == depth_max and search.is_narrow()
        if not is_ending and (compact := network.compact(next_work)) is not None:
            del search
            positions = compact.subgraph.positions(starts)
            present = (positions >= 0).nonzero()[0]
            for tree in _trees(compact, positions[present], depth_max, with_paths, report_at, work):
                tree = tree.in_ids(compact.subgraph)
                yield _with_all_starts(network.budget, tree, starts, present)
            return
        search.advance()
    yield search.tree()


def _with_all_starts(
    budget: SearchBudget, tree: SearchTree, starts: IntArray, present: IntArray
) -> SearchTree:
    """Add the isolated start nodes to a tree that was searched from ``starts[present]`` only."""
    added = len(starts) - len(present)
    if not added:
        return tree

    def links() -> ParentLinks:
        parents, relationships_at = tree.links
        moved = np.append(present, np.arange(len(starts), len(parents) + added))
        parents = np.append(np.full(len(starts), -1), moved[parents[len(present) :]])
        return ParentLinks(parents, lambda places: relationships_at(places - added))

    nodes = np.append(starts, tree.nodes[len(present) :])
    depths = np.append(np.zeros(added, dtype=np.int64), tree.depths)
    return SearchTree(budget, nodes, links, depths=depths)


def breadth_first_tree(
    network: Network, starts: IntArray, depth_max: int | None = None, *, with_paths: bool = True
) -> SearchTree:
    """All nodes that are at most ``depth_max`` steps from a start, in the order of their visit."""
    return next(_trees(network, starts, depth_max, with_paths, inf, 0))


def walk_ends(network: Network, starts: IntArray, minimum: int, maximum: int | None) -> SearchTree:
    """Find the nodes that walks of ``minimum`` (0 or 1) to ``maximum`` hops reach from ``starts``.

    A node's depth in the returned tree is its number of hops minus ``minimum``.
    """
    if minimum:
        steps = () if maximum == 0 else network.expand(starts)
        starts = np.concatenate([NO_IDS, *[ends for _, _, ends in steps]])
    return breadth_first_tree(network, starts, maximum and maximum - minimum, with_paths=False)


def reachable(
    network: Network, starts: IntArray, depth_max: int | None = None
) -> tuple[IntArray, IntArray]:
    """The nodes and the depths of ``breadth_first_tree``."""
    tree = breadth_first_tree(network, starts, depth_max, with_paths=False)
    return tree.nodes, tree.depths


def steps_within(network: Network, tree: SearchTree, depth: int) -> Iterator[Edges]:
    """Yield batches of the edges within ``tree.nodes`` whose source is shallower than ``depth``.

    A batch is (sources, relationships, targets), with nodes as indices into ``tree.nodes``.
    """
    numbers = NodeNumbers(network)
    numbers.add_new(tree.nodes)
    inner = tree.nodes[: tree.depths.searchsorted(depth)]
    for places, relationships, neighbours in network.expand(inner):
        reached = numbers.find(neighbours).astype(np.int64)
        known = (reached >= 0).nonzero()[0]
        yield places[known], relationships[known], reached[known]


def reached_subgraph(
    network: Network, starts: IntArray, depth_max: int | None = None, ends: IntArray | None = None
) -> Subgraph:
    """The nodes and steps of all walks from ``starts`` that have at most ``depth_max`` steps.

    If ``ends`` are given, the steps that lead to none of them may be left out.
    """
    log = _StepLog(network.budget)
    search = BreadthFirst(network, starts, log=log)
    while len(search.frontier) and search.depth != depth_max:
        if (
            compact := network.compact(network.frontier_node_work * len(search.frontier))
        ) is not None:
            del search, log
            return _reached_part(network, compact, starts, depth_max, ends)
        search.advance()
    return Subgraph.of_steps(*log.steps(), starts)


def leading_to(network: Network, ends: IntArray, work_max: int) -> IntArray | None:
    """Return a superset of the nodes that can reach one of ``ends``.

    Returns None if the backward search would cost more than ``work_max``.
    """
    # Ignore the filter and weights: they might raise an error on an edge that no walk follows.
    back = network.without_rules().reversed()
    search = BreadthFirst(back, ends)
    work_max = back.work + work_max
    while len(search.frontier):
        if back.work + back.frontier_node_work * len(search.frontier) > work_max:
            return None
        search.advance()
    return search.tree().nodes


def _reached_part(
    network: Network,
    compact: SubgraphNetwork,
    starts: IntArray,
    depth_max: int | None,
    ends: IntArray | None,
) -> Subgraph:
    """Like ``reached_subgraph``, but cut the result out of ``compact``, a copy of the network."""
    whole = compact.subgraph
    inner_depth_max = None if depth_max is None else depth_max - 1
    positions = whole.positions(starts)
    positions = positions[positions >= 0]
    # The inner nodes are those that a walk may still leave. Their edges form the result.
    inner = np.sort(breadth_first_tree(compact, positions, inner_depth_max, with_paths=False).nodes)
    if ends is not None and len(inner) >= _TRIMMED_NODES_MIN:
        useful = leading_to(network, ends, _TRIMMING_WORK * len(inner))
        inner = inner if useful is None else common(distinct(whole.positions(useful)), inner)
    network.budget.expect(48 * int(whole.degrees(inner).sum()))
    part = whole.leaving(inner)
    if (part.positions(starts) >= 0).all():
        return part
    # Some start nodes have no edge. Build the subgraph again, so that it includes them.
    sources = part.nodes.take(part.sources())
    targets = part.nodes.take(part.targets)
    return Subgraph.of_steps(sources, part.relationships, targets, starts)
