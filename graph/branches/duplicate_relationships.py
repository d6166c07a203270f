"""Finds the later relationships that have taken the place of those which a revert restores.

A *conflicting duplicate* has the type and both ends of a restored relationship: the client that
created it saw none, and would not want two. One end is enough if the reverted commits have moved
the relationship at that end, and later commits have moved it again. Likewise the ends are enough if
both have changed its type, and the direction does not count for a type that a later MERGE has
created without one.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import pages
from rayft.graph.branches.duplicate_nodes import RevertedNodes
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray

# A relationship's type, start and end. None stands for any type or node.
_Shape = tuple[str | None, int | None, int | None]


class Restoration(NamedTuple):
    """The relationships ``restored`` that come back from ``before``, and a revert's ``nodes``.

    ``replaced`` are those of ``after`` that the revert would delete if they still existed.
    If ``id_limit`` is given, only relationships with lower ids are conflicting duplicates.
    """

    before: Root
    after: Root
    restored: IntArray
    replaced: IntArray
    nodes: RevertedNodes | None
    id_limit: int | None = None

    @property
    def _undirected(self) -> set[str]:
        identities = () if self.nodes is None else self.nodes.identities
        return {each.names[0] for each in identities if not each.of_nodes}

    def duplicates_in(self, present: Root, check: Check) -> dict[int, int]:
        """Map each restored relationship that has a conflicting duplicate in ``present`` to that
        conflicting duplicate.
        """
        sources, targets = self.before.relationship_ends(self.restored)
        if self._undirected:
            sources = np.concatenate([sources, targets])
        targets = targets[np.isin(targets, self.after.relationship_ends(self.replaced)[1])]
        found = [self.restored[:0]]
        for nodes, direction in ((distinct(sources), "out"), (distinct(targets), "in")):
            for page in pages(nodes[present.nodes_alive(nodes)]):
                check()
                ids = present.expand(page, direction)[1]
                found.append(ids[~self.after.relationships_alive(ids)])
        return self._duplicates_among(present, np.concatenate(found), check)

    def has_duplicates(self, present: Root, nodes: IntArray, relationships: IntArray) -> bool:
        """Whether any of these new entities of ``present`` is a conflicting duplicate."""
        found = self.nodes and self.nodes.duplicates_among(present, nodes, lambda: None)
        return bool(found or self._duplicates_among(present, relationships, lambda: None))

    def _duplicates_among(self, present: Root, new: IntArray, check: Check) -> dict[int, int]:
        """Like ``duplicates_in``, but only the relationships ``new`` of ``present`` can be
        conflicting duplicates.
        """
        new = new[~self.before.relationships_alive(new)]
        if self.id_limit is not None:
            new = new[new < self.id_limit]
        if not len(new):
            return {}
        nodes = distinct(np.concatenate(present.relationship_ends(new)))
        moved = {key for _, own in _shapes(self.after, self.replaced, nodes, check) for key in own}
        later = {
            key: id
            for id, own in _shapes(present, new, nodes, check)
            for key in own
            if key is own[0] or key in moved
        }
        if types := self._undirected:
            later = {
                (name, target, source): id
                for (name, source, target), id in later.items()
                if None not in (name, source, target) and (name in types or "" in types)
            } | later
        restored = _shapes(self.before, self.restored, nodes, check)
        return {id: later[key] for id, own in restored for key in own[::-1] if key in later}


def _shapes(
    root: Root, ids: IntArray, nodes: IntArray, check: Check
) -> Iterator[tuple[int, tuple[_Shape, ...]]]:
    """Yield each relationship at one of ``nodes`` with its shape, and its partial shapes."""
    for page in pages(ids):
        check()
        sources, targets = root.relationship_ends(page)
        rows = among(sources, nodes) | among(targets, nodes)
        columns = page, root.relationship_types(page), sources, targets
        for id, number, source, target in np.column_stack(columns)[rows].tolist():
            name = root.type_name(number)
            partial = (name, source, None), (name, None, target), (None, source, target)
            yield id, ((name, source, target), *partial)
