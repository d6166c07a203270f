"""Retains the type and end nodes of the relationships that a statement has deleted.

openCypher lets a query ask for the type of a relationship after DELETE, and return the relationship
itself, while its properties are gone. The store drops the relationship at once, so the statement
keeps four arrays for each DELETE: ids, types, sources and targets.
"""

from collections.abc import Sequence

import numpy as np

from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values import Node, Relationship
from rayft.graph.values.vector import IntArray


class DeletedRelationships:
    """Records a statement's deleted relationships, and reads both live and deleted ones."""

    __slots__ = ("_buried", "_known", "_root")

    def __init__(self, root: GraphReads) -> None:
        self._root = root
        # The deletions that are not yet indexed in ``_known``. Each has its own list of type names,
        # because undoing a batch of writes removes the types that the batch has added to the graph.
        self._buried: list[tuple[Sequence[str], tuple[IntArray, ...]]] = []
        self._known: dict[int, tuple[str, int, int]] = {}

    def remember(self, ids: IntArray) -> None:
        """Remember live relationships that are about to be deleted."""
        sources, targets = self._root.relationship_ends(ids)
        columns = ids, self._root.relationship_types(ids), sources, targets
        self._buried.append((self._root.type_names.names, columns))

    def add(self, entries: dict[int, tuple[str, int, int]]) -> None:
        """Remember relationships by their type, source and target. The root need not have them."""
        self._known.update(entries)

    def _find(self, id: int) -> tuple[str, int, int] | None:
        """The type, source and target of a deleted relationship, indexed on first use."""
        for names, columns in self._buried:
            for deleted, number, source, target in zip(*(c.tolist() for c in columns), strict=True):
                self._known[deleted] = (names[number], source, target)
        self._buried.clear()
        return self._known.get(id)

    def type_of(self, id: int) -> str | None:
        found = self._find(id)
        return None if found is None else found[0]

    def ends_of(self, id: int) -> tuple[int, int] | None:
        found = self._find(id)
        return None if found is None else found[1:]

    # --------------------------------------------------------------------- reading entities

    def nodes(self, ids: IntArray, /) -> list[Node]:
        return self._root.nodes(ids)

    def relationships(self, ids: IntArray, /) -> list[Relationship]:
        """Read relationships. A deleted one has its type and ends, and no properties."""
        alive = self._root.relationships_alive(ids)
        living = iter(self._root.relationships(ids[np.flatnonzero(alive)]))
        return [
            next(living) if ok else self._dead(id)
            for id, ok in zip(ids.tolist(), alive.tolist(), strict=True)
        ]

    def _dead(self, id: int) -> Relationship:
        found = self._find(id)
        assert found is not None, "only this statement can have deleted what it still refers to"
        return Relationship(id, *found, {}, self._root.database)
