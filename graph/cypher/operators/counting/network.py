"""A factor network: the vectors and matrices for counting one term (``plan/terms.py``).

Its *count* is the sum, over all assignments of nodes to variables, of the product of all factors.

A *variable* is a node of the pattern, given by its number. A *factor* is a vector or a matrix. For
``(a:Person)-->(b)``, ``weights[a]`` has a 1 for each person, and ``links[a][b]`` has the number of
relationships for each pair of nodes. ``links[b][a]`` is the transpose of that matrix.
"""

from collections.abc import Collection

from rayft.graph.cypher.operators.counting.factors import Pairs, Weights
from rayft.graph.values.vector import IntArray


class FactorNetwork:
    """A connected graph of variables, with a vector per variable and a matrix per linked pair."""

    __slots__ = ("links", "weights")

    def __init__(self, weights: dict[int, Weights]) -> None:
        self.weights = weights
        self.links: dict[int, dict[int, Pairs]] = {variable: {} for variable in weights}

    def copy(self) -> FactorNetwork:
        twin = FactorNetwork(dict(self.weights))
        twin.links = {variable: dict(links) for variable, links in self.links.items()}
        return twin

    @property
    def is_empty(self) -> bool:
        """Whether some variable has no node left, so that the count is 0."""
        return not all(len(weights.nodes) for weights in self.weights.values())

    @property
    def size_bytes(self) -> int:
        """The total memory of the network's matrices."""
        twice = [pairs.size_bytes for links in self.links.values() for pairs in links.values()]
        return sum(twice) // 2

    def add(self, variable: int, weights: Weights) -> None:
        self.weights[variable], self.links[variable] = weights, {}

    def weigh(self, variable: int, weights: Weights) -> None:
        """Multiply a variable's vector by ``weights``, which drops the nodes that these lack."""
        self.weights[variable] = self.weights[variable].times(weights)

    def link(self, one: int, other: int, pairs: Pairs) -> None:
        """Add a factor between two variables. An existing factor is multiplied by it."""
        known = self.links[one].get(other)
        if known is not None:
            sources = self._common(one, known.sources, pairs.sources)
            targets = self._common(other, known.targets, pairs.targets)
            rows = known.within(sources, targets).rows.multiply(pairs.within(sources, targets).rows)
            pairs = Pairs(sources, targets, rows, known.is_simple and pairs.is_simple)
        self.set_link(one, other, pairs)

    def _common(self, variable: int, nodes: IntArray, others: IntArray) -> IntArray:
        return Weights(nodes).times(Weights(others)).times(self.weights[variable]).nodes

    def set_link(self, one: int, other: int, pairs: Pairs) -> None:
        self.links[one][other], self.links[other][one] = pairs, pairs.flipped

    def remove(self, variable: int) -> None:
        for other in self.links.pop(variable):
            del self.links[other][variable]
        del self.weights[variable]

    def sum_leaves(self, kept: Collection[int]) -> None:
        """Eliminate each variable with one neighbour by summing it into that neighbour's weights.

        This repeats until no such variable is left. The variables in ``kept`` are never eliminated.
        """
        while leaves := [v for v, links in self.links.items() if len(links) == 1 and v not in kept]:
            # Take the leaf that was loaded last. Its matrix already has one row for each node of
            # the neighbour, which is the layout that the sum needs.
            leaf = leaves[-1]
            ((root, pairs),) = self.links[leaf].items()
            self.weigh(root, pairs.flipped.summed(self.weights[leaf]))
            self.remove(leaf)

    def align(self) -> None:
        """Restrict all factors of a variable to the same nodes, so that their positions agree."""
        for variable, links in self.links.items():
            for pairs in links.values():
                self.weigh(variable, Weights(pairs.sources))
        if not self.is_empty:
            for one, links in self.links.items():
                for other in [other for other in links if one < other]:
                    ends = self.weights[one].nodes, self.weights[other].nodes
                    self.set_link(one, other, links[other].within(*ends))
