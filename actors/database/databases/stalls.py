"""Records why a database's background work, such as a trigger's backlog, makes no progress.

The leader observes these *stalls*, and status reports show them.

Stalls are not replicated, because the next leader runs into them again. They are never cleared
explicitly either. Each stall has a *mark*, a counter or a time, which ``execution/state_parts.py``
compares with the current state to see whether the stall is over.
"""

from enum import Enum, auto
from typing import Final

# Enough for a database's 100 triggers with up to five causes each. The oldest entry is evicted,
# because triggers are created and dropped.
_STALLS_MAX: Final = 512


class Cause(Enum):
    """The reason why background work is stalled."""

    # For the next three causes, the mark is the number of runs dequeued from the trigger's backlog.
    NO_USER = auto()
    NO_ROOM = auto()
    NO_FUNCTION = auto()
    # For the next two causes, the mark is the time on the server's clock.
    GAVE_UP = auto()
    TOO_LONG = auto()
    # The mark is 1 while expired entities cannot be deleted, and otherwise 0.
    NOT_EXPIRED = auto()
    # The mark is 1 while some ``ttl`` is no plausible time, and otherwise 0.
    IMPLAUSIBLE_TTL = auto()


class Stalls:
    """Records a database's latest stall for each cause and trigger, as a number (see ``Cause``).

    One thread writes them, and any thread may read them.
    """

    def __init__(self) -> None:
        self._marks: dict[tuple[Cause, str], float] = {}

    def note(self, cause: Cause, trigger: str, mark: float) -> None:
        self._marks[cause, trigger] = mark
        if len(self._marks) > _STALLS_MAX:
            del self._marks[next(iter(self._marks))]  # cachetools would need a lock

    def mark(self, cause: Cause, trigger: str = "") -> float | None:
        return self._marks.get((cause, trigger))
