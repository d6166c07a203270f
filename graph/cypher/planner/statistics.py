"""Gives the planner the statistics of a graph: its counts, indexes and sampled degrees.

It also computes a coarse measure of the graph's size. A cached plan is made again when that measure
changes (``statements/prepared.py``).
"""

from collections.abc import Hashable
from dataclasses import replace
from functools import cache

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.planner.context import IndexUse, Statistics, Way
from rayft.graph.cypher.planner.probes import (
    Measure,
    not_measured,
)
from rayft.graph.cypher.planner.samples import Sample
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import POINT, RANGE, SEARCHED, TEXT

Counted = tuple[bool, str]  # True for a label or False for a relationship type, and its name

# A statement is planned again when the number of nodes or relationships has changed by a factor of
# about 2 ** _BITS. Until then, an outdated plan may be slower but is still correct.
_BITS = 3
# Graphs with at most this many nodes and relationships share plans (``graph_magnitude``).
_SHARED_PLANS_ENTITIES_MAX = 10_000  # tuning only; tests vary it from 0 to 16


def noting_counts(statistics: Statistics, asked: set[Counted]) -> Statistics:
    """Wrap statistics so that they record in ``asked`` each label and type that is looked up."""

    def label_count(label: str) -> int:
        asked.add((True, label))
        return statistics.label_count(label)

    def type_count(name: str) -> int:
        asked.add((False, name))
        return statistics.type_count(name)

    def degree(label: str | None, types: tuple[str, ...], direction: str) -> float:
        asked.update((False, name) for name in types)
        return statistics.degree(label, types, direction)

    def degree_behind(arrival: Way, onward: Way) -> float:
        asked.update((False, name) for name in onward[1])
        return statistics.degree_behind(arrival, onward)

    return replace(
        statistics,
        label_count=label_count,
        type_count=type_count,
        degree=degree,
        degree_behind=degree_behind,
    )


def statistics_of(root: GraphReads, measure: Measure = not_measured) -> Statistics:
    """Build the planner's ``Statistics`` for the graph version ``root``."""
    counts = counts_of(root)

    @cache
    def indexes(entity: str, label: str) -> tuple[IndexUse, ...]:
        return tuple(
            IndexUse(
                info.properties,
                info.kind if info.kind in (TEXT, POINT) else RANGE,
                info.constraint is not None,
                float(counts.index_size(info)),
                float(max(counts.index_distinct(info), 1)),
            )
            for info in root.indexes_on(entity, label)
            if info.properties and info.kind not in SEARCHED
        )

    sample = Sample(root)
    return Statistics(
        nodes=float(counts.node_count),
        relationships=float(counts.relationship_count),
        label_count=counts.label_count,
        type_count=counts.type_count,
        degree=sample.degree,
        degree_behind=sample.degree_behind,
        share=sample.share,
        indexes=indexes,
        values=sample.values,
        few_values=sample.few_values,
        measure=measure,
        dangling=bool(root.dangling),
    )


def graph_magnitude(root: GraphReads, counted: tuple[Counted, ...]) -> Hashable:
    """Return a coarse measure of a graph's size. Statements are planned again when it changes.

    Small graphs of similar size share their plans. A large graph has its own plans, since its
    labels may be distributed quite differently, and a bad plan would be expensive. For the same
    reason, the result for a large graph includes the size of each label and type in ``counted``.
    """
    nodes = root.node_count
    relationships = root.relationship_count
    owner = ""
    sizes = 0
    if nodes + relationships > _SHARED_PLANS_ENTITIES_MAX:
        owner = root.database
        for is_label, name in counted:
            count = root.label_count(name) if is_label else root.type_count(name)
            # Pack the order of magnitude of each count into five bits of one integer.
            sizes = sizes << 5 | 1 + (count >> _BITS).bit_length() // _BITS
    return (
        nodes.bit_length() // _BITS,
        relationships.bit_length() // _BITS,
        bool(root.dangling),
        owner,
        sizes,
    )
