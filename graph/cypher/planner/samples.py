"""Estimates degrees, neighbours' labels and property values from samples of the graph.

A count of each type is not enough to tell how many rows an expansion gives: a country has thousands
of inhabitants, and an inhabitant lives in one country. The sample is spread over all ids, and a
label with few nodes is read completely.

A ``Way`` describes an expansion as (label of the source nodes, relationship types, direction), for
example ``("User", ("KNOWS",), "out")``. Its *ends* are the nodes that it reaches, each once for
every relationship that leads there. ``Sample`` computes the estimates, and ``_Known`` caches them
across statements.
"""

from weakref import WeakKeyDictionary

import numpy as np
from msgspec import Struct, field

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.authorization.restricted.view import rules_by_data, stored_root
from rayft.graph.cypher.planner.context import Way
from rayft.graph.cypher.runtime.grouping import value_counts
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.vector import IntArray

# The maximum numbers of sampled nodes of a label, and of relationships followed from them.
_NODES_MAX = 1_024  # tuning only; tests vary it from 4 to 16
_RELATIONSHIPS_MAX = 16_384  # tuning only; tests vary it from 4 to 16
# Planning has no memory budget, so it does not expand a node with more relationships than this.
# Expanding a node with this many takes up to 20 MiB.
_LISTED_DEGREE_MAX = 300_000
# The minimum number of sampled end nodes from which labels and degrees are estimated.
_ENDS_MIN = 64  # tuning only; tests vary it from 1 to 16
_ENDS_MAX = 2_048  # the approximate number of ends kept in a sample
# The maximum number of ends whose degrees ``degree_behind`` reads.
_ARRIVALS_MAX = 256
# The sample size for a property, and for a property that may have large values.
_VALUES_MAX = 255
_LARGE_MAX = 16
# The sample size for a user with read restrictions. It is the same for all properties, so that
# estimates do not reveal whether a hidden value is large.
_RESTRICTED_MAX = 64
# Each sampled id is shifted by a pseudo-random offset below this number. That avoids a bias if
# values repeat with a period of up to 6 ids.
_JITTER_IDS = 60
# The assumed number of distinct values of a property that does not occur in the sample.
_UNSEEN_VALUES = 10.0
# A fixed pseudo-random permutation of the numbers below ``_NODES_MAX``.
_SHUFFLED = np.argsort(np.arange(_NODES_MAX) ** 5 % 1_000_003)
# Relationships are sampled in at most ``_RUNS`` runs of ``_RUN_IDS`` consecutive ids. The runs are
# spaced so that about ``_RUNS_WANTED`` of them have the wanted types.
_RUN_IDS = 32
_RUNS = 128
_RUNS_WANTED = 8
# Samples are cached only for graphs with at least ``_KEPT_RELATIONSHIPS_MIN`` relationships. The
# other two constants limit the cached arrays and numbers. A cache that exceeds one is discarded.
_KEPT_RELATIONSHIPS_MIN = 10_000  # tuning only; tests vary it from 0 to 16
_KEPT_ARRAYS_MAX = 128
_KEPT_NUMBERS_MAX = 4_096
# The maximum number of a graph's caches for restricted users. Equal restrictions share one.
_KEPT_VIEWS_MAX = 8  # tuning only; tests vary it from 1 to 2
# The cache is also discarded when an underlying count changes by more than 1 / _DRIFT_DIVISOR.
_DRIFT_DIVISOR = 128
# Values count as common if they occur this many times in a sample, on average.
_COMMON_ROWS = 8
_SIDES = {"out": ("out",), "in": ("in",), "both": ("out", "in")}
_OPPOSITE = {"out": "in", "in": "out", "both": "both"}


class _Known(Struct):
    """Cached sample results, with the graph, label and type counts at which they were taken.

    ``labels`` and ``types`` include hidden entities. They decide only when to sample again.
    """

    # The graph's counts and next ids. It is empty if this cache serves only one ``Sample``.
    counts: tuple[int, ...]
    labels: dict[str, int] = field(default_factory=dict)
    types: dict[str, int] = field(default_factory=dict)
    # The results of ``degree``, ``degree_behind``, ``_ends_of`` and ``share``, by their arguments.
    degrees: dict[Way, float] = field(default_factory=dict)
    behind: dict[tuple[Way, Way], float] = field(default_factory=dict)
    reached: dict[Way, IntArray] = field(default_factory=dict)
    shares: dict[tuple[str | None, tuple[str, ...], str, str], float] = field(default_factory=dict)

    def holds_for(self, root: GraphReads, counts: tuple[int, ...]) -> bool:
        """Whether the cache is within its size limits, and no count has drifted too far."""
        arrays = len(self.labels) + len(self.types) + len(self.reached)
        numbers = len(self.degrees) + len(self.behind) + len(self.shares)
        pairs = [*zip(counts, self.counts, strict=True)]
        pairs += [(root.label_count(name), count) for name, count in self.labels.copy().items()]
        pairs += [(root.type_count(name), count) for name, count in self.types.copy().items()]
        has_room = arrays <= _KEPT_ARRAYS_MAX and numbers <= _KEPT_NUMBERS_MAX
        return has_room and all(abs(new - old) * _DRIFT_DIVISOR <= old for new, old in pairs)


# The cache is keyed by a graph's catalog of types, which all its versions share. A race between
# threads at worst takes a sample twice.
_KNOWN: WeakKeyDictionary[object, dict[Restrictions | None, _Known]] = WeakKeyDictionary()


def _known_of(root: GraphReads) -> _Known:
    """Return a large graph's cached samples if it has changed little, or else an empty cache."""
    restrictions = root.restrictions
    if restrictions is not None and rules_by_data(root) is None:
        return _Known(())  # the transaction may see what other users with its restrictions do not
    counted = counts_of(root)
    relationships = counted.relationship_count
    if relationships < _KEPT_RELATIONSHIPS_MIN:
        return _Known(())
    counts = counted.node_count, root.next_node_id, relationships, root.next_relationship_id
    caches = _KNOWN.setdefault(root.type_names, {})
    known = caches.get(restrictions)
    if known is None or not known.holds_for(stored_root(root), counts):
        known = _Known(counts)
        caches[restrictions] = known
        # Keep only the newest caches of restricted users. The key None is for unrestricted ones.
        for oldest in [key for key in list(caches) if key is not None][:-_KEPT_VIEWS_MAX]:
            caches.pop(oldest, None)
    return known


class Sample:
    """Lazily computes sampled statistics of one graph version. No average is ever 0."""

    __slots__ = ("_degrees", "_known", "_nodes", "_root", "_values")

    def __init__(self, root: GraphReads) -> None:
        self._root = root
        self._nodes = dict[str | None, IntArray]()
        self._values: dict[tuple[str, str | None, str], tuple[float, float]] = {}
        self._known = _known_of(root)
        self._degrees = dict[Way, IntArray]()

    def degree(self, label: str | None, types: tuple[str, ...], direction: str) -> float:
        """Estimate the average degree of the nodes with a label.

        Without a label, the average covers only nodes that have such relationships, since a query
        expands from those. Empty ``types`` means all. ``direction`` is ``out``, ``in`` or ``both``.
        """
        key = label, types, direction
        average = self._known.degrees.get(key)
        if average is None:
            degrees = self._degrees_along(key)
            if label is None:
                average = max(_average(float(degrees.sum()), int(np.count_nonzero(degrees))), 1.0)
                average = max(average, self._degree_of_ends(types, direction))
            else:
                average = _average(float(degrees.sum()), len(degrees))
            self._known.degrees[key] = average
        return average

    def share(self, label: str | None, types: tuple[str, ...], direction: str, end: str) -> float:
        """Estimate the share of the nodes reached by an expansion that have the label ``end``."""
        key = label, types, direction, end
        fraction = self._known.shares.get(key)
        if fraction is None:
            if not len(self._of(label)):
                return 1.0
            ends = self._ends_of((label, types, direction))
            labelled = int(np.count_nonzero(self._root.has_label(ends, self._noted(end))))
            fraction = _average(labelled, len(ends))
            if label is None and len(ends) < _ENDS_MIN:
                fraction = self._share_of_type(types, direction, end)
            self._known.shares[key] = fraction
        return fraction

    def degree_behind(self, arrival: Way, onward: Way) -> float:
        """Estimate the average ``onward`` degree of the nodes that ``arrival`` expands to.

        A node is reached once for each relationship that leads to it. So if degrees are skewed, the
        reached nodes have far more relationships than an average node.
        """
        average = self._known.behind.get((arrival, onward))
        if average is None:
            ends = self._ends_of(arrival)
            ends = ends[:: len(ends) // _ARRIVALS_MAX + 1]
            # Keep only the ends that have the source label of the onward expansion.
            if onward[0] is not None:
                ends = ends[self._root.has_label(ends, self._noted(onward[0]))]
            if len(ends) < _ENDS_MIN:
                average = self.degree(*onward)
            else:
                average = _average(float(self._degrees_of(ends, *onward[1:]).sum()), len(ends))
            self._known.behind[arrival, onward] = average
        return average

    def _ends_of(self, way: Way) -> IntArray:
        """Return a cached sample of the nodes that an expansion reaches, with repetitions."""
        cached = self._known.reached.get(way)
        if cached is None or not self._root.nodes_alive(cached[:1]).all():
            ends = self._ends(way)
            if way[0] is None and len(ends) < _ENDS_MIN and len(ids := self._relationships(way[1])):
                # Too few sampled nodes have relationships of these types, so take the end nodes
                # from a sample of the relationships instead.
                sources, targets = self._root.relationship_ends(ids)
                relationship_ends = np.concatenate(
                    [targets if s == "out" else sources for s in _SIDES[way[2]]]
                )
                ends = relationship_ends if len(relationship_ends) > len(ends) else ends
            # Thin the ends out to about ``_ENDS_MAX``. ``| 1`` makes the stride odd, and never 0.
            self._known.reached[way] = ends[:: len(ends) // _ENDS_MAX | 1].copy()
        return self._known.reached[way]

    def _relationships(self, types: tuple[str, ...]) -> IntArray:
        """Sample relationships of ``types`` in short runs of ids, since a scan could take long."""
        root = self._root
        counts = counts_of(self._root)
        count = sum(map(counts.type_count, types))
        if count < max(_ENDS_MIN, counts.relationship_count // _RUNS):
            return np.zeros(0, np.int64)
        ids = root.some_relationships(count // _RUNS_WANTED, _RUNS, _RUN_IDS)
        wanted = [root.type_names.ids.get(name, -1) for name in types]
        return ids[np.isin(root.relationship_types(ids), wanted)]

    def _share_of_type(self, types: tuple[str, ...], direction: str, end: str) -> float:
        """Estimate ``share`` from the degree of the label ``end``, for rare relationship types."""
        counts = counts_of(self._root)
        total = sum(map(counts.type_count, types)) if types else counts.relationship_count
        ending = self.degree(end, types, _OPPOSITE[direction]) * max(counts.label_count(end), 1)
        return min(ending / max(total * len(_SIDES[direction]), 1), 1.0)

    def _degree_of_ends(self, types: tuple[str, ...], direction: str) -> float:
        """Estimate the average non-zero degree from nodes that are reached from their neighbours.

        A sample of nodes misses rare hubs, but their neighbours lead to them. This finds a node in
        proportion to its degree, and the harmonic mean corrects that bias.
        """
        ends = self._ends_of((None, types, _OPPOSITE[direction]))[:_NODES_MAX]
        nodes, counts = np.unique(ends, return_counts=True)
        degrees = np.maximum(self._degrees_of(nodes, types, direction), 1)
        return len(ends) / float((counts / degrees).sum()) if len(ends) else 1.0

    def _degrees_along(self, way: Way) -> IntArray:
        """Return the degree of each sampled node with the source label of ``way``."""
        if way not in self._degrees:
            self._degrees[way] = self._degrees_of(self._of(way[0]), *way[1:])
        return self._degrees[way]

    def _ends(self, way: Way) -> IntArray:
        """Expand the sampled nodes, and return at most ``_RELATIONSHIPS_MAX`` of the neighbours."""
        degrees = self._degrees_along(way)
        nodes = self._of(way[0])[degrees > 0]
        totals = degrees[degrees > 0].cumsum()
        if not len(nodes):
            return nodes
        # Take nodes until their degrees add up to the limit. So only the last one can be a large
        # hub.
        expanded = nodes[: int(np.searchsorted(totals, _RELATIONSHIPS_MAX)) + 1]
        if degrees[degrees > 0][len(expanded) - 1] <= _LISTED_DEGREE_MAX:
            return self._root.expand(expanded, way[2], way[1] or None)[2][:_RELATIONSHIPS_MAX]
        # The hub is too large to expand. Fill its part of the sample by repeating some neighbours.
        ends = self._root.expand(expanded[:-1], way[2], way[1] or None)[2]
        of_hub = self._some_neighbours(int(expanded[-1]), way)
        wanted = _RELATIONSHIPS_MAX - len(ends) if len(of_hub) else 0
        return np.concatenate((ends, np.resize(of_hub, wanted)))

    def _some_neighbours(self, hub: int, way: Way) -> IntArray:
        """Find neighbours of a hub in a sample of the relationships, without reading its list."""
        ids = self._relationships(way[1] or tuple(self._root.type_names.ids))
        sources, targets = self._root.relationship_ends(ids)
        neighbours_by_side = {"out": targets[sources == hub], "in": sources[targets == hub]}
        return np.concatenate([neighbours_by_side[side] for side in _SIDES[way[2]]])

    def few_values(self, entity: str, label: str | None, key: str) -> bool:
        """Whether the property ``key`` has few distinct values in a sample of a label or type."""
        is_node = entity == "node"
        root = self._root
        ids = self._of(label) if is_node else root.scan_relationships(label, 0, _NODES_MAX)[0]
        counts = self._value_counts(ids, key, is_node)
        return len(counts) * _COMMON_ROWS <= sum(counts)

    def values(self, entity: str, label: str | None, key: str) -> tuple[float, float]:
        """Estimate the fraction of entities with a property, and its number of distinct values."""
        if (entity, label, key) not in self._values:
            ids, total = self._holders(entity, label, key)
            frequencies = self._value_counts(ids, key, entity == "node")
            distinct = _distinct(frequencies, len(ids) / max(total, len(ids), 1))
            self._values[entity, label, key] = _average(sum(frequencies), len(ids)), distinct
        return self._values[entity, label, key]

    def some_holders(self, entity: str, label: str | None, key: str) -> tuple[IntArray, int]:
        """Return sampled ids on which to test a predicate on ``key``, and the population size."""
        root, (ids, total) = self._root, self._holders(entity, label, key)
        if entity != "node":
            return ids, total
        # Jitter the ids: evenly spaced ones might all fail a test like ``n.id % 2 = 1``.
        if total > _NODES_MAX:
            jittered = ids + _SHUFFLED[::-1][: len(ids)] % _JITTER_IDS
            near = np.minimum(jittered, root.next_node_id - 1)
            fits = root.nodes_alive(near) if label is None else root.has_label(near, label)
            ids = np.where(fits, near, ids)
        return ids, total

    def _holders(self, entity: str, label: str | None, key: str) -> tuple[IntArray, int]:
        """Sample the entities of a label or type. Return their ids and the population size.

        The sample is smaller if the property ``key`` may have large values.
        """
        counts = counts_of(self._root)
        is_node = entity == "node"
        if label is None:
            ids = self._of(None)
            total = counts.node_count
        elif is_node:
            ids = self._of(label)
            total = counts.label_count(label)
        else:
            ids = self._relationships((label,))
            total = counts.type_count(label)
        size = _LARGE_MAX if self._root.may_be_large(key, of_nodes=is_node) else _VALUES_MAX
        if self._root.restrictions is not None:
            size = _RESTRICTED_MAX
        # Pick pseudo-randomly rather than at even steps, since values are often periodic.
        if len(ids) > size:
            ids = ids[_SHUFFLED[len(ids) > _SHUFFLED][:size]]
        return ids, total

    def _value_counts(self, ids: IntArray, key: str, is_node: bool) -> list[int]:
        """Count how often each value of the property ``key`` occurs in the entities ``ids``."""
        read = self._root.node_property if is_node else self._root.relationship_property
        return value_counts(read(ids, key))

    def _degrees_of(self, nodes: IntArray, types: tuple[str, ...], direction: str) -> IntArray:
        """Return the degrees of ``nodes``, and record that the cache depends on these types."""
        if self._known.counts:
            for name in types:
                self._known.types.setdefault(name, stored_root(self._root).type_count(name))
        if not len(nodes):
            return nodes
        sides = [self._root.degree(nodes, side, types or None) for side in _SIDES[direction]]
        return sum(sides[1:], start=sides[0])

    def _noted(self, label: str) -> str:
        """Record that the samples depend on this label's count, and return the label."""
        if self._known.counts:
            self._known.labels.setdefault(label, stored_root(self._root).label_count(label))
        return label

    def _of(self, label: str | None) -> IntArray:
        """Return the sampled ids of the nodes with a label, or of all nodes for None."""
        if label not in self._nodes:
            self._nodes[label] = self._root.some_nodes(label and self._noted(label), _NODES_MAX)
        return self._nodes[label]


def _distinct(counts: list[int], sampled: float) -> float:
    """Estimate the distinct values of a population from their frequencies in a sample.

    The values that occur once indicate how many were missed (Haas and Stokes 1998, Duj1).

    ``sampled`` is the fraction of the population that the sample covers.
    """
    values_sampled = sum(counts)
    singletons = counts.count(1)
    return (
        values_sampled * len(counts) / (values_sampled - singletons + singletons * sampled)
        if values_sampled
        else _UNSEEN_VALUES
    )


def _average(total: float, count: int) -> float:
    """Return ``total / count``, but never 0, since a sample may have missed rare cases."""
    return max(total, 0.5) / max(count, 1)
