"""Finds the later nodes that have taken the place of those which a revert restores.

A client that misses a node may create it again, and without a constraint nothing says that the two
are one. The node may have been deleted, or have lost its key or label. A later node is a
*conflicting duplicate* if a MERGE of it would have found the other one before the reverted commits,
and not after them.

The past knows the labels and keys of real MERGEs. For other creations, all labels and values of the
later node count, or only its ``id`` if it has one. With the same ``id``, the later node may also
have further labels. Such a node must have a label.

For example, a commit deletes ``(:User {id: 7})``, and a client later runs
``MERGE (:User {id: 7})``. Reverting the deletion would leave two such nodes. ``before`` and
``after`` are the graphs before and after the reverted commits, and ``present`` is the current one.
An ``Identity`` has the labels and keys by which two nodes count as the same.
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
        """Map reverted nodes to their conflicting duplicates among the nodes ``new``."""
        new = new[~self.before.nodes_alive(new)]
        if not len(new):
            return {}
        # Derive an identity from each candidate's own labels and keys, and add those of real
        # MERGEs.
        ids_by_identity: dict[Identity, list[int]] = defaultdict(list)
        for node in self._candidates(present, new, check):
            if keys := tuple(sorted(node.properties)):
                labels = tuple(sorted(node.labels))
                ids_by_identity[Identity(True, labels, (_ID,) if _ID in keys else keys)].append(
                    node.id
                )
        searches = [(identity, np.array(ids)) for identity, ids in ids_by_identity.items()]
        searches += [(identity, new) for identity in sorted(self.identities) if identity.of_nodes]
        return dict(
            pair
            for identity, ids in searches
            for pair in self._pairs_with_identity(identity, present, ids, check)
        )

    def _reverted_ids(self, keys: Iterable[str]) -> IntArray:
        """The nodes that come back, or whose labels or values of ``keys`` change."""
        created, _, properties, labels = astuple(self.changed)
        changed = (properties[key] for key in keys if key in properties)
        return distinct(np.concatenate([created, *labels.values(), *changed]))

    def _pairs_with_identity(
        self, identity: Identity, present: Root, new: IntArray, check: Check
    ) -> Iterable[tuple[int, int]]:
        """Return (reverted node, later node) for the nodes that have the same ``identity``."""
        _, names, keys = identity
        labels = set(names)
        ids = self._reverted_ids(keys)
        numbers, label_sets = self.before.label_sets(ids)
        has_id = keys == (_ID,)
        # A reverted node needs all the identity's labels. With an ``id``, some of them are enough.
        fits = [
            labels <= {*node_labels} or (has_id and bool(node_labels) and labels >= {*node_labels})
            for node_labels in label_sets
        ]
        ids = ids[np.array(fits, np.bool_)[numbers]]
        if not len(ids):
            return ()
        new = _with_all_labels(present, new, names)
        later_by_values = {
            row: id for id, row in _ids_with_values(present, new, keys, check) if None not in row
        }
        matches = {
            id: row
            for id, row in _ids_with_values(self.before, ids, keys, check)
            if row in later_by_values
        }
        ids = _with_all_labels(self.after, np.fromiter(matches, np.int64), names)
        for id, row in _ids_with_values(self.after, ids, keys, check):
            if row == matches[id]:  # the later client has seen both
                del matches[id]
        return ((id, later_by_values[row]) for id, row in matches.items())

    def _candidates(self, present: Root, new: IntArray, check: Check) -> Iterator[Node]:
        """Yield the new nodes each of whose identifying values some reverted node has."""
        reverted = self._reverted_ids(self.changed.properties)

        @cache
        def reverted_values(key: str) -> set[Any]:
            ids = self._reverted_ids([key]) if key == _ID else reverted
            return set(_comparable_values(self.before, ids, key, check))

        reverted_labels = set[str]().union(*self.before.label_sets(reverted)[1])
        for batch in pages(new):
            numbers, label_sets = present.label_sets(batch)
            page = batch[
                np.array([not reverted_labels.isdisjoint(one) for one in label_sets])[numbers]
            ]
            has_id = ~present.node_property(page, _ID).null_mask()
            fits = np.ones(len(page), dtype=np.bool_)
            for key, key_rows in present.keys_held(page, of_nodes=True):
                rows = np.arange(len(page))[key_rows]
                # Compare only the ``id`` of a node that has one, and all keys of any other node.
                rows = rows[fits[rows] & (has_id[rows] == (key == _ID))]
                fits[rows] = [
                    one in reverted_values(key)
                    for one in _comparable_values(present, page[rows], key, check)
                ]
            yield from present.nodes(page[fits])


def _with_all_labels(root: Root, ids: IntArray, labels: Iterable[str]) -> IntArray:
    """Return those ``ids`` that exist in ``root`` and have all ``labels``."""
    ids = ids[root.nodes_alive(ids)]
    for label in labels:
        ids = ids[root.has_label(ids, label)]
    return ids


def _ids_with_values(
    root: Root, ids: IntArray, keys: Iterable[str], check: Check
) -> Iterator[tuple[int, tuple[Any, ...]]]:
    """Yield each node with its values of ``keys``."""
    columns = (_comparable_values(root, ids, key, check) for key in keys)
    return ((row[0], row[1:]) for row in zip(ids.tolist(), *columns, strict=True))


def _comparable_values(root: Root, ids: IntArray, key: str, check: Check) -> Iterator[Any]:
    """Yield the nodes' values in a form that is equal where MERGE finds them equal."""
    for page in pages(ids):
        check()
        yield from map(key_of, root.node_property(page, key).to_list())
