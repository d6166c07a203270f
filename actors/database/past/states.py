"""Rebuilds a graph as it was at an earlier position, for time-travel queries.

A ``RetentionWindow`` checks that a position may still be read. A ``ReplayPlan`` then names the
retained snapshot and the journal whose replay gives the graph at that position (``past.py``).

A *position* is a bookmark (a log index) or a *moment* (a timestamp).
``position.includes(*mark[:2])`` says that the state with that log index and time began at or before
the position.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain, pairwise
from typing import Any, Final, NamedTuple

from msgspec import Struct

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.timeline import Reading, states_at
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.databases.positions import PastPosition, datetime_of, position_of
from rayft.actors.database.past.expiry import Cutoff, cutoff_of
from rayft.actors.database.past.journal import Mark, journal_in, records, write_sets_of
from rayft.actors.database.past.past import Past
from rayft.actors.database.storage.roots import StoredRoot, opened
from rayft.bolt import status as codes
from rayft.graph.branches.root_sharing import index_from
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.zone_codec import ZoneRules, reading_by
from rayft.graph.storage.store import Root

END_OF_TIME: Final = 2**62
# A database may well go without a write for this time.
_IDLE_MS_MAX: Final = 24 * 3_600_000
_NAMED_STATES_MAX: Final = 8


class PastState(Struct, frozen=True, eq=False):
    """The graph that a database had from ``start`` until ``end``. ``root`` is immutable."""

    past: Past
    root: Root
    start: Mark
    end: Mark  # the start of the next state

    @property
    def last_index(self) -> int:
        """The highest log index at which the database is known to have had this graph."""
        return self.end.log_index - 1

    def is_at(self, position: PastPosition) -> bool:
        return position.includes(*self.start[:2]) and not position.includes(*self.end[:2])


class ReplayPlan(Struct, frozen=True):
    """The snapshot and journal from which any thread can rebuild the graph at ``position``."""

    past: Past
    position: PastPosition
    root: Root | StoredRoot  # the graph at ``start``, which is no later than the position
    start: Mark
    journal: Root | StoredRoot | None
    end: Mark  # the start of the state that follows the journal's last state
    present: Root  # the committed graph
    shift: int  # the offset of the journal's log indexes
    correction: Callable[[Root], ZoneRules] | None  # for a state of an earlier release

    def build(self, check: Callable[[], None] = lambda: None) -> PastState:
        """Replay the journal up to the position. ``check`` is called often, and may raise."""
        # Borrow the present graph's search indexes. They are not stored, and building them for each
        # past state could take minutes.
        root = opened(self.root, partial(index_from, self.present)).fork()
        root.database = self.present.database
        start = self.start
        end = self.end
        is_old = self.correction is not None
        rules = {} if self.correction is None else self.correction(root)
        for mark, record in records(journal_in(self.journal), self.shift):
            if not self.position.includes(*mark[:2]):
                end = mark
                break
            if mark.log_index > start.log_index:
                check()
                with reading_by(rules):
                    write_sets = list(write_sets_of(record))
                for write_set in write_sets:
                    # See ``schema_changes.py``. Old date-times may have become duplicates.
                    write_set.is_checked = write_set.has_schema or is_old
                    root.apply(write_set)
                start = mark
        return PastState(self.past, root, start, end)


class RetentionWindow(NamedTuple):
    """The range of a database's history that time-travel queries may read at ``now_ms``."""

    record: DatabaseRecord
    past: Past
    now_ms: int
    group: int  # the group that holds the database
    earliest_ms: int  # ``now_ms`` without this server's recent steps of the clock forward
    time_after: Callable[[int], int | None]  # see ``WallClock.time_after``

    @property
    def is_in_time_order(self) -> bool:
        """Whether timestamps order the states. If not, a moment needs ``resolved``."""
        return self.past.is_in_time_order(self.now_ms)

    @property
    def cutoff(self) -> Cutoff:
        """The time before which states have expired."""
        retention_ms = 1000 * self.record.past_seconds
        return cutoff_of(self.past, retention_ms, self.earliest_ms, self.time_after)

    @property
    def oldest_ms(self) -> int:
        """The earliest moment that a query may read, in milliseconds since 1970."""
        cutoff = self.cutoff
        oldest = self.past.oldest
        return cutoff.shown_ms if cutoff.is_after(oldest) else oldest.time_ms

    def resolved(self, moment: PastPosition) -> PastPosition:
        """The bookmark of the one state that a moment names. Raises ``GraphError``.

        It reads journals, so a query thread calls it.
        """
        past = self.past

        def read(times_ms: Sequence[int]) -> Iterator[Reading]:
            for reading in past.readings(times_ms):
                yield reading
            yield Reading(reading.log_index, self.now_ms)

        if moment.value < self.cutoff.lowest_ms:
            raise self.too_old(moment)
        found = states_at(moment.value, read, _IDLE_MS_MAX)
        bookmarks = [past.bookmark(index, self.group) for index in found.indexes]
        if found.is_ambiguous:
            # Name only the first few candidates and the last one.
            del bookmarks[_NAMED_STATES_MAX - 1 : -1]
            raise _unavailable(
                f"The moment {moment.text.upper()} is ambiguous, because a leader's clock was "
                f"changed. It may mean the state {' or '.join(bookmarks)} of the database "
                f"'{self.record.name}'{', or precede its past' * found.may_precede_all}. Give a "
                "bookmark instead; CALL rayft.past.states() lists them in the order of the log"
            )
        if not bookmarks:
            raise self._future(moment) if moment.value > self.now_ms else self.too_old(moment)
        return position_of(bookmarks[0])

    def translated(self, position: PastPosition) -> PastPosition:
        """Translate a client's position to the history's log indexes. Raises ``GraphError``."""
        if (found := self.past.translated(position, self.group)) is None:
            raise _unavailable(
                f"The bookmark {position.text} is too old, or was issued by a group of servers "
                f"while that group did not hold the database '{self.record.name}'. Use the "
                "bookmark of a write to this database, or give a timestamp"
            )
        return found

    def check_position(self, position: PastPosition, applied_index: int) -> None:
        """Raise ``GraphError`` if a position is in the future, or is known to be too old."""
        if position.is_index and position.value > applied_index:
            raise _unavailable(
                f"The bookmark {position.text} is in the future: this cluster's newest one is "
                f"{bookmark_of(applied_index, self.group)}. Use a bookmark of this cluster"
            )
        if not position.is_index and position.value > max(self.now_ms, self.past.latest.time_ms):
            raise self._future(position)
        if not position.includes(self.past.oldest.log_index, self.oldest_ms):
            raise self.too_old(position)

    def check_state(self, state: PastState, position: PastPosition) -> None:
        """Raise ``GraphError`` if a past state was discarded, or is beyond the retention time."""
        is_forgotten = state.past is not self.past or state.last_index < self.past.oldest.log_index
        if is_forgotten or self.cutoff.is_after(state.end):
            raise self.too_old(position)

    def _future(self, moment: PastPosition) -> GraphError:
        return _unavailable(
            f"The moment {moment.text.upper()} is in the future: the server's clock shows "
            f"{_text(self.now_ms)}. Name an earlier moment, and check its time zone"
        )

    def too_old(self, position: PastPosition) -> GraphError:
        """The error for a position before the oldest state."""
        name = self.record.name
        remedy = "ALTER DATABASE with the option pastRetention keeps more from now on"
        if self.oldest_ms == self.past.oldest.time_ms:
            remedy = (
                "At that time its history was enabled, erased or restored, or had reached its "
                "pastLimit"
            )
        text = position.text if position.is_index else position.text.upper()
        return _unavailable(
            f"The database '{name}' does not have its state of {text}: the oldest moment that can "
            f"be read is {_text(self.oldest_ms)}. {remedy}. Name a later moment, or restore a "
            "backup"
        )


def listed_states(window: RetentionWindow) -> Iterator[tuple[Mark, tuple[Any, ...], bytes]]:
    """Yield each state that can be read, the newest first: its mark, its row and its authors.

    A row has the time, the bookmark, the previous state's bookmark, the numbers of nodes and
    relationships, and the changes of those two numbers. The oldest row has None for the previous
    bookmark and the changes.
    """
    bookmark = partial(window.past.bookmark, own_group=window.group)
    cutoff = window.cutoff
    for state, before in pairwise(chain(window.past.history(), [None])):
        assert state is not None, "only the last one is"
        mark, authors = state
        row = datetime_of(mark.time_ms), bookmark(mark.log_index)
        if before is None or cutoff.is_after(mark):
            oldest = *row, None, mark.nodes, mark.relationships, None, None
            yield mark, oldest, b"" if cutoff.is_after(mark) else authors
            return
        earlier = before[0]
        changes = mark.nodes - earlier.nodes, mark.relationships - earlier.relationships
        previous = bookmark(earlier.log_index)
        yield mark, (*row, previous, mark.nodes, mark.relationships, *changes), authors


def not_kept(name: str) -> GraphError:
    """The error for time travel in a database that keeps no history."""
    return _unavailable(
        f"The database '{name}' does not keep its past. To keep it from now on, run: ALTER "
        f"DATABASE `{name}` SET OPTION pastRetention '1 day'"
    )


def _unavailable(what: str) -> GraphError:
    return GraphError(f"{what}. Nothing was done.", code=codes.PAST_UNAVAILABLE)


def _text(time_ms: int) -> str:
    text: str = datetime_of(time_ms).to_native().isoformat(timespec="milliseconds")
    return text.replace("+00:00", "Z")
