"""Known bugs in which a wall clock decides, for the table in ``mutations.py``."""

from pytest import MonkeyPatch as Patch

from rayft.actors.database.past.past import Past
from rayft.actors.database.state_machine.forks.past_commands import PastCommands


def times_forced_into_order(patch: Patch) -> None:
    """a past state's time is raised to that of the state before it, whatever the difference"""
    patch.setattr(Past, "_is_set_back", lambda *_: False)
    patch.setattr(Past, "note_clock_step", lambda *_: None)


def past_expires_by_wall_clock(patch: Patch) -> None:
    """the leader's wall clock decides how old a past is"""
    sweep = PastCommands.sweep

    def sweep_(self: PastCommands, *, may_propose: bool) -> None:
        now_ms = int(self._runtime.time_of_day() * 1000)
        for past in self._pasts.in_turn(8):
            past.end_period(self._databases.get(past.number).view())
            for period in past.periods:
                period.age_ms = now_ms - period.start.time_ms
        sweep(self, may_propose=may_propose)

    patch.setattr(PastCommands, "sweep", sweep_)


PATCHES = (times_forced_into_order, past_expires_by_wall_clock)
