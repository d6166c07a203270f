"""Which starts of its peers a server has accepted or refused. Its announcements carry this.

Only servers judge one another. A gateway takes their word (``hosts/roster.py``).
"""

from typing import Any, NamedTuple

# The refused starts that a server reports. One that keeps restarting must not fill the messages.
REFUSED_MAX = 32

# One start of a server: its id, its directory's id, its incarnation, and the start's random id.
StartName = tuple[int, str, int, str]


class PeerDecisions(NamedTuple):
    """The decisions of one server's process."""

    judge: StartName
    command: str = ""  # see ``Introduction.command``
    accepted: tuple[StartName, ...] = ()  # at most one for each server id
    refused: tuple[StartName, ...] = ()

    def accepting(self, start: StartName) -> PeerDecisions:
        accepted = sorted([start, *(one for one in self.accepted if one[0] != start[0])])
        refused = tuple(one for one in self.refused if one != start)
        return self._replace(accepted=tuple(accepted), refused=refused)

    def refusing(self, start: StartName) -> PeerDecisions:
        if start in self.refused:
            return self
        accepted = tuple(one for one in self.accepted if one != start)
        return self._replace(accepted=accepted, refused=(*self.refused, start)[-REFUSED_MAX:])


def decisions_in(named: tuple[Any, ...]) -> PeerDecisions:
    """Return the decisions in an announcement's ``Named``, without fields of later releases."""
    return PeerDecisions(*named[2][: len(PeerDecisions._fields)])
