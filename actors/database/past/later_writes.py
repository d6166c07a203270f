"""Reads from a database's history which values later commits have set, so a revert keeps them.

A journal has the write sets of most commits, the cells of large ones, and what commits have found
to be right. Any other commit makes the result incomplete.
"""

from collections.abc import Callable, Iterable, Sequence

from rayft.actors.database.past.journal import assignments_in, journal_in, records, write_sets_of
from rayft.actors.database.past.states import RetentionWindow
from rayft.actors.database.past.undoing import Undoings
from rayft.graph.branches.assignments import Assignments
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by


def assigned_after(
    window: RetentionWindow,
    index: int,
    check: Callable[[], None],
    reverted: Iterable[Sequence[str]] = (),
    first: int | None = None,
) -> Assignments:
    """Return the values that the commits after a log index have set or relied on.

    Raises ``CorruptionError``.

    Reverts, resets and what they have undone do not count, nor do the ranges ``reverted``.
    But the ``identities`` are those of all commits after the log index ``first``.
    """
    past = window.past
    first = index if first is None else first
    assigned = Assignments()
    others = Assignments()
    unread: set[int] = set()
    # First find the commits that count: those that neither undo others nor were undone.
    undoings = Undoings(window, reverted)
    for mark, authors in past.history():
        if mark.log_index <= index:
            break
        check()
        state = undoings.visit(mark, authors)
        if state.undone_by is None and not state.undoes:
            unread.add(mark.log_index)
    # The state with which a database has arrived in a group has no commit.
    unread -= {past.arrived, *(stay.first + stay.shift for stay in past.stays)}
    # Then read their records, and tick them off in ``unread``. The other commits go to ``others``,
    # of which only the identities are used.
    for period in reversed(past.periods):
        if period.end.log_index < first:
            break
        journal = journal_in(past.journal_of(period))
        for mark, record in records(journal, period.shift):
            if mark.log_index > first:
                check()
                is_counted = mark.log_index in unread
                unread.discard(mark.log_index)
                with reading_by(Verbatim.AS_STORED):
                    for write_set in write_sets_of(record):
                        if is_counted or write_set.confirmed:
                            (assigned if is_counted else others).add(write_set)
        for mark, cells in assignments_in(journal, period.shift):
            if mark.log_index > first:
                (assigned if mark.log_index in unread else others).add_encoded(cells)
                unread.discard(mark.log_index)
    assigned.identities |= others.identities
    # A commit that is still in ``unread`` has no record in any journal. This check comes last,
    # because old states may be discarded meanwhile.
    assigned.is_incomplete |= bool(unread) or past.oldest.log_index > index
    return assigned
