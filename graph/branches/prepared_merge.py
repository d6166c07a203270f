"""A merge that was worked out on an earlier state of its parent, which has taken writes since.

Its write sets are still right if the parent has changed none of their entities, and not its schema.
In the log they come behind those writes. To apply a large merge to the newer parent would take as
long again. So the parent's own changes, which are few, are applied to the merged root instead, as
for any long write (``storage/write_fork.py``).
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from rayft.graph.branches.merge import merge
from rayft.graph.errors import LimitError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys, opposite
from rayft.graph.values.vector import IntArray

__all__ = ["PreparedMerge"]


@dataclass(slots=True)
class PreparedMerge:
    """The write sets of a merge into ``start``. ``merged`` is a fork of that with them applied."""

    start: Root
    write_sets: list[WriteSet]
    keys: list[ConflictKeys]  # of each write set
    merged: Root | None = None
    encoded: tuple[bytes, ...] = ()  # each write set, if ``merged`` is given

    def catch_up(self, parent: Root) -> bool:
        """Return whether the write sets are right for ``parent``, which descends from ``start``.

        If so, ``merged`` is then ``parent`` with the write sets applied, or None. Call it once.
        """
        if parent.schema is not self.start.schema:
            return False
        try:
            missed = merge(self.start, self.start, parent).write_sets
        except LimitError:
            return False
        theirs = [opposite(_ascending(conflict_keys(write_set))) for write_set in missed]
        if any(among(each, _ascending(own)).any() for each in theirs for own in self.keys):
            return False
        if self.merged is not None:
            fork = WriteFork(self.merged, WriteSet())
            fork.catch_up(missed)
            self.merged = root = fork.in_place_of(parent)
            if root is not None:  # a diff omits projections, and entities created and then deleted
                root.projections = parent.projections
                root.skip_ids_of(parent)
        return True


def _ascending(keys: ConflictKeys) -> IntArray:
    return distinct(np.fromiter(keys, np.int64, len(keys))) if isinstance(keys, set) else keys
