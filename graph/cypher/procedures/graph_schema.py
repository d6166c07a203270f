"""What a graph is made of: which labels go together, which properties they have, what joins them.

Browsers and tools that write queries by themselves ask for it
(``procedures/schema_procedures.py``). A survey adds up the counters that the chunks of nodes and
relationships keep (``chunk_counts.py``). Privileges go by labels, types and keys,
as these counters do. So a restricted user gets those of them that the privileges allow.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.cypher.procedures.chunk_counts import ChunkCounts, node_counts, relationship_counts
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.restricted.reads import pages
from rayft.graph.restricted.rules import ReadRules
from rayft.graph.restricted.view import rules_by_names, stored_root
from rayft.graph.storage.base.property_types import type_of
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.vector import IntArray, Kind

__all__ = ["Group", "Survey", "survey"]


@dataclass(slots=True)
class Group:
    """Nodes with the same labels, or relationships of one type."""

    labels: tuple[str, ...]
    count: int = 0
    # key -> type of value (``property_types.py``) -> how many have it.
    properties: dict[str, Counter[str]] = field(default_factory=dict)


@dataclass(slots=True)
class Survey:
    """The groups of a graph's nodes and relationships, and the connections between them.

    ``connections`` has the relationships by type and by the places of both ends' groups.
    """

    nodes: list[Group]
    relationships: dict[str, Group]
    connections: dict[tuple[str, int, int], Group]


def survey(root: GraphReads, budget: Budget, *, properties: bool = True) -> Survey:
    """Count nodes and relationships; without ``properties`` the groups list none.

    Raises:
        LimitError: the time is up.
    """
    budget.check()
    rules = rules_by_names(root)
    if root.restrictions is None or rules is not None:
        whole = stored_root(root)
        names = whole.key_names.names if properties else ()
        of_nodes = node_counts(whole, budget)
        nodes = _added(of_nodes.values(), whole.node_columns, names, budget)
        chunks = relationship_counts(whole, of_nodes, budget)
        joined = _added(chunks, whole.relationship_columns, names, budget)
        if rules is not None:
            nodes, joined = (
                _allowed(nodes, rules, of_nodes=True),
                _allowed(joined, rules, of_nodes=False),
            )
    else:
        nodes = _scanned(root, budget, of_nodes=True, properties=properties)
        joined = _scanned(root, budget, of_nodes=False, properties=properties)
    connections: dict[tuple[str, int, int], Group] = {}
    places = {labels: place for place, labels in enumerate(nodes)}
    for (name, *ends), group in joined.items():
        for labels in ends:
            if labels not in places:  # of nodes that the transaction has deleted half-way
                places[labels], nodes[labels] = len(nodes), Group(labels)
        group.labels = (name,)
        connections[name, places[ends[0]], places[ends[1]]] = group
    order = sorted(connections, key=lambda key: (root.type_names.ids[key[0]], key))
    connections = {key: connections[key] for key in order}
    return Survey(list(nodes.values()), _by_type(connections), connections)


def _added(
    chunks: Iterable[ChunkCounts],
    columns: Properties,
    keys: Sequence[str],
    budget: Budget,
) -> dict[Any, Group]:
    """The sums of the counters of some chunks, by the names of their groups."""
    found: dict[Any, Group] = {}
    for chunk in chunks:
        budget.check()
        groups = [found.get(name) or found.setdefault(name, Group(name)) for name in chunk.groups]
        for group, size in zip(groups, chunk.sizes, strict=True):
            group.count += size
        for number, place, name, count in chunk.types(columns) if keys else ():
            key, held = keys[number], groups[place].properties
            (held.get(key) or held.setdefault(key, Counter()))[name] += count
    return found


def _allowed(groups: dict[Any, Group], rules: ReadRules, *, of_nodes: bool) -> dict[Any, Group]:
    """The groups that a user may see, with the properties that the user may read."""
    found = {}
    for name, group in groups.items():
        own, nodes = (name, (name,)) if of_nodes else (name[:1], name[1:])
        if all(map(rules.nodes.allows, nodes)) and (of_nodes or rules.relationships.allows(own)):
            readable = {
                key: types
                for key, types in group.properties.items()
                if (rule := rules.key(key, of_nodes)) is None or rule.allows(own)
            }
            found[name] = replace(group, properties=readable)
    return found


def _scanned(
    root: GraphReads, budget: Budget, *, of_nodes: bool, properties: bool
) -> dict[Any, Group]:
    """Like ``_added``, by a scan of a view that shows its transaction's own writes."""
    found: dict[Any, Group] = {}
    read = root.node_property if of_nodes else root.relationship_property
    for ids in pages(partial(root.scan_nodes if of_nodes else root.scan_relationships, None)):
        budget.check()
        places, names = root.label_sets(ids) if of_nodes else _connections(root, ids)
        _, first, sizes = np.unique(places, return_index=True, return_counts=True)
        for place in np.argsort(first).tolist():
            found.setdefault(names[place], Group(names[place])).count += sizes.item(place)
        for key, rows in root.keys_held(ids, of_nodes=of_nodes) if properties else ():
            budget.check()
            values = read(ids[rows], key)
            if values.kind is Kind.OBJECT:
                types = [*map(type_of, values.to_list())]
            else:
                types = [type_of(values.slice(0, 1).to_list()[0])] * len(rows)
            counts = Counter(zip(places[rows].tolist(), types, strict=True))
            for (place, name), count in counts.items():
                found[names[place]].properties.setdefault(key, Counter())[name] += count
    return found


def _connections(root: GraphReads, ids: IntArray) -> tuple[IntArray, list[Any]]:
    """Like ``Root.label_sets``, for the types of relationships with the labels of both ends."""
    ends, sets = root.label_sets(np.concatenate(root.relationship_ends(ids)))
    width = len(sets)
    codes = (root.relationship_types(ids) * width + ends[: len(ids)]) * width + ends[len(ids) :]
    codes, places = np.unique(codes, return_inverse=True)
    return places, [
        (root.type_name(code // width**2), sets[code // width % width], sets[code % width])
        for code in codes.tolist()
    ]


def _by_type(connections: dict[tuple[str, int, int], Group]) -> dict[str, Group]:
    found: dict[str, Group] = {}
    for (name, _, _), part in connections.items():
        whole = found.setdefault(name, Group((name,)))
        whole.count += part.count
        for key, types in part.properties.items():
            whole.properties.setdefault(key, Counter()).update(types)
    return found
