"""Finds the later nodes that have taken the place of those which a revert restores.

A client that misses a deleted node may create it again, and without a constraint nothing says that
the two are one. A later node is a *rival* if the two have the same ``id``, and one has all labels
of the other. Without that property, the restored node must have all the later node's labels and
values: a MERGE of the later node would have found the restored one.
A node without labels never counts.
"""

from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from typing import Final

import numpy as np

from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import pages
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.store import Root
from rayft.graph.values import Node
from rayft.graph.values.vector import IntArray

_ID: Final = "id"


def node_rivals(
    before: Root, restored: IntArray, present: Root, new: IntArray, check: Check
) -> dict[int, int]:
    """Map each node ``restored`` of ``before`` to a rival among ``new`` in ``present``, if any."""
    new = new[~before.nodes_alive(new)]
    if not (len(new) and len(restored)):
        return {}
    # The later nodes, by their labels and their identifying keys.
    patterns: dict[tuple[tuple[str, ...], tuple[str, ...]], list[int]] = defaultdict(list)
    for node in _candidates(before, restored, present, new, check):
        if keys := tuple(sorted(node.properties)):
            patterns[tuple(sorted(node.labels)), (_ID,) if _ID in keys else keys].append(node.id)
    rivals = {}
    numbers, label_sets = before.label_sets(restored)
    for (labels, keys), nodes in patterns.items():
        later = dict(zip(_values(present, np.array(nodes), keys, check), nodes, strict=True))
        fits = [_labels_fit({*own}, {*labels}, keys == (_ID,)) for own in label_sets]
        ids = restored[np.array(fits)[numbers]]
        for old, values in zip(ids.tolist(), _values(before, ids, keys, check), strict=True):
            if values in later:
                rivals[old] = later[values]
    return rivals


def _labels_fit(restored: set[str], later: set[str], has_id: bool) -> bool:
    return restored >= later or (has_id and bool(restored) and restored <= later)


def _candidates(
    before: Root, restored: IntArray, present: Root, new: IntArray, check: Check
) -> Iterator[Node]:
    """Yield the new nodes each of whose identifying values some restored node has."""

    @cache
    def known(key: str) -> set[int]:
        return set(map(hash, _values(before, restored, (key,), check)))

    names = set[str]().union(*before.label_sets(restored)[1])
    for some in pages(new):
        numbers, label_sets = present.label_sets(some)
        page = some[np.array([not names.isdisjoint(one) for one in label_sets])[numbers]]
        has_id = ~present.node_property(page, _ID).null_mask()
        fits = np.ones(len(page), dtype=np.bool_)
        for key, held in present.keys_held(page, of_nodes=True):
            rows = np.arange(len(page))[held]
            rows = rows[fits[rows] & (has_id[rows] == (key == _ID))]
            values = _values(present, page[rows], (key,), check)
            fits[rows] = [hash(one) in known(key) for one in values]
        yield from present.nodes(page[fits])


def _values(
    root: Root, ids: IntArray, keys: tuple[str, ...], check: Check
) -> Iterator[tuple[bytes | None, ...]]:
    for page in pages(ids):
        check()
        columns = (root.node_property(page, key).to_list() for key in keys)
        for row in zip(*columns, strict=True):
            yield tuple(None if value is None else bytes(encode_value(value)) for value in row)
