"""How many rows a step of a pattern is expected to give, by what the pattern says of its nodes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from rayft.graph.cypher.planner.access_paths.access import selectivity
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, property_of
from rayft.graph.cypher.planner.context import Statistics, Way
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, flipped
from rayft.graph.cypher.syntax import (
    Binary,
    Direction,
    Expression,
    HasLabels,
    IsNull,
    ListLiteral,
    Parameter,
    Property,
    Variable,
)

__all__ = ["SIDES", "Estimates", "Reached"]

SIDES = {Direction.OUT: "out", Direction.IN: "in", Direction.BOTH: "both"}
# For each node that was found over a relationship, the way by which it was.
Reached = Mapping[str, Way]

_HOPS_MAX = 8
_SEARCH_HOPS_MAX = 16
_ROWS_MAX = 1e12
_SHARE_MIN = 0.001
# Fewer relationships than this say nothing about those that a statement may add.
_SAMPLED_MIN = 100


class Estimates:
    """Estimates for the variables of one pattern. ``labels``: what each node must have."""

    __slots__ = ("labels", "statistics", "types")

    def __init__(self, statistics: Statistics, labels: Mapping[str, Collection[str]]) -> None:
        self.statistics = statistics
        self.labels = labels
        self.types: dict[str, tuple[str, ...]] = {}  # of the relationships

    def label(self, name: str) -> str | None:
        """The label that says most about a node."""
        labels = sorted(self.labels.get(name, ()))
        return min(labels, key=self.statistics.label_count, default=None)

    def nodes(self, name: str) -> float:
        """How many nodes a variable could be."""
        label = self.label(name)
        count = self.statistics.nodes if label is None else self.statistics.label_count(label)
        return max(float(count), 1.0)

    def way(self, edge: Edge, source: str) -> Way:
        """How the other end of an edge is reached from ``source``."""
        direction = edge.direction if source == edge.left else flipped(edge.direction)
        return self.label(source), edge.types, SIDES[direction]

    def reached_over(self, edge: Edge, source: str, reached: Reached) -> dict[str, Way]:
        """The ways to all nodes, once an edge is followed.

        Its source, too, then comes in as many rows as it has such relationships.
        """
        target = edge.right if source == edge.left else edge.left
        back = {} if edge.many else {source: self.way(edge, target)}
        return {**back, **reached, target: self.way(edge, source)}

    def fan_out(self, edge: Edge, source: str, reached: Reached | None = None) -> float:
        """Rows for each row when the edge is followed from ``source``, which may be ``reached``."""
        if reached and source in reached and not edge.many:
            return self.statistics.degree_behind(reached[source], self.way(edge, source))
        degree = self.statistics.degree(*self.way(edge, source))
        if not edge.many:
            return degree
        hops = edge.maximum if edge.maximum is not None else edge.minimum + 4
        # Paths go on from those nodes only that have such relationships.
        later = max(self.statistics.degree(None, *self.way(edge, source)[1:]), 1.1)
        first = max(degree, 1.1) if hops else 1.0
        return float(min(first * later ** max(min(hops, _HOPS_MAX) - 1, 0), _ROWS_MAX))

    def reach(self, edge: Edge, source: str) -> float:
        """The nodes that a search along the edge is expected to reach from ``source``."""
        later = self.statistics.degree(None, *self.way(edge, source)[1:])
        hops = _SEARCH_HOPS_MAX if edge.maximum is None else min(edge.maximum, _SEARCH_HOPS_MAX)
        first = max(self.statistics.degree(*self.way(edge, source)), 1.0)
        most = min(self.statistics.nodes, self.statistics.relationships_of(edge.types))
        return min(first * sum(later**hop for hop in range(hops)), most)

    def leads_to_one(self, edge: Edge, source: str) -> bool:
        """Whether the sample shows that nodes like ``source`` have at most one such edge."""
        count = self.statistics.relationships_of(edge.types)
        # Otherwise most of them belong to a few hubs, which the sample has missed.
        explained = self.fan_out(edge, source) * self.nodes(source) >= count / 2
        single = self.statistics.degree(None, *self.way(edge, source)[1:]) <= 1
        return single and explained and count >= _SAMPLED_MIN and not edge.many

    def narrows_back(self, edge: Edge) -> bool:
        """Whether paths branch less from the right end, as they do towards the root of a tree."""
        ahead, back = (
            self.statistics.degree(None, edge.types, SIDES[direction])
            for direction in (edge.direction, flipped(edge.direction))
        )
        return back < ahead and not edge.forwards

    def closing(self, edge: Edge) -> float:
        """Relationships expected between two nodes that are both bound."""
        return self.fan_out(edge, edge.left) / self.nodes(edge.right)

    def share(self, predicate: Expression, reached: Reached) -> float:
        """The share of rows that a predicate lets through."""
        if isinstance(predicate, HasLabels) and isinstance(predicate.subject, Variable):
            way = reached.get(predicate.subject.name)
            if way is not None:
                share = 1.0
                for label in predicate.labels:
                    share *= self.statistics.share(*way, label)
                return share
        if isinstance(predicate, Binary) and predicate.operator == "=":
            distinct = max(self._distinct(predicate.left), self._distinct(predicate.right))
            if distinct:
                return 1.0 / distinct
        return self._sampled_share(predicate, reached) or selectivity(predicate, self.statistics)

    def _sampled_share(self, predicate: Expression, reached: Reached) -> float | None:
        """The share that passes a test of a property, by a sample of its values."""
        match predicate if self.types else None:  # without relationships there is little to choose
            case Binary("=", left, right):
                known = [found for side in (left, right) if (found := self._values(side, reached))]
                return min((present / distinct for present, distinct in known), default=None)
            case Binary("IN", left, ListLiteral() | Parameter() as listed):
                count = len(listed.items) if isinstance(listed, ListLiteral) else IN_ROWS
                found = self._values(left, reached)
                return found and found[0] * min(count / found[1], 1.0)
            case IsNull(value, negated) if found := self._values(value, reached):
                return found[0] if negated else max(1 - found[0], _SHARE_MIN)
        return None

    def _values(self, value: Expression, reached: Reached) -> tuple[float, float] | None:
        """See ``Statistics.values``; None unless this is a property of which there is a sample."""
        if not isinstance(value, Property) or not isinstance(value.subject, Variable):
            return None
        name, statistics = value.subject.name, self.statistics
        if (
            len(types := self.types.get(name, ())) == 1
            and statistics.type_count(types[0]) >= _SAMPLED_MIN
        ):
            # A pattern of one relationship has no order that would be worth this sample.
            is_alone = len(self.types) == 1
            return None if is_alone else statistics.values("relationship", types[0], value.key)
        if name not in self.labels or statistics.nodes < _SAMPLED_MIN:
            return None
        present, distinct = statistics.values("node", label := self.label(name), value.key)
        # A node that a relationship has led to is probably of the kind that has the property.
        return 1.0 if label is None and name in reached else present, distinct

    def join_share(self, keys: Iterable[Expression], rows: float) -> float:
        """The share of pairs that pass equalities between two sides, one of ``rows`` rows."""
        share = 1.0
        for key in keys:
            assert isinstance(key, Binary)
            distinct = max(self._distinct(key.left), self._distinct(key.right))
            share /= distinct or max(rows**0.5, 1.0)
        return share

    def _distinct(self, value: Expression) -> float:
        """How many values an indexed property has; 0 if that is not known."""
        found = 0.0
        for name, labels in self.labels.items():
            key = property_of(name, value)
            for label in labels if key is not None else ():
                for index in self.statistics.indexes("node", label):
                    if index.keys == (key,):
                        found = max(found, index.distinct)
        return found
