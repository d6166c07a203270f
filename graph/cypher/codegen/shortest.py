"""One shortest path between two nodes that lie close together, without NumPy.

The search is that of ``operators/paths/between.py``: from both ends, a level at a time, and the
side with the smaller frontier takes the next step.
"""

from __future__ import annotations

from rayft.graph.cypher.codegen.run import Run
from rayft.graph.cypher.runtime.references import PathRef
from rayft.graph.storage.single.reads import Expander

__all__ = ["shortest_path"]

# Of each node that was reached, the node that it was reached from; None for the origin.
Parents = dict[int, int | None]


def shortest_path(
    run: Run, expanders: tuple[Expander, Expander], source: int, target: int, maximum: int | None
) -> PathRef | None:
    """Find a shortest path, or None. ``expanders`` go forwards and backwards.

    The path from a node to itself is empty.
    """
    if source == target:
        return PathRef((source,), ()) if run.graph.has_node(source) else None
    parents: tuple[Parents, Parents] = ({source: None}, {target: None})
    frontiers = [[source], [target]]
    hops = 0
    while all(frontiers) and (maximum is None or hops < maximum):
        side = int(len(frontiers[1]) < len(frontiers[0]))
        expand, near, far = expanders[side], parents[side], parents[1 - side].keys()
        fresh: list[int] = []
        for node in frontiers[side]:
            neighbours = expand(node)[1]
            run.spend(3 + (len(neighbours) >> 2))
            meets = not far.isdisjoint(neighbours)
            for neighbour in neighbours:
                if neighbour not in near:
                    near[neighbour] = node
                    fresh.append(neighbour)
            if meets:
                middle = next(neighbour for neighbour in neighbours if neighbour in far)
                return _through(middle, parents, expanders)
        frontiers[side] = fresh
        hops += 1
    return None


def _through(
    middle: int, parents: tuple[Parents, Parents], expanders: tuple[Expander, Expander]
) -> PathRef:
    before, first = _back(middle, parents[0], expanders[0])
    after, last = _back(middle, parents[1], expanders[1])
    return PathRef((*before[::-1], middle, *after), (*first[::-1], *last))


def _back(node: int, parents: Parents, expand: Expander) -> tuple[list[int], list[int]]:
    """The nodes and relationships after ``node`` on the way back to the origin of one side."""
    nodes: list[int] = []
    relationships: list[int] = []
    while (parent := parents[node]) is not None:
        incident, neighbours = expand(parent)
        relationships.append(incident[list(neighbours).index(node)])
        nodes.append(parent)
        node = parent
    return nodes, relationships
