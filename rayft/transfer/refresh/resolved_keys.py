"""Finds the properties that stood in for a foreign key, and whose relationship exists now.

A node stores a foreign key as properties if the key is partly null or finds no node. A fresh import
of the corrected row has no such properties, so a refresh removes them. A node that has had both
the properties and the relationship keeps both.

An earlier import may also have stored the column as an ordinary property, on which queries,
constraints and privileges now rely. So a property counts as a stand-in only if some node that had
the relationship lacks it. A subscriber needs no such evidence in a graph that it has filled itself.
"""

from collections import defaultdict
from collections.abc import Iterator

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.distinct import among, distinct, without
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.entity_batches import Batch, Matching
from rayft.transfer.refresh.difference import NEW, RefreshRows
from rayft.transfer.refresh.stored import joined_ids, read_pages


class ResolvedKeys:
    """Gathers all foreign keys of one table's rows, because several keys may share a column."""

    def __init__(self, *, is_followed: bool) -> None:
        self._is_followed = is_followed
        # These map a property to nodes: those that had its relationship, gain it, or lack it.
        self._linked: dict[str, list[IntArray]] = defaultdict(list)
        self._resolved: dict[str, list[IntArray]] = defaultdict(list)
        self._dangling: dict[str, list[IntArray]] = defaultdict(list)

    def add(self, batch: Batch, nodes: IntArray, linked: IntArray) -> None:
        """Add a foreign key of the rows' ``nodes``.

        ``linked`` has the nodes that had its relationship before, in ascending order.
        """
        dangles = (np.minimum(*batch.ends) < 0) | (batch.matching is Matching.REMOVE)
        was_linked = among(nodes, linked)
        resolved = nodes[~dangles & (nodes < NEW) & ~was_linked]
        for name in batch.key_values:
            self._linked[name].append(nodes[was_linked])
            self._resolved[name].append(resolved)
            self._dangling[name].append(nodes[dangles])

    def removals(self, database: JobHandle) -> Iterator[RefreshRows]:
        """Yield the writes that remove the properties. They must follow other writes of them."""
        for name, resolved in self._resolved.items():
            nodes = without(distinct(joined_ids(resolved)), joined_ids(self._dangling[name]))
            pages = read_pages(database, nodes, [name], of_nodes=True)
            ids = joined_ids([nodes[some][~stored.null_mask()] for some, (stored,) in pages])
            if len(ids) and self._is_stand_in(database, name):
                nulls, differs = Vector.from_values([None] * len(ids)), ids >= 0
                yield RefreshRows((), ids, (), {name: nulls}, {name: differs})

    def _is_stand_in(self, database: JobHandle, name: str) -> bool:
        pages = read_pages(database, joined_ids(self._linked[name]), [name], of_nodes=True)
        return self._is_followed or any(stored.null_mask().any() for _, (stored,) in pages)
