"""Reads from a past what the commits after a state have set, which a revert must keep.

A journal has the write sets of most commits, and the cells of large ones. The metadata has what
loads have confirmed. Any other commit makes the result incomplete.
"""

from collections.abc import Callable, Iterable, Sequence

from msgspec import convert

from rayft.actors.database.past.authors import CONFIRMED, OMITTED
from rayft.actors.database.past.journal import assignments_in, journal_in, records, write_sets_of
from rayft.actors.database.past.states import RetentionWindow
from rayft.actors.database.past.undoing import Undoings
from rayft.graph.branches.assignments import Assignments
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.confirmations import Confirmation


def assigned_after(
    window: RetentionWindow,
    index: int,
    check: Callable[[], None],
    reverted: Iterable[Sequence[str]] = (),
) -> Assignments:
    """What the commits after a log index have assigned. Raises ``CorruptionError``.

    Reverts, resets and what they have undone do not count, nor do the ranges ``reverted``.
    """
    past = window.past
    assigned = Assignments()
    unread: set[int] = set()
    confirming: set[int] = set()  # the states whose confirmations may have been omitted
    undoings = Undoings(window, reverted)
    for mark, authors in past.history():
        if mark.log_index <= index:
            break
        check()
        state = undoings.visit(mark, authors)
        if state.undone_by is None and not state.undoes:
            unread.add(mark.log_index)
            for metadata in state.metadata:
                assigned.confirm(convert(metadata.get(CONFIRMED, ()), list[Confirmation]))
                confirming.update([mark.log_index] * (OMITTED in metadata))
    for period in reversed(past.periods):
        if not unread or period.end.log_index < index:
            break
        journal = journal_in(past.journal_of(period))
        for mark, record in records(journal, period.shift):
            if mark.log_index in unread:
                check()
                unread.remove(mark.log_index)
                with reading_by(Verbatim.AS_STORED):
                    for write_set in write_sets_of(record):
                        assigned.add(write_set)
                        assigned.is_incomplete |= write_set.empty and mark.log_index in confirming
        for mark, cells in assignments_in(journal, period.shift):
            if mark.log_index in unread:
                unread.remove(mark.log_index)
                assigned.add_encoded(cells)
    # This check comes last, because states may be forgotten meanwhile.
    assigned.is_incomplete |= bool(unread) or past.oldest.log_index > index
    return assigned
