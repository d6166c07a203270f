"""Finds the commits of a history that reverts and resets have undone, from their metadata.

The states are visited from the newest to the oldest. A revert that is itself undone undoes nothing,
so its range counts again after a redo.

A *range* is a pair of positions (before, after), and contains the commits after the first up to and
including the second. For example, if commit 9 reverts the range (4, 6), commits 5 and 6 are undone.
If commit 12 then reverts commit 9, commits 5 and 6 are *in force* again.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from rayft.actors.database.databases.positions import PastPosition, position_of
from rayft.actors.database.past.authors import OPERATION, REVERTS, client_metadata, decode_authors
from rayft.actors.database.past.journal import Mark
from rayft.actors.database.past.states import RetentionWindow

_BEGINNING: Final = PastPosition(-(2**62), True, "")


class VisitedState(NamedTuple):
    """The commits of one past state, as their metadata describes them."""

    undone_by: int | None  # the log index of the revert or reset that has undone them
    undoes: bool  # whether they are a revert or a reset


class Undoings:
    """Tracks the commits that reverts and resets have undone.

    The ranges in ``planned`` count as reverted, too.
    """

    def __init__(self, window: RetentionWindow, planned: Iterable[Sequence[str]] = ()) -> None:
        self._window = window
        # The undone ranges, as (before, after, log index of the commit that undid the range).
        self._ranges: list[tuple[PastPosition, PastPosition, int]] = []
        self._add(planned, window.past.latest.log_index)

    def visit(self, mark: Mark, authors: bytes) -> VisitedState:
        """Take the next older state, with its encoded authors. Raises ``CorruptionError``."""
        metadata = [client_metadata(author.metadata) for author, _ in decode_authors(authors)]
        # Drop the ranges that lie wholly after this state, since only older states follow.
        self._ranges = [one for one in self._ranges if not one[0].includes(*mark[:2])]
        undoers = (index for _, after, index in self._ranges if after.includes(*mark[:2]))
        # If several commits undo this one, the first counts: later ones found nothing left to undo.
        undone_by = min(undoers, default=None)
        own_bookmark = self._window.past.bookmark(mark.log_index, self._window.group)
        ranges = [found for one in metadata for found in _ranges_in(one, own_bookmark)]
        if undone_by is None:
            self._add(ranges, mark.log_index)
        return VisitedState(undone_by, bool(ranges))

    def _add(self, ranges: Iterable[Sequence[str]], index: int) -> None:
        """Record that the commit at log index ``index`` has undone these ranges of bookmarks."""
        window = self._window
        for ends in ranges:
            before, after = (window.past.translated(position_of(one), window.group) for one in ends)
            # After a step of the clock, a moment does not tell the states apart.
            if after is not None and (before is None or before.is_index or window.is_in_time_order):
                # A state of a group that is forgotten precedes all that are kept.
                self._ranges.append((before or _BEGINNING, after, index))


def is_undone(window: RetentionWindow, before: int, after: int, check: Callable[[], None]) -> bool:
    """Whether all commits between two log indexes have been undone. Raises ``CorruptionError``."""
    undoings = Undoings(window)
    for mark, authors in window.past.history():
        if mark.log_index <= before:
            break
        check()
        if undoings.visit(mark, authors).undone_by is None and mark.log_index <= after:
            return False
    return True


def not_undone[Ends: Sequence[str]](
    window: RetentionWindow, ranges: Sequence[Ends], check: Callable[[], None]
) -> list[Ends]:
    """The ranges of bookmarks that may have commits in force. Raises ``CorruptionError``."""
    past = window.past
    bounds = {}
    for place, ends in enumerate(ranges):
        before, after = (past.translated(position_of(one), window.group) for one in ends)
        if before is not None and after is not None and before.value >= past.oldest.log_index:
            bounds[place] = before.value, after.value
    first = min((before for before, _ in bounds.values()), default=past.latest.log_index)
    undoings = Undoings(window)
    in_force = []
    for mark, authors in past.history():
        if mark.log_index <= first:
            break
        check()
        if undoings.visit(mark, authors).undone_by is None:
            in_force.append(mark.log_index)
    in_force.reverse()
    # A range is undone if no commit in force lies between its two ends.
    undone = {
        place
        for place, (before, after) in bounds.items()
        if bisect_right(in_force, before) == bisect_right(in_force, after)
    }
    return [ends for place, ends in enumerate(ranges) if place not in undone]


def has_undone(window: RetentionWindow, check: Callable[[], None]) -> bool:
    """Whether the past has a revert or a reset. Raises ``CorruptionError``."""
    undoings = Undoings(window)
    for mark, authors in window.past.history():
        check()
        if undoings.visit(mark, authors).undoes:
            return True
    return False


def _ranges_in(metadata: dict[str, Any], own_state: str) -> Sequence[Sequence[str]]:
    """The ranges that a commit has undone, by its metadata. ``own_state`` is its bookmark."""
    match metadata.get(OPERATION):
        case "revert":
            return [(metadata["rayft.before"], metadata["rayft.after"])]
        case "reset":
            return [(metadata["rayft.to"], own_state)]
    ranges: Sequence[Sequence[str]] = metadata.get(REVERTS, ())
    return ranges
