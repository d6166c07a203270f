"""Records which incarnations of its peers a server has accepted or refused.

An *incarnation* is one run of a server's process. A server refuses one if, for example, its data
directory was rolled back. Only servers make these decisions. Each announcement to the gateways
carries them, and a gateway follows them (``hosts/roster.py``).
"""

from typing import Any, NamedTuple

# The refused incarnations that a server reports. One that keeps restarting must not fill the
# messages.
REFUSED_MAX = 32

# One incarnation of a server: its id, its directory's id, its incarnation, and the incarnation's
# random id.
IncarnationName = tuple[int, str, int, str]


class PeerDecisions(NamedTuple):
    """The incarnations that one server process, the ``judge``, has accepted and refused.

    It travels as a plain tuple, so append new fields.
    """

    judge: IncarnationName
    command: str = ""  # see ``Introduction.command``
    accepted: tuple[IncarnationName, ...] = ()  # at most one for each server id
    refused: tuple[IncarnationName, ...] = ()

    def accepting(self, incarnation: IncarnationName) -> PeerDecisions:
        """Return a copy in which this incarnation is the accepted one of its server id."""
        # A name's first field is the server id, so this replaces the server's earlier incarnation.
        accepted = sorted(
            [incarnation, *(one for one in self.accepted if one[0] != incarnation[0])]
        )
        refused = tuple(one for one in self.refused if one != incarnation)
        return self._replace(accepted=tuple(accepted), refused=refused)

    def refusing(self, incarnation: IncarnationName) -> PeerDecisions:
        """Return a copy in which this incarnation is refused."""
        if incarnation in self.refused:
            return self
        accepted = tuple(one for one in self.accepted if one != incarnation)
        return self._replace(accepted=accepted, refused=(*self.refused, incarnation)[-REFUSED_MAX:])


def decisions_in(named: tuple[Any, ...]) -> PeerDecisions:
    """Return the decisions in an announcement's ``Named``, without fields of later releases."""
    return PeerDecisions(*named[2][: len(PeerDecisions._fields)])
