"""Keeps the small writes that a bulk transaction has missed, so that it is applied only once.

A transaction that has run on the operators has a fork of its snapshot with all its writes. That
fork only lacks the writes since the snapshot. A pipeline sends one batch after another, so a
database keeps the small writes that follow each batch. The next batch applies them to its fork, as
a long write does (``graph/storage/write_fork.py``).

The database drops the kept writes if anything else happens to its head. That includes compaction
and checkpoints, whose effect an older fork would undo.

The *head* is the leader's newest graph. For example, a batch begins at version 10, and two small
writes make versions 11 and 12. At the batch's COMMIT, those two are applied to the batch's fork,
which then becomes the head. That is cheaper than applying the whole batch to the head.
"""

from rayft.graph.storage.store import Root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import WriteSet

# The maximum encoded size of the kept writes. Applying them takes some milliseconds.
_BYTES_MAX = 8 * 1024
# Applying a single change takes as long as this many rows of a batch.
_ROWS_PER_CHANGE = 8


class MissedWrites:
    """All writes to a database after version ``since``. Only the state machine's thread uses it."""

    def __init__(self, since: int) -> None:
        self._since = since
        self._writes: list[tuple[int, WriteSet]] = []
        self._bytes = 0

    def add(self, version: int, write_set: WriteSet, size_bytes: int) -> bool:
        """Keep a write. Returns False if it cannot be kept; the object must then be dropped."""
        self._writes.append((version, write_set))
        self._bytes += size_bytes
        return self._bytes <= _BYTES_MAX and write_set.entity_changes is not None

    def caught_up(self, own: Root, write_set: WriteSet, snapshot: int, head: Root) -> Root | None:
        """Return ``head`` with ``write_set`` applied, or None if ``own`` is of no use for that.

        ``own`` is the graph of version ``snapshot`` with ``write_set``, which must conflict with no
        later write. The checks that ``Root.check`` makes are left to the caller.
        """
        if snapshot < self._since or own.dangling:
            return None
        if own.schema is not head.schema or own.projections is not head.projections:
            return None
        missed = [each for version, each in self._writes if version > snapshot]
        # Catching up must be cheaper than applying the batch's own write set to the head.
        if _ROWS_PER_CHANGE * sum([len(each.steps) for each in missed]) > write_set.rows:
            return None
        fork = WriteFork(own.fork(), write_set)
        fork.catch_up(missed)
        return fork.in_place_of(head)
