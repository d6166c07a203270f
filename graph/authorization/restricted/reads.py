"""The vectorized reads of a restricted view, like those in ``storage/reading/bulk.py``.

Each method reads from the root and filters out hidden data. A hidden entity behaves like a deleted
one, and a hidden property like one that is not there. Counts are exact: they are the stored ones
less the hidden entities if those are known (``hidden.py``), and take a scan otherwise.

``_root`` is the unrestricted graph, and ``_visible`` (``visibility.py``) says which ids the user
may see. Public methods without a docstring mean the same as those of ``Root``. A scan returns a
``Page``: some ids, and the id at which to continue, or None at the end.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.hidden import HiddenRelationships
from rayft.graph.authorization.restricted.writes import CheckedWrites
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship
from rayft.graph.values.element_ids import relationship_element_id
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

Page = tuple[IntArray, int | None]
Edges = tuple[IntArray, IntArray, IntArray]
Types = tuple[str, ...] | None

_EMPTY: IntArray = np.empty(0, dtype=np.int64)
# The minimum number of ids that a scan reads at a time, since most may be hidden.
_PAGE_ROWS_MIN = 256  # tuning only; tests vary it from 1 to 4
_PAGE_ROWS_MAX = 65_536  # tuning only; tests vary it from 4 to 16
# The maximum number of labels or types that each get their own scan, which stops at the first
# match. More names are counted together in one scan.
_SCANNED_NAMES_MAX = 16  # tuning only; tests vary it from 0 to 2
# The maximum number of relationships, including hidden ones, that an expansion reads at a time. A
# single node with more relationships is still read whole.
_EXPAND_ROWS_MAX = 262_144  # tuning only; tests vary it from 1 to 16


def pages(scan: Callable[[int, int], Page]) -> Iterator[IntArray]:
    """Yield all results of ``scan(start, limit)`` in non-empty pages of increasing size."""
    start: int | None = 0
    size = _PAGE_ROWS_MIN
    while start is not None:
        ids, start = scan(start, size)
        size = min(4 * size, _PAGE_ROWS_MAX)
        if len(ids):
            yield ids


class RestrictedReads(CheckedWrites):
    """The base class of ``RestrictedRoot`` that has its vectorized reads."""

    __slots__ = ()

    # ----------------------------------------------------------------- counts and names

    @property
    def node_count(self) -> int:
        return self._node_count(None)

    @property
    def relationship_count(self) -> int:
        return self._type_counts(None)[0]

    def label_count(self, label: str) -> int:
        return self._node_count(label)

    def type_count(self, type: str) -> int:
        return self._type_counts(type)[0]

    def end_count(self, type: str | None) -> int:
        return self._type_counts(type)[1]

    def value_count(self, key: str) -> int:
        if not self._visible.hides_nodes() and self._visible.rules.key(key, True) is None:
            return self._root.value_count(key)
        return self._value_count(key, True)

    def _value_count(self, key: str, of_nodes: bool) -> int:
        scan = partial(self.scan_nodes if of_nodes else self.scan_relationships, None)
        found = (self._property(ids, key, of_nodes) for ids in pages(scan))
        return sum([int(np.count_nonzero(~values.null_mask())) for values in found])

    def labels(self) -> list[str]:
        names = self._root.labels()
        if not self._visible.hides_nodes():
            return names
        if len(names) > _SCANNED_NAMES_MAX:
            return [*filter(self._label_counts().get, names)]
        scans = {label: partial(self.scan_nodes, label) for label in names}
        return [label for label, scan in scans.items() if any(map(len, pages(scan)))]

    def types(self) -> list[str]:
        names = self._root.types()
        if len(names) > _SCANNED_NAMES_MAX:
            return [*filter(self.type_count, names)]
        scans = {name: partial(self.scan_relationships, name) for name in names}
        return [name for name, scan in scans.items() if any(map(len, pages(scan)))]

    def keys(self) -> list[str]:
        known = self._root.keys()
        found = set[str]()
        for of_nodes, scan in ((True, self.scan_nodes), (False, self.scan_relationships)):
            for ids in pages(partial(scan, None)):
                if len(found) == len(known):
                    break
                found.update(key for key, _ in self.keys_held(ids, of_nodes=of_nodes))
        return [key for key in known if key in found]

    def _stored_count(self, label: str | None) -> int:
        return self._root.node_count if label is None else self._root.label_count(label)

    def _hidden_count(self, label: str | None) -> int | None:
        """The number of hidden nodes with ``label`` (None: any); None if only a scan can tell."""
        if not self._visible.hides_nodes():
            return 0
        return self._visible.hidden_count(label, sum(map(self._stored_count, self._sources(label))))

    def _node_count(self, label: str | None) -> int:
        if label is not None and "labels" in self._counts:
            return self._label_counts()[label]
        if ("nodes", label) not in self._counts:
            if (hidden := self._hidden_count(label)) is not None:
                return self._stored_count(label) - hidden
            self._counts["nodes", label] = sum(map(len, pages(partial(self.scan_nodes, label))))
        count: int = self._counts["nodes", label]
        return count

    def _label_counts(self) -> Counter[str]:
        """Count the visible nodes of every label in a single scan, and cache the result."""
        if "labels" not in self._counts:
            found = Counter[str]()
            for ids in pages(partial(self.scan_nodes, None)):
                places, sets = self._root.label_sets(ids)
                for labels, count in zip(sets, np.bincount(places).tolist(), strict=True):
                    for label in labels:
                        found[label] += count
            self._counts["labels"] = found
        counts: Counter[str] = self._counts["labels"]
        return counts

    def _type_counts(self, type: str | None) -> tuple[int, int]:
        """Count the visible relationships of ``type`` (None: all types), and their endpoints.

        A self-loop has one endpoint, and any other relationship has two.
        """
        if "types" not in self._counts:
            if known := self._known_type_counts(type, 2 * self._root.relationship_count):
                return known
            self._counts["types"] = self._count_types()
        if type is None:
            count, ends = self._counts["types"].sum(axis=0).tolist()
        else:
            number = self._root.type_id(type)
            count, ends = (0, 0) if number is None else self._counts["types"][number].tolist()
        return count, ends

    def _known_type_counts(self, type: str | None, work: int) -> tuple[int, int] | None:
        """Like ``_type_counts``; None if only a scan, which checks ``work`` ids, can tell."""
        root = self._root
        visible = self._visible
        shown = visible.types(None if type is None else (type,))
        if visible.splits_types() and visible.hides_among(shown):
            return None
        hidden = None
        if visible.hides_nodes():
            hidden = visible.hidden_relationships(work)
            if hidden is None:
                return None
        # Without a list of the shown types, count the denied ones and subtract them from all.
        names = visible.rules.relationships.denied if shown is None else shown
        count, ends = _counts_without(root, hidden, names)
        if shown is None:
            all_count, all_ends = _counts_without(root, hidden, None)
            return all_count - count, all_ends - ends
        return count, ends

    def _count_types(self) -> IntArray:
        """Scan the visible relationships, and return a row (count, ends) for each type."""
        root = self._root
        names = self._root.type_names
        counts, loops = np.zeros((2, len(names)), dtype=np.int64)
        for ids in pages(partial(self.scan_relationships, None)):
            numbers = root.relationship_types(ids)
            counts += np.bincount(numbers, minlength=len(names))
            is_loop = np.equal(*root.relationship_ends(ids))
            loops += np.bincount(numbers[is_loop], minlength=len(names))
        return np.stack((counts, 2 * counts - loops), axis=1)

    # ----------------------------------------------------------------- scans and membership

    def scan_nodes(self, label: str | None, start: int, limit: int) -> Page:
        """Like ``Root.scan_nodes``, but any page may be short or empty, not only the last."""
        root = self._root
        size = max(limit, _PAGE_ROWS_MIN)
        sources = self._sources(label)
        scanned = [root.scan_nodes(source, start, size) for source in sources]
        if not scanned:
            return _EMPTY, None
        # The merged page is complete only up to the point where the first of the scans stopped.
        end = min((end for _, end in scanned if end is not None), default=None)
        ids = (
            scanned[0][0]
            if len(scanned) == 1
            else distinct(np.concatenate([f[0] for f in scanned]))
        )
        if end is not None and len(scanned) > 1:
            ids = ids[ids < end]
        mask = self._visible.nodes(ids)
        if label is not None and sources != [label]:
            mask &= root.has_label(ids, label)
        return _trimmed(ids[mask], end, limit)

    def _sources(self, label: str | None) -> list[str | None]:
        """Return the labels to scan to find all visible nodes with ``label`` (None: all nodes).

        These are the user's granted labels, if those have fewer nodes than ``label`` has.
        """
        root = self._root
        rule = self._visible.rules.nodes
        if not self._visible.follows_labels:
            return [label]
        if label in rule.denied:
            return []
        if rule.candidates is not None and label not in rule.candidates:
            granted = sorted(filter(root.label_count, rule.candidates))
            if sum(map(root.label_count, granted)) < self._stored_count(label):
                return [*granted]
        return [label]

    def some_relationships(self, step_min: int, runs_max: int, run_ids: int) -> IntArray:
        ids = self._root.some_relationships(step_min, runs_max, run_ids)
        return ids[self.relationships_alive(ids)]

    def some_nodes(self, label: str | None, limit: int) -> IntArray:
        sources = self._sources(label)
        found = [self._root.some_nodes(source, limit) for source in sources]
        ids = distinct(np.concatenate([_EMPTY, *found]))
        ids = ids[self.nodes_alive(ids) if label is None else self.has_label(ids, label)]
        return ids[:: max(-(-len(ids) // limit), 1)]

    def scan_relationships(self, type: str | None, start: int, limit: int) -> Page:
        """Like ``Root.scan_relationships``, but any page may be short or empty."""
        if self._visible.types(None if type is None else (type,)) == ():
            return _EMPTY, None
        ids, end = self._root.scan_relationships(type, start, max(limit, _PAGE_ROWS_MIN))
        return _trimmed(ids[self._visible.relationships(ids)], end, limit)

    def nodes_holding(
        self, label: str | None, key: str, value: int | str
    ) -> Iterator[IntArray] | None:
        # A column search would leak through its timing how common a hidden value is.
        if self._visible.rules.key(key, True) is not None or self._sources(label) != [label]:
            return None
        found = self._root.nodes_holding(label, key, value)
        return None if found is None else (ids[self._visible.nodes(ids)] for ids in found)

    def nodes_alive(self, ids: IntArray) -> BoolArray:
        return self._root.nodes_alive(ids) & self._visible.nodes(ids)

    def relationships_alive(self, ids: IntArray) -> BoolArray:
        return self._root.relationships_alive(ids) & self._visible.relationships(ids)

    def has_label(self, ids: IntArray, label: str) -> BoolArray:
        return self._root.has_label(ids, label) & self._visible.nodes(ids)

    def has_any_label(self, ids: IntArray) -> BoolArray:
        return self._root.has_any_label(ids) & self._visible.nodes(ids)

    def labels_of(self, node_id: int) -> tuple[str, ...]:
        return self._root.labels_of(node_id) if self._visible.node_test()(node_id) else ()

    def label_sets(self, ids: IntArray) -> tuple[IntArray, list[tuple[str, ...]]]:
        return self._root.label_sets(self._or_absent(ids, self._visible.nodes(ids), True))

    def _or_absent(self, ids: IntArray, mask: BoolArray, of_nodes: bool) -> IntArray:
        """Replace the ids where ``mask`` is false by an unused id, which reads as nonexistent."""
        if mask.all():
            return ids
        root = self._root
        return np.where(mask, ids, root.next_node_id if of_nodes else root.next_relationship_id)

    # ----------------------------------------------------------------- properties

    def node_property(self, ids: IntArray, key: str) -> Vector:
        return self._property(ids, key, True)

    def relationship_property(self, ids: IntArray, key: str) -> Vector:
        return self._property(ids, key, False)

    def _property(self, ids: IntArray, key: str, of_nodes: bool) -> Vector:
        mask = self._visible.values(ids, (key,), of_nodes)
        if not mask.any():
            return Vector.nulls(Kind.OBJECT, len(ids))
        read = self._root.node_property if of_nodes else self._root.relationship_property
        return read(self._or_absent(ids, mask, of_nodes), key)

    def keys_held(self, ids: IntArray, *, of_nodes: bool) -> Iterator[tuple[str, IntArray]]:
        shown = self._or_absent(ids, self._visible.entities(ids, of_nodes), of_nodes)
        for key, held in self._root.keys_held(shown, of_nodes=of_nodes):
            rows = held[self._visible.keys(ids[held], key, of_nodes)]
            if len(rows):
                yield key, rows

    def node_properties(self, node_id: int) -> dict[str, Any]:
        if not self._visible.node_test()(node_id):
            return {}
        return self._readable(node_id, self._root.node_properties(node_id), True)

    def relationship_properties(self, relationship_id: int) -> dict[str, Any]:
        if not self._visible.relationship_test()(relationship_id):
            return {}
        properties = self._root.relationship_properties(relationship_id)
        return self._readable(relationship_id, properties, False)

    def _readable(self, owner: int, properties: dict[str, Any], of_nodes: bool) -> dict[str, Any]:
        if not self._visible.rules.hides_keys[of_nodes]:
            return properties
        test_for = self._visible.key_test
        return {
            key: value
            for key, value in properties.items()
            if (test := test_for(key, of_nodes)) is None or test(owner)
        }

    # ----------------------------------------------------------------- whole entities

    def node(self, node_id: int) -> Node:
        properties = self.node_properties(node_id)
        return Node(node_id, self.labels_of(node_id), properties, self._root.database)

    def relationship(self, relationship_id: int) -> Relationship:
        if not self._visible.relationship_test()(relationship_id):
            raise self._absent(relationship_id)
        found = self._root.relationship(relationship_id)
        return replace(found, properties=self._readable(found.id, dict(found.properties), False))

    def nodes(self, ids: IntArray) -> list[Node]:
        if not self._visible.nodes(ids).all():
            return [*map(self.node, ids.tolist())]
        found = self._root.nodes(ids)
        self._remove_hidden_keys(ids, found, True)
        return found

    def relationships(self, ids: IntArray) -> list[Relationship]:
        for hidden in ids[~self.relationships_alive(ids)][:1].tolist():
            raise self._absent(hidden)
        found = self._root.relationships(ids)
        self._remove_hidden_keys(ids, found, False)
        return found

    def _remove_hidden_keys(self, ids: IntArray, entities: list[Any], of_nodes: bool) -> None:
        if self._visible.rules.hides_keys[of_nodes]:
            for key in set().union(*[entity.properties for entity in entities]):
                for row in np.flatnonzero(~self._visible.keys(ids, key, of_nodes)).tolist():
                    entities[row].properties.pop(key, None)

    def _absent(self, relationship_id: int) -> GraphError:
        element_id = relationship_element_id(self._root.database, relationship_id)
        return GraphError(
            f"relationship {element_id} has been deleted or does not exist",
            code="Neo.ClientError.Statement.EntityNotFound",
        )

    def relationship_ends(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        shown = self._or_absent(ids, self._visible.relationships(ids), False)
        return self._root.relationship_ends(shown)

    def relationship_types(self, ids: IntArray) -> IntArray:
        shown = self._or_absent(ids, self._visible.relationships(ids), False)
        return self._root.relationship_types(shown)

    # ----------------------------------------------------------------- topology

    def expand(self, ids: IntArray, direction: str, types: Types = None) -> Edges:
        found = [*self._edges(ids, direction, types)]
        if len(found) < 2:
            return found[0] if found else (_EMPTY, _EMPTY, _EMPTY)
        rows, relationships, neighbours = map(np.concatenate, zip(*found, strict=True))
        return rows, relationships, neighbours

    def degree(self, ids: IntArray, direction: str, types: Types = None) -> IntArray:
        visible = self._visible
        types = visible.types(types)
        if visible.shows_all(types, len(ids)):
            return self._root.degree(ids, direction, types)
        degrees = np.zeros(len(ids), dtype=np.int64)
        for rows, _, _ in self._edges(ids, direction, types):
            degrees += np.bincount(rows, minlength=len(ids))
        return degrees

    def _edges(self, ids: IntArray, direction: str, types: Types) -> Iterator[Edges]:
        """Yield the visible relationships of some nodes, in pieces of bounded size."""
        root = self._root
        visible = self._visible
        types = visible.types(types)
        if not len(ids) or types == ():
            return
        hides_nodes = visible.hides_nodes() and not visible.shows_all(types, len(ids))
        if hides_nodes:
            ids = self._or_absent(ids, visible.nodes(ids), True)
        # Split the nodes where their degrees add up to another ``_EXPAND_ROWS_MAX``.
        cuts = [0, len(ids)]
        if len(ids) > 1 and len(ids) * root.degree_max(direction, types) > _EXPAND_ROWS_MAX:
            piece = np.cumsum(root.degree_bounds(ids, direction, types)) // _EXPAND_ROWS_MAX
            cuts[1:1] = (np.flatnonzero(np.diff(piece)) + 1).tolist()
        for start, stop in pairwise(cuts):
            rows, relationships, neighbours = root.expand(ids[start:stop], direction, types)
            if start:
                rows = rows + start
            # Check the relationships if some are denied. Otherwise only the neighbours can be
            # hidden.
            if visible.hides_among(types):
                mask = visible.relationships(relationships)
            elif (
                not hides_nodes
                or visible.shows_all(types, len(neighbours))
                or (mask := visible.nodes(neighbours)).all()
            ):
                yield rows, relationships, neighbours
                continue
            yield rows[mask], relationships[mask], neighbours[mask]


def _counts_without(
    root: Root, hidden: HiddenRelationships | None, types: Collection[str] | None
) -> tuple[int, int]:
    """Count the stored relationships of ``types`` that are not in ``hidden``, and their ends."""
    if types is None:
        count = root.relationship_count
        ends = root.end_count(None)
    else:
        count = sum(map(root.type_count, types))
        ends = sum(map(root.end_count, types))
    if hidden is not None:
        for number in hidden.counts.keys() if types is None else map(root.type_id, types):
            if number is not None:
                count -= hidden.counts[number]
                ends -= 2 * hidden.counts[number] - hidden.loops[number]
    return count, ends


def _trimmed(ids: IntArray, end: int | None, limit: int) -> Page:
    """Cut a page to ``limit`` ids. The scan then continues at the first id that was cut."""
    return (ids, end) if len(ids) <= limit else (ids[:limit], ids.item(limit))
