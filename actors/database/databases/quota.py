"""Enforces a database's ``memoryLimit``, which applies to the data that its tenant can delete.

Captured changes, time-travel history and the writes of branches do not count. Projections, which
any reader can create, have a separate budget of the same size. So do the names of labels, types and
keys, which nobody can delete.

The backlogs of triggers are *pending* data, which counts together with the graph. But work that
frees memory must not be refused for lack of memory. So a deletion may add to the backlogs until the
backlogs alone reach the limit, and a trigger's run may add to the graph until the graph alone does.

There are three checks of increasing cost, and each runs only if the previous one cannot prove that
the write fits. First, small writes add their estimated growth to the last known size, until this
growth reaches 1% of the limit. Second, an upper bound is computed from the counts of all columns.
Third, the graph is measured. That takes a pass over its cells while other databases' writes wait,
so a measurement is reused.
"""

from collections.abc import Sequence
from math import inf
from typing import Final

from msgspec import Struct

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.bolt import status as codes
from rayft.graph.branches.own_size import measured_bytes, shared_bytes
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Dequeue, Enqueue
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.apply import names_are_known
from rayft.graph.storage.writes.growth import catalog_bytes, growth_bytes

# A graph may exceed its limit by this fraction before it is measured again.
_TOLERANCE: Final = 0.01
# After a refusal, (graph size / this value) further writes are refused without measuring again.
_BYTES_PER_REFUSAL: Final = 4 * 2**20
# The growth of a write set with more rows is estimated from a sample.
_SMALL_ROWS_MAX: Final = 256


class _QuotaMeasurement(Struct):
    """The result of measuring a database's size, which later checks reuse."""

    limit: int
    size: int
    shared: int  # the upper bound ``shared_bytes`` at the time of the measurement
    # The bytes added since the measurement; if ``size`` is over the limit, the bytes that the
    # refused write would add.
    growth: int
    refusals: int = 0  # how many more writes may be refused without measuring again


class Quota:
    """The leader's quota checks for one database. It must see all writes, in their order."""

    def __init__(self) -> None:
        self._last: _QuotaMeasurement | None = None
        # An upper bound on the graph's size at the last successful ``check``.
        self._known_bytes = inf
        self._unchecked_bytes = 0  # the growth by small writes since then

    def surely_fits(self, root: Root, write_sets: Sequence[WriteSet], room: int) -> bool:
        """Whether a quick estimate proves that the written graph fits in ``room`` bytes.

        False does not mean that it is too large: the caller must then call ``check``.
        """
        unchecked = self._unchecked_bytes
        for write_set in write_sets:
            if write_set.projections or write_set.has_schema or write_set.rows > _SMALL_ROWS_MAX:
                return False
            if not names_are_known(root, write_set.steps):
                return False
            unchecked += growth_bytes(root, write_set)
        if unchecked > _TOLERANCE * room or self._known_bytes + 2 * unchecked > room:
            return False
        self._unchecked_bytes = unchecked
        return True

    def check(
        self,
        record: DatabaseRecord,
        root: Root,
        write_sets: Sequence[WriteSet] | None,
        pending: int,
    ) -> None:
        """Raise ``GraphError`` if ``write_sets`` have made ``root`` too large.

        ``write_sets`` is None if ``root`` is an entirely new graph. ``pending`` is the size of the
        triggers' backlogs, in bytes.
        """
        limit = record.memory_bytes_max
        if write_sets is None or (self._last is not None and self._last.limit != limit):
            self._last = None
            self._known_bytes = inf
        if not limit:
            return
        # Projections have a budget of their own.
        projects = any(change.added for each in write_sets or () for change in each.projections)
        if projects and (size := root.projections.size_bytes) > limit:
            raise _exceeded(record, "The projections of the", size, "Drop some with gds.graph.drop")
        changes = [change for each in write_sets or () for change in each.triggers]
        # The size of each trigger run that this write adds to a backlog.
        added = [len(change.firing.events) for change in changes if type(change) is Enqueue]
        growth = sum([growth_bytes(root, each) for each in write_sets or () if each.steps])
        if write_sets is not None and not growth and self._last is not None and self._last.refusals:
            self._last = None  # something was deleted
        if added and pending > limit:
            raise _backlogs_exceed(record, pending, may_pass=sum(added) < limit)
        # A trigger's run (``Dequeue``) and a new graph are checked without the backlogs.
        if write_sets is None or any(type(change) is Dequeue for change in changes):
            pending = 0
        if (growth or write_sets is None) and (
            size := self._size_beyond(limit, limit - pending, root, growth)
        ):
            # If the graph alone fits, the backlogs are the cause.
            if size <= limit:
                raise _backlogs_exceed(record, size + pending, may_pass=size + sum(added) < limit)
            raise _exceeded(record, "The", size, "Delete data")

    def _size_beyond(self, limit: int, room: int, root: Root, growth: int) -> int:
        """Return 0 if ``root`` fits in ``room`` bytes, and otherwise its size.

        ``growth`` estimates the bytes that the current write has added to ``root``.
        """
        # A cheap upper bound, from the counts of the columns.
        shared = shared_bytes(root)
        last = self._last
        unchecked = self._unchecked_bytes
        self._known_bytes = inf
        self._unchecked_bytes = 0
        if shared <= room:
            self._last = None
            self._known_bytes = shared
            return 0
        if last is not None and last.size <= room:
            # Use the larger of two estimates. The change of ``shared`` misses writes that reuse
            # values already in a heap, and ``growth`` may miss large values.
            last.growth += unchecked + growth
            size = last.size + max(last.growth, shared - last.shared)
            if size <= room + _TOLERANCE * limit:
                self._known_bytes = size
                return 0
        elif last is not None and 0 < last.growth <= growth and last.refusals:
            # The last measurement refused a write that was no larger than this one.
            last.refusals -= 1
            return last.size
        size = measured_bytes(root)
        if size <= room:
            self._last = _QuotaMeasurement(limit, size, shared, 0)
            self._known_bytes = size
            return 0
        self._last = _QuotaMeasurement(limit, size, shared, growth, size // _BYTES_PER_REFUSAL)
        return size


def check_names(record: DatabaseRecord, before: Root, after: Root) -> None:
    """Raise ``GraphError`` if the names of labels, types and keys have outgrown the limit."""
    limit = record.memory_bytes_max
    if (size := catalog_bytes(after)) > max(limit, catalog_bytes(before)):
        subject = "The names of the labels, types and keys of the"
        raise _exceeded(record, subject, size, "Use names that the database has already")


def _backlogs_exceed(record: DatabaseRecord, size: int, *, may_pass: bool) -> GraphError:
    """The error for a write that exceeds the limit because of the triggers' backlogs.

    With ``may_pass``, the write will fit once earlier trigger runs are done, so the error is
    transient.
    """
    remedy = (
        "Write less at once, let the triggers catch up, use ALTER TRIGGER ... DISCARD BACKLOG, "
        "drop them"
    )
    error = _exceeded(record, "With its backlog of trigger runs, the", size, remedy)
    return GraphError(error.message, code=codes.DATABASE_UNAVAILABLE) if may_pass else error


def _exceeded(record: DatabaseRecord, subject: str, size: int, remedy: str) -> GraphError:
    return GraphError(
        ErrorText(
            f"{subject} database '{record.name}' would take about {size / 2**20:.2f} MiB, and "
            f"its memoryLimit is {record.memory_bytes_max / 2**20:.2f} MiB.",
            f"{remedy}, or raise the limit with ALTER DATABASE `{record.name}` SET OPTION "
            "memoryLimit.",
        ),
        code="Neo.ClientError.General.LimitReached",
    )
