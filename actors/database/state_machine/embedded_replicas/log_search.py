"""Finds the commits of one database among committed log entries. It does no I/O.

A command is followed only if this module knows what it does to the graph. After any other command
that may concern the database, such as a restore, the replica needs a new copy.
"""

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Final

from msgspec import structs

from rayft.actors.database.auth.roles import PUBLIC
from rayft.actors.database.auth.users import User, UserChange
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.rpc.replica_messages import Commit, LogPosition
from rayft.actors.database.state_machine import log_commands as c
from rayft.actors.database.state_machine.commit.staging import StagedBytes
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.actors.database.state_machine.embedded_replicas.final_values import (
    blank_intermediate_values,
)
from rayft.actors.database.state_machine.failed_entry import databases_of
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.packed_changes import decode_logged, pack

# An answer ends with the commit that takes it beyond this size.
ANSWER_BYTES: Final = 2 * 2**20
# A larger commit is not sent, since one message would hold up the others on its connections.
COMMIT_BYTES_MAX: Final = 16 * 2**20

_CHANGES_NO_GRAPH: Final = (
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
    c.StateCopied,
    c.UsersChanged,
)


def commits_after(
    position: LogPosition,
    entries: Iterable[Entry],
    database: DatabaseRecord,
    *,
    users: Sequence[User],
    newest_index: int,
) -> tuple[list[Commit], LogPosition] | None:
    """Return a database's next commits and the position after them, or None if a copy is needed.

    ``entries`` are consecutive, and follow ``position.search_after``. The request needs the
    rights of ``users``, who have them at ``newest_index``. They get no commit from a time at which
    they may have lacked them: after any change of users, and before one that concerns them.
    """
    commits: list[Commit] = []
    size = 0
    assembler = CommandAssembler()
    staged = StagedBytes()
    last_end = position.search_after  # the last index that is not inside a fragmented command
    term = position.term
    have_users_changed = False
    has_commit_since_change = False
    for entry in entries:
        if entry.kind is EntryKind.NOOP:
            staged.clear()
        for committed in assembler.of([entry]):
            command = _with_staged_bytes(c.decode(committed.payload), staged, last_end)
            if entry.index <= position.index:
                continue
            write_sets = _write_sets_of(command, database)
            if write_sets is None or sum(map(len, write_sets)) > COMMIT_BYTES_MAX:
                return None
            if users and (change := _user_change_of(command)):
                if has_commit_since_change and any(_concerns(change, user) for user in users):
                    return None
                have_users_changed = True
            if changes := _graph_changes_of(write_sets):
                commits.append(Commit(entry.index, changes))
                size += sum(map(len, changes))
                has_commit_since_change = have_users_changed
        if entry.kind is not EntryKind.FRAGMENT:
            last_end = entry.index
            term = entry.term
        if size >= ANSWER_BYTES:
            break
    if have_users_changed and last_end < newest_index:
        return None  # the rights may have returned only in an entry that was not searched
    if last_end <= position.index:
        return [], position
    search_after = staged.after if staged.size else last_end
    return commits, structs.replace(position, index=last_end, term=term, search_after=search_after)


def _user_change_of(command: c.Command) -> UserChange | None:
    if isinstance(command, c.StateCopied) and command.copy.users:
        return UserChange.decode(command.copy.users)
    return command.change if isinstance(command, c.UsersChanged) else None


def _concerns(change: UserChange, user: User) -> bool:
    """Whether a change may have given a user the rights that the user has now."""
    return (
        bool(change.dropped_roles)
        or user.name in change.dropped
        or any(one.name == user.name or one.identity == user.identity for one in change.users)
        or any(role.name in (PUBLIC, *user.roles) for role in change.roles)
    )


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


def _graph_changes_of(write_sets: Sequence[bytes]) -> list[bytes]:
    """Reduce the logged write sets of one commit to their changes of data and schema.

    The rest is not for every reader: before-images, authors, projections, runs of triggers, and
    values that the commit itself has overwritten or deleted.
    """
    decoded = [decode_logged(encoded) for encoded in write_sets]
    blanked = blank_intermediate_values(decoded)
    reduced = []
    for number, logged in enumerate(decoded):
        if not logged.steps:
            continue
        changes = WriteSet(logged.steps, restores_relationships=logged.restores_relationships)
        # Both have the same list of steps, so the comparison looks only at the other fields.
        if changes == logged and number not in blanked:
            reduced.append(write_sets[number])
        else:
            reduced.append(pack(changes) or encode(changes, matrices=True))
    return reduced
