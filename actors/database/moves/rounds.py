"""Decides when a moving database is frozen for its last round of copying.

A database is copied to another Raft group in rounds, while it still takes writes. Each round copies
what was written during the one before. So the duration of the latest round predicts for how long a
freeze would stop the writes.
"""

from math import inf
from typing import Final

# A copy round of at most this duration is short enough to freeze the database. Another round would
# not noticeably shorten the pause of writes.
_SHORT_SECONDS: Final = 0.1
# The longest round after which the database is frozen, once rounds no longer get shorter.
_STEADY_SECONDS_MAX: Final = 1.0
# From round ``_LATE_ROUND`` on, any round of up to ``_LATE_SECONDS_MAX`` leads to the freeze, even
# if rounds are still getting shorter.
_LATE_ROUND: Final = 8
_LATE_SECONDS_MAX: Final = 3.0


class Rounds:
    """Times the copy rounds of a database move. The first round begins at ``now``."""

    def __init__(self, now: float) -> None:
        self._number = 1
        self._began = now
        self._pieces = 0
        self._last_seconds = inf

    def add_piece(self) -> None:
        """Count one batch of blocks that the current round has copied."""
        self._pieces += 1

    def should_freeze(self, now: float) -> bool:
        """End a round, and return whether to freeze the database."""
        seconds = now - self._began
        before = self._last_seconds
        self._last_seconds, is_late = seconds, self._number >= _LATE_ROUND
        # The rounds are still getting shorter, so another one shortens the pause of writes.
        if _SHORT_SECONDS < seconds < before and not is_late:
            return False
        # A round that copied at most one piece cannot get any shorter, however long it took.
        return self._pieces <= 1 or seconds <= (
            _LATE_SECONDS_MAX if is_late else _STEADY_SECONDS_MAX
        )

    def begin_next(self, now: float) -> None:
        """Begin the next round of copying."""
        self._number += 1
        self._began = now
        self._pieces = 0
