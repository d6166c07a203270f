"""The table of commands: who executes each, with which right, and where it may run.

Gateways enforce ``transaction`` and ``read_mode``. The executor enforces the right: a server's
guard takes it from here (``execution/needs.py``), and a gateway checks it for commands that need no
server. To add a command, give it a syntax node (``graph/cypher/syntax/commands.py``), a parser rule
(``graph/cypher/parser/commands/``), a row here, and a function in ``gateway/commands/``.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.privileges import PrivilegeAction


class ExecutedBy(Enum):
    """The component that executes a command."""

    SESSION = auto()  # the client's session, since the command changes its state or streams rows
    GATEWAY = auto()  # the gateway alone, so it works while there is no leader
    ONE_SERVER = auto()  # the gateway's own server, or the one that the command names
    ALL_SERVERS = auto()
    LEADER = auto()


class OpenTo(Enum):
    """The kinds of callers to which a request is open regardless of roles."""

    GATEWAY = auto()  # the gateway's own request, which needs no login
    USER = auto()  # any user who is logged on, even one who must change the password first
    CLUSTER = auto()  # the cluster's own programs, and no user


class InTransaction(Enum):
    """How a command behaves in an explicit transaction."""

    RUNS = auto()  # runs at once, and a rollback does not undo it
    DEFERRED = auto()  # runs at COMMIT, and must be the only change of its transaction
    REFUSED = auto()


# ``Right.READ`` is met by any user who has some privilege, and ``Right.ADMINISTER`` by ALL DBMS
# PRIVILEGES. Where a command's parts need different privileges, the leader checks those.
type Need = PrivilegeAction | Right | OpenTo
_P: Final = PrivilegeAction


class StatementRule(Struct, frozen=True):
    """The rule for one kind of command: who executes it, with which right, and where."""

    executor: ExecutedBy
    need: Need
    transaction: InTransaction = InTransaction.RUNS
    read_mode: bool = True  # whether the command may run in read access mode
    audited: bool = False  # whether the audit log notes it when it succeeds
    event: str = ""  # the command's name in the audit log; by default its first keywords
    waits: bool = False  # the command waits on purpose, so its duration is no latency


# Templates for the rows below. ``_ALONE`` is an audited change by the leader that cannot be part of
# an explicit transaction.
_ALONE: Final = StatementRule(
    ExecutedBy.LEADER, Right.ADMINISTER, InTransaction.REFUSED, read_mode=False, audited=True
)
_DEFERRED: Final = replace(_ALONE, transaction=InTransaction.DEFERRED)
_OF_SERVERS: Final = replace(_ALONE, need=_P.SERVER_MANAGEMENT)
_RESTORES: Final = replace(_ALONE, need=_P.DROP_DATABASE)  # also needs CREATE DATABASE
_FOR_ADMINISTRATORS: Final = StatementRule(ExecutedBy.LEADER, Right.ADMINISTER)
_ABOUT_ONESELF: Final = StatementRule(ExecutedBy.ONE_SERVER, OpenTo.USER)
_FOR_EVERYBODY: Final = StatementRule(ExecutedBy.GATEWAY, OpenTo.USER)
_KILLS: Final = StatementRule(
    ExecutedBy.GATEWAY, Right.READ, audited=True, event="KILL CONNECTIONS"
)

RULES: Final[Mapping[type[c.Action], StatementRule]] = {
    c.ShowServers: StatementRule(ExecutedBy.LEADER, _P.SHOW_SERVER),
    c.AddServer: _OF_SERVERS,
    c.ReplaceServer: _OF_SERVERS,
    c.RemoveServer: _OF_SERVERS,
    c.PromoteServer: _OF_SERVERS,
    c.DemoteServer: _OF_SERVERS,
    c.TransferTo: _OF_SERVERS,
    c.RestartServer: replace(_OF_SERVERS, executor=ExecutedBy.ONE_SERVER),
    c.ShowGroups: StatementRule(ExecutedBy.ALL_SERVERS, _P.SHOW_SERVER),
    c.CreateGroup: _OF_SERVERS,
    c.DropGroup: _OF_SERVERS,
    c.EnableGroup: _OF_SERVERS,
    c.MoveDatabase: _OF_SERVERS,
    c.ReallocateDatabases: _OF_SERVERS,
    c.ShowMoves: StatementRule(ExecutedBy.LEADER, _P.SHOW_SERVER),
    c.ShowRaftInfo: StatementRule(ExecutedBy.ONE_SERVER, Right.READ),
    c.ShowStorageInfo: StatementRule(ExecutedBy.ALL_SERVERS, Right.READ),
    c.FreeMemory: StatementRule(ExecutedBy.ALL_SERVERS, _P.SERVER_MANAGEMENT),
    c.EraseDeletedData: replace(_ALONE, executor=ExecutedBy.ALL_SERVERS),
    c.ShowVersion: _FOR_EVERYBODY,
    c.CreateUser: replace(_DEFERRED, need=_P.CREATE_USER),
    c.AlterUser: replace(_DEFERRED, need=_P.ALTER_USER),
    c.RenameUser: replace(_DEFERRED, need=_P.RENAME_USER),
    c.DropUser: replace(_DEFERRED, need=_P.DROP_USER),
    c.GrantRoles: replace(_DEFERRED, need=_P.ASSIGN_ROLE),
    c.RevokeRoles: replace(_DEFERRED, need=_P.REMOVE_ROLE),
    c.SetRoles: replace(_DEFERRED, need=_P.ASSIGN_ROLE),  # also needs REMOVE ROLE
    c.CreateRole: replace(_DEFERRED, need=_P.CREATE_ROLE),
    c.RenameRole: replace(_DEFERRED, need=_P.RENAME_ROLE),
    c.DropRole: replace(_DEFERRED, need=_P.DROP_ROLE),
    c.ChangePrivileges: replace(_DEFERRED, need=_P.PRIVILEGE_MANAGEMENT),
    c.ChangeOwnPassword: replace(
        _DEFERRED, need=OpenTo.USER, event="ALTER CURRENT USER SET PASSWORD"
    ),
    c.ShowUsers: StatementRule(ExecutedBy.LEADER, _P.SHOW_USER),
    c.ShowUserCommands: replace(_FOR_ADMINISTRATORS, audited=True, event="SHOW USERS AS COMMANDS"),
    c.ShowRoles: StatementRule(ExecutedBy.LEADER, _P.SHOW_ROLE),
    c.ShowPrivileges: StatementRule(ExecutedBy.LEADER, _P.SHOW_PRIVILEGE),
    c.ShowMembers: StatementRule(ExecutedBy.LEADER, _P.SHOW_ROLE),  # also needs SHOW USER
    c.ShowPrivilegesFor: StatementRule(ExecutedBy.LEADER, _P.SHOW_PRIVILEGE),
    c.ShowCurrentUser: _ABOUT_ONESELF,
    c.ShowOwnRoles: _ABOUT_ONESELF,
    c.ShowOwnPrivileges: _ABOUT_ONESELF,
    c.TransactionControl: StatementRule(ExecutedBy.SESSION, OpenTo.USER),
    # This needs the right to write, since asking can prevent a pending write from committing.
    c.ShowOutcome: StatementRule(ExecutedBy.LEADER, Right.WRITE),
    # Other users' transactions need SHOW TRANSACTION or TERMINATE TRANSACTION on their database.
    c.ShowTransactions: StatementRule(ExecutedBy.ALL_SERVERS, Right.READ),
    c.TerminateTransactions: StatementRule(
        ExecutedBy.ALL_SERVERS, Right.READ, audited=True, event="TERMINATE TRANSACTIONS"
    ),
    c.ShowQueryStatistics: StatementRule(ExecutedBy.ALL_SERVERS, _P.SHOW_TRANSACTION),
    c.ResetQueryStatistics: StatementRule(ExecutedBy.ALL_SERVERS, Right.ADMINISTER, audited=True),
    c.ShowDatabases: _FOR_EVERYBODY,
    c.ShowAliases: _FOR_EVERYBODY,
    c.CreateDatabase: replace(_DEFERRED, need=_P.CREATE_DATABASE),
    c.AlterDatabase: replace(_DEFERRED, need=_P.ALTER_DATABASE),
    c.StartDatabase: replace(_DEFERRED, need=_P.START),
    c.StopDatabase: replace(_DEFERRED, need=_P.STOP),
    c.DropDatabase: replace(_DEFERRED, need=_P.DROP_DATABASE),
    c.RenameDatabase: replace(_DEFERRED, need=_P.ALTER_DATABASE),
    c.CreateAlias: replace(_DEFERRED, need=_P.CREATE_ALIAS),
    c.AlterAlias: replace(_DEFERRED, need=_P.ALTER_ALIAS),
    c.DropAlias: replace(_DEFERRED, need=_P.DROP_ALIAS),
    c.CreateBranch: replace(_DEFERRED, need=_P.BRANCH),
    c.ResetBranch: replace(_DEFERRED, need=_P.BRANCH),
    c.DropBranch: replace(_DEFERRED, need=_P.BRANCH),
    # A merge also needs the privileges for the changes that it makes.
    c.MergeBranch: replace(_DEFERRED, need=_P.BRANCH),
    c.UpdateBranch: replace(_DEFERRED, need=_P.BRANCH),
    c.ShowBranchStatus: StatementRule(ExecutedBy.LEADER, Right.READ),
    c.ShowBranchConflicts: StatementRule(ExecutedBy.LEADER, Right.READ),
    c.ShowBranches: StatementRule(ExecutedBy.LEADER, OpenTo.USER),
    c.ShowPast: StatementRule(ExecutedBy.LEADER, OpenTo.USER),
    c.RevertDatabase: replace(_DEFERRED, need=Right.WRITE),  # as a merge, and needs READ PAST
    c.ShowRevertConflicts: StatementRule(ExecutedBy.LEADER, Right.READ),
    c.ErasePast: replace(_DEFERRED, need=_P.ALTER_DATABASE),
    c.ResetDatabase: replace(_DEFERRED, need=_P.DROP_DATABASE),  # also needs CREATE DATABASE
    c.BackupDatabase: StatementRule(
        ExecutedBy.SESSION, _P.BACKUP, InTransaction.REFUSED, audited=True
    ),
    c.BackupLog: _ALONE,
    c.RestoreDatabase: _RESTORES,
    c.RestorePart: replace(_RESTORES, audited=False),
    c.UseDatabase: _FOR_EVERYBODY,
    c.ShowCurrentDatabase: _FOR_EVERYBODY,
    c.NoEffect: _FOR_EVERYBODY,
}

# The rules for procedures that run in the gateway, keyed by lowercase procedure name.
PROCEDURE_RULES: Final[Mapping[str, StatementRule]] = {
    "dbms.routing.getroutingtable": _FOR_EVERYBODY,
    "dbms.cluster.routing.getroutingtable": _FOR_EVERYBODY,
    "dbms.showcurrentuser": _ABOUT_ONESELF,
    # Only administrators can see and close other users' connections.
    "dbms.listconnections": StatementRule(ExecutedBy.GATEWAY, Right.READ),
    "dbms.killconnection": _KILLS,
    "dbms.killconnections": _KILLS,
    "gds.listprogress": StatementRule(ExecutedBy.ALL_SERVERS, Right.READ),
    "tx.getmetadata": _FOR_EVERYBODY,
    "tx.setmetadata": _FOR_EVERYBODY,
    "rayft.cluster.events": StatementRule(ExecutedBy.GATEWAY, Right.READ),
    # For these three, a server checks further rights for each job (``state_machine/job_board.py``).
    "rayft.cluster.jobs": StatementRule(ExecutedBy.ONE_SERVER, Right.READ),
    "rayft.cluster.forgetjob": replace(_ALONE, need=Right.READ, event="FORGET JOB"),
    "rayft.handle.report": replace(_ALONE, need=Right.READ, audited=False),
    "rayft.import.privileges": StatementRule(ExecutedBy.LEADER, Right.WRITE),
    "rayft.changes.wait": StatementRule(
        ExecutedBy.LEADER, _P.READ_CHANGES, InTransaction.REFUSED, waits=True
    ),
    # For these two, the leader checks further rights (``state_machine/embedded_replicas/``).
    "rayft.cluster.replicas": StatementRule(ExecutedBy.LEADER, Right.READ),
    "rayft.handle.commits": StatementRule(
        ExecutedBy.LEADER, Right.READ, InTransaction.REFUSED, waits=True
    ),
    "rayft.follow.begin": replace(_ALONE, event="BEGIN FOLLOWING"),
    "rayft.follow.apply": replace(_ALONE, audited=False),
    "rayft.follow.end": replace(_ALONE, event="TAKE OVER"),
    "rayft.handle.access": StatementRule(ExecutedBy.GATEWAY, OpenTo.CLUSTER),
    "rayft.handle.clients": StatementRule(ExecutedBy.GATEWAY, Right.READ),
    "rayft.handle.servers": StatementRule(ExecutedBy.GATEWAY, Right.READ),
    "rayft.handle.register": replace(
        _ALONE, need=OpenTo.CLUSTER, read_mode=True, event="REGISTER FUNCTION"
    ),
    "rayft.handle.restorefunction": StatementRule(
        ExecutedBy.LEADER, OpenTo.CLUSTER, audited=True, event="RESTORE FUNCTION"
    ),
}
