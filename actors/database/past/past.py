"""Holds a database's time-travel history, which the code calls its *past*.

It is a sequence of *periods*, each a retained graph snapshot and a journal of the writes after it.

A period ends when replaying its journal would take about two seconds. The graph after the write
that ends it is retained, which costs a fork. A write that alone takes so long is not journaled. So
a bulk load, a mass deletion or a new index is never replayed. A setback of the leader's clock also
ends a period, so the times within a period are in order.

Servers may divide a past into different periods. They agree on ``Past.oldest``, which only log
entries move, and all of them have every state from there on.

The states that a database had in other groups have negative indexes, in the same order. A ``Stay``
records the database's time in one such group, and translates between these indexes and the
bookmarks that clients got there.

A ``Mark`` is the log index and time of a state. ``mark[:2]`` is that pair, and
``position.includes(*mark[:2])`` asks whether the state began at or before a requested position. A
*step* of the clock is a jump of the leader's wall clock, and a *setback* is a step backwards.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import pairwise
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec import Struct, field, msgpack

from rayft._lazy_modules import LazyModule
from rayft.actors.base.bookmarks import bookmark_of, place_of
from rayft.actors.base.timeline import SKEW_MS, Reading
from rayft.actors.database.databases.positions import PastPosition
from rayft.actors.database.past.authors import without_load_commits
from rayft.actors.database.past.journal import (
    Mark,
    appended,
    as_root,
    authors_in,
    in_memory,
    journal_in,
    records,
    with_assignments,
    with_authors,
)
from rayft.actors.database.past.stopwatch import Stopwatch
from rayft.actors.database.past.version_store import FIRST_NUMBER, VersionStore
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.actors.database.storage.roots import StoredRoot
from rayft.graph.storage import ttl
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.import_checkpoints import import_checkpoint_count
from rayft.graph.storage.index.sorted_entries import Doubt
from rayft.graph.storage.projections.catalog import ProjectionCatalog
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import NO_TRIGGERS, Fail
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode, has_matrices
from rayft.graph.storage.writes.growth import data_bytes
from rayft.graph.storage.writes.packed_changes import decode_logged

if TYPE_CHECKING:
    from rayft.graph.branches import assignments
else:
    assignments = LazyModule("rayft.graph.branches.assignments")

# The replay cost at which a period's journal ends, in units of about a microsecond.
WORK_MAX = 2_000_000
_ROW_WORK: Final = 8
_STEP_WORK: Final = 24
_BYTES_PER_WORK: Final = 8
# A larger write is not even decoded for the cells that it names, since other writes wait meanwhile.
DECODED_BYTES_MAX = 64 * 2**20

# A checkpoint identifies each stored graph by a number, and each database's history has a range of
# this many: one for its list of periods, one for the assignments of a branch, and two for each
# period.
_NUMBERS_PER_DATABASE: Final = 2**28
# The number of measured steps of the clock that a history keeps. Older ones count as unmeasured.
_CLOCK_STEPS_MAX: Final = 64
# ``Past.old_until`` while date-times wait for their offsets.
UNMIGRATED: Final = 2**62


class Period(Struct, array_like=True, gc=False):
    """A section of a database's history: a snapshot, and the journaled writes up to the next."""

    serial: int  # counts a database's periods from 1
    start: Mark  # the position of the retained root
    end: Mark  # the position of the newest state
    graph_bytes: int  # an estimate of the retained root's whole size
    work: int = 0  # the estimated cost of replaying the journal
    first_ms: int = 0  # unused; the fields are stored by position
    # Whether the period's root and journal include the triggers and their backlogs. Triggers'
    # errors are never included.
    has_triggers: bool = False
    shift: int = 0  # is added to the log indexes in the journal
    # The time that has certainly passed between ``start`` and the last ``Past.age``; None for a
    # period that began afterwards.
    age_ms: int | None = None


class Stay(NamedTuple):
    """The range of a Raft group's log indexes during which that group held the database."""

    group: int
    first: int
    last: int
    # The offset that converts this group's log indexes to the indexes that ``Past`` uses.
    shift: int


class _StoredPast(Struct, array_like=True):
    oldest: Mark
    periods: tuple[Period, ...]
    stays: tuple[Stay, ...] = ()
    arrived: int = 0
    aged_ms: int = 0
    clock_steps: tuple[Reading, ...] = ()
    old_until: int | None = UNMIGRATED
    zone_rules: dict[str, bytes] = field(default_factory=dict)
    unrecorded_until: int | None = None


def database_of(number: int) -> int:
    """The number of the database whose history includes the stored graph ``number``."""
    return (FIRST_NUMBER - number) // _NUMBERS_PER_DATABASE


def assignments_number(branch: int) -> int:
    """The number of the stored graph with a branch's assignments (``branch_assignments.py``)."""
    return FIRST_NUMBER - branch * _NUMBERS_PER_DATABASE - 1


def retained(root: Root, *, with_triggers: bool) -> Root:
    """Fork a graph for time travel, without its projections and captured changes."""
    fork = root.fork()
    fork.changes, fork.projections = ChangeLog(), ProjectionCatalog()
    fork.triggers = root.triggers.without_errors() if with_triggers else NO_TRIGGERS
    return fork


def reset_root(earlier: Root, present: Root, *, with_backlogs: bool) -> Root:
    """The graph after a reset: a fork of an earlier one that reuses no id allocated since.

    The runs of triggers that were waiting in the earlier state must happen again, because the reset
    undoes their writes.
    """
    root = earlier.fork()
    root.skip_ids_of(present)
    root.projections, root.triggers = present.projections, present.triggers.definitions_only()
    if with_backlogs:
        root.triggers = root.triggers.with_backlogs_of(earlier.triggers)
    if not ttl.is_running(present.schema):
        ttl.stop(root)
    return root


class Past:
    """The time-travel history of database ``number``: all its states from ``oldest`` on.

    Only the state machine's thread changes it. Any thread may use ``latest``, ``history``
    and ``readings``.
    """

    def __init__(self, number: int, version_store: VersionStore) -> None:
        self.number = number
        self.oldest = Mark(0, 0)
        self.periods: tuple[Period, ...] = ()
        self.stays: tuple[Stay, ...] = ()  # the groups that held the database before, oldest first
        self.arrived = 0  # the log index at which the database moved here
        self.aged_ms = 0  # the leader's time of the last ``age``, or else of the beginning
        self.clock_steps: tuple[Reading, ...] = ()  # the measured steps of the leaders' clocks
        # The states up to this log index may have date-times without offsets, which are read by
        # ``zone_rules`` (``old_data.py``).
        self.old_until: int | None = None
        self.zone_rules: dict[str, bytes] = {}
        # Up to this log index, releases before 0.13 made commits without recording their read
        # dependencies.
        self.unrecorded_until: int | None = None
        # The checks of the indexes in old states, by the log index at which their period starts.
        self.doubts: dict[int, dict[str, Doubt]] = {}
        self.stopwatch = Stopwatch()  # this server's measure of the time since ``aged_ms``
        self.sizes: dict[int, int] = {}  # each period's bytes, keyed by its serial (``space.py``)
        self.measured = b""  # the ``stored_name`` at which ``sizes`` was measured
        self._version_store = version_store
        self._open = 0, ChangeLog()  # the serial and the journal of the last period

    @property
    def latest(self) -> Mark:
        """The log position and time at which the database's current state began."""
        return self.periods[-1].end

    def has_old_zones(self, index: int) -> bool:
        """Whether the state at a log index may have date-times without offsets."""
        return self.old_until is not None and index <= self.old_until

    def may_lack_read_dependencies_after(self, index: int) -> bool:
        """Whether commits of an old release may have followed the state at a log index."""
        return self.unrecorded_until is not None and index <= self.unrecorded_until

    # ----------------------------------------------------------------- recording

    def restart(
        self, index: int, time_ms: int, root: Root, *, with_triggers: bool, authors: bytes = b""
    ) -> None:
        """Forget all earlier states, and start from ``root``, the graph after entry ``index``."""
        self.retain(index, time_ms, root, with_triggers=with_triggers)
        self.forget(self.latest)
        self.aged_ms = time_ms
        self._note_authors(self.latest, authors)

    def retain(
        self, index: int, time_ms: int, root: Root, *, with_triggers: bool, authors: bytes = b""
    ) -> None:
        """Begin a new period with ``root``, the graph after log entry ``index``."""
        mark = self._mark(index, time_ms, root)
        self._note_authors(mark, authors)
        self._begin_period(mark, root, with_triggers)

    def _note_authors(self, mark: Mark, authors: bytes) -> None:
        """Append the authors of the state at ``mark`` to the last period's journal."""
        serial, journal = self._open
        self._open = serial, with_authors(journal, mark, authors)

    def record(
        self,
        index: int,
        time_ms: int,
        write_sets: Sequence[bytes],
        root: Root,
        *,
        with_triggers: bool,
        authors: bytes = b"",
    ) -> None:
        """Record the write sets of log entry ``index``, which have produced the graph ``root``.

        Usually they are appended to the last period's journal, without what time travel does not
        need: captured changes, projections and the errors of triggers. A new period begins instead
        if the entry is too costly to replay, if it is the first to include triggers, or if the
        clock was set back. The journal then gets only the cells that the entry names.
        """
        period = self.periods[-1]
        kept = []
        size_bytes = sum(map(len, write_sets), len(authors))
        work = size_bytes // _BYTES_PER_WORK
        with reading_by(Verbatim.AS_STORED):  # they may be encoded again
            decoded = [*map(decode_logged, write_sets)] if size_bytes <= DECODED_BYTES_MAX else []
        # The loop is skipped if the entry's size alone makes it too costly for the journal.
        for encoded, write_set in zip(
            write_sets, decoded if work <= WORK_MAX else (), strict=False
        ):
            changes = write_set.triggers if with_triggers else ()
            changes = changes and tuple(change for change in changes if type(change) is not Fail)
            if write_set.steps or changes or write_set.sources or write_set.confirmed:
                work += _work(write_set, root)
                has_more = write_set.capture or write_set.projections or write_set.triggers
                # Re-encode write sets with matrices too: the journal may move to a group whose
                # servers cannot read that encoding yet.
                is_reencoded = has_more or has_matrices(encoded)
                journaled = WriteSet(write_set.steps, triggers=changes, sources=write_set.sources)
                kept.append(encode(journaled) if is_reencoded else encoded)
        if decoded and not any(one.steps or one.triggers or one.sources for one in decoded):
            authors = without_load_commits(authors)
        # All servers must agree on the first state that includes triggers. So that state starts a
        # new period, even if this entry adds nothing to the journal.
        begins_triggers = with_triggers and not period.has_triggers
        is_large = work > WORK_MAX or not decoded
        if is_large or begins_triggers or (kept and self._is_set_back(time_ms)):
            if decoded:
                serial, journal = self._open
                cells = assignments.Assignments(decoded).encode()
                mark = self._mark(index, time_ms, root)
                self._open = serial, with_assignments(journal, mark, cells)
            self.retain(index, time_ms, root, with_triggers=with_triggers, authors=authors)
        elif kept:
            mark = self._mark(index, time_ms, root)
            journal = appended(self._open[1], mark, kept)
            self._open = period.serial, with_authors(journal, mark, authors)
            period.end = mark
            period.work += work
            if period.work > WORK_MAX:
                self.end_period(root)

    def _mark(self, index: int, time_ms: int, root: Root) -> Mark:
        # The log's times are rounded down, so add a millisecond. Otherwise a read as of some moment
        # could see a write from just after it.
        floor_ms = self.latest.time_ms if self.periods and not self._is_set_back(time_ms) else 0
        nodes = root.node_count - import_checkpoint_count(root)
        return Mark(index, max(time_ms + 1, floor_ms), nodes, root.relationship_count)

    def _is_set_back(self, time_ms: int) -> bool:
        """Whether a time precedes the latest state's by more than skew. 0 is an unknown time."""
        return 0 < time_ms < self.latest.time_ms - SKEW_MS - 1

    def note_clock_step(self, time_ms: int, step_ms: int) -> None:
        """Record that a step has brought the leader's clock to ``time_ms``."""
        step = Reading(self.latest.log_index, time_ms, step_ms)
        self.clock_steps = (*self.clock_steps[1 - _CLOCK_STEPS_MAX :], step)

    def age(self, passed_ms: int, time_ms: int) -> None:
        """Record at the leader's time ``time_ms`` that ``passed_ms`` passed since the last call."""
        for period in self.periods:
            period.age_ms = 0 if period.age_ms is None else period.age_ms + passed_ms
        self.aged_ms = time_ms
        self.stopwatch.restart(passed_ms)

    def end_period(self, present: Root) -> None:
        """Start a new period at the current graph, so that earlier states can be discarded."""
        if self.periods[-1].end != self.periods[-1].start:
            self._begin_period(self.latest, present, self.periods[-1].has_triggers)

    def _begin_period(self, start: Mark, root: Root, with_triggers: bool) -> None:
        serial = self._open[0] + 1
        fork = retained(root, with_triggers=with_triggers)
        self._save_journal()
        self._version_store.put(self._numbers(serial)[0], fork)
        self._open = serial, ChangeLog()
        period = Period(serial, start, start, data_bytes(fork), has_triggers=with_triggers)
        self.periods = (*self.periods, period)

    def forget(self, oldest: Mark) -> None:
        """Forget the states before ``oldest``, and release the periods that hold no later state."""
        self.oldest = max(self.oldest, oldest)
        count = max(_place(self.periods, PastPosition.at_index(oldest.log_index)), 0)
        self._release(self.periods[:count])
        self.periods = self.periods[count:]
        if not self.has_old_zones(self.periods[0].start.log_index):
            self.old_until = None
            self.zone_rules = {}
            self.doubts = {}
        self.clock_steps = tuple(s for s in self.clock_steps if s.log_index >= oldest.log_index)
        self.stays = tuple(s for s in self.stays if s.last + s.shift >= self.oldest.log_index)

    def arrive(self, group: int, last: int, index: int) -> None:
        """Renumber the history of a database that has moved here from ``group``.

        The history ends at index ``last`` of that group's log, and continues at ``index`` of this
        group's log.
        """
        # After this shift, the other group's last index is -1, so its states precede all of ours.
        by = -last - 1
        if self.old_until is not None and self.old_until != UNMIGRATED:
            self.old_until += by
        if self.unrecorded_until is not None:
            self.unrecorded_until += by
        stays = *self.stays, Stay(group, self.arrived, last, 0)
        self.stays = tuple(stay._replace(shift=stay.shift + by) for stay in stays)
        self.oldest = self.oldest.shifted(by)
        self.arrived = index
        self.clock_steps = tuple(s._replace(log_index=s.log_index + by) for s in self.clock_steps)
        for period in self.periods:
            period.start, period.end = period.start.shifted(by), period.end.shifted(by)
            period.shift += by

    def drop(self) -> None:
        """Remove all stored snapshots and journals. This object must not be used afterwards."""
        self._release(self.periods)
        self._version_store.remove(self._numbers(0)[0])

    def _release(self, periods: Sequence[Period]) -> None:
        for period in periods:
            for number in self._numbers(period.serial):
                self._version_store.remove(number)

    # ----------------------------------------------------------------- reading

    def translated(self, position: PastPosition, own_group: int) -> PastPosition | None:
        """Translate a client's bookmark position to the log indexes that this history uses.

        Returns None if the bookmark's group did not hold the database at that index. A position
        that is a time is returned unchanged.
        """
        if not position.is_index:
            return position
        group, index = place_of(position.value)
        for stay in (Stay(own_group, self.arrived, index, 0), *self.stays):
            if stay.group == group and stay.first <= index <= stay.last:
                return position._replace(value=index + stay.shift)
        return None

    def bookmark(self, index: int, own_group: int) -> str:
        """The bookmark of the state that has ``index`` in this history."""
        for stay in self.stays:
            if index <= stay.last + stay.shift:
                return bookmark_of(index - stay.shift, stay.group)
        return bookmark_of(index, own_group)

    def is_in_time_order(self, now_ms: int) -> bool:
        """Whether the clock has made no step from the oldest state up to ``now_ms``."""
        if self.clock_steps or self._is_set_back(now_ms):
            return False
        return all(one.end.time_ms <= later.start.time_ms for one, later in pairwise(self.periods))

    def readings(self, times_ms: Sequence[int]) -> Iterator[Reading]:
        """Yield the states' times and the clock's steps, as ``timeline.Read`` describes.

        Raises ``CorruptionError``.
        """
        oldest = self.oldest
        steps = self.clock_steps
        found = [Reading(*oldest[:2])]
        for period in self.periods:
            start = period.start
            end = period.end
            marks = [end]
            # Read a journal only if a requested time or a step of the clock lies in its period.
            if any(start.time_ms <= time_ms <= end.time_ms for time_ms in times_ms) or any(
                start.log_index <= step.log_index < end.log_index for step in steps
            ):
                journal = journal_in(self.journal_of(period))
                marks = [mark for mark, _ in records(journal, period.shift)]
            found += (Reading(*m[:2]) for m in (start, *marks) if m.log_index > oldest.log_index)
        return merge(found, steps, key=lambda reading: reading.log_index)

    def period_at(self, position: PastPosition) -> tuple[Period, Mark] | None:
        """The period that contains ``position``, or None if it precedes all periods.

        The mark is the start of the next period, or else the newest state. Any thread may ask.
        """
        periods = self.periods
        if (place := _place(periods, position)) < 0:
            return None
        period, *later = periods[place : place + 2]
        return period, later[0].start if later else period.end

    def roots_of(self, period: Period) -> list[Root | StoredRoot | None]:
        """Look up a period's snapshot and its stored journal, which may lack the newest records."""
        return [self._version_store.get(number) for number in self._numbers(period.serial)]

    def journal_of(self, period: Period) -> Root | StoredRoot | None:
        """The root that wraps a period's journal, with its newest records."""
        serial, journal = self._open
        return as_root(journal) if period.serial == serial else self.roots_of(period)[1]

    def history(self, until: float = inf) -> Iterator[tuple[Mark, bytes]]:
        """Yield each state up to a log index with its encoded authors, the newest first.

        The oldest state has authors only if the history began with it. Raises ``CorruptionError``.
        """
        oldest = self.oldest.log_index
        periods = [period for period in self.periods if period.start.log_index <= until]
        later: list[Mark] = []  # the start of the next period
        for period in reversed(periods):
            states = authors_in(journal_in(self.journal_of(period)), period.shift)
            # The authors of a period's first state are in the previous period's journal. So that
            # state is yielded with the previous period, even if its authors are unknown.
            states |= {mark: b"" for mark in later if mark not in states}
            first_authors = states.pop(period.start, b"")
            later = [period.start]
            for mark, authors in reversed(states.items()):
                if mark.log_index < oldest:
                    return
                if mark.log_index <= until:
                    yield mark, authors if mark.log_index > oldest else b""
            if period is periods[0] and period.start.log_index >= oldest:
                yield period.start, first_authors

    # ----------------------------------------------------------------- checkpoints

    def _numbers(self, serial: int) -> tuple[int, int]:
        """The checkpoint numbers of a period's root and journal.

        Serial 0 is reserved for the list of periods.
        """
        # Serial 0 has place 0. The others wrap around within the database's range of numbers.
        place = serial and 1 + serial % (_NUMBERS_PER_DATABASE // 2 - 1)
        number = FIRST_NUMBER - self.number * _NUMBERS_PER_DATABASE - 2 * place
        return number, number - 1

    def _save_journal(self) -> None:
        serial, journal = self._open
        if journal != ChangeLog():
            self._version_store.put(self._numbers(serial)[1], as_root(journal))

    def save(self) -> None:
        """Store the list of periods and the open journal in the version store, for a checkpoint."""
        self._save_journal()
        stored = _StoredPast(
            self.oldest,
            self.periods,
            self.stays,
            self.arrived,
            self.aged_ms,
            self.clock_steps,
            self.old_until,
            self.zone_rules,
            self.unrecorded_until,
        )
        listed = msgpack.encode(stored)
        self._version_store.put(self._numbers(0)[0], as_root(ChangeLog().appended(listed)))

    def saved_roots(self) -> dict[int, Root | StoredRoot]:
        """Save this history, and return all roots that ``load`` needs, keyed by graph number."""
        self.save()
        numbers = (n for s in (0, *(p.serial for p in self.periods)) for n in self._numbers(s))
        return {n: root for n in numbers if (root := self._version_store.get(n)) is not None}

    def move_to(self, version_store: VersionStore) -> None:
        """Copy this history's snapshots and journals to ``version_store``, and use that from now
        on.
        """
        for number in (n for period in self.periods for n in self._numbers(period.serial)):
            if (root := self._version_store.get(number)) is not None:
                version_store.put(number, root)
        self._version_store = version_store

    def exchange_root(self, period: Period, equal: Root | StoredRoot) -> None:
        """Replace a period's retained root by one with the same contents."""
        self._version_store.put(self._numbers(period.serial)[0], equal)

    @property
    def stored_name(self) -> bytes:
        """A hash of this history as the newest checkpoint stores it; empty if it is not stored."""
        listed = self._version_store.stored.get(self._numbers(0)[0])
        return listed.top if isinstance(listed, StoredGraph) else b""

    def stored_roots(self) -> dict[int, list[Root | StoredRoot | None]]:
        """Each period's snapshot and journal in the newest checkpoint, keyed by its serial."""
        stored = self._version_store.stored
        return {p.serial: list(map(stored.get, self._numbers(p.serial))) for p in self.periods}

    def load(self) -> bool:
        """Load the history that ``save`` has stored; return whether there was one."""
        for _, listed in journal_in(self._version_store.get(self._numbers(0)[0])).transactions(0):
            stored = msgpack.decode(listed, type=_StoredPast)
            self.oldest = stored.oldest
            self.periods = stored.periods
            self.stays = stored.stays
            self.arrived = stored.arrived
            self.aged_ms = stored.aged_ms
            self.clock_steps = stored.clock_steps
            self.old_until = stored.old_until
            self.zone_rules = stored.zone_rules
            self.unrecorded_until = stored.unrecorded_until
            last = self.periods[-1]
            self._open = last.serial, in_memory(journal_in(self.roots_of(last)[1]))
        return bool(self.periods)


def _place(periods: Sequence[Period], position: PastPosition) -> int:
    """The index of the period that contains a position; -1 if it precedes all periods."""
    # The key is False for periods that start at or before the position, and True for later ones.
    return bisect_left(periods, True, key=lambda one: not position.includes(*one.start[:2])) - 1


def _work(write_set: WriteSet, root: Root) -> int:
    """Estimate the cost of replaying a write set. A schema change may read the whole graph."""
    rows = root.node_count + root.relationship_count if write_set.has_schema else write_set.rows
    return _ROW_WORK * rows + _STEP_WORK * (len(write_set.steps) + len(write_set.triggers))
