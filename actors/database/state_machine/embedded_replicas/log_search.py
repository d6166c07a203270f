"""Finds the commits of one database among committed log entries. It does no I/O.

A command is followed only if this module knows what it does to the graph. After any other command
that may concern the database, such as a restore, the replica needs a new copy.
"""

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Final

from msgspec import structs

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.rpc.replica_messages import Commit, LogPosition
from rayft.actors.database.state_machine import log_commands as c
from rayft.actors.database.state_machine.commit.staging import StagedBytes
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.actors.database.state_machine.failed_entry import databases_of
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.packed_changes import decode_logged, pack

# An answer ends with the commit that takes it beyond this size.
ANSWER_BYTES: Final = 2 * 2**20
# A larger commit is not sent, since one message would hold up the others on its connections.
COMMIT_BYTES_MAX: Final = 16 * 2**20

_CHANGES_USERS: Final = (c.UsersChanged, c.StateCopied)
_CHANGES_NO_GRAPH: Final = (
    *_CHANGES_USERS,
    c.BlocksArrived,
    c.DigestAgreed,
    c.DigestAsked,
    c.FunctionChanged,
    c.JobsChanged,
    c.LanguageChanged,
    c.LogArchived,
    c.RestoreDropped,
    c.RestorePart,
    c.StagedPart,
    c.StandbyReported,
)


def commits_after(
    position: LogPosition, entries: Iterable[Entry], database: DatabaseRecord, *, reads_past: bool
) -> tuple[list[Commit], LogPosition] | None:
    """Return a database's next commits and the position after them, or None if a copy is needed.

    ``entries`` are consecutive, and follow ``position.search_after``. A user without ``reads_past``
    gets no commits across a change of users, because the data may have been hidden meanwhile.
    """
    commits: list[Commit] = []
    size = 0
    assembler = CommandAssembler()
    staged = StagedBytes()
    last_end = position.search_after  # the last index that is not inside a fragmented command
    term = position.term
    for entry in entries:
        if entry.kind is EntryKind.NOOP:
            staged.clear()
        for committed in assembler.of([entry]):
            command = _with_staged_bytes(c.decode(committed.payload), staged, last_end)
            if entry.index <= position.index:
                continue
            write_sets = _write_sets_of(command, database)
            if write_sets is None or (isinstance(command, _CHANGES_USERS) and not reads_past):
                return None
            if sum(map(len, write_sets)) > COMMIT_BYTES_MAX:
                return None
            if changes := list(filter(None, map(_graph_changes_of, write_sets))):
                commits.append(Commit(entry.index, changes))
                size += sum(map(len, changes))
        if entry.kind is not EntryKind.FRAGMENT:
            last_end = entry.index
            term = entry.term
        if size >= ANSWER_BYTES:
            break
    if last_end <= position.index:
        return [], position
    search_after = staged.after if staged.size else last_end
    return commits, structs.replace(position, index=last_end, term=term, search_after=search_after)


def _with_staged_bytes(command: c.Command, staged: StagedBytes, after: int) -> c.Command:
    """Collect the parts of a large write set, and insert them into the command that commits it."""
    if isinstance(command, c.StagedPart):
        staged.add(command, after)
    elif isinstance(command, c.Transactions) and command.staged_bytes:
        write_sets = (staged.take(command.staged_bytes), *command.write_sets[1:])
        return structs.replace(command, write_sets=write_sets)
    return command


def _write_sets_of(command: c.Command, database: DatabaseRecord) -> Sequence[bytes] | None:
    """The write sets that a command applies to a database; None if it may do more to its graph."""
    number = database.number
    match command:
        case c.Transactions():
            pairs = zip(command.write_sets, command.databases or repeat(0), strict=False)
            return [write_set for write_set, written in pairs if written == number]
        case c.BranchMerged() if command.parent == number:
            return command.write_sets
        case c.BranchMerged():
            may_replace = number in databases_of(command.renewal)
        case c.DatabasesChanged() | c.BranchUpdated() | c.BranchReverted():
            may_replace = database.is_branch and number in databases_of(command)
        case c.RestoreEnded() | c.MoveAdvanced():
            may_replace = not {number, database.parent}.isdisjoint(databases_of(command))
        case c.PastChanged(change=change):
            may_replace = change.reset is not None and change.reset[0] == number
        case c.ZonesRestated():
            may_replace = command.graph == number
        case c.ZoneRulesFixed() | c.ZonesMigrated():
            may_replace = number in command.graphs
        case _:
            may_replace = not isinstance(command, _CHANGES_NO_GRAPH)
    return None if may_replace else ()


def _graph_changes_of(encoded: bytes) -> bytes:
    """Reduce a logged write set to its changes of data and schema; empty if it has none.

    The rest is not for every reader: before-images, authors, projections and runs of triggers.
    """
    logged = decode_logged(encoded)
    if not logged.steps:
        return b""
    changes = WriteSet(logged.steps, restores_relationships=logged.restores_relationships)
    # Both have the same list of steps, so the comparison looks only at the other fields.
    if changes == logged:
        return encoded
    return pack(changes) or encode(changes, matrices=True)
