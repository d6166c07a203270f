"""Reads the adjacency lists of many nodes directly from the sorted runs of their groups.

One node's entries lie side by side in a run, as an *entry range*. Each run costs a few NumPy calls
to find the ranges, and a few more to fetch their entries. All other work is done once for all runs.

A *group* has the lists of 4,096 nodes, in a few sorted arrays called *runs* (``runs.py``). An
*entry* is (key, relationship, neighbour), with the key ``local << TYPE_BITS | type``, where
``local`` is the node's offset in its group. A *row* is an index into the input ``ids``. A deleted
relationship stays in its run, and its node is *marked* so that readers check the relationship
table.

``lists.py`` uses it in two steps. ``EntryRanges(groups, ids, types)`` finds the ranges. Then
``counts()`` gives the degrees, or ``edges(table)`` gives three parallel arrays. If ``ids`` is ``[7,
3]`` and only node 3 has a relationship, 70 to node 9, they are the rows ``[1]``, the relationships
``[70]`` and the neighbours ``[9]``.
"""

from collections.abc import Mapping
from itertools import pairwise

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.adjacency.groups import AdjacencyGroup
from rayft.graph.storage.adjacency.runs import (
    ANY_TYPE,
    NO_EDGES,
    SEARCHED_TYPES_MAX,
    TYPE_BITS,
    TYPE_MASK,
    Array,
    Edges,
    Entries,
    Selection,
    of_types,
    ordered,
    taken,
)
from rayft.graph.storage.cells.chunk_index import CHUNK_MASK
from rayft.graph.storage.cells.chunked import sorted_by_chunk
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray


class EntryRanges:
    """Locates the ranges of adjacency entries of the nodes ``ids``, for ``types``.

    ``ids`` must not be empty. ``inexact`` marks the rows whose ranges may include deleted
    relationships or other types. Raises ``CorruptionError`` for a damaged block.
    """

    def __init__(
        self, groups: Mapping[int, AdjacencyGroup], ids: IntArray, types: Selection
    ) -> None:
        self._types = types
        # With too many types to search for each, all entries are fetched and filtered by
        # ``_filtered_types``.
        self._filtered_types = (
            types if types is not None and len(types) > SEARCHED_TYPES_MAX else None
        )
        # For each searched run: its entries, the input rows, and each row's start and stop in the
        # run. Only the types of the keys are read, so one type may stand for all keys of a run.
        self._found: list[tuple[Entries, IntArray, Array, Array]] = []
        self._may_have_deleted: BoolArray = np.zeros(len(ids), dtype=np.bool_)
        order, numbers, cuts = sorted_by_chunk(ids)
        self._is_ordered = order is None
        rows = np.arange(len(ids)) if order is None else order
        local = ids.take(rows) & CHUNK_MASK
        keys = (local << TYPE_BITS).astype(np.int32)
        for number, (start, stop) in zip(numbers, pairwise(cuts), strict=True):
            if (group := groups.get(number)) is not None:
                self._add_ranges_of_group(
                    group, rows[start:stop], local[start:stop], keys[start:stop]
                )
        self.run_count = len(self._found)
        self.inexact = (
            self._may_have_deleted
            if self._filtered_types is None
            else np.ones_like(self._may_have_deleted)
        )

    def _add_ranges_of_group(
        self, group: AdjacencyGroup, rows: IntArray, local: IntArray, keys: Array
    ) -> None:
        """Add the ranges of some nodes of one group to ``_found``.

        ``local`` has the offsets of these nodes in the group, and ``keys`` their lowest keys.
        """
        ranges_by_run = self._found
        types = None if self._filtered_types else self._types
        earlier_count = len(ranges_by_run)
        # A run's offsets give the ranges directly if all of its entries are wanted. Runs of mixed
        # types, and the latest entries, are collected here and then searched by key.
        to_search = [group.latest_entries()] if group.latest_count else []
        for run in group.runs:
            arrays = run.arrays()
            if types is None or arrays.only_type in types:
                offsets, run_keys, relationships, neighbours, only_type = arrays
                entries = (
                    run_keys if len(run_keys) else np.array([only_type]),
                    relationships,
                    neighbours,
                )
                ranges_by_run.append((entries, rows, offsets.take(local), offsets[1:].take(local)))
            elif arrays.only_type == ANY_TYPE:
                to_search.append(arrays.entries)
        for entries in to_search:
            search = entries[0].searchsorted
            if types is None:
                ranges_by_run.append((entries, rows, search(keys), search(keys + TYPE_MASK)))
            for type_id in types or ():
                wanted = keys + type_id
                ranges_by_run.append((entries, rows, search(wanted), search(wanted, "right")))
        # A node with several ranges needs a sort to put its entries in order.
        if len(ranges_by_run) > earlier_count + 1:
            self._is_ordered = False
        if group.dead:
            self._may_have_deleted[rows] = group.marked_nodes().take(local)

    def _all_ranges(self) -> tuple[IntArray, IntArray, IntArray, IntArray]:
        """Concatenate the entry ranges that were found in all runs.

        Returns each range's input row, start and length, and the index of each run's first range.
        """
        runs, rows, starts, stops = zip(*self._found, strict=True)
        low = np.concatenate(starts, dtype=np.int64)
        high = np.concatenate(stops, dtype=np.int64)
        lengths = np.array([*map(len, rows)])
        sizes = np.array([len(entries[1]) for entries in runs]).repeat(lengths)
        if ((low < 0) | (low > high) | (high > sizes)).any():
            raise CorruptionError("a block of the stored graph has changed since it was verified")
        return np.concatenate(rows), low, high - low, lengths.cumsum() - lengths

    def counts(self) -> IntArray:
        """The number of adjacency entries of each input node; an upper bound where ``inexact``."""
        if not self._found:
            return np.zeros(len(self._may_have_deleted), dtype=np.int64)
        rows, _, counts, _ = self._all_ranges()
        return np.bincount(rows, counts, len(self._may_have_deleted)).astype(np.int64)

    def edges(self, table: RelationshipTable) -> Edges:
        """Return the edges that are not deleted, sorted by input row, type and relationship id."""
        if not self._found:
            return NO_EDGES
        rows, starts, counts, first_range_of_run = self._all_ranges()
        index = spans(starts, counts)
        if not len(index):
            return NO_EDGES
        # Split ``index``, which has the positions of all wanted entries, by their run.
        cuts = pairwise([0, *np.add.reduceat(counts, first_range_of_run).cumsum().tolist()])
        parts = [
            (run_entries, index[start:stop])
            for (run_entries, *_), (start, stop) in zip(self._found, cuts, strict=True)
            if start < stop
        ]

        def column(place: int) -> IntArray:
            """Fetch one field of all wanted entries: 0 keys, 1 relationships, 2 neighbours."""
            pieces = [run[place].take(at, mode="clip") for run, at in parts]
            return np.concatenate(pieces, dtype=np.int64)

        rows = rows.repeat(counts)
        # These keys have the input row in place of the node, so sorting gives the order of the
        # rows.
        keys = rows << TYPE_BITS
        if self._types is None or len(self._types) > 1:
            keys |= column(0) & TYPE_MASK
        entries = keys, column(1), column(2)
        # Drop the deleted relationships, which only marked nodes can have.
        if (
            self._may_have_deleted.any()
            and (may_be_deleted := self._may_have_deleted.take(rows)).any()
        ):
            kept = ~may_be_deleted
            kept[may_be_deleted] = table.mask(entries[1][may_be_deleted])
            entries = taken(entries, kept)
        if self._filtered_types is not None:
            entries = taken(entries, of_types(entries[0], self._filtered_types))
        if not self._is_ordered:
            entries = ordered(entries)
        keys, relationships, neighbours = entries
        return keys >> TYPE_BITS, relationships, neighbours
