"""Finds one shortest path for generated code, in searches that are too small to need arrays.

The code that ``patterns.py`` generates calls this module at run time. The search itself is in
``graph/traversal``.
"""

from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.storage.adjacency import Incident
from rayft.graph.storage.reading.single import Expander
from rayft.graph.traversal.between import PairSearch
from rayft.graph.traversal.network import Network
from rayft.graph.values.references import PathRef


class _RunNetwork(Network):
    """A network that reads relationships by an expander, and charges the work to the run."""

    # Never switch to arrays: the run's step limit ends a search with a large frontier.
    narrow_nodes_max = narrow_entries_max = 1 << 62

    def __init__(self, run: FunctionRun, expander: Expander) -> None:
        super().__init__(run.budget)
        self._run = run
        self._expander = expander

    @property
    def incident(self) -> Expander:
        return self._incident

    def _incident(self, node: int) -> Incident:
        incident = self._expander(node)
        # ``incident`` is a pair of lists: the node's relationships, and its neighbours.
        self._run.spend(2 + (len(incident[1]) >> 3))
        return incident

    def count_narrow_step(self, nodes: int, entries: int) -> None:
        self._run.spend(2)


def shortest_path(
    run: FunctionRun,
    expanders: tuple[Expander, Expander],
    source: int,
    target: int,
    maximum: int | None,
) -> PathRef | None:
    """Return a shortest path between two nodes, or None if there is none.

    ``expanders`` read a node's relationships in the forward and in the backward direction. The path
    from a node to itself is empty.
    """
    if source == target:
        return PathRef((source,), ()) if run.graph.has_node(source) else None
    forward = _RunNetwork(run, expanders[0])
    backward = _RunNetwork(run, expanders[1])
    return PairSearch(forward, backward, maximum).path(source, target)
