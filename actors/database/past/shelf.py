"""Holds the roots of all pasts: in memory until a checkpoint stores them, and then on disk."""

from __future__ import annotations

from rayft.actors.database.storage.roots import Changes, Roots, StoredRoot
from rayft.graph.storage.store import Root

__all__ = ["FIRST_NUMBER", "Shelf"]

FIRST_NUMBER = -(2**41)  # the highest number of a root on a shelf


class Shelf:
    """Stores the immutable roots of all pasts, under numbers that no database uses.

    Only the state machine's thread changes it. Any thread may call ``get``.
    """

    def __init__(self) -> None:
        self.stored: Roots = {}  # the roots in the newest checkpoint
        # The roots changed since that checkpoint; None for a removed one.
        self.changes: dict[int, Root | StoredRoot | None] = {}
        self.removed_count = 0

    def get(self, number: int) -> Root | StoredRoot | None:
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
        self.changes = {
            number: root
            for number, root in self.changes.items()
            if number not in changes or changes[number] is not root
        }

    def restore(self, stored: Roots, unsaved: Roots) -> None:
        """Take the roots of a snapshot in place of all others."""
        self.stored = stored
        self.changes = {number: unsaved[number] for number in unsaved if number <= FIRST_NUMBER}
