"""Finds the later relationships that have taken the place of those which a revert restores.

A *conflicting duplicate* has the type and both ends of a restored relationship: the client that
created it saw none, and would not want two. One end is enough if the reverted commits have moved
the relationship at that end, and later commits have moved it again. Likewise the ends are enough if
both have changed its type, and the direction does not count for a type that a later MERGE has
created without one.

For example, the reverted commits delete ``(a)-[:OWNS]->(b)``, and a client later creates it again.
The revert must not add a second one. To *move* a relationship is to delete it and create one that
keeps two of its three parts: type, start and end. Those parts are its *shape*. ``before`` and
``after`` are the graphs before and after the reverted commits, and ``present`` is the current one.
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
        """The types that a later MERGE has created without a direction. "" stands for any type."""
        identities = () if self.nodes is None else self.nodes.identities
        return {each.names[0] for each in identities if not each.of_nodes}

    def duplicates_in(self, present: Root, check: Check) -> dict[int, int]:
        """Map restored relationships to their conflicting duplicates in ``present``."""
        # Collect the later relationships at the ends where a duplicate could be attached.
        sources, targets = self.before.relationship_ends(self.restored)
        if self._undirected:
            sources = np.concatenate([sources, targets])
        targets = targets[np.isin(targets, self.after.relationship_ends(self.replaced)[1])]
        later_ids = [self.restored[:0]]
        for nodes, direction in ((distinct(sources), "out"), (distinct(targets), "in")):
            for page in pages(nodes[present.nodes_alive(nodes)]):
                check()
                ids = present.expand(page, direction)[1]
                later_ids.append(ids[~self.after.relationships_alive(ids)])
        return self._duplicates_among(present, np.concatenate(later_ids), check)

    def has_duplicates(self, present: Root, nodes: IntArray, relationships: IntArray) -> bool:
        """Whether any of these new entities of ``present`` is a conflicting duplicate."""
        found = self.nodes and self.nodes.duplicates_among(present, nodes, lambda: None)
        return bool(found or self._duplicates_among(present, relationships, lambda: None))

    def _duplicates_among(self, present: Root, new: IntArray, check: Check) -> dict[int, int]:
        """Like ``duplicates_in``, but consider only the relationships ``new`` of ``present``."""
        new = new[~self.before.relationships_alive(new)]
        if self.id_limit is not None:
            new = new[new < self.id_limit]
        if not len(new):
            return {}
        nodes = distinct(np.concatenate(present.relationship_ends(new)))
        # A later relationship is known by its full shape, which comes first, and by each partial
        # shape that a replaced relationship had, too.
        replaced_shapes = {
            shape
            for _, shapes in _shapes(self.after, self.replaced, nodes, check)
            for shape in shapes
        }
        later_by_shape = {
            shape: id
            for id, shapes in _shapes(present, new, nodes, check)
            for shape in shapes
            if shape is shapes[0] or shape in replaced_shapes
        }
        if types := self._undirected:
            later_by_shape = {
                (name, target, source): id
                for (name, source, target), id in later_by_shape.items()
                if None not in (name, source, target) and (name in types or "" in types)
            } | later_by_shape
        # The shapes are tried in reverse, so that a match of the full shape overwrites the others.
        restored = _shapes(self.before, self.restored, nodes, check)
        return {
            id: later_by_shape[shape]
            for id, shapes in restored
            for shape in shapes[::-1]
            if shape in later_by_shape
        }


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
