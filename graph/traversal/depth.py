"""Depth-first search in plain Python, for searches that may stop early or at a depth."""

from collections.abc import Iterator

import numpy as np

from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.tree import ParentLinks, SearchTree

# The search yields its tree whenever the tree has grown by the factor ``_GROWTH``, or by
# ``_VISITS_MAX`` nodes.
_GROWTH = 4
_VISITS_MAX = 1 << 16  # tuning only; tests vary it from 1 to 16
_NODE_BYTES = 600


def depth_first_trees(
    network: Network, start: int, depth_max: int | None
) -> Iterator[tuple[SearchTree, int]]:
    """Yield ever larger trees in preorder, each with the index of its first new node."""
    incident = network.incident
    held = HeldMemory(network.budget)
    seen = set[int]()
    visits: list[tuple[int, int, int, int]] = []  # (node, parent index, relationship, depth)
    table = np.zeros((4, 0), dtype=np.int64)  # the visits that were already yielded
    # For each node of the current path: its index in the tree, and its remaining steps as
    # (relationship, neighbour). The first item is a placeholder that leads to ``start``.
    stack: list[tuple[int, Iterator[tuple[int, int]]]] = [(-1, iter([(-1, start)]))]
    while stack:
        parent, steps = stack[-1]
        for relationship, node in steps:
            if node not in seen:
                held.add(_NODE_BYTES)
                visits.append((node, parent, relationship, len(stack) - 1))
                ids, ends = ((), ()) if len(stack) - 1 == depth_max else incident(node)
                network.count_narrow_step(1, len(ends))
                stack.append((len(seen), zip(ids, ends, strict=True)))
                seen.add(node)
                break
        else:
            stack.pop()  # all neighbours of this node have been visited
        yielded_count = table.shape[1]
        if visits and (
            not stack or len(seen) >= _GROWTH * yielded_count or len(visits) >= _VISITS_MAX
        ):
            table = np.concatenate((table, np.array(visits).T), axis=1)
            visits = []
            links = ParentLinks(table[1], table[2].take)
            yield SearchTree(network.budget, table[0], links, depths=table[3]), yielded_count
