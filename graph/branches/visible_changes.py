"""Filters the changes of a branch down to those that one user may see.

A merge compares values, so its outcome could confirm a guess at a hidden one. Therefore only
visible changes are compared with the parent, and a user cannot merge a branch that has hidden
changes.

For example, a user who may not read ``salary`` could otherwise set it in a branch, and learn from
the absence of a conflict that the parent has the same value. ``Sides`` are the three graphs of a
merge: the base, the parent and the branch.
"""

from collections.abc import Iterable

import numpy as np

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.rules import read_rules
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.branches.conflicts import Sides
from rayft.graph.branches.diff import EntityDiff, Rule, alive
from rayft.graph.values.vector import BoolArray, IntArray


class VisibleChanges:
    """Filters a merge's changes by visibility. ``has_hidden`` is set if any were omitted."""

    def __init__(self, sides: Sides, restrictions: Restrictions | None) -> None:
        self.views = Sides(*(restricted(root, restrictions, writes=False) for root in sides))
        self.has_hidden = False
        self._visibilities: list[Visibility] = []
        if restrictions is not None and restrictions.hides:
            self._visibilities = [Visibility(root, read_rules(restrictions)) for root in sides]

    def of(self, changed: EntityDiff, of_nodes: bool) -> EntityDiff:
        """Return the changes that the user can see in the base, the parent and the branch."""
        if not self._visibilities:
            return changed

        def kept(ids: IntArray, *keys: str) -> IntArray:
            return ids[self._visible_mask(ids, keys, of_nodes)]

        return EntityDiff(
            kept(changed.created),
            kept(changed.deleted),
            {key: kept(ids, key) for key, ids in changed.properties.items()},
            {label: kept(ids) for label, ids in changed.labels.items()},
        )

    def admits(self, ids: list[int], keys: Iterable[str], of_nodes: bool) -> bool:
        """Whether the user sees these entities, and these properties of each."""
        return not self._visibilities or bool(
            self._visible_mask(np.array(ids), tuple(keys), of_nodes).all()
        )

    def admits_rules(self, *rules: Rule | None) -> bool:
        """Whether these indexes and constraints are visible to the user."""
        shown = all(
            side.rules.lists(rule) for side in self._visibilities[:1] for rule in rules if rule
        )
        self.has_hidden |= not shown
        return shown

    def _visible_mask(self, ids: IntArray, keys: tuple[str, ...], of_nodes: bool) -> BoolArray:
        """Return which entities are visible, with their ``keys``, in each graph that has them.

        Sets ``has_hidden`` if any is not.
        """
        mask = np.ones(len(ids), dtype=np.bool_)
        for side in self._visibilities:
            exists = alive(side.root, ids, of_nodes)
            mask[exists] &= side.values(ids[exists], keys, of_nodes)
        self.has_hidden |= not mask.all()
        return mask
