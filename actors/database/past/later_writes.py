"""Reads from the journals what the commits after a state have set, for a revert.

Two states do not show a commit that has set a value which was there already. But its client
relies on that value. A log entry that is too large for a journal is not seen here.
"""

from collections.abc import Callable, Iterator
from typing import Final

from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.past.authors import OPERATION, client_metadata, decode_authors
from rayft.actors.database.past.journal import journal_in, records, write_sets_of
from rayft.actors.database.past.states import RetentionWindow
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.write_set import WriteSet

_UNDOING: Final = ("revert", "reset")


def write_sets_after(
    window: RetentionWindow, index: int, check: Callable[[], None]
) -> Iterator[WriteSet]:
    """Yield the journaled write sets after a log index, except those that have been undone."""
    past = window.past
    undone = _undone(window, index, check)
    for period in past.periods:
        if period.end.log_index <= index:
            continue
        for mark, record in records(journal_in(past.journal_of(period)), period.shift):
            if mark.log_index > index and not any(mark.log_index in one for one in undone):
                check()
                with reading_by(Verbatim.AS_STORED):
                    write_sets = list(write_sets_of(record))
                yield from write_sets


def _undone(window: RetentionWindow, index: int, check: Callable[[], None]) -> list[range]:
    """The log indexes of the reverts and resets after ``index``, and of what they have undone."""
    found: list[range] = []
    for mark, encoded in window.past.history():
        if mark.log_index <= index:
            break
        check()
        if any(mark.log_index in one for one in found):
            continue
        for author, _ in decode_authors(encoded):
            metadata = client_metadata(author.metadata)
            if metadata.get(OPERATION) not in _UNDOING:
                continue
            found.append(range(mark.log_index, mark.log_index + 1))
            before = _index_of(window, metadata.get("rayft.before", metadata.get("rayft.to")))
            after = _index_of(window, metadata.get("rayft.after"))
            if before is not None:
                found.append(range(before + 1, mark.log_index if after is None else after + 1))
    return found


def _index_of(window: RetentionWindow, state: str | None) -> int | None:
    """The log index of a bookmark in this history; None for a timestamp."""
    position = None if state is None else window.past.translated(position_of(state), window.group)
    return position.value if position is not None and position.is_index else None
