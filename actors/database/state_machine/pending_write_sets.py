"""Batches the write sets of consecutive log entries, so that they can be applied together.

The leader has checked each of them. Combined, they hold enough single-entity changes to be applied
as columns (``graph/storage/writes/regrouped.py``).
"""

from collections.abc import Iterable, Sequence
from itertools import groupby

from rayft.actors.database.execution.database import ServerDatabase
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import TriggerChange
from rayft.graph.storage.write_set import Step, WriteSet
from rayft.graph.storage.write_set_codec import CONFIRMED_PREFIX
from rayft.graph.storage.writes.packed_changes import decode_logged, is_packed, unpack

# The encoded size at which a batch of write sets is applied. Decoded, it is about ten times larger.
_BYTES_MAX = 256 * 1024
# A write set with before-images is batched up to this encoded size, as a packed one is.
_SMALL_BYTES_MAX = 64 * 1024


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
        taken = self._write_sets
        self._write_sets = {}
        self._bytes = 0
        return taken.items()


def apply_logged(root: Root, write_sets: Sequence[bytes]) -> None:
    """Apply write sets of the log to a root and its change log. Raises what ``Root.apply`` does."""
    changes = (one for one in write_sets if not one.startswith(CONFIRMED_PREFIX))
    for are_packed, group in groupby(changes, is_packed):
        encoded_group = list(group)
        # Packed write sets never carry data for the change log.
        if not (are_packed and _apply_as_one(root, map(unpack, encoded_group))):
            _apply_decoded(root, ((decode_logged(encoded), encoded) for encoded in encoded_group))


def _apply_decoded(root: Root, logged: Iterable[tuple[WriteSet, bytes]]) -> None:
    for are_small, group in groupby(logged, lambda pair: is_small_capture(*pair)):
        pairs: Iterable[tuple[WriteSet, bytes]] = group
        is_applied = False
        if are_small:
            pairs = list(pairs)
            is_applied = _apply_as_one(root, [(each.steps, each.triggers) for each, _ in pairs])
        for write_set, encoded in pairs:
            if not is_applied:
                write_set.is_checked = True
                root.apply(write_set)
            root.changes = root.changes.applied(write_set, encoded)


def is_small_capture(write_set: WriteSet, encoded: bytes) -> bool:
    """Whether a write set with before-images may be applied together with others."""
    changes_catalogs = write_set.projections or write_set.sources
    is_plain = write_set.entity_changes is not None and not changes_catalogs
    return bool(write_set.capture) and is_plain and len(encoded) <= _SMALL_BYTES_MAX


def _apply_as_one(
    root: Root, contents: Iterable[tuple[list[Step], tuple[TriggerChange, ...]]]
) -> bool:
    """Apply small write sets as one. Return False, having changed nothing, if that fails."""
    whole = WriteSet([], [], is_checked=True)
    for steps, triggers in contents:
        whole.steps += steps
        whole.triggers += triggers
    try:
        root.apply(whole)
    except CorruptionError:
        raise
    except GraphError:
        return False
    return True
