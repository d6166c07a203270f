"""Known bugs that show only when servers are slow or hung; see ``mutations.py``."""

import pytest

from rayft.actors.database.health import decision, leadership
from rayft.actors.database.server import health_monitor

__all__ = ["PATCHES"]


def hung_disks_unnoticed(patch: pytest.MonkeyPatch) -> None:
    """A server that answers heartbeats counts for a majority, although its disk hangs."""
    patch.setattr(decision._Case, "hung", lambda case: None)


def slow_leaders_stay(patch: pytest.MonkeyPatch) -> None:
    """A leader stays however slow it is."""
    patch.setattr(decision._Case, "slow", lambda case: None)


def any_successor_will_do(patch: pytest.MonkeyPatch) -> None:
    """A leader with slow syncs hands over, although the others' are as slow."""

    def better_leader(situation: leadership.Situation) -> leadership.Move | None:
        own = situation.evidence.figures[situation.leader.server]
        if own.disk.usual_ms < situation.thresholds.slow_ms or not situation.others:
            return leadership.better_leader(situation)
        # The monitor takes the reason SLOW only for a leader that the decision names.
        return leadership.Move(leadership.ranking(situation)[0].server, leadership.Reason.HUNG)

    patch.setattr(health_monitor, "better_leader", better_leader)


PATCHES = (hung_disks_unnoticed, slow_leaders_stay, any_successor_will_do)
