"""Collects the parts of a backup that arrive through the log during a restore (``restore.py``)."""

from __future__ import annotations

from rayft.actors.state_machine.log_commands import RestorePart
from rayft.graph.errors import CorruptionError

__all__ = ["RestoreParts"]


class RestoreParts:
    """The parts of a backup file that have been applied so far.

    ``parts`` may be read by another thread once no more come.
    """

    def __init__(self) -> None:
        self.name = ""  # of the restore; empty for none
        self.size = 0
        self.parts: list[memoryview] = []

    def add(self, part: RestorePart) -> None:
        """Store a part of a backup. The first part of a new restore drops the earlier parts."""
        if part.offset == 0:
            self.clear()
            self.name = part.restore
        if (part.restore, part.offset) != (self.name, self.size):
            raise CorruptionError(
                f"a log entry is damaged: a part of a backup at byte {part.offset} does not follow "
                f"the {self.size} bytes before it"
            )
        self.parts.append(part.data)
        self.size += len(part.data)

    def clear(self) -> None:
        """Discard the parts, because the restore has ended or was dropped."""
        self.name = ""
        self.size = 0
        self.parts = []
