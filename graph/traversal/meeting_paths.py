"""Joins two paths that meet at a node into one path, so that ``best_first.py`` can rank pairs.

A joined path follows the first subgraph, crosses to a copy of its last node in the second subgraph,
and follows that one backwards. Both parts have the real ids of the relationships, so a trail uses
none of them twice.
"""

from itertools import takewhile

import numpy as np

from rayft.graph.traversal.best_first import RankedPath
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.path_sets import Fold, PathSet
from rayft.graph.traversal.subgraph import Subgraph

# The placeholder relationship id of an edge that crosses from one subgraph to the other.
_CROSSING = -1
_ELEMENT_BYTES = 160


class MeetingPaths:
    """Joins the paths from the only source of ``first`` with those from ``partner`` in ``second``.

    Both halves have a minimum length of 0 or 1. ``paths`` is the set of joined paths, and the fold
    ``lengths`` computes their lengths.
    """

    def __init__(self, first: PathSet, second: Subgraph, partner: int, minimum: int) -> None:
        own = first.subgraph
        source = first.sources.item()
        held = HeldMemory(first.budget)
        held.add(_ELEMENT_BYTES * (own.size + second.size))
        # In the joined graph, the nodes of the second subgraph are numbered from ``shift`` on.
        shift = len(own.nodes)
        there = second.positions(own.nodes)
        common = (first.ends & (there >= 0)).nonzero()[0]
        # A half with minimum length 1 starts at a copy of its source. The copy has no edge to the
        # other subgraph, which forces at least one step.
        start = shift + len(second.nodes)
        end = shift + len(second.nodes) + 1
        leaving = np.arange(own.offsets[source], own.offsets[source + 1])
        arriving = np.arange(second.offsets[partner], second.offsets[partner + 1])
        backwards = shift + second.targets
        # The edges as (from, relationship, to): those of the first subgraph, the crossings, the
        # reversed ones of the second, and those of the two copied sources.
        parts = (
            (own.sources(), own.relationships, own.targets),
            (common, np.full(len(common), _CROSSING), shift + there[common]),
            (backwards, second.relationships, shift + second.sources()),
            (np.full(len(leaving), start), own.relationships[leaving], own.targets[leaving]),
            (backwards[arriving], second.relationships[arriving], np.full(len(arriving), end)),
        )
        tails, ids, heads = map(np.concatenate, zip(*parts, strict=True))
        joined = Subgraph.of_steps(tails, ids, heads, np.arange(end + 1))
        sources = np.array([start if first.minimum else source])
        ends = joined.nodes == (end if minimum else shift + partner)
        self._first = first
        self.paths = PathSet(
            joined, sources, ends, 0, None, "relationships", False, first.budget, held
        )
        is_step = joined.relationships != _CROSSING
        self.lengths = Fold("+", np.zeros(1, dtype=np.int64), is_step.astype(np.int64))

    def first_paths(self, found: list[RankedPath]) -> list[RankedPath]:
        """Cut each joined path at its meeting node, and return the distinct first halves.

        The results use the node and edge numbers of the first path set.
        """
        own = self._first.subgraph
        ids = self.paths.subgraph.relationships
        parts = [tuple(takewhile(_CROSSING.__ne__, ids[path.entries].tolist())) for path in found]
        order = own.relationships.argsort()
        paths = []
        for part in dict.fromkeys(parts):
            entries = order[own.relationships.searchsorted(part, sorter=order)].tolist()
            end = own.targets.item(entries[-1]) if entries else self._first.sources.item()
            paths.append(RankedPath(len(part), 0, entries, end))
        return paths
