"""Batches the write sets of consecutive log entries, so that they can be applied together.

The leader has checked each of them. Combined, they hold enough single-entity changes to be applied
as columns (``graph/storage/writes/regrouped.py``).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby

from rayft.actors.database.execution.database import ServerDatabase
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.packed_changes import decode_logged, is_packed, unpack

__all__ = ["PendingWriteSets", "apply_logged"]

# The encoded size at which a batch of write sets is applied. Decoded, it is about ten times larger.
_BYTES_MAX = 256 * 1024


class PendingWriteSets:
    """Encoded write sets that are yet to be applied, by database."""

    def __init__(self) -> None:
        self._write_sets: dict[ServerDatabase, list[bytes]] = {}
        self._bytes = 0

    @property
    def is_full(self) -> bool:
        return self._bytes >= _BYTES_MAX

    def add(self, database: ServerDatabase, write_sets: Sequence[bytes]) -> None:
        self._write_sets.setdefault(database, []).extend(write_sets)
        self._bytes += sum(map(len, write_sets))

    def take(self) -> Iterable[tuple[ServerDatabase, list[bytes]]]:
        """Remove and return the write sets of each database, in the order of the log."""
        taken, self._write_sets, self._bytes = self._write_sets, {}, 0
        return taken.items()


def apply_logged(root: Root, write_sets: Sequence[bytes]) -> None:
    """Apply write sets of the log to a root and its change log. Raises what ``Root.apply`` does."""
    for are_packed, group in groupby(write_sets, is_packed):
        some = list(group)
        for encoded in () if are_packed and _apply_as_one(root, some) else some:
            write_set = decode_logged(encoded)
            write_set.is_checked = True
            root.apply(write_set)
            root.changes = root.changes.applied(write_set, encoded)


def _apply_as_one(root: Root, packed: list[bytes]) -> bool:
    """Apply packed write sets as one. Return False, having changed nothing, if that fails."""
    whole = WriteSet([], [], is_checked=True)
    for steps, triggers in map(unpack, packed):
        whole.steps += steps
        whole.triggers += triggers
    try:
        root.apply(whole)  # packed write sets never carry data for the change log
    except CorruptionError:
        raise
    except GraphError:
        return False
    return True
