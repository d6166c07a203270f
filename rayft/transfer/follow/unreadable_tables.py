"""Tracks the tables whose rows PostgreSQL fails to send, so that a refresh can skip them.

One value can cause that: a byte that its encoding does not have, or a virtual column that divides
by zero. The error names no row, so after three failures the whole table becomes a dead letter.
"""

from collections import Counter
from typing import Final

from rayft.transfer.sources.catalog import Relation

_FAILURES_MAX: Final = 3  # within one refresh; fewer may be lost connections


class UnreadableTables:
    """Counts the failed copies of each table. The next refresh tries all tables again."""

    def __init__(self) -> None:
        self._failures = Counter[int]()
        self._latest = 0

    def note_failure(self, oid: int) -> None:
        self._latest = oid

    def count_failure(self) -> bool:
        """Count a failed reading against the table whose copy has failed, if there is one."""
        oid = self._latest
        self._latest = 0
        self._failures[oid] += 1
        return bool(oid)

    def problems(self, relation: Relation) -> list[str]:
        if self._failures[relation.oid] < _FAILURES_MAX:
            return []
        return [
            f"the source fails to send the rows of {relation.name}; see the last error. Remove the "
            "cause, and restart the subscriber"
        ]
