"""Results: rows in columns, counters, and what a Bolt summary says about a statement."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec import Struct

from rayft.graph.notifications import Notification
from rayft.graph.storage.write_set import Counters
from rayft.graph.values.vector import Vector

__all__ = ["Batch", "Result", "VectorBatch", "statistics_map"]

# Row count and, for each field, that many Python values (``rayft.graph.values``).
Batch = tuple[int, list[list[Any]]]
# A batch whose columns of plain values remain the engine's vectors.
VectorBatch = tuple[int, Sequence[Vector | list[Any]]]

_STATISTICS = (
    ("nodes-created", "nodes_created"),
    ("nodes-deleted", "nodes_deleted"),
    ("relationships-created", "relationships_created"),
    ("relationships-deleted", "relationships_deleted"),
    ("properties-set", "properties_set"),
    ("labels-added", "labels_added"),
    ("labels-removed", "labels_removed"),
    ("indexes-added", "indexes_added"),
    ("indexes-removed", "indexes_removed"),
    ("constraints-added", "constraints_added"),
    ("constraints-removed", "constraints_removed"),
)


class Result(Struct, eq=False):
    """The result of one statement. Rows can be taken once.

    ``chunks`` of a read may raise any ``GraphError``: the query runs while it is pulled.
    """

    fields: tuple[str, ...]
    _batches: Iterator[Batch]
    query_type: str
    counters: Counters | None = None
    describe: Callable[[], dict[str, Any]] | None = None  # computes the ``plan`` property
    profiled: bool = False  # whether ``plan`` is a profile (with rows) and not only a plan
    vectors: Callable[[int], VectorBatch] | None = None  # implements ``next_vectors``
    held: Sequence[Batch] | None = None  # all batches, if they are already materialised
    # The notifications that arose during execution. A read can add more while its rows are pulled.
    met: Sequence[Notification] = ()
    _notifications: tuple[Notification, ...] = ()

    @property
    def notifications(self) -> tuple[Notification, ...]:
        """The statement's notifications. They are complete once the last row has been read."""
        return (*self._notifications, *self.met) if self.met else self._notifications

    @notifications.setter
    def notifications(self, notifications: tuple[Notification, ...]) -> None:
        self._notifications = tuple([each for each in notifications if each not in self.met])

    def chunks(self) -> Iterator[Batch]:
        """Yield the remaining rows as (row count, columns of Python values)."""
        return self._batches

    def pass_through(self, watch: Callable[[Iterator[Batch]], Iterator[Batch]]) -> None:
        """Route all remaining rows through the generator ``watch``."""
        self._batches, self.vectors, self.held = watch(self._batches), None, None

    def next_vectors(self, rows: int) -> VectorBatch:
        """Return the next rows of ``chunks``, possibly of several chunks, up to about ``rows``.

        Columns of booleans, numbers, strings, dates and embeddings may stay vectors.
        Raises ``StopIteration`` at the end, and what ``chunks`` raises.
        """
        return next(self._batches) if self.vectors is None else self.vectors(rows)

    def rows(self) -> list[tuple[Any, ...]]:
        """All rows that are left, as tuples: for small results and tests."""
        found: list[tuple[Any, ...]] = []
        for count, columns in self._batches:
            found.extend(zip(*columns, strict=True) if columns else [()] * count)
        return found

    @property
    def plan(self) -> dict[str, Any] | None:
        """The plan for EXPLAIN and PROFILE. A profile is complete only after the last row."""
        return None if self.describe is None else self.describe()

    @property
    def statistics(self) -> dict[str, Any]:
        """The update counters for Bolt's ``stats``; empty if nothing was changed."""
        return {} if self.counters is None else statistics_map(self.counters)


def statistics_map(counters: Counters) -> dict[str, Any]:
    """Counters under the keys of Bolt's ``stats``, zeros left out."""
    found: dict[str, Any] = {}
    for key, name in _STATISTICS:
        value = getattr(counters, name)
        if value:
            found[key] = value
    if found:
        found["contains-updates"] = True
    return found
