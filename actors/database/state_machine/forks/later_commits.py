"""Collects the commits after a reverted range, whose changes the revert must keep.

A revert and the merge of a branch that holds one are planned in a query thread, which reads the
past up to some state. The state machine's thread then adds what has been written since.

A *range* is a pair of bookmarks around the reverted commits. ``Assignments`` are the values that
commits have set or relied on. They are *incomplete* if some commit left no such record. For
example, commit 5 sets ``n.x = 1``, and commit 8 sets it to 1 again. A revert of commit 5 must then
leave ``n.x`` alone, although a diff shows no later change.
"""

from collections.abc import Callable, Iterable

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.databases.directory import BranchReverts
from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.past.authors import is_followed
from rayft.actors.database.past.later_writes import assigned_after
from rayft.actors.database.past.states import RetentionWindow
from rayft.actors.database.past.undoing import not_undone
from rayft.graph.branches.assignments import Assignments
from rayft.graph.branches.cells import Check

type Ranges = tuple[tuple[str, str], ...]


@confined_to(MACHINE)
class LaterCommits:
    """The commits of ``database`` after the log index ``since``, which is None if they are unknown.

    The ranges in ``reverts`` do not count. ``window_of`` gives a database's past, if it has one.
    Those ranges, and the commits after the log index ``first``, tell what identifies a node.
    """

    def __init__(
        self,
        window_of: Callable[[ServerDatabase], RetentionWindow | None],
        database: ServerDatabase,
        since: int | None,
        reverts: BranchReverts | None,
        first: int | None = None,
    ) -> None:
        self._window_of = window_of
        self._database = database
        self._window = window_of(database)
        self._since = since
        self._first = (since or 0) if first is None else first
        self._reverted = () if reverts is None else kept_ranges(self._window, reverts)
        # The log index after which the earliest of the reverted ranges begins.
        befores = [before for before, _ in self._reverted]
        starts = [] if self._window is None else _indexes(self._window, befores)
        self._earliest = min([self._first, *starts])
        # Those of ``reverts`` that nobody has reverted in the database itself, once ``read`` knows.
        self.ranges_in_force = self._reverted
        self._until = 0 if self._window is None else self._window.past.latest.log_index
        self._assigned = Assignments()

    @any_thread
    def read(self, check: Check) -> Assignments:
        """Return the assignments of the commits that were made before this object was created."""
        if self._window is None or self._since is None:
            self._assigned.is_incomplete = True
        else:
            window = self._window
            reverted = self._reverted
            self._assigned = assigned_after(window, self._since, check, reverted, self._earliest)
            self._settle_gaps(self._assigned, window)
            self.ranges_in_force = tuple(not_undone(window, reverted, check))
            if self._first < self._since:
                self._assigned.is_incomplete |= window.past.may_lack_read_dependencies_after(
                    self._since
                )
                # A standby's states precede all others. Even its last one may have been followed by
                # commits of the source that have made no state here.
                _, authors = next(window.past.history(self._since), (None, b""))
                self._assigned.is_incomplete |= is_followed(authors)
        return self._assigned

    def missed(self) -> Assignments:
        """Return the assignments that ``read`` may lack: of newer and of proposed commits."""
        window = self._window_of(self._database)
        missed = Assignments()
        if window is None or self._window is None or window.past is not self._window.past:
            missed.is_incomplete = True
        elif window.past.latest.log_index > self._until:
            missed = assigned_after(window, self._until, lambda: None)
        for _, write_set in self._database.uncommitted:
            missed.add(write_set)
        missed.identities -= self._assigned.identities
        if window is not None:
            self._settle_gaps(missed, window)
        return missed

    @any_thread
    def _settle_gaps(self, assigned: Assignments, window: RetentionWindow) -> None:
        """Decide whether the unrecorded commits of merged branches can have seen the ranges."""
        ends = _indexes(window, assigned.unknown_until)
        assigned.is_incomplete |= any(end > self._earliest for end in ends)
        assigned.unknown_until.clear()

    def up_to_head(self) -> Assignments:
        """Return the assignments of all later commits. ``read`` must have returned before."""
        self._assigned.extend(self.missed())
        return self._assigned


def _indexes(window: RetentionWindow, bookmarks: Iterable[str]) -> list[int]:
    """The log indexes of some bookmarks, without those of groups that the past has forgotten."""
    positions = (window.past.translated(position_of(one), window.group) for one in bookmarks)
    return [position.value for position in positions if position is not None]


def checked_index(window: RetentionWindow | None, reverts: BranchReverts) -> int | None:
    """The log index up to which a branch's reverts were checked; None if the past lacks it."""
    position = window and window.past.translated(position_of(reverts.checked), window.group)
    if window is None or position is None:
        return None
    past = window.past
    # The time tells this past from another one with such an index, as after a restore.
    is_kept = past.oldest.log_index <= position.value and past.oldest.time_ms <= reverts.checked_ms
    return position.value if is_kept and position.value <= past.latest.log_index else None


def kept_ranges(window: RetentionWindow | None, reverts: BranchReverts) -> Ranges:
    """The ranges that a branch has reverted, if their bookmarks are those of this past."""
    return () if checked_index(window, reverts) is None else reverts.ranges


def checked_now(window: RetentionWindow, ranges: Ranges) -> BranchReverts:
    """The record of reverts that have been checked against all commits so far."""
    latest = window.past.latest
    return BranchReverts(
        ranges, window.past.bookmark(latest.log_index, window.group), latest.time_ms
    )
