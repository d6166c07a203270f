"""The result of ``Database.write``: counters summed over all batches, and warnings."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.client.display.warned import is_warning, warn_of
from rayft.frames.frame import Frame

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
    task failed. ``warnings`` has the server's warnings, and one for each optional column that the
    input lacks.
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

    def add(self, rows: list[dict[str, Any]], answer: Mapping[str, Any]) -> None:
        self.counts["rows"] += len(rows)
        self.counts.update(answer.get("stats", {}))
        self._keep(answer.get("notifications", ()))

    def include(self, other: WriteTally) -> None:
        self.counts.update(other.counts)
        self._keep(other.notifications.values())

    def _keep(self, notifications: Collection[Mapping[str, Any]]) -> None:
        for note in notifications:
            if len(self.notifications) < _NOTIFICATIONS_MAX and "RayftImport" not in str(note):
                self.notifications[note.get("description", "")] = note

    def check_columns(
        self,
        statement: str,
        parameters: Mapping[str, Any],
        frame: Frame,
        outcome: str = "Nothing was written.",
        known: Collection[str] = (),
    ) -> None:
        """Raise ``FrameError`` if the statement reads a column that ``frame`` lacks."""
        lacking = row_columns.ReadColumns(statement, parameters).check(frame, outcome, known)
        self._keep([{"severity": "WARNING", "description": text} for text in lacking])

    def finish(self) -> WriteSummary:
        """Report the warnings in the same way as a query's, and return the summary."""
        notes = list(self.notifications.values())
        warn_of({"notifications": notes}, None)
        texts = tuple(note["description"] for note in notes if is_warning(note))
        names = [one.name for one in fields(WriteSummary) if one.name != "warnings"]
        return WriteSummary(**{n: self.counts[n.replace("_", "-")] for n in names}, warnings=texts)
