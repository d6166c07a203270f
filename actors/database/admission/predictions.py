"""Sorts statements into levels by their processor time, and predicts a statement's level.

Level 0 has the statements that take at most one time slice. Each further level has those that take
up to four times as long as the one before.

Finding a statement's level by running it wastes time if the statement must then wait, and its
client leaves. So its level is predicted as the lowest one among the last runs of the same text. A
text that is new gets the level of its tenant's last new texts.

A prediction may be wrong, since parameters differ. So now and then a statement that is predicted to
be long gets a *probe* of one slice all the same. A text that comes seldom gets one each time.
Beyond that slice, ``level.py`` lets a short statement overtake long ones of its predicted level.
"""

from collections import deque
from math import inf

from cachetools import LRUCache
from msgspec import Struct, field

from rayft.actors.database.admission.job import Tenant

SLICE_SECONDS = 0.005
LEVEL_FACTOR = 4
RUNS_KEPT = 3
# The pause after a probe that has failed. It bounds the time that one text wastes in probes to 2 %.
PROBE_PAUSE_SECONDS = 50 * SLICE_SECONDS
# The limit on remembered texts. The one that was used longest ago is forgotten first.
TEXTS_MAX = 2_000


def level_of(seconds: float) -> int:
    """The level of a statement that has used this much processor time."""
    level = 0
    bound = SLICE_SECONDS
    while seconds >= bound:
        level = level + 1
        bound = bound * LEVEL_FACTOR
    return level


class Run(Struct):
    """One run of a statement. Until the run ends, its level is at least the predicted one."""

    level: int = 0
    is_recorded: bool = False


class History(Struct):
    """The last runs of one text."""

    runs: deque[Run] = field(default_factory=lambda: deque(maxlen=RUNS_KEPT))
    probe_at: float = -inf  # the earliest time for another probe

    @property
    def level(self) -> int:
        return min([run.level for run in self.runs], default=0)


class Predictions:
    """The histories of each tenant's texts. Not thread-safe."""

    def __init__(self) -> None:
        # The text None stands for the first runs of all of a tenant's texts.
        self._histories: LRUCache[tuple[Tenant, int | None], History] = LRUCache(TEXTS_MAX)

    def history(self, tenant: Tenant, statement: str) -> History:
        """The history from which a statement's level is predicted."""
        return self._histories.get((tenant, hash(statement))) or self._of(tenant, None)

    def add(self, tenant: Tenant, statement: str, run: Run) -> None:
        """Record a run that has ended or has exceeded its prediction, unless it is recorded.

        Any other run would only repeat the prediction, which could then never rise.
        """
        if run.is_recorded or not statement:
            return
        run.is_recorded = True
        own = self._of(tenant, hash(statement))
        if not own.runs:
            self._of(tenant, None).runs.append(run)
        own.runs.append(run)

    def _of(self, tenant: Tenant, text: int | None) -> History:
        if (history := self._histories.get((tenant, text))) is None:
            history = self._histories[tenant, text] = History()
            if text is None:  # one long statement says nothing about the next new one
                history.runs += [Run()] * RUNS_KEPT
        return history
