"""Estimates how many rows each step of a pattern produces.

The estimates come from the graph's counts and sampled degrees (``planner/statistics.py``). They
decide where a match begins (``patterns.py``), and in which order it expands (``order.py``).

A *share* is a selectivity: the fraction of rows that pass a predicate. A ``Way`` describes an
expansion as (source label, types, direction). ``edge.many`` marks a variable-length relationship.
"""

from collections.abc import Collection, Iterable, Mapping
from math import prod

from msgspec import Struct, field

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import subject_of
from rayft.graph.cypher.plan import EDGE, FROM, STEP
from rayft.graph.cypher.planner.access_paths.conditions import (
    Conditions,
    equal_sides,
    links_of,
    property_of,
)
from rayft.graph.cypher.planner.access_paths.indexes import list_length, measured_range
from rayft.graph.cypher.planner.context import Statistics, Way
from rayft.graph.cypher.planner.labels import label_share, labels_in
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, flipped
from rayft.graph.cypher.planner.probes import (
    SKEWED_VALUES_MAX,
    sample_probe,
)
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import free_variables

SIDES = {s.Direction.OUT: "out", s.Direction.IN: "in", s.Direction.BOTH: "both"}
# Maps each node variable to the expansion that bound it.
Reached = Mapping[str, Way]

# The numbers of hops beyond which the estimates of paths, and of a search's nodes, stop growing.
_HOPS_MAX = 8
_SEARCH_HOPS_MAX = 16
_ROWS_MAX = 1e12
_SHARE_MIN = 0.001
# A sample of fewer entities is not trusted, because the statement itself may add many more.
_SAMPLED_MIN = 100  # tuning only; tests vary it from 1 to 16


class Estimates(Struct):
    """Estimates for the variables of one pattern. ``labels`` has each node's required labels."""

    statistics: Statistics
    labels: Mapping[str, Collection[str]]
    types: dict[str, tuple[str, ...]] = field(default_factory=dict)  # each relationship's types
    # The pattern's predicates that read only one variable, keyed by that variable.
    tests: dict[str, list[s.Expression]] = field(default_factory=dict)
    _measured_shares: dict[tuple[s.Expression, str, bool], float | None] = field(
        default_factory=dict
    )
    _step_shares: dict[s.Expression, float] = field(default_factory=dict)

    def add_predicate(self, test: s.Expression, variables: Collection[str]) -> None:
        if len(variables) == 1:
            self.tests.setdefault(min(variables), []).append(test)

    def label(self, name: str) -> str | None:
        """The most selective label of a node."""
        labels = sorted(self.labels.get(name, ()))
        return min(labels, key=self.statistics.label_count, default=None)

    def nodes(self, name: str) -> float:
        """The number of candidate nodes for a variable."""
        label = self.label(name)
        count = self.statistics.nodes if label is None else self.statistics.label_count(label)
        return max(float(count), 1.0)

    def way(self, edge: Edge, source: str) -> Way:
        """Describe the expansion of an edge from ``source``."""
        return self.label(source), edge.types, SIDES[edge.direction_from(source)]

    def reached_over(self, edge: Edge, source: str, reached: Reached) -> dict[str, Way]:
        """Return ``reached`` as it is after an edge has been expanded from ``source``.

        The source also counts as reached, because it now occurs once for each such relationship.
        """
        back = {} if edge.many else {source: self.way(edge, edge.other(source))}
        return {**back, **reached, edge.other(source): self.way(edge, source)}

    def branching(self, edge: Edge, source: str) -> float:
        """The average degree of a path's inner nodes, which have at least one such relationship."""
        return self.statistics.degree(None, *self.way(edge, source)[1:])

    def fan_out(self, edge: Edge, source: str, reached: Reached | None = None) -> float:
        """Estimate the output rows per input row when an edge is expanded from ``source``."""
        if reached and source in reached and not edge.many:
            return self.statistics.degree_behind(reached[source], self.way(edge, source))
        degree = self.statistics.degree(*self.way(edge, source))
        if not edge.many:
            return degree
        # For a variable-length edge, estimate the paths of the greatest length, which are the most.
        hops = edge.maximum if edge.maximum is not None else edge.minimum + 4
        later_degree = max(self.branching(edge, source), 1.1)
        first_degree = max(degree, 1.1)
        hop_share = self._step_share(edge)
        # Fewer than one path survives each hop, so most paths have the minimum length.
        if later_degree * hop_share < 1:
            hops = edge.minimum
        paths = (
            first_degree * hop_share * (later_degree * hop_share) ** (min(hops, _HOPS_MAX) - 1)
            if hops
            else 1.0
        )
        return float(min(paths, _ROWS_MAX))

    def _step_share(self, edge: Edge) -> float:
        """Estimate the selectivity of the predicate on each hop of a variable-length edge."""
        if edge.test is None:
            return 1.0
        if edge.test not in self._step_shares:
            tests = conjuncts(edge.test)
            # If the inner nodes of the path have no labels, assume those of an end node.
            around = self.labels.get(edge.right) or self.labels.get(edge.left, ())
            labels = {name: [*labels_in(tests, name)] or around for name in (FROM, STEP)}
            step = Estimates(self.statistics, labels, {**self.types, EDGE: edge.types})
            for test in tests:
                step.add_predicate(test, free_variables(test))
            shares = (step.share(test, {}) for test in tests if not isinstance(test, s.HasLabels))
            self._step_shares[edge.test] = prod(shares)
        return self._step_shares[edge.test]

    def reach(self, edge: Edge, source: str) -> float:
        """Estimate how many nodes a search along the edge reaches from ``source``."""
        later_degree = self.branching(edge, source)
        hops = _SEARCH_HOPS_MAX if edge.maximum is None else min(edge.maximum, _SEARCH_HOPS_MAX)
        first_degree = max(self.statistics.degree(*self.way(edge, source)), 1.0)
        nodes_max = min(self.statistics.nodes, self.statistics.relationships_of(edge.types))
        return min(first_degree * sum(later_degree**hop for hop in range(hops)), nodes_max)

    def leads_to_one(self, edge: Edge, source: str) -> bool:
        """Whether the sample shows that nodes like ``source`` have at most one such edge."""
        count = self.statistics.relationships_of(edge.types)
        # The sampled degree must account for at least half of the relationships. Otherwise the
        # sample has missed a few hubs.
        explained = self.fan_out(edge, source) * self.nodes(source) >= count / 2
        single = self.branching(edge, source) <= 1
        return single and explained and count >= _SAMPLED_MIN and not edge.many

    def narrows_back(self, edge: Edge) -> bool:
        """Whether paths branch less from the right end, as they do towards the root of a tree."""
        back = self.statistics.degree(None, edge.types, SIDES[flipped(edge.direction)])
        return back < self.branching(edge, edge.left) and not edge.forwards

    def closing(self, edge: Edge) -> float:
        """Estimate how many matches of an edge connect a given pair of bound nodes."""
        return self.fan_out(edge, edge.left) / self.nodes(edge.right)

    def share(self, predicate: s.Expression, reached: Reached) -> float:
        """The selectivity of a predicate: the estimated share of rows that pass."""
        if (observed := self.statistics.observed) and predicate in observed:
            return observed[predicate]
        match predicate:
            case s.HasLabels(s.Variable(name), labels) if name in reached:
                return prod(self.statistics.share(*reached[name], label) for label in labels)
            case s.Binary("=") if distinct := self._distinct(predicate):
                return self._skewed_share(predicate, reached, distinct) or 1.0 / distinct
            case s.Binary("AND", left, right):
                return self.share(left, reached) * self.share(right, reached)
            case s.Binary("OR", left, right) if free_variables(left) and free_variables(right):
                return 1.0 - (1.0 - self.share(left, reached)) * (1.0 - self.share(right, reached))
        return self._sampled_share(predicate, reached) or self._guessed_share(predicate)

    def join_share(self, keys: Iterable[s.Expression], rows: float) -> float:
        """Estimate the selectivity of a join on the equalities ``keys``.

        ``rows`` is the size of one side. It is used for a key without index statistics.
        """
        return 1 / prod(self._distinct(key) or max(float(rows**0.5), 1.0) for key in keys)

    def _distinct(self, equality: s.Expression) -> float:
        """The number of distinct values of an indexed property in an equality; 0 if unknown."""
        counts = [0.0]
        for value, _ in equal_sides(equality):
            for label in self.labels.get(name := subject_of(value) or "", ()):
                keys = (property_of(name, value),)
                indexes = self.statistics.indexes("node", label)
                counts += [index.distinct for index in indexes if index.keys == keys]
        return max(counts)

    def _guessed_share(self, predicate: s.Expression) -> float:
        """The default selectivity of a predicate, for which no statistics exist."""
        match predicate:
            case s.HasLabels(_, labels):
                return prod(label_share(s.LabelName(name), self.statistics) for name in labels)
            case s.MatchesLabels(_, test):
                return label_share(test, self.statistics)
            case s.Unary("NOT", operand):
                return 1.0 - self._guessed_share(operand) * 0.99
            case s.IsNull(_, negated):
                return 0.9 if negated else 0.1
            case s.Binary(operator):
                return {"=": 0.1, "IN": 0.2, "<>": 0.9, "OR": 0.6}.get(operator, 0.3)
        return 1.0 if isinstance(predicate, (s.Literal, s.Parameter)) else 0.3

    def _sampled_share(self, predicate: s.Expression, reached: Reached) -> float | None:
        """The selectivity of a predicate on a property, estimated from a sample of its values."""
        if not self.types:  # a pattern without relationships has too few plans to justify a sample
            return None
        # ``_values`` gives a pair: the share of entities with the property, and its distinct
        # values.
        match predicate:
            case s.Binary("=", left, right):
                if known := [
                    sampled for x in (left, right) if (sampled := self._values(x, reached))
                ]:
                    uniform_share = min(present / distinct for present, distinct in known)
                    return self._skewed_share(predicate, reached, known[0][1]) or uniform_share
            case s.Binary("IN", left, listed) if not free_variables(listed):
                if sampled := self._values(left, reached):
                    uniform_share = sampled[0] * min(
                        list_length(listed, self.statistics) / sampled[1], 1.0
                    )
                    return self._skewed_share(predicate, reached, sampled[1]) or uniform_share
            case s.IsNull(value, negated) if sampled := self._values(value, reached):
                return sampled[0] if negated else max(1 - sampled[0], _SHARE_MIN)
            case s.HasLabels() | s.MatchesLabels():
                return None
        return self._cached_measured_share(predicate, reached)

    def _skewed_share(
        self, predicate: s.Expression, reached: Reached, distinct: float
    ) -> float | None:
        """The measured selectivity of an equality on a flag or a status; None for other properties.

        One of few values may be far rarer than the others.
        """
        if not self.types or distinct > SKEWED_VALUES_MAX:
            return None
        return self._cached_measured_share(predicate, reached)

    def _cached_measured_share(self, predicate: s.Expression, reached: Reached) -> float | None:
        if len(names := free_variables(predicate)) != 1:
            return None
        cache_key = predicate, min(names), min(names) in reached
        if cache_key not in self._measured_shares:
            self._measured_shares[cache_key] = self._measured_share(*cache_key)
        return self._measured_shares[cache_key]

    def _measured_share(self, test: s.Expression, name: str, is_reached: bool) -> float | None:
        """Measure the selectivity of a test on one property, with this run's parameter values."""
        if (sampled := self._sampled(name)) is None or not (probe := sample_probe(*sampled, test)):
            return None
        entity, label = sampled
        variable_tests = self.tests.get(name, [])
        conditions = Conditions(
            name, variable_tests if test in variable_tests else [test], frozenset(), entity
        )
        # For each bound of the property's range, lower first: whether it comes from ``test``.
        is_bound = [each.test in links_of(test) for each in conditions.bounds(probe.key)]
        if any(is_bound):
            rows = measured_range(conditions, label, (probe.key,), self.statistics)
        else:
            rows = self.statistics.measure(probe)
        if rows is None:
            return None
        if is_bound == [False, True]:  # the estimate for the lower bound covers the whole range
            return 1.0
        types = self.types.get(name)
        total = self.statistics.relationships_of(types) if types else self.nodes(name)
        # As in ``_values``, assume that a node reached by an expansion has the property.
        if label is None and is_reached:
            total *= self.statistics.values(entity, label, probe.key)[0]
        return min(max(rows, 1.0) / total, 1.0)

    def _values(self, value: s.Expression, reached: Reached) -> tuple[float, float] | None:
        """Estimate the share of entities that have a property, and its number of distinct values.

        Return None if ``value`` is not a property, or is not sampled.
        """
        if not isinstance(value, s.Property) or not isinstance(value.subject, s.Variable):
            return None
        if (sampled := self._sampled(name := value.subject.name)) is None:
            return None
        present, distinct = self.statistics.values(*sampled, value.key)
        # If an expansion has led to an unlabelled node, assume that the node has the property.
        return 1.0 if sampled[1] is None and name in reached else present, distinct

    def _sampled(self, name: str) -> tuple[str, str | None] | None:
        """Return the (entity, label or type) to sample for a variable; None if not worthwhile."""
        types = self.types.get(name, ())
        if len(types) == 1 and self.statistics.type_count(types[0]) >= _SAMPLED_MIN:
            # With only one relationship, there is no join order that a sample could improve.
            return None if len(self.types) == 1 else ("relationship", types[0])
        if name not in self.labels or name in self.types or self.statistics.nodes < _SAMPLED_MIN:
            return None
        return "node", self.label(name)
