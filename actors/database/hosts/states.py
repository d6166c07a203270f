"""The table of the states in which a host, or one of its data directories, can be.

A host gives its own state in its report (``report.py``). Only ``CLOSED`` and ``SILENT`` are chosen
by the one who asks. ``diagnosis.py`` decides from this table, and ``rayft status`` prints from it.
"""

from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple


class State(StrEnum):
    """The reason why a host serves or does not. The values are sent to other hosts and releases."""

    RUNNING = "running"
    STARTING = "starting"
    STOPPED = "stopped"
    MISNAMED = "misnamed"
    MISPLACED = "misplaced"
    UNMOUNTED = "unmounted"
    CLOSED = "closed"
    SILENT = "silent"
    EMPTY = "empty"
    ROLLED_BACK = "rolled_back"
    FORKED = "forked"
    OUTDATED = "outdated"
    DAMAGED = "damaged"


class Outlook(Enum):
    """Whether a member in some state will vote again, and what is known of its data."""

    VOTES = auto()  # it votes, or will do so without an operator
    RETURNS = auto()  # its log is known, and it votes again after the remedy
    UNKNOWN = auto()  # it may have any data, and may vote again after the remedy
    LOST = auto()  # it never votes again under its id. Its log may still be the newest


class Rule(NamedTuple):
    """The outlook of one ``State``, and the texts with which ``rayft status`` explains it."""

    outlook: Outlook
    description: str  # completes a sentence that begins with "server 3"
    remedy: str = ""  # what to do on its host. A lost member is replaced instead
    command: str = ""  # the command for that remedy, if there is one


START = "rayft start"

RULES: Final = {
    State.RUNNING: Rule(Outlook.VOTES, "runs"),
    State.STARTING: Rule(Outlook.VOTES, "is starting"),
    State.STOPPED: Rule(Outlook.RETURNS, "is stopped", "Start it.", START),
    State.MISNAMED: Rule(
        Outlook.RETURNS,
        "was started with a --cluster_name that differs from the one in its data",
        "Start it with its former --cluster_name.",
        START,
    ),
    State.MISPLACED: Rule(
        Outlook.RETURNS,
        "has its data on a host that was started as another server",
        "Stop the hosts concerned, give each its own volume and --server_id, and start them.",
    ),
    State.UNMOUNTED: Rule(
        Outlook.UNKNOWN, "waits for its volume", "Mount the volume with its data.", "mount -a"
    ),
    State.CLOSED: Rule(
        Outlook.UNKNOWN,
        "accepts connections, but has another token or certificate, or hangs",
        "Give it the token and certificates of the other hosts, and restart it.",
        f"rayft stop && {START}",
    ),
    State.SILENT: Rule(
        Outlook.UNKNOWN,
        "does not answer",
        "Start it. If it runs, check the network between the hosts.",
        START,
    ),
    State.EMPTY: Rule(Outlook.LOST, "has lost its data"),
    State.ROLLED_BACK: Rule(Outlook.LOST, "was restored from an older snapshot or copy"),
    State.FORKED: Rule(
        Outlook.LOST,
        "has diverged from the other servers, which have continued from an older state",
    ),
    State.OUTDATED: Rule(Outlook.LOST, "has an outdated directory, which its cluster refuses"),
    State.DAMAGED: Rule(Outlook.LOST, "has a directory that it cannot use"),
}
