"""What a graph is made of: which labels go together, which properties they have, what joins them.

Browsers and tools that write queries by themselves ask for it
(``procedures/schema_procedures.py``). One pass over the nodes and one over the relationships, a
page of ids at a time and in vectors: nodes are told apart by their set of labels, of which there
are few, and counted by that.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.property_types import type_of
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = ["Group", "Survey", "survey"]

_PAGE = 65_536
# Cells of a page's table of labels: a graph with very many labels is read in smaller pages.
_CELLS_MAX = 1 << 26
_TYPES = {Kind.BOOL: "BOOLEAN", Kind.INT: "INTEGER", Kind.FLOAT: "FLOAT", Kind.STRING: "STRING"}
_SETS_BITS = 20  # sets of labels that are told apart at most, as a power of two


@dataclass(slots=True)
class Group:
    """Nodes with the same labels, or relationships of one type."""

    labels: tuple[str, ...]
    count: int = 0
    # key -> type of value (``property_types.py``) -> how many have it.
    properties: dict[str, Counter[str]] = field(default_factory=dict)


@dataclass(slots=True)
class Survey:
    """``connections``: relationships by (type, place of the source's group, of the target's)."""

    nodes: list[Group]
    relationships: dict[str, Group]
    connections: dict[tuple[str, int, int], Group]


class _LabelSets:
    """Numbers for sets of labels, in the order in which they are met."""

    def __init__(self, root: Root) -> None:
        self.root = root
        self.labels = root.labels()
        self.groups: list[Group] = []
        self._numbers: dict[bytes, int] = {}

    def of(self, nodes: IntArray) -> IntArray:
        """The number of each node's set."""
        masks = [self.root.has_label(nodes, label) for label in self.labels]
        if not masks:
            return np.full(len(nodes), self._number(b"", ()), dtype=np.int64)
        packed = np.ascontiguousarray(np.packbits(np.array(masks), axis=0).T)
        rows = packed.view(np.dtype((np.void, packed.shape[1]))).ravel()
        distinct, first, places = np.unique(rows, return_index=True, return_inverse=True)
        numbers: IntArray = np.empty(len(distinct), dtype=np.int64)
        for number in np.argsort(first).tolist():  # in the order of the nodes
            place = first.item(number)
            names = [label for label, mask in zip(self.labels, masks, strict=True) if mask[place]]
            numbers[number] = self._number(distinct[number].tobytes(), tuple(names))
        found: IntArray = numbers[places]
        return found

    def _number(self, row: bytes, labels: tuple[str, ...]) -> int:
        number = self._numbers.setdefault(row, len(self.groups))
        if number == len(self.groups):
            self.groups.append(Group(labels))
        return number


def survey(root: Root, budget: Budget) -> Survey:
    """Look at every node and relationship. Raises ``LimitError`` when the budget is used up."""
    sets = _LabelSets(root)
    page = max(min(_PAGE, _CELLS_MAX // max(len(sets.labels), 1)), 1)
    for ids in _pages(root.scan_nodes, page, budget):
        numbers = sets.of(ids)
        _count(sets.groups, numbers)
        for key in root.keys():  # noqa: SIM118 - not a dictionary
            budget.check()
            _add_types(sets.groups, numbers, key, root.node_property(ids, key))
    connections: dict[tuple[str, int, int], Group] = {}
    for name in root.types():
        groups: dict[int, Group] = {}  # by the numbers of both ends
        for ids in _pages(root.scan_relationships, page, budget, name):
            sources, targets = root.relationship_ends(ids)
            pairs = sets.of(sources) << _SETS_BITS | sets.of(targets)
            found, numbers = np.unique(pairs, return_inverse=True)
            met = [groups.setdefault(pair, Group((name,))) for pair in found.tolist()]
            _count(met, numbers)
            for key in root.keys():  # noqa: SIM118 - not a dictionary
                budget.check()
                _add_types(met, numbers, key, root.relationship_property(ids, key))
        for pair, group in groups.items():
            connections[name, pair >> _SETS_BITS, pair & (1 << _SETS_BITS) - 1] = group
    return Survey(sets.groups, _by_type(connections), connections)


def _by_type(connections: dict[tuple[str, int, int], Group]) -> dict[str, Group]:
    found: dict[str, Group] = {}
    for (name, _, _), part in connections.items():
        whole = found.setdefault(name, Group((name,)))
        whole.count += part.count
        for key, types in part.properties.items():
            whole.properties.setdefault(key, Counter()).update(types)
    return found


def _pages(scan: Any, page: int, budget: Budget, name: str | None = None) -> Iterator[IntArray]:
    start: int | None = 0
    while start is not None:
        budget.check()
        ids, start = scan(name, start, page)
        if len(ids):
            yield ids


def _count(groups: list[Group], numbers: IntArray) -> None:
    for number, count in enumerate(np.bincount(numbers).tolist()):
        groups[number].count += count


def _add_types(groups: list[Group], numbers: IntArray, key: str, values: Vector) -> None:
    """Count the types of one property's values for each group."""
    present = ~values.null_mask()
    if not present.any():
        return
    numbers = numbers[present]
    name = _TYPES.get(values.kind)
    if name is not None:
        found = {(n, name): c for n, c in enumerate(np.bincount(numbers).tolist()) if c}
    else:
        names = [type_of(value) for value in values.to_list() if value is not None]
        found = Counter(zip(numbers.tolist(), names, strict=True))
    for (number, kind), count in found.items():
        groups[number].properties.setdefault(key, Counter())[kind] += count
