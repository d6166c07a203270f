"""Defines ``Result``, which ``Transaction.run`` returns for each statement.

A result yields its rows in batches of columns. It also has the statement's update counters,
notifications and plan, from which the server builds Bolt's summary.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec import Struct

from rayft.graph.cypher.runtime.budget import WritePart
from rayft.graph.notifications import Notification
from rayft.graph.storage.write_set import Counters
from rayft.graph.values.vector import Vector

# A batch of rows: the row count, and one list of Python values (``rayft.graph.values``) per field.
Batch = tuple[int, list[list[Any]]]
# Like ``Batch``, but columns of simple types may stay vectors instead of becoming lists.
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
    """The result of one statement. Its rows can be consumed only once.

    A read runs lazily as its rows are consumed, so iterating over ``chunks`` may raise any
    ``GraphError``.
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
    # The writes that the caller must still make, each in a transaction (``split_writes.py``).
    parts: Sequence[WritePart] = ()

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
        self._batches = watch(self._batches)
        self.vectors = None
        self.held = None

    def next_vectors(self, rows: int) -> VectorBatch:
        """Return the next batch of up to about ``rows`` rows, which may span several chunks.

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
    """Convert update counters to Bolt's ``stats`` map, omitting those that are zero."""
    found: dict[str, Any] = {}
    for key, name in _STATISTICS:
        value = getattr(counters, name)
        if value:
            found[key] = value
    if found:
        found["contains-updates"] = True
    return found
