"""Handles a committed log entry that this server cannot apply. The entry is never skipped.

The cause may be this server's alone, or a bug that every server meets. So the server tries these
remedies in order:

1. It notes the entry's index in the file ``failed-entry``, and restarts. Up to that index, it then
   applies the entries one by one, so a second failure names the exact entry.
2. If the leader that executed the entry still leads, the server takes its state
   (``without_graph/quarantine.py``). That leader does not apply the entry, and so has got past it.
   A follower whose graph refuses what the leader has executed begins with this step.
3. Otherwise it notes the failure in the file ``awaits-leader``, and restarts to wait for a leader
   that is past the entry (``without_graph/waiting.py``). It changes no snapshot meanwhile. So if no
   server can apply the entry, a corrected version or ``rayft recover --before-entry`` can open its
   directory.
"""

from collections.abc import Iterable

from rayft.actors.base.errors import RayftError
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.disk import Disk

# These errors say nothing about the entry: they are due to the host, or have remedies of their own.
OTHER_CAUSES = (RayftError, DamageError, OSError, MemoryError)

_FILE = "failed-entry"
_AWAITS_FILE = "awaits-leader"
_CAUSE_CHARS_MAX = 300


def note_failed_index(disk: Disk, index: int) -> None:
    disk.replace(_FILE, b"%d\n" % index)


def read_failed_index(disk: Disk) -> int:
    """The index of the last entry that has failed on this server, or 0."""
    try:
        return int(disk.read(_FILE))
    except FileNotFoundError, ValueError:
        return 0


def note_awaits_leader(disk: Disk, text: str) -> None:
    """Have the next start wait for a leader. ``text`` describes the failed entry."""
    disk.replace(_AWAITS_FILE, text.encode(errors="replace"))


def take_awaits_leader(disk: Disk) -> str:
    """The text of ``note_awaits_leader``, or "". Only one start gets it; the next tries again."""
    try:
        text = disk.read(_AWAITS_FILE).decode(errors="replace")
    except FileNotFoundError:
        return ""
    disk.remove(_AWAITS_FILE)
    return text


def databases_of(command: log_commands.Command) -> tuple[int, ...]:
    """The numbers of the databases that a command changes."""
    match command:
        case log_commands.Transactions():
            return command.databases or (0,)
        case log_commands.RestoreEnded():
            return (command.database,)
        case log_commands.BranchMerged():
            return (command.parent,)
        case log_commands.BranchUpdated() | log_commands.BranchReverted():
            return databases_of(command.renewal)
        case log_commands.MoveAdvanced():
            return (command.transit.move.database,)
        case log_commands.DatabasesChanged():
            return *(record.number for record in command.change.stored), *command.change.dropped
        case log_commands.PastChanged(change=change):
            pairs = filter(None, [*change.forgotten, *change.aged, change.reset])
            erased = () if change.erased is None else (change.erased,)
            return *(pair[0] for pair in pairs), *erased
    return ()


def database_names(numbers: Iterable[int], directory: DatabaseDirectory) -> str:
    """Name databases for an operator. The system database stands for all that is in no graph."""
    records = {number: directory.numbered(number) for number in numbers}
    names = [f"'{r.name}'" if r else f"number {number}" for number, r in records.items()]
    noun = "databases" if len(names) > 1 else "database"
    return f"the {noun} {', '.join(names) or repr('system')}"


def failure_text(first: int, last: int, databases: str, error: Exception) -> str:
    """Describe the failure of the entries from ``first`` to ``last``, which were applied as one."""
    which = f"log entry {last}" if first == last else f"one of the log entries {first} to {last}"
    cause = f"{type(error).__name__}: {error}"[:_CAUSE_CHARS_MAX]
    return f"{which} cannot be applied to {databases} ({cause})"


def repeated_failure_text(text: str, index: int) -> str:
    """Add the remedies to the description of an entry's second failure."""
    return (
        f"{text}. This has happened twice, and the data is unchanged. If another server can lead, "
        "this one takes its state. Otherwise this is a bug of Rayft. Start a version without it, "
        "or stop all servers and discard this entry and all later ones: "
        f"rayft recover DIRECTORY --before-entry {index}, with this server's directory"
    )
