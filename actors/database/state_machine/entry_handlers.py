"""The table of log commands, each with the function that applies it to a ``Replica``.

A feature's handlers are in its folder. A handler's last argument says that this leader proposed the
command, so that its graph is in the view already.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import structs

from rayft.actors.database.auth.kept_denials import kept_denials
from rayft.actors.database.databases.catalog import numbers_of
from rayft.actors.database.databases.directory import (
    DirectoryChange,
)
from rayft.actors.database.state_machine import job_entries
from rayft.actors.database.state_machine.forks import fork_entries
from rayft.actors.database.state_machine.log_commands import (
    NOBODY,
    BlocksArrived,
    BranchMerged,
    BranchReverted,
    BranchUpdated,
    ClusterNamed,
    Command,
    DatabasesChanged,
    DigestAgreed,
    DigestAsked,
    FormatRaised,
    FunctionChanged,
    JobsChanged,
    LanguageChanged,
    LogArchived,
    MoveAdvanced,
    PastChanged,
    RestoreDropped,
    RestoreEnded,
    RestorePart,
    StagedPart,
    StandbyReported,
    StateCopied,
    TransactionId,
    Transactions,
    UsersChanged,
    ZoneRulesFixed,
    ZonesMigrated,
    ZonesRestated,
)
from rayft.actors.database.state_machine.moving import move_entries
from rayft.actors.database.state_machine.restoring import restore_entries

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


def _change_function(replica: Replica, command: FunctionChanged, _ours: bool) -> None:
    others = {n: r for n, r in replica.functions.items() if n != command.name}
    added = {command.name: command.registration} if command.registration else {}
    replica.functions = {**others, **added}


def _change_users(replica: Replica, command: UsersChanged, _ours: bool) -> None:
    replica.users = replica.users.changed(command.change, replica.applied_index)


def _change_databases(replica: Replica, command: DatabasesChanged, _ours: bool) -> None:
    if command.keeps_denials:
        kept = kept_denials(replica.users, replica.databases.directory, command.change)
        replica.users = replica.users.changed(kept, replica.applied_index)
    replica.change_databases(command.change)


def _change_language(replica: Replica, command: LanguageChanged, _ours: bool) -> None:
    record = structs.replace(replica.numbered(0).record, language=command.version)
    replica.databases.change(DirectoryChange((record,)))


def _take_copy(replica: Replica, command: StateCopied, _ours: bool) -> None:
    copy = command.copy
    users = copy.users_after(replica.users)
    if replica.databases.directory.group != copy.group:  # this is the group's first copy
        replica.databases.join_group(copy.group, numbers_of(copy.group).start)
    replica.change_databases(structs.replace(copy.databases, catalog=copy.catalog))
    replica.users = users
    replica.functions = copy.functions_after(replica.functions)


def _name_cluster(replica: Replica, command: ClusterNamed, _ours: bool) -> None:
    replica.cluster_id = replica.cluster_id or command.cluster_id
    replica.raise_format(command.format)


def _raise_format(replica: Replica, command: FormatRaised, _ours: bool) -> None:
    replica.upgrade.record_format(replica, command.format)
    replica.raise_format(command.format)


def _migrate(
    replica: Replica, command: ZoneRulesFixed | ZonesRestated | ZonesMigrated, ours: bool
) -> None:
    replica.upgrade.apply(replica, command, ours)


def _note_digest(replica: Replica, command: DigestAsked | DigestAgreed, _ours: bool) -> None:
    replica.digest_command = command


HANDLERS: Mapping[type[Command], Callable[[Replica, Any, bool], None]] = {
    # Only a leader's own batch without ids gets here. ``Replica`` applies all others itself.
    Transactions: lambda *_: None,
    StagedPart: lambda replica, part, _: replica.staged.add(part, replica.command_after),
    ClusterNamed: _name_cluster,
    FormatRaised: _raise_format,
    DigestAsked: _note_digest,
    DigestAgreed: _note_digest,
    FunctionChanged: _change_function,
    UsersChanged: _change_users,
    LanguageChanged: _change_language,
    DatabasesChanged: _change_databases,
    StateCopied: _take_copy,
    RestorePart: lambda replica, part, _: replica.restore_parts.add(part),
    RestoreDropped: lambda replica, *_: replica.restore_parts.clear(),
    RestoreEnded: restore_entries.end_restore,
    BlocksArrived: lambda replica, blocks, _: replica.arrivals.add(blocks.records),
    MoveAdvanced: move_entries.advance_move,
    BranchMerged: fork_entries.merge_branch,
    BranchReverted: fork_entries.revert_in_branch,
    BranchUpdated: fork_entries.update_branch,
    PastChanged: fork_entries.change_pasts,
    JobsChanged: job_entries.change_jobs,
    StandbyReported: job_entries.note_standby,
    LogArchived: job_entries.note_archived,
    ZoneRulesFixed: _migrate,
    ZonesRestated: _migrate,
    ZonesMigrated: _migrate,
}
# The commands that name the request for them, whose outcome a gateway may ask for.
Requested = (
    FunctionChanged
    | UsersChanged
    | LanguageChanged
    | DatabasesChanged
    | StateCopied
    | RestoreEnded
    | PastChanged
    | JobsChanged
    | StandbyReported
)


def transaction_of(command: Command) -> TransactionId:
    """The id of the request that a command fulfils, or ``NOBODY``."""
    if isinstance(command, BranchMerged | BranchReverted | BranchUpdated):
        return command.renewal.transaction
    return command.transaction if isinstance(command, Requested) else NOBODY
