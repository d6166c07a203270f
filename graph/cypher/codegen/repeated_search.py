"""Lets consecutive rows of generated code share one search from the same node.

In ``EXISTS { (u)-[:MEMBER*0..]->(team)-[:VIEWER]->(d) }``, the plan may find the teams that view
``d``, and ask for each whether ``u`` reaches it. One breadth-first search from ``u`` answers all of
them. It goes only as far as each question needs, and continues there for the next one.

The code that ``patterns.py`` generates calls this module at run time, and only in statements that
write nothing, since a write could outdate what the search has found.
"""

from collections import deque

from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.storage.reading.single import Expander

# The cost of fetching a node's relationships, in steps (loop iterations of generated code).
EXPAND_STEPS = 2


class RepeatedSearch:
    """Tests reachability by paths of ``minimum`` (0 or 1) to ``maximum`` relationships."""

    __slots__ = ("_expander", "_maximum", "_minimum", "_queue", "_reached", "_run", "_source")

    def __init__(
        self, run: FunctionRun, expander: Expander, minimum: int, maximum: int | None
    ) -> None:
        self._run = run
        self._expander = expander
        self._minimum = minimum
        self._maximum = maximum
        self._source: int | None = None
        self._reached: set[int] = set()
        # The nodes that are still to be expanded, each with its distance from the source.
        self._queue: deque[tuple[int, int]] = deque()

    def reaches(self, source: int, target: int) -> bool:
        """Whether a path leads from ``source`` to ``target``. A new source begins a new search."""
        if source != self._source:
            self._source = source
            self._reached = {source} if self._minimum == 0 else set()
            self._queue = deque([(source, 0)])
        reached = self._reached
        queue = self._queue
        while queue and target not in reached:
            node, distance = queue.popleft()
            if self._maximum is not None and distance >= self._maximum:
                continue
            _, neighbours = self._expander(node)
            self._run.spend(EXPAND_STEPS + len(neighbours))
            for neighbour in neighbours:
                if neighbour not in reached:
                    reached.add(neighbour)
                    queue.append((neighbour, distance + 1))
        return target in reached
