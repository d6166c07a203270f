"""One shortest path between two nodes that lie close together, without NumPy.

The search is that of ``operators/paths/between.py``: from both ends, a level at a time, and the
side with the smaller frontier takes the next step. No code runs for each neighbour: the way to a
node is looked for only once the two sides have met.
"""

from __future__ import annotations

from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.storage.adjacency import Incident
from rayft.graph.storage.reading.single import Expander
from rayft.graph.values.references import PathRef

__all__ = ["shortest_path"]

# The nodes of one frontier that were expanded, each with its relationships and neighbours.
Level = list[tuple[int, Incident]]


def shortest_path(
    run: FunctionRun,
    expanders: tuple[Expander, Expander],
    source: int,
    target: int,
    maximum: int | None,
) -> PathRef | None:
    """Find a shortest path, or None. ``expanders`` go forwards and backwards.

    The path from a node to itself is empty.
    """
    if source == target:
        return PathRef((source,), ()) if run.graph.has_node(source) else None
    expanded = set[int](), set[int]()
    frontiers, reached = [{source}, {target}], [[source], [target]]
    levels: tuple[list[Level], list[Level]] = ([], [])
    length = 0
    while all(frontiers) and length != maximum:
        side = int(len(frontiers[1]) < len(frontiers[0]))
        expand, near, far = expanders[side], frontiers[side], frontiers[1 - side]
        level: Level = []
        levels[side].append(level)
        neighbours: list[int] = []
        for node in filter(near.__contains__, dict.fromkeys(reached[side])):
            incident = expand(node)
            level.append((node, incident))
            run.spend(2 + (len(incident[1]) >> 3))
            if not far.isdisjoint(incident[1]):
                return _through(next(filter(far.__contains__, incident[1])), levels)
            neighbours += incident[1]
        if (length := length + 1) != maximum:
            # The largest frontiers are never expanded, so they are not put in order here.
            expanded[side].update(near)
            frontiers[side], reached[side] = set(neighbours), neighbours
            frontiers[side] -= expanded[side]
    return None


def _through(middle: int, levels: tuple[list[Level], list[Level]]) -> PathRef:
    before, first = _back(middle, levels[0])
    after, last = _back(middle, levels[1])
    return PathRef((*before[::-1], middle, *after), (*first[::-1], *last))


def _back(node: int, levels: list[Level]) -> tuple[list[int], list[int]]:
    """The nodes and relationships after ``node`` on the way back to the origin of one side.

    Where the sides first meet, the node lies in the last frontier of both.
    """
    nodes: list[int] = []
    relationships: list[int] = []
    for level in reversed(levels):
        parent, (incident, neighbours) = next(entry for entry in level if node in entry[1][1])
        relationships.append(incident[list(neighbours).index(node)])
        nodes.append(node := parent)
    return nodes, relationships
