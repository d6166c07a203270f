"""Lets a large write run on a fork of the graph, while small writes continue on the original.

In the log, the large write comes after the concurrent ones, and followers apply them in that order.
Applying the large write to the head as well would block all writes for its duration. So the small
concurrent writes are applied to the fork instead, and the fork becomes the head.

Both orders give the same graph if the writes change different cells, which the caller must ensure.
Constraints are checked on the outcome of a write set, so they hold in both orders or in neither.

This module checks the remaining cases where order matters. Names are numbered in order of first
use. Blind writes (``SetNodeProperty.blind``) and changes of the graph catalog may conflict, since
they neither hold other writes back, nor are held back by a COMMIT.

The *head* is the newest version of the graph, and a *fork* is a copy-on-write copy of it. A *blind*
write stores an algorithm's result without taking locks. If the fork cannot stand in for the head,
``in_place_of`` returns None.

For example, a ``SET`` on a million nodes runs on a fork for seconds, while small writes commit on
the head. The caller passes those to ``catch_up``, and at the large write's own commit asks
``in_place_of(head)`` for the new head.
"""

from collections.abc import Iterable

from rayft.graph.errors import GraphError
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.entity_changes import NodeDeleted, NodeValue
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    DeleteNodes,
    SetNodeProperty,
    Step,
    WriteSet,
    is_blind_step,
)


class WriteFork:
    """A fork of the head with one large write applied, which catches up with later writes.

    One thread uses it at a time.
    """

    def __init__(self, root: Root, write_set: WriteSet) -> None:
        # The fork; None once a concurrent write has made it unusable.
        self._root: Root | None = root
        self._changes_catalog = bool(write_set.projections)
        self._trigger_changes = write_set.triggers
        self._source_changes = write_set.sources
        self._steps = write_set.steps
        self._blind_keys = _blind_keys(write_set.steps)
        self._names = _names(root)

    def catch_up(self, write_sets: Iterable[WriteSet]) -> None:
        """Apply the write sets committed to the newest root since the fork, or the last call."""
        try:
            for write_set in write_sets:
                if not self._commutes_with(write_set):
                    self._root = None
                if self._root is not None:
                    self._root.apply(write_set)
        except GraphError:
            self._root = None

    def _commutes_with(self, write_set: WriteSet) -> bool:
        """Whether the large write and ``write_set`` may be applied in either order."""
        if self._changes_catalog and write_set.projections:
            return False
        own = self._steps
        other = write_set.steps
        return not (
            _may_change_blind_cells(self._blind_keys, other)
            or _may_change_blind_cells(_blind_keys(other), own)
        )

    def in_place_of(self, head: Root) -> Root | None:
        """Return the fork if it equals ``head`` with the large write applied, otherwise None.

        The fork must have caught up with ``head``, and is not to be used afterwards.
        """
        root = self._root
        if root is None:
            return None
        # The fork's names must be in the order of the log: the head's first, and then the new ones.
        for fork_names, head_names, names_after_large_write in zip(
            _names(root), _names(head), self._names, strict=True
        ):
            if (
                fork_names is not head_names
                and fork_names.names != head_names.with_names(names_after_large_write.names).names
            ):
                return None
        try:  # queue the large write's trigger firings after the others, to match the log order
            root.triggers = head.triggers.changed(self._trigger_changes)
        except GraphError:
            return None
        root.sources = head.sources
        if self._source_changes:
            root.sources = head.sources.changed(self._source_changes)
        root.database, root.changes = head.database, head.changes
        return root


def _blind_keys(steps: list[Step]) -> set[str]:
    return {step.key for step in steps if is_blind_step(step)}


def _may_change_blind_cells(blind_keys: set[str], steps: list[Step]) -> bool:
    """Whether ``steps`` may change a cell that a blind write of these properties changes."""
    return bool(blind_keys) and any(
        isinstance(step, DeleteNodes | NodeDeleted)
        or (isinstance(step, SetNodeProperty | NodeValue) and step.key in blind_keys)
        for step in steps
    )


def _names(root: Root) -> tuple[Names, Names, Names]:
    return root.label_names, root.type_names, root.key_names
