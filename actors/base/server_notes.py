"""The remarks that SHOW SERVERS shows about each server, in its columns ``note`` and ``notes``.

Most notes warn of a problem, such as a full disk, and some report progress. Programs such as
``rayft status`` and rolling restarts decide by a note's kind. Its text is only for people.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any, NamedTuple

# The values of the column ``health`` for a server that answers the leader. Only one that is "up"
# counts for a majority.
ANSWERING = ("up", "hung")


class NoteKind(StrEnum):
    """The kinds of warning or remark that ``SHOW SERVERS`` lists in a server's ``notes``."""

    PROBLEM = "problem"  # a problem that fits no other kind
    DAMAGE = "damage"  # some databases have damaged blocks; the server serves the others
    HUNG = "hung"  # the server answers, but stores nothing
    BLOCKED = "blocked"  # messages to or from it are held up, so it counts for no majority
    SLOW = "slow"  # its disk, host or network is slow; it still counts for a majority
    MEMORY = "memory"
    DISK = "disk"  # its disk is nearly full; it still serves reads and deletions
    STANDBY = "standby"  # this standby lags behind its source, or cannot follow it
    STUCK = "stuck"  # background work, a gateway, an index or a function needs attention
    PROGRESS = "progress"  # how far some background work is; nothing needs attention
    AUTHENTICATION = "authentication"  # the server asks for no password


class ServerNote(NamedTuple):
    """One warning or remark about a server, as ``SHOW SERVERS`` lists it.

    Its kind is a ``NoteKind``, or a word that a later release has added.
    """

    kind: str
    text: str


# Notes of these kinds do not forbid stopping another server. MEMORY is among them because all
# servers run short of memory together, and raising the limit needs a restart of each. SLOW is,
# because an operator may have to live with a slow server, and must still be able to upgrade.
_NO_OBSTACLES = (
    NoteKind.MEMORY,
    NoteKind.SLOW,
    NoteKind.STANDBY,
    NoteKind.STUCK,
    NoteKind.PROGRESS,
    NoteKind.AUTHENTICATION,
)


def joined(notes: Iterable[ServerNote]) -> str:
    """Join the texts of the notes with semicolons."""
    return "; ".join([note.text for note in notes])


def notes_of_row(row: Mapping[str, Any]) -> list[ServerNote]:
    """The notes in a row of SHOW SERVERS YIELD *. Rows made without a leader have none."""
    return [ServerNote(note["kind"], note["text"]) for note in row.get("notes", ())]


def is_obstacle(note: ServerNote) -> bool:
    """Whether a note forbids relying on its server."""
    return note.kind not in _NO_OBSTACLES


def obstacles(row: Mapping[str, Any]) -> list[ServerNote]:
    """The notes in a row of SHOW SERVERS YIELD * that forbid stopping another server."""
    return list(filter(is_obstacle, notes_of_row(row)))
