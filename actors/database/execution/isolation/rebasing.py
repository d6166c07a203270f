"""Applies an open transaction's writes to a newer state, to try a statement there.

The result is the graph that the statement would see under read committed. A short transaction
builds it anew each time. A long one keeps it, and adds only its own new writes and those that were
committed meanwhile. So the cost of a statement does not grow with the transaction's length.

For example, a transaction began at version 10 and has made two write steps, and version 12 is
committed by now. ``Rebase.onto`` returns version 12 with those two steps applied. If it is then
asked for version 13 and three steps, it can apply just the write of version 13, which it gets from
``RecentWrites``, and the third step.
"""

from collections import deque
from itertools import takewhile

from msgspec import Struct

from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import Step, WriteSet

# The maximum encoded size of the recent writes of one database.
_RECENT_BYTES_MAX = 1 << 20
# The maximum number of rows that are applied in the short lane (the server loop's queue for small
# statements).
_SHORT_ROWS_MAX = 256


class RecentWrites:
    """The latest write sets of a database, with their versions.

    The state machine's thread changes it. Other threads may call ``between``.
    """

    def __init__(self) -> None:
        # Each item is (version, write set, encoded size in bytes), oldest first.
        self._writes: deque[tuple[int, WriteSet, int]] = deque()
        self._bytes = 0
        self._horizon = 0  # writes up to this version are forgotten

    def add(self, version: int, write_set: WriteSet, size_bytes: int) -> None:
        self._writes.append((version, write_set, size_bytes))
        self._bytes += size_bytes
        while self._bytes > _RECENT_BYTES_MAX:
            self.forget(self._writes[0][0])

    def forget(self, version: int) -> None:
        """Forget the writes up to ``version``."""
        self._horizon = max(self._horizon, version)
        while self._writes and self._writes[0][0] <= version:
            self._bytes -= self._writes.popleft()[2]

    def between(self, since: int, until: int) -> WriteSet | None:
        """The steps that lead from one version to a later one; None if some are forgotten."""
        later = list(takewhile(lambda write: write[0] > since, reversed(self._writes.copy())))
        if since < self._horizon:  # ``forget`` raises the horizon first, so this check comes last
            return None
        write_sets = [write_set for version, write_set, _ in reversed(later) if version <= until]
        return WriteSet([step for one in write_sets for step in one.steps], is_checked=True)


class NewerState(Struct, frozen=True):
    """A committed graph that is newer than a transaction's snapshot."""

    root: Root
    version: int
    recent: RecentWrites


class Rebase:
    """A newer state with a prefix of one transaction's write steps applied."""

    def __init__(self) -> None:
        # The result of the last call of ``onto``, which is based on the state of ``_version``.
        self._root: Root | None = None
        self._version = 0
        self._step_count = 0  # the length of the prefix
        self._row_count = 0  # the rows in these steps

    def onto(
        self, newer: NewerState, steps: list[Step], count: int, *, only_if_small: bool = False
    ) -> Root | None:
        """Return ``newer`` with the first ``count`` steps. The next call changes that root.

        With ``only_if_small``, returns None unless that is quick. Raises ``GraphError`` if the
        steps do not fit the newer state.
        """
        if not count:
            return newer.root
        root = self._root
        missed = None if root is None else newer.recent.between(self._version, newer.version)
        # Start again from ``newer`` if the kept root cannot catch up with the commits of others, or
        # if that would cost more than applying the transaction's own steps again.
        if root is None or missed is None or missed.has_schema or missed.rows > self._row_count:
            root = newer.root.fork()
            missed = WriteSet()
            self._root = None
            self._step_count = self._row_count = 0
        own_new_steps = WriteSet(steps[self._step_count : count])
        if only_if_small and missed.rows + own_new_steps.rows > _SHORT_ROWS_MAX:
            return None
        self._root = None  # an error leaves nothing half applied
        for write_set in (missed, own_new_steps):
            if write_set.steps:
                root.apply(write_set, partial=True)
        self._root = root
        self._version = newer.version
        self._step_count = count
        self._row_count += own_new_steps.rows
        return root
