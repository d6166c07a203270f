"""Checks that a merge planned on an earlier state of the parent is still valid, and rebases it.

The merge's write sets are still valid if the parent has changed neither their entities nor its
schema, and has created no conflicting duplicate of an entity that comes back. In the log, they come
after the parent's new writes. Applying a large merge to the newer parent would repeat the work. So
the parent's few changes are applied to the merged root instead, as for any long write
(``storage/write_fork.py``).

A *write set* is a list of changes, and its *conflict keys* are numbers that stand for the entities
that it changes. A *conflicting duplicate* is a later entity that has taken the place of one which a
revert restores. A ``Root`` is one version of a graph.
"""

import numpy as np
from msgspec import Struct

from rayft.graph.branches.assignments import Assignments
from rayft.graph.branches.duplicate_relationships import Restoration
from rayft.graph.branches.merge import merge
from rayft.graph.errors import LimitError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.entity_changes import NewNode, NewRelationship
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet, ids_in
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys, opposite
from rayft.graph.values.vector import IntArray


class PreparedMerge(Struct):
    """A merge that was planned against the parent's state ``start``.

    ``merged``, if given, is a fork of ``start`` with ``write_sets`` applied.
    """

    start: Root
    write_sets: list[WriteSet]
    keys: list[ConflictKeys]  # the conflict keys of each write set
    restoration: Restoration | None = None
    confirmed: Assignments | None = None
    is_revert: bool = False
    merged: Root | None = None
    encoded: tuple[bytes, ...] = ()  # the encoded write sets, if ``merged`` is given

    def catch_up(self, parent: Root) -> bool:
        """Return whether the write sets are right for ``parent``, which descends from ``start``.

        If they are, ``merged`` becomes ``parent`` with the write sets applied, or None if that
        result is not available. Call this method only once.
        """
        if parent.schema is not self.start.schema:
            return False
        # Each batch of a load changes the records of sources. That concerns only a merge that
        # changes records, too.
        if parent.sources is not self.start.sources and any(one.sources for one in self.write_sets):
            return False
        # Compute what the parent has changed since ``start``, as write sets.
        try:
            parent_changes = merge(self.start, self.start, parent).write_sets
        except LimitError:
            return False
        # The merge is outdated if those changes conflict with its own (``conflict_keys.py``).
        conflicting_keys = [
            opposite(_ascending(conflict_keys(write_set))) for write_set in parent_changes
        ]
        if any(
            among(each, _ascending(own)).any() for each in conflicting_keys for own in self.keys
        ):
            return False
        nodes, relationships = _created(self.write_sets)
        if parent.nodes_alive(nodes).any() or parent.relationships_alive(relationships).any():
            return False  # another revert has restored them
        if self.restoration is not None and self.restoration.has_duplicates(
            parent, *_created(parent_changes)
        ):
            return False
        if self.merged is not None:
            sources = tuple(change for each in self.write_sets for change in each.sources)
            fork = WriteFork(self.merged, WriteSet(sources=sources))
            fork.catch_up(parent_changes)
            self.merged = root = fork.in_place_of(parent)
            # The fork caught up through a diff, which omits projections and the ids of entities
            # that were created and deleted again. Take both from the parent.
            if root is not None:
                root.projections = parent.projections
                root.skip_ids_of(parent)
        return True


def _created(write_sets: list[WriteSet]) -> tuple[IntArray, IntArray]:
    """The ids of the nodes, and of the relationships, that some write sets create."""
    steps = [step for write_set in write_sets for step in write_set.steps]
    nodes = ids_in(steps, (CreateNodes, NewNode))
    return nodes, ids_in(steps, (CreateRelationships, NewRelationship))


def _ascending(keys: ConflictKeys) -> IntArray:
    return distinct(np.fromiter(keys, np.int64, len(keys))) if isinstance(keys, set) else keys
