"""Runs ``apoc.path`` expansions with NODE_GLOBAL uniqueness as searches of ``graph/traversal``.

An *expansion* follows relationships from start nodes, as ``apoc.path.spanningTree`` does. With
NODE_GLOBAL uniqueness it visits each node once, so its paths form a search tree. A *place* is the
index of a node in the arrays of that tree. The parameter ``wanted`` is the parsed configuration.

For other expansions, such as those whose filters change with the depth, and for small ones with
filters, ``expansion.py`` enumerates the paths one by one.
"""

from collections.abc import Iterator, Sequence
from itertools import islice

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.expansion import Expansion, expand
from rayft.graph.library.apoc.support.selection import ids_of
from rayft.graph.storage.base.distinct import among, distinct, numbered
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.breadth import growing_trees
from rayft.graph.traversal.depth import depth_first_trees
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.listing import StepAllowance, TooManyStepsError
from rayft.graph.traversal.stored import StepRules, StoredNetwork
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.values.arrays import pieces
from rayft.graph.values.references import NodeRef, PathRef
from rayft.graph.values.vector import BoolArray, IntArray

# Paths are converted to Python objects in batches of about this total length.
_PIECE_STEPS_MAX = 1 << 14  # tuning only; tests vary it from 1 to 16
# Enumerating paths one by one over this many relationships costs about as much as the smallest
# vectorized search with filters.
_LISTED_STEPS_MAX = 320  # tuning only; tests vary it from 0 to 16


def expanded_paths(call: Call, start: Sequence[NodeRef], wanted: Expansion) -> Iterator[PathRef]:
    """Yield the paths of an expansion, breadth first or depth first as configured."""
    if not wanted.is_search(len(start)):
        yield from expand(call, start, wanted)
        return
    if (small_result := _few_paths(call, start, wanted)) is not None:
        yield from small_result
        return
    # The paths stay charged, because the caller buffers a whole chunk of them.
    held = HeldMemory(call.budget)
    for tree, places in _search(call, start, wanted, with_paths=True):
        for piece in pieces(tree.depths[places] + 1, _PIECE_STEPS_MAX):
            paths = tree.paths(places[piece])
            held.add(16 * len(paths.nodes))
            yield from paths.references(0, len(paths.ends))


def expanded_nodes(
    call: Call, start: Sequence[NodeRef], wanted: Expansion, *, with_lengths: bool
) -> Iterator[tuple[IntArray, IntArray]]:
    """Yield non-empty batches of the paths' end nodes, with their lengths if requested."""
    if not wanted.is_search(len(start)):
        paths = expand(call, start, wanted)
        batch_size = 1
    elif (small_result := _few_paths(call, start, wanted)) is not None:
        paths = iter(small_result)
        batch_size = len(small_result)
    else:
        for tree, places in _search(call, start, wanted, with_paths=False):
            yield tree.nodes.take(places), tree.depths.take(places) if with_lengths else NO_IDS
        return
    while ends := [(path.nodes[-1], len(path.relationships)) for path in islice(paths, batch_size)]:
        nodes, lengths = np.array(ends, dtype=np.int64).T.copy()
        yield nodes, lengths
        batch_size = min(4 * batch_size, _PIECE_STEPS_MAX)


def _few_paths(call: Call, start: Sequence[NodeRef], wanted: Expansion) -> list[PathRef] | None:
    """Enumerate a small filtered expansion directly; None if a vectorized search is cheaper."""
    if len(start) > _LISTED_STEPS_MAX or not (wanted.has_label_filter or wanted.listed_nodes):
        return None
    used_bytes = call.budget.used_bytes
    try:
        paths = [*expand(call, start, wanted, StepAllowance(_LISTED_STEPS_MAX))]
    except TooManyStepsError:
        paths = None
    call.budget.release(call.budget.used_bytes - used_bytes)
    return paths


def _search(
    call: Call, start: Sequence[NodeRef], wanted: Expansion, *, with_paths: bool
) -> Iterator[tuple[SearchTree, IntArray]]:
    """Run the search. Yield its tree as it grows, with the indexes of the new result nodes."""
    starts = ids_of(start)
    ways = wanted.steps[0]
    remaining = wanted.limit
    filters = None
    if wanted.has_label_filter or wanted.listed_nodes:
        filters = _NodeFilters(call.root, wanted, starts)
    rules = None if filters is None else StepRules(filters.allows)
    network = StoredNetwork(call.root, call.budget, ways, rules)
    lazy = remaining is not None or call.execution is None or call.execution.soon > 0
    if wanted.breadth_first:
        trees = growing_trees(network, starts, wanted.max_level, with_paths=with_paths, lazy=lazy)
    else:
        trees = depth_first_trees(network, starts.item(), wanted.max_level)
    for tree, first_new in trees:
        places = np.arange(first_new, len(tree.nodes))
        if wanted.min_level > 0:
            places = places[tree.depths[first_new:] >= wanted.min_level]
        if filters is not None and len(places):
            # Column 0 says whether a result path may end at the node.
            places = places[filters.verdicts(tree.nodes[places])[:, 0]]
        if len(places := places[:remaining]):
            yield tree, places
        if remaining is not None and (remaining := remaining - len(places)) == 0:
            return


class _NodeFilters:
    """The filters of an expansion, for arrays of nodes."""

    def __init__(self, root: GraphReads, wanted: Expansion, starts: IntArray) -> None:
        self._root = root
        self._wanted = wanted
        self._starts = distinct(starts)
        self._listed = np.array(sorted(wanted.listed_nodes), dtype=np.int64)

    def allows(self, here: IntArray, ids: IntArray, there: IntArray) -> BoolArray:
        """Allow a step if paths may continue from ``here``, and ``there`` is not pruned."""
        verdicts = self.verdicts(np.concatenate((here, there)))
        origins = verdicts[: len(ids)]
        targets = verdicts[len(ids) :]
        # Column 0 says whether a path may end at the node, and column 1 whether it may continue.
        return origins[:, 1] & (targets[:, 0] | targets[:, 1])

    def verdicts(self, nodes: IntArray) -> BoolArray:
        """Return two booleans per node: may a result path end here, and may paths continue?"""
        verdicts = self._at_depth(nodes, max(self._wanted.min_level, 1))
        if (is_start := among(nodes, self._starts)).any():
            verdicts[is_start] = self._at_depth(nodes[is_start], 0)
        return verdicts

    def _at_depth(self, nodes: IntArray, depth: int) -> BoolArray:
        """Compute ``verdicts`` for nodes at one depth, from the node lists and the label filter."""
        wanted = self._wanted
        # No node has the id -1, so it gets the verdict of all nodes that no node list names.
        verdicts: BoolArray = np.tile(wanted.by_nodes(-1, depth), (len(nodes), 1))
        if (is_listed := among(nodes, self._listed)).any():
            listed, numbers = numbered(nodes[is_listed])
            verdicts[is_listed] = np.array([wanted.by_nodes(n, depth) for n in listed.tolist()])[
                numbers
            ]
        if wanted.has_label_filter:
            numbers, sets = self._root.label_sets(nodes)
            verdicts &= np.array([wanted.by_labels(labels, depth) for labels in sets]).take(
                numbers, 0
            )
        return verdicts
