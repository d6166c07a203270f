"""Stores the earlier graph versions and journals that time-travel queries read.

They stay in memory until a checkpoint has written them, and are then read from its files.

A *root* is one whole version of a graph: a ``Root`` in memory, or a ``StoredRoot`` in a checkpoint.
A *journal* has the writes that followed a retained root. Checkpoints store roots by graph number,
so a journal is kept in the form of a root too. ``past.py`` decides what is kept, and for how long.
"""

from rayft.actors.database.storage.roots import Changes, Roots, StoredRoot
from rayft.graph.storage.store import Root

FIRST_NUMBER = -(2**41)  # time-travel data is stored under this graph number and lower ones


class VersionStore:
    """Stores the immutable snapshots and journals for time travel, under reserved graph numbers.

    Only the state machine's thread changes it. Any thread may call ``get``.
    """

    def __init__(self) -> None:
        self.stored: Roots = {}  # the roots in the newest checkpoint
        # The roots changed since that checkpoint; None for a removed one.
        self.changes: dict[int, Root | StoredRoot | None] = {}
        # The number of removals so far. It only rises, and so tells that history was discarded.
        self.removed_count = 0

    def get(self, number: int) -> Root | StoredRoot | None:
        """The root with this graph number; None if there is none, or it was removed."""
        try:
            return self.changes[number]
        except KeyError:
            return self.stored.get(number)

    def put(self, number: int, root: Root | StoredRoot) -> None:
        self.changes[number] = root

    def remove(self, number: int) -> None:
        self.changes[number] = None
        self.removed_count += 1

    def set_saved(self, changes: Changes, stored: Roots) -> None:
        """Record that a checkpoint with ``changes`` was written, and has the roots ``stored``."""
        self.stored = stored
        # Keep only the changes that were made while that checkpoint was being written.
        self.changes = {
            number: root
            for number, root in self.changes.items()
            if number not in changes or changes[number] is not root
        }

    def restore(self, stored: Roots, unsaved: Roots) -> None:
        """Replace all contents with the roots of a restored snapshot."""
        self.stored = stored
        self.changes = {number: unsaved[number] for number in unsaved if number <= FIRST_NUMBER}
