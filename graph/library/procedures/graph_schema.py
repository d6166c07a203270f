"""Infers a graph's schema: its label combinations, their properties, and their relationships.

Browsers and query-generating tools request this schema (``procedures/schema_procedures.py``). A
survey adds up the counters that the chunks of nodes and relationships keep (``chunk_counts.py``).
Both privileges and counters are per label, type and key, so the result for a restricted user is
obtained by filtering the counters.

The entry point is ``survey``. Its result lists *groups*: all nodes with exactly the same labels
form one, and so do all relationships of one type. For ``(:A {x: 1})-[:R]->(:B)``, ``nodes`` has the
groups of ``("A",)`` and ``("B",)``, and ``connections`` has the key ``("R", 0, 1)``. If privileges
depend on values, the counters are of no use, and the visible entities are scanned.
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
        # The user's read privileges, if they depend only on labels, types and keys; else None.
        self._rules = rules_by_names(root)
        self._must_scan = root.restrictions is not None and self._rules is None
        self.nodes = list(self._count_groups(of_nodes=True).values())
        # Relationships whose end nodes are deleted can add groups to ``nodes``, so count them now.
        if root.dangling:
            _ = self.connections

    @cached_property
    def labels(self) -> dict[str, SchemaGroup]:
        """The node statistics for each label in use, in the order of the catalog."""
        used = {label for group in self.nodes if group.count for label in group.labels}
        order = sorted(used, key=self._root.label_names.ids.__getitem__)
        by_label = {label: SchemaGroup((label,)) for label in order}
        for group in self.nodes:
            if group.count:
                for label in group.labels:
                    by_label[label].add(group)
        return by_label

    @cached_property
    def relationships(self) -> dict[str, SchemaGroup]:
        """The relationship statistics for each type, in the order of the catalog."""
        by_type = self._count_groups(of_nodes=False, with_ends=False)
        order = sorted((name for (name,) in by_type), key=self._root.type_names.ids.__getitem__)
        return {name: by_type[name,] for name in order}

    @cached_property
    def connections(self) -> dict[tuple[str, int, int], SchemaGroup]:
        """Relationship statistics keyed by (type, source group, target group).

        The two groups are indexes into ``nodes``.
        """
        index_of_labels = {group.labels: place for place, group in enumerate(self.nodes)}
        type_numbers = self._root.type_names.ids
        entries = []
        for (name, *ends), group in self._count_groups(of_nodes=False).items():
            for labels in ends:
                # The transaction has deleted this end node, but not yet the relationship.
                if labels not in index_of_labels:
                    index_of_labels[labels] = len(self.nodes)
                    self.nodes.append(SchemaGroup(labels))
            group.labels = (name,)
            entries.append(
                (
                    type_numbers[name],
                    (name, index_of_labels[ends[0]], index_of_labels[ends[1]]),
                    group,
                )
            )
        return {key: group for _, key, group in sorted(entries)}

    def _count_groups(self, *, of_nodes: bool, with_ends: bool = True) -> dict[Any, SchemaGroup]:
        """Count the visible entities by group.

        Nodes are grouped by their labels. Relationships are grouped by (type, source labels, target
        labels), or by type alone without ``with_ends``.
        """
        root = self._root
        budget = self._budget
        rules = self._rules
        key_length = None if with_ends else 1
        if self._must_scan:
            uniform_types = _uniform_types(root, budget, of_nodes) if self._properties else None
            return _count_by_scan(root, budget, of_nodes, uniform_types, key_length)
        unrestricted = stored_root(root)
        groups_by_key = dict[Any, SchemaGroup]()
        counts = node_counts(unrestricted, budget)
        columns = unrestricted.node_columns if of_nodes else unrestricted.relationship_columns
        is_shown = None if rules is None else _visibility_test(rules, of_nodes)
        key_names = unrestricted.key_names.names
        # Groups that the user may not see are counted into this one, which is not returned.
        discarded = SchemaGroup(())
        for chunk in (
            counts.values() if of_nodes else relationship_counts(unrestricted, counts, budget)
        ):
            budget.check()
            groups = [
                _get_or_add_group(groups_by_key, name[:key_length])
                if is_shown is None or is_shown(name)
                else discarded
                for name in chunk.groups
            ]
            for group, size in zip(groups, chunk.sizes, strict=True):
                group.count += size
            if self._properties:
                for key_number, group_index, name, count in chunk.types(columns):
                    key = key_names[key_number]
                    types_by_key = groups[group_index].properties
                    types = types_by_key.get(key) or types_by_key.setdefault(key, Counter())
                    types[name] = types.get(name, 0) + count
        if rules is not None and rules.hides_keys[of_nodes]:
            for name, group in groups_by_key.items():
                _remove_hidden_keys(group, name if of_nodes else name[:1], rules, of_nodes)
        return groups_by_key


def survey(root: GraphReads, budget: Budget, *, properties: bool = True) -> Survey:
    """Count nodes and relationships by group, and their properties if ``properties`` is set.

    Raises:
        LimitError: the time is up.
    """
    budget.check()
    return Survey(root, budget, properties)


def _get_or_add_group(groups: dict[Any, SchemaGroup], name: Any) -> SchemaGroup:
    return groups.get(name) or groups.setdefault(name, SchemaGroup(name))


def _visibility_test(rules: ReadRules, of_nodes: bool) -> Callable[[Any], bool]:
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


def _uniform_types(root: GraphReads, budget: Budget, of_nodes: bool) -> dict[str, str]:
    """Map the keys whose values all have one type, hidden ones included, to that type."""
    whole = Survey(stored_root(root), budget, properties=True)
    total = SchemaGroup(())
    for group in whole.nodes if of_nodes else whole.relationships.values():
        total.add(group)
    return {key: next(iter(types)) for key, types in total.properties.items() if len(types) == 1}


def _count_by_scan(
    root: GraphReads,
    budget: Budget,
    of_nodes: bool,
    uniform_types: dict[str, str] | None,
    key_length: int | None,
) -> dict[Any, SchemaGroup]:
    """Count by scanning a restricted view for which the cached counts cannot be used.

    Such a view hides entities by their values, or shows its transaction's own writes. Properties
    are counted if ``uniform_types`` is given, and the values of its keys are not read. Each group's
    key is truncated to ``key_length`` elements.
    """
    groups_by_key: dict[Any, SchemaGroup] = {}
    read = root.node_property if of_nodes else root.relationship_property
    for ids in pages(partial(root.scan_nodes if of_nodes else root.scan_relationships, None)):
        budget.check()
        group_indexes, group_keys = root.label_sets(ids) if of_nodes else _connections(root, ids)
        group_keys = [name[:key_length] for name in group_keys]
        _, first, sizes = np.unique(group_indexes, return_index=True, return_counts=True)
        for group_index in np.argsort(first).tolist():
            _get_or_add_group(groups_by_key, group_keys[group_index]).count += sizes.item(
                group_index
            )
        if uniform_types is None:
            continue
        for key, rows in root.keys_held(ids, of_nodes=of_nodes):
            budget.check()
            if key in uniform_types:
                holders = np.bincount(group_indexes[rows]).tolist()
                counts = {
                    (group_index, uniform_types[key]): n
                    for group_index, n in enumerate(holders)
                    if n
                }
            else:
                types = map(type_of, read(ids[rows], key).to_list())
                counts = Counter(zip(group_indexes[rows].tolist(), types, strict=True))
            for (group_index, name), count in counts.items():
                groups_by_key[group_keys[group_index]].properties.setdefault(key, Counter())[
                    name
                ] += count
    return groups_by_key


def _connections(root: GraphReads, ids: IntArray) -> tuple[IntArray, list[Any]]:
    """Return each relationship's group index, and the groups: (type, labels, labels)."""
    ends, sets = root.label_sets(np.concatenate(root.relationship_ends(ids)))
    width = len(sets)
    # Encode each (type, source labels, target labels) as one integer, to find the distinct ones.
    codes = (root.relationship_types(ids) * width + ends[: len(ids)]) * width + ends[len(ids) :]
    codes, places = np.unique(codes, return_inverse=True)
    return places, [
        (root.type_name(code // width**2), sets[code // width % width], sets[code % width])
        for code in codes.tolist()
    ]
