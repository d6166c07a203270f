"""Indexes the relationships of a high-degree node (*hub*) in hash tables, for repeated MERGEs.

The tables find relationships in an overlay by their properties, or by those of their neighbours.

``MERGE (hub)-[:OWNS]->(:Item {id: i})`` would otherwise test all items of the hub for each row.
The stored relationships of a hub are hashed once. Those that the overlay creates or changes are
entered again, and stay listed under their old values, so the caller must test each result.

With 2,000 rows that depend on each other, the tables make that statement over thirty times as fast.

An *overlay* is a transaction's uncommitted changes on top of an unchanged graph (``overlay.py``). A
*pair* is (relationship id, id of the node at its other end). ``keys`` lists the properties that the
pattern compares, and ``values`` has the wanted value of each. ``spend`` charges work to the
statement, in steps of generated code.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from rayft.graph.storage.base.keys import key_of
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.vector import CHUNK_ROWS, IntArray

# After more relationships than this were tested one by one, the next row gets a table.
_TESTED_MAX = 16  # tuning only; tests vary it from 0 to 2
# Above this degree, the first row gets one, too.
_HUB_DEGREE = 256  # tuning only; tests vary it from 0 to 4
# So many relationships are hashed, or passed over, in the time of one step of generated code.
_HASHED_PER_STEP = 4
_PASSED_PER_STEP = 16

_Pair = tuple[int, int]  # a relationship, and the node at its other end
_Key = tuple[bool, str]  # whether a property is the neighbour's, and its key


class _PairsByNumber:
    """Maps integers to pairs: many that are given as arrays, and a few that are added."""

    def __init__(self, numbers: IntArray, pairs: IntArray) -> None:
        order = numbers.argsort()
        self._numbers = numbers[order]
        self._pairs = pairs[order]
        self.added: dict[int, set[_Pair]] = defaultdict(set)

    def get(self, number: int) -> set[_Pair]:
        start = self._numbers.searchsorted(number)
        stop = self._numbers.searchsorted(number, "right")
        return {*map(tuple, self._pairs[start:stop].tolist()), *self.added.get(number, ())}

    def get_all(self, numbers: list[int]) -> list[_Pair]:
        """Return the pairs of all ``numbers``, in any order."""
        wanted = np.array(numbers)
        is_given = self._numbers.searchsorted(wanted) < self._numbers.searchsorted(wanted, "right")
        present = {*wanted[is_given].tolist(), *filter(self.added.__contains__, numbers)}
        return [pair for number in present for pair in self.get(number)]


class _HubTable:
    """The relationships of one hub, by the hashes of their values and by their neighbours."""

    def __init__(self, hashes: IntArray, relationships: IntArray, neighbours: IntArray) -> None:
        pairs = np.stack((relationships, neighbours), axis=1)
        self.by_hash = _PairsByNumber(hashes, pairs)
        self.by_neighbour = _PairsByNumber(neighbours, pairs)
        self.entered_nodes = 0  # how many of the changed nodes it has taken in


class NeighbourTables:
    """The hash tables for one expansion of a pattern. Create them before the overlay changes."""

    def __init__(
        self,
        overlay: Overlay,
        direction: str,
        types: tuple[str, ...] | None,
        keys: tuple[_Key, ...],
        spend: Callable[[int], None],
    ) -> None:
        self._overlay = overlay
        self._direction_and_types = direction, types
        self._keys = keys
        self._spend = spend
        self._expand = overlay.expander(direction, types)
        self._connect = overlay.connector(direction, types)
        self._uses_table: set[int | tuple[int, int]] = set()  # the nodes and pairs that use a table
        self._readers = [
            (of_node, (overlay.node_reader if of_node else overlay.relationship_reader)(key))
            for of_node, key in keys
        ]
        self._tables: dict[int, _HubTable] = {}
        # The nodes whose keys were set, and for each node its new or changed relationships.
        self._changed_nodes: list[int] = []
        self._changed_relationships_at: dict[int, list[int]] = defaultdict(list)
        self._journal = overlay.start_journal()

    def candidates(self, node: int, values: Sequence[Any]) -> list[_Pair]:
        """A superset of a node's relationships with ``values``, in the order of an expansion."""
        is_hub = (
            node in self._uses_table
            or self._overlay.node_degree(node, *self._direction_and_types) > _HUB_DEGREE
        )
        if is_hub:
            self._uses_table.add(node)
            return self._look_up(node, values)
        pairs = [*zip(*self._expand(node), strict=True)]
        if len(pairs) > _TESTED_MAX:
            self._uses_table.add(node)
        return pairs

    def candidates_between(self, node: int, other: int, values: Sequence[Any]) -> list[_Pair]:
        """Like ``candidates``, for the relationships that lead to ``other``."""
        if (node, other) in self._uses_table:
            return [pair for pair in self._look_up(node, values) if pair[1] == other]
        relationships, examined_count = self._connect(node, other)
        if examined_count > _HUB_DEGREE:
            self._spend(examined_count // _PASSED_PER_STEP)
        if len(relationships) > _TESTED_MAX:
            self._uses_table.add((node, other))
        return [(relationship, other) for relationship in relationships]

    def _look_up(self, node: int, values: Sequence[Any]) -> list[_Pair]:
        """Find a hub's live pairs whose values have the hash of ``values``.

        The hub's table is built on first use, and brought up to date before each lookup.
        """
        overlay = self._overlay
        if (table := self._tables.get(node)) is None:
            self._spend(overlay.node_degree(node, *self._direction_and_types) // _HASHED_PER_STEP)
            table = self._tables[node] = self._build_table(node)
        self._add_overlay_changes(node, table)
        pairs = table.by_hash.get(hash(tuple(map(key_of, values))))
        live = [pair for pair in pairs if overlay.has_relationship(pair[0])]
        if len(live) > 1:
            live.sort(
                key=lambda pair: overlay.place_of(node, self._direction_and_types[0], pair[0])
            )
        return live

    def _build_table(self, node: int) -> _HubTable:
        """Build a hub's table from the graph beneath the overlay."""
        base = self._overlay.base
        nodes = np.array([node] if base.has_node(node) else [], np.int64)
        _, relationships, neighbours = base.expand(nodes, *self._direction_and_types)
        hashes = np.empty(len(relationships), np.int64)
        for start in range(0, len(relationships), CHUNK_ROWS):
            self._spend(0)
            page = slice(start, start + CHUNK_ROWS)
            vectors = [
                base.node_property(neighbours[page], key)
                if of_node
                else base.relationship_property(relationships[page], key)
                for of_node, key in self._keys
            ]
            columns = [map(key_of, vector.to_list()) for vector in vectors]
            hashes[page] = [*map(hash, zip(*columns, strict=True))]
        return _HubTable(hashes, relationships, neighbours)

    def _add_overlay_changes(self, node: int, table: _HubTable) -> None:
        """Add the pairs of ``node`` that the overlay has created or changed to its table."""
        overlay = self._overlay
        # Move the overlay's journal into the lists of changes, which all tables share. Changes that
        # set only other keys are skipped.
        for of_node, owner, keys in self._journal:
            if keys is not None and not any((of_node, key) in self._keys for key in keys):
                continue
            if of_node:
                self._changed_nodes.append(owner)
            else:
                for end in overlay.relationship_entry(owner)[1:]:
                    self._changed_relationships_at[end].append(owner)
        self._journal.clear()
        pairs = overlay.matching(
            self._changed_relationships_at.pop(node, ()), node, *self._direction_and_types
        )
        if changed := self._changed_nodes[table.entered_nodes :]:
            table.entered_nodes = len(self._changed_nodes)
            pairs += table.by_neighbour.get_all(changed)
        for pair in pairs:
            if overlay.has_relationship(pair[0]):
                # A pair is indexed by ``of_node``: False gives the relationship, and True the
                # neighbour.
                values = [key_of(read(pair[of_node])) for of_node, read in self._readers]
                table.by_hash.added[hash(tuple(values))].add(pair)
                table.by_neighbour.added[pair[1]].add(pair)
