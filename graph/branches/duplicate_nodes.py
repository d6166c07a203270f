"""Finds the later nodes that have taken the place of those which a revert restores.

A client that misses a node may create it again, and without a constraint nothing says that the two
are one. The node may have been deleted, or have lost its key or label. A later node is a
*conflicting duplicate* if a MERGE of it would have found the other one before the reverted commits,
and not after them.

The past knows the labels and keys of real MERGEs. For other creations, all labels and values of the
later node count, or only its ``id`` if it has one. With the same ``id``, the later node may also
have further labels. Such a node must have a label.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec.structs import astuple

from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import EntityDiff, pages
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.keys import key_of
from rayft.graph.storage.read_dependencies import Identity
from rayft.graph.storage.store import Root
from rayft.graph.values import Node
from rayft.graph.values.vector import IntArray

_ID: Final = "id"


class RevertedNodes(NamedTuple):
    """The nodes that a revert takes from their state in ``after`` to that in ``before``."""

    before: Root
    after: Root
    changed: EntityDiff
    identities: Collection[Identity]  # of the later MERGEs

    def duplicates_among(self, present: Root, new: IntArray, check: Check) -> dict[int, int]:
        """Map each node that has a conflicting duplicate among the nodes ``new`` of ``present`` to
        that conflicting duplicate.
        """
        new = new[~self.before.nodes_alive(new)]
        if not len(new):
            return {}
        groups: dict[Identity, list[int]] = defaultdict(list)
        for node in self._candidates(present, new, check):
            if keys := tuple(sorted(node.properties)):
                labels = tuple(sorted(node.labels))
                groups[Identity(True, labels, (_ID,) if _ID in keys else keys)].append(node.id)
        later = [(each, np.array(ids)) for each, ids in groups.items()]
        later += [(each, new) for each in sorted(self.identities) if each.of_nodes]
        return dict(pair for each, ids in later for pair in self._pairs(each, present, ids, check))

    def _suspects(self, keys: Iterable[str]) -> IntArray:
        """The nodes that come back, or whose labels or values of ``keys`` change."""
        created, _, properties, labels = astuple(self.changed)
        changed = (properties[key] for key in keys if key in properties)
        return distinct(np.concatenate([created, *labels.values(), *changed]))

    def _pairs(
        self, identity: Identity, present: Root, new: IntArray, check: Check
    ) -> Iterable[tuple[int, int]]:
        _, names, keys = identity
        labels = set(names)
        ids = self._suspects(keys)
        numbers, label_sets = self.before.label_sets(ids)
        has_id = keys == (_ID,)
        fits = [
            labels <= {*own} or (has_id and bool(own) and labels >= {*own}) for own in label_sets
        ]
        ids = ids[np.array(fits, np.bool_)[numbers]]
        if not len(ids):
            return ()
        new = _labelled(present, new, names)
        later = {row: id for id, row in _rows(present, new, keys, check) if None not in row}
        found = {id: row for id, row in _rows(self.before, ids, keys, check) if row in later}
        ids = _labelled(self.after, np.fromiter(found, np.int64), names)
        for id, row in _rows(self.after, ids, keys, check):
            if row == found[id]:  # the later client has seen both
                del found[id]
        return ((id, later[row]) for id, row in found.items())

    def _candidates(self, present: Root, new: IntArray, check: Check) -> Iterator[Node]:
        """Yield the new nodes each of whose identifying values some reverted node has."""
        reverted = self._suspects(self.changed.properties)

        @cache
        def known(key: str) -> set[Any]:
            ids = self._suspects([key]) if key == _ID else reverted
            return set(_values(self.before, ids, key, check))

        names = set[str]().union(*self.before.label_sets(reverted)[1])
        for some in pages(new):
            numbers, label_sets = present.label_sets(some)
            page = some[np.array([not names.isdisjoint(one) for one in label_sets])[numbers]]
            has_id = ~present.node_property(page, _ID).null_mask()
            fits = np.ones(len(page), dtype=np.bool_)
            for key, held in present.keys_held(page, of_nodes=True):
                rows = np.arange(len(page))[held]
                rows = rows[fits[rows] & (has_id[rows] == (key == _ID))]
                fits[rows] = [one in known(key) for one in _values(present, page[rows], key, check)]
            yield from present.nodes(page[fits])


def _labelled(root: Root, ids: IntArray, labels: Iterable[str]) -> IntArray:
    ids = ids[root.nodes_alive(ids)]
    for label in labels:
        ids = ids[root.has_label(ids, label)]
    return ids


def _rows(
    root: Root, ids: IntArray, keys: Iterable[str], check: Check
) -> Iterator[tuple[int, tuple[Any, ...]]]:
    """Yield each node with its values of ``keys``."""
    columns = (_values(root, ids, key, check) for key in keys)
    return ((row[0], row[1:]) for row in zip(ids.tolist(), *columns, strict=True))


def _values(root: Root, ids: IntArray, key: str, check: Check) -> Iterator[Any]:
    """Yield the nodes' values in a form that is equal where MERGE finds them equal."""
    for page in pages(ids):
        check()
        yield from map(key_of, root.node_property(page, key).to_list())
