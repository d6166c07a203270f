"""The result of ``Database.write``: counters summed over all batches, and warnings."""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.client.display.warned import is_warning, warn_of

if TYPE_CHECKING:
    from rayft.client.bulk import row_columns
else:
    row_columns = LazyModule("rayft.client.bulk.row_columns")


# The most notifications that are kept. A warning may contain values, so each batch could add a new
# one.
_NOTIFICATIONS_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class WriteSummary:
    """The result of ``write``: the number of ``rows``, and the changes that they have made.

    The counts can be too low: they omit a batch whose response was lost because a server or a Ray
    task failed. ``warnings`` has the server's warnings, and one for each column that the statement
    reads but the input lacks.
    """

    rows: int = 0
    nodes_created: int = 0
    nodes_deleted: int = 0
    relationships_created: int = 0
    relationships_deleted: int = 0
    properties_set: int = 0
    labels_added: int = 0
    labels_removed: int = 0
    warnings: tuple[str, ...] = ()


@dataclass
class WriteTally:
    """Accumulates the counters and notifications of all batches of one statement."""

    counts: Counter[str] = field(default_factory=Counter)  # "rows", and the counters of Bolt
    # Keyed by description, to remove duplicates.
    notifications: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    columns: set[str] = field(default_factory=set)  # the columns seen in the rows
    lacking: list[str] | None = None  # warnings about missing columns; None until checked

    def add(self, rows: list[dict[str, Any]], answer: Mapping[str, Any]) -> None:
        self.counts["rows"] += len(rows)
        self.counts.update(answer.get("stats", {}))
        self.columns.update(rows[0])
        self._keep(answer.get("notifications", ()))

    def include(self, other: WriteTally) -> None:
        self.counts.update(other.counts)
        self.columns |= other.columns
        self._keep(other.notifications.values())

    def _keep(self, notifications: Collection[Mapping[str, Any]]) -> None:
        for note in notifications:
            if len(self.notifications) < _NOTIFICATIONS_MAX and "RayftWrite" not in str(note):
                self.notifications[note.get("description", "")] = note

    def check_columns(self, statement: str, columns: Collection[str]) -> None:
        """Warn of missing columns before any write, in case warnings are raised as errors."""
        self.lacking = list(_lacking(statement, columns))
        for text in self.lacking:
            warnings.warn(text, stacklevel=4)

    def finish(self, statement: str) -> WriteSummary:
        """Report the remaining warnings in the same way as a query's, and return the summary."""
        notes = list(self.notifications.values())
        if self.lacking is None and self.counts["rows"]:
            late = _lacking(statement, self.columns)
            notes += [{"severity": "WARNING", "description": text} for text in late]
        warn_of({"notifications": notes}, None)
        texts = (*(self.lacking or ()), *(n["description"] for n in notes if is_warning(n)))
        names = [one.name for one in fields(WriteSummary) if one.name != "warnings"]
        return WriteSummary(**{n: self.counts[n.replace("_", "-")] for n in names}, warnings=texts)


def _lacking(statement: str, columns: Collection[str]) -> Iterator[str]:
    return row_columns.lacking_columns(statement, columns)
