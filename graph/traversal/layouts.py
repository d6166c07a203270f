"""Reads all relationships of some types into a subgraph, and caches it between statements.

A cache entry is called a *layout*. It is keyed by the version of its relationship types
(``GraphReads.topology_version``). So a write of those types invalidates it, even in the reader's
own transaction, and other writes do not. A layout with a filter or weights is also invalidated when
any relationship property is written. If the filter or weights read nodes, so does a write of any
label or node property.

The layout of a restricted user is read through that user's view. Its key includes the restrictions,
with the values of ``username()`` and ``roles()``, and any change of a label invalidates it. If a
privilege tests a value, any write of a property invalidates it, too.
"""

from collections.abc import Hashable, Iterator
from typing import NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from rayft.graph.authorization.restricted.view import rules_by_data, stored_root
from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.traversal.limits import SearchBudget
from rayft.graph.traversal.subgraph import NO_IDS, Subgraph, stable_order

_PAGE_ROWS = 65_536  # tuning only; tests vary it from 1 to 16
# The maximum number of cached subgraphs for one version of some relationship types. They differ in
# direction, filter or weights.
_LAYOUTS_MAX = 16  # tuning only; tests vary it from 1 to 4


class Way(NamedTuple):
    """Describes which relationships a search follows.

    ``direction`` is "out", "in" or "both". ``types`` is None for all types.
    """

    direction: str
    types: tuple[str, ...] | None


class Layout:
    """A cache entry for a subgraph.

    ``debt`` is the work that searches have done while the subgraph was missing. The higher it is,
    the sooner a search builds the subgraph.
    """

    __slots__ = ("__weakref__", "debt", "epochs", "subgraph")

    def __init__(self, epochs: tuple[object, ...] = ()) -> None:
        self.epochs = epochs  # the versions of the properties and labels that it depends on
        self.subgraph: Subgraph | None = None
        self.debt = 0

    def keep(self, subgraph: Subgraph) -> None:
        """Cache ``subgraph``, if it fits within the process-wide memory limit for caches."""
        self.debt = 0
        if self.subgraph is None and COPIES.has_room(subgraph.size_bytes):
            self.subgraph = subgraph
            COPIES.add(self, subgraph.size_bytes)

    def drop(self) -> None:
        self.subgraph = None


# Threads replace the inner dictionaries and never change them. A lost update costs only time.
_LAYOUTS: WeakKeyDictionary[object, dict[Hashable, Layout]] = WeakKeyDictionary()


def layout_of(
    root: GraphReads, ways: tuple[Way, ...], variant: Hashable = None, *, reads_nodes: bool = False
) -> Layout:
    """The cache entry for some types and directions. ``variant`` identifies filter and weights."""
    names = tuple([name for way in ways for name in way.types or ()])
    stored = stored_root(root)
    restrictions = root.restrictions
    rules = rules_by_data(root)
    if isinstance(root, RecordedReads) or (restrictions is not None and rules is None):
        return Layout()
    tests_values = rules is not None and bool(rules.condition_keys)
    epochs = (
        stored.relationship_columns.epoch if variant is not None or tests_values else None,
        stored.labels_members.epoch if reads_nodes or restrictions is not None else None,
        stored.node_columns.epoch if reads_nodes or tests_values else None,
    )
    version = stored.topology_version(None if any(way.types is None for way in ways) else names)
    # Do not cache data of the root's current epoch, which the root may still change in place.
    if version is None or stored.epoch in epochs:
        return Layout()
    # Forked roots may give one type name different ids, so the key includes the ids.
    key = ways, tuple(map(root.type_id, names)), variant, restrictions
    layouts = _LAYOUTS.get(version, {})
    if (layout := layouts.get(key)) is None or layout.epochs != epochs:
        layout = Layout(epochs)
        kept = [item for item in layouts.items() if item[0] != key]
        if len(kept) >= _LAYOUTS_MAX:
            # Evict an entry without a subgraph if there is one, and otherwise the oldest.
            kept.remove(next((item for item in kept if item[1].subgraph is None), kept[0]))
        _LAYOUTS[version] = dict([*kept, (key, layout)])
    return layout


def read_subgraph(root: GraphReads, ways: tuple[Way, ...], budget: SearchBudget) -> Subgraph:
    """Read all relationships of some types and directions, in the order of an expansion."""
    parts: list[Edges] = []
    for direction, types in ways:
        sources, ids, targets = map(np.concatenate, zip(*_pages(root, types, budget), strict=True))
        if types is None and len(root.type_names) > 1 and len(ids):
            order = stable_order(root.relationship_types(ids))
            sources = sources[order]
            ids = ids[order]
            targets = targets[order]
        parts.append((targets, ids, sources) if direction == "in" else (sources, ids, targets))
        if direction == "both":
            # Add the opposite direction, except for self-loops.
            apart = sources != targets
            parts.append((targets[apart], ids[apart], sources[apart]))
    budget.check()
    steps = parts[0] if len(parts) == 1 else map(np.concatenate, zip(*parts, strict=True))
    return Subgraph.of_steps(*steps)


def _pages(
    root: GraphReads, types: tuple[str, ...] | None, budget: SearchBudget
) -> Iterator[Edges]:
    """The sources, ids and targets of all relationships of some types. The first page is empty."""
    yield NO_IDS, NO_IDS, NO_IDS
    for name in (None,) if types is None else sorted({*types}, key=lambda n: root.type_id(n) or 0):
        for ids in scan_pages(root.scan_relationships, name, _PAGE_ROWS, budget.check):
            sources, targets = root.relationship_ends(ids)
            yield sources, ids, targets
