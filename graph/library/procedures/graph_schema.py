"""Infers a graph's schema: its label combinations, their properties, and their relationships.

Browsers and query-generating tools request this schema (``procedures/schema_procedures.py``). A
survey adds up the counters that the chunks of nodes and relationships keep (``chunk_counts.py``).
Both privileges and counters are per label, type and key, so the result for a restricted user is
obtained by filtering the counters.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.reads import pages
from rayft.graph.authorization.restricted.rules import ReadRules
from rayft.graph.authorization.restricted.view import rules_by_names, stored_root
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.library.procedures.chunk_counts import node_counts, relationship_counts
from rayft.graph.storage.base.property_types import type_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.vector import IntArray


@dataclass(slots=True)
class SchemaGroup:
    """Statistics on the nodes with one set of labels, or on the relationships of one type."""

    labels: tuple[str, ...]
    count: int = 0
    # For each key, the number of entities by value type (``property_types.py``).
    properties: dict[str, Counter[str]] = field(default_factory=dict)

    def add(self, other: SchemaGroup) -> None:
        """Add another group's counts to this group."""
        self.count += other.count
        for key, types in other.properties.items():
            own = self.properties.get(key) or self.properties.setdefault(key, Counter())
            for name, count in types.items():
                own[name] = own.get(name, 0) + count


class Survey:
    """The groups of a graph's nodes and relationships, and the connections between them.

    Relationships are counted lazily, which may raise ``LimitError``.
    """

    def __init__(self, root: GraphReads, budget: Budget, properties: bool) -> None:
        self._root = root
        self._budget = budget
        self._properties = properties
        self._rules = rules_by_names(root)
        self._is_scanned = root.restrictions is not None and self._rules is None
        self.nodes = list(self._groups(of_nodes=True).values())
        # Relationships whose end nodes are deleted can add groups to ``nodes``, so count them now.
        if root.dangling:
            _ = self.connections

    @cached_property
    def labels(self) -> dict[str, SchemaGroup]:
        """The node statistics for each label in use, in the order of the catalog."""
        used = {label for group in self.nodes if group.count for label in group.labels}
        order = sorted(used, key=self._root.label_names.ids.__getitem__)
        found = {label: SchemaGroup((label,)) for label in order}
        for group in self.nodes:
            if group.count:
                for label in group.labels:
                    found[label].add(group)
        return found

    @cached_property
    def relationships(self) -> dict[str, SchemaGroup]:
        """The relationship statistics for each type, in the order of the catalog."""
        found = self._groups(of_nodes=False, with_ends=False)
        order = sorted((name for (name,) in found), key=self._root.type_names.ids.__getitem__)
        return {name: found[name,] for name in order}

    @cached_property
    def connections(self) -> dict[tuple[str, int, int], SchemaGroup]:
        """Relationship statistics keyed by (type, source group, target group).

        The two groups are indexes into ``nodes``.
        """
        places = {group.labels: place for place, group in enumerate(self.nodes)}
        numbers = self._root.type_names.ids
        found = []
        for (name, *ends), group in self._groups(of_nodes=False).items():
            for labels in ends:
                # The transaction has deleted this end node, but not yet the relationship.
                if labels not in places:
                    places[labels] = len(self.nodes)
                    self.nodes.append(SchemaGroup(labels))
            group.labels = (name,)
            found.append((numbers[name], (name, places[ends[0]], places[ends[1]]), group))
        return {key: group for _, key, group in sorted(found)}

    def _groups(self, *, of_nodes: bool, with_ends: bool = True) -> dict[Any, SchemaGroup]:
        """Count the visible entities by group.

        Nodes are grouped by their labels. Relationships are grouped by (type, source labels, target
        labels), or by type alone without ``with_ends``.
        """
        root = self._root
        budget = self._budget
        rules = self._rules
        length = None if with_ends else 1
        if self._is_scanned:
            known = _only_types(root, budget, of_nodes) if self._properties else None
            return _scanned(root, budget, of_nodes, known, length)
        whole = stored_root(root)
        found = dict[Any, SchemaGroup]()
        counts = node_counts(whole, budget)
        columns = whole.node_columns if of_nodes else whole.relationship_columns
        is_shown = None if rules is None else _name_test(rules, of_nodes)
        keys = whole.key_names.names
        hidden = SchemaGroup(())
        for chunk in counts.values() if of_nodes else relationship_counts(whole, counts, budget):
            budget.check()
            groups = [
                _group(found, name[:length]) if is_shown is None or is_shown(name) else hidden
                for name in chunk.groups
            ]
            for group, size in zip(groups, chunk.sizes, strict=True):
                group.count += size
            if self._properties:
                for number, place, name, count in chunk.types(columns):
                    key = keys[number]
                    held = groups[place].properties
                    types = held.get(key) or held.setdefault(key, Counter())
                    types[name] = types.get(name, 0) + count
        if rules is not None and rules.hides_keys[of_nodes]:
            for name, group in found.items():
                _remove_hidden_keys(group, name if of_nodes else name[:1], rules, of_nodes)
        return found


def survey(root: GraphReads, budget: Budget, *, properties: bool = True) -> Survey:
    """Count nodes and relationships by group, and their properties if ``properties`` is set.

    Raises:
        LimitError: the time is up.
    """
    budget.check()
    return Survey(root, budget, properties)


def _group(groups: dict[Any, SchemaGroup], name: Any) -> SchemaGroup:
    return groups.get(name) or groups.setdefault(name, SchemaGroup(name))


def _name_test(rules: ReadRules, of_nodes: bool) -> Callable[[Any], bool]:
    """Build a predicate that says whether a user may see a group, by its labels and type."""
    shows_nodes = cache(rules.nodes.allows)
    shows_type = cache(rules.relationships.allows)
    if of_nodes:
        return shows_nodes
    return lambda name: shows_type(name[:1]) and shows_nodes(name[1]) and shows_nodes(name[2])


def _remove_hidden_keys(group: SchemaGroup, names: Any, rules: ReadRules, of_nodes: bool) -> None:
    for key in list(group.properties):
        if (rule := rules.key(key, of_nodes)) is not None and not rule.allows(names):
            del group.properties[key]


def _only_types(root: GraphReads, budget: Budget, of_nodes: bool) -> dict[str, str]:
    """Map the keys whose values all have one type, hidden ones included, to that type."""
    whole = Survey(stored_root(root), budget, properties=True)
    total = SchemaGroup(())
    for group in whole.nodes if of_nodes else whole.relationships.values():
        total.add(group)
    return {key: next(iter(types)) for key, types in total.properties.items() if len(types) == 1}


def _scanned(
    root: GraphReads,
    budget: Budget,
    of_nodes: bool,
    only_types: dict[str, str] | None,
    length: int | None,
) -> dict[Any, SchemaGroup]:
    """Count by scanning a restricted view for which the cached counts cannot be used.

    Such a view hides entities by their values, or shows its transaction's own writes. Properties
    are counted if ``only_types`` is given, and the values of its keys are not read. Each group's
    key is truncated to ``length`` elements.
    """
    found: dict[Any, SchemaGroup] = {}
    read = root.node_property if of_nodes else root.relationship_property
    for ids in pages(partial(root.scan_nodes if of_nodes else root.scan_relationships, None)):
        budget.check()
        places, names = root.label_sets(ids) if of_nodes else _connections(root, ids)
        names = [name[:length] for name in names]
        _, first, sizes = np.unique(places, return_index=True, return_counts=True)
        for place in np.argsort(first).tolist():
            _group(found, names[place]).count += sizes.item(place)
        if only_types is None:
            continue
        for key, rows in root.keys_held(ids, of_nodes=of_nodes):
            budget.check()
            if key in only_types:
                holders = np.bincount(places[rows]).tolist()
                counts = {(place, only_types[key]): n for place, n in enumerate(holders) if n}
            else:
                types = map(type_of, read(ids[rows], key).to_list())
                counts = Counter(zip(places[rows].tolist(), types, strict=True))
            for (place, name), count in counts.items():
                found[names[place]].properties.setdefault(key, Counter())[name] += count
    return found


def _connections(root: GraphReads, ids: IntArray) -> tuple[IntArray, list[Any]]:
    """Return each relationship's group index, and the groups: (type, labels, labels)."""
    ends, sets = root.label_sets(np.concatenate(root.relationship_ends(ids)))
    width = len(sets)
    codes = (root.relationship_types(ids) * width + ends[: len(ids)]) * width + ends[len(ids) :]
    codes, places = np.unique(codes, return_inverse=True)
    return places, [
        (root.type_name(code // width**2), sets[code // width % width], sets[code % width])
        for code in codes.tolist()
    ]
