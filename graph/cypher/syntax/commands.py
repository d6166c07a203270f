"""Commands: statements about servers, users, transactions and databases.

The engine does not run them. A gateway does, as ``actors/database/statements/rules.py`` says.

For an action about servers, ``str()`` returns a command text that all releases can parse.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, TypeAlias

from rayft.graph.cypher.syntax.expressions import Parameter, Variable
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.cypher.syntax.statements import Mode, ShowCommand

# A name or string in a command: either the literal text, or a parameter that supplies it.
Text: TypeAlias = str | Parameter


class Action:
    """The base class of the actions that commands request."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Command:
    """A parsed command: its action, and the clauses around it.

    ``name`` is its first keywords, such as ``CREATE USER``. ``selection`` is the YIELD, WHERE and
    RETURN that apply to its rows. ``version`` is the Cypher version, if the text names one.
    ``secret`` says that the text may hold a password.
    """

    action: Action
    name: str
    text: str = field(repr=False)
    selection: ShowCommand | None = None
    mode: Mode = Mode.RUN
    version: str = ""
    secret: bool = False


# ----------------------------------------------------------------------------- servers


@dataclass(frozen=True, slots=True)
class ShowServers(Action):
    def __str__(self) -> str:
        return "SHOW SERVERS"


@dataclass(frozen=True, slots=True)
class AddServer(Action):
    server_id: int
    address: str
    learner: bool = False
    witness: bool = False

    def __str__(self) -> str:
        kind = " AS LEARNER" if self.learner else " AS WITNESS" if self.witness else ""
        return f"ADD SERVER {self.server_id} AT {self.address!r}{kind}"


@dataclass(frozen=True, slots=True)
class ReplaceServer(Action):
    old_id: int
    server_id: int
    address: str
    witness: bool = False

    def __str__(self) -> str:
        kind = " AS WITNESS" if self.witness else ""
        return f"REPLACE SERVER {self.old_id} BY {self.server_id} AT {self.address!r}{kind}"


@dataclass(frozen=True, slots=True)
class RemoveServer(Action):
    server_id: int

    def __str__(self) -> str:
        return f"REMOVE SERVER {self.server_id}"


@dataclass(frozen=True, slots=True)
class PromoteServer(Action):
    server_id: int

    def __str__(self) -> str:
        return f"PROMOTE SERVER {self.server_id}"


@dataclass(frozen=True, slots=True)
class DemoteServer(Action):
    server_id: int

    def __str__(self) -> str:
        return f"DEMOTE SERVER {self.server_id}"


@dataclass(frozen=True, slots=True)
class RestartServer(Action):
    server_id: int

    def __str__(self) -> str:
        return f"RESTART SERVER {self.server_id}"


@dataclass(frozen=True, slots=True)
class TransferTo(Action):
    """Transfer leadership to a server; with the id 0, to the one that is most up to date."""

    server_id: int

    def __str__(self) -> str:
        return f"SET SERVER {self.server_id} TO LEADER" if self.server_id else "YIELD LEADERSHIP"


ServerAction: TypeAlias = (
    ShowServers
    | AddServer
    | ReplaceServer
    | RemoveServer
    | PromoteServer
    | DemoteServer
    | RestartServer
    | TransferTo
)


@dataclass(frozen=True, slots=True)
class ShowGroups(Action):
    pass


@dataclass(frozen=True, slots=True)
class CreateGroup(Action):
    servers: tuple[int, ...] = ()  # if empty, the least loaded hosts are chosen


@dataclass(frozen=True, slots=True)
class DropGroup(Action):
    number: int
    if_exists: bool = False
    force: bool = False  # accept the loss of a lost group's graphs, and of unarchived log entries


@dataclass(frozen=True, slots=True)
class EnableGroup(Action):
    number: int


@dataclass(frozen=True, slots=True)
class MoveDatabase(Action):
    name: Text
    group: int
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class ReallocateDatabases(Action):
    emptied: int | None = None  # the group that DEALLOCATE empties; None for REALLOCATE
    is_dry_run: bool = False


@dataclass(frozen=True, slots=True)
class ShowMoves(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowRaftInfo(Action):
    pass


@dataclass(frozen=True, slots=True)
class FreeMemory(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowStorageInfo(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowVersion(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowQueryStatistics(Action):
    pass


@dataclass(frozen=True, slots=True)
class ResetQueryStatistics(Action):
    pass


# ----------------------------------------------------------------------------- users


@dataclass(frozen=True, slots=True)
class UserSettings:
    """The SET clauses of CREATE USER and ALTER USER. None stands for a clause that is left out."""

    password: Text | None = field(default=None, repr=False)
    encrypted: bool = False  # ``password`` is a hash
    change_required: bool | None = None
    suspended: bool | None = None
    home: Text | None = None  # empty for REMOVE HOME DATABASE


@dataclass(frozen=True, slots=True)
class CreateUser(Action):
    name: Text
    settings: UserSettings
    replaces: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True, slots=True)
class AlterUser(Action):
    name: Text
    settings: UserSettings
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class ChangeOwnPassword(Action):
    old: Text = field(repr=False)
    new: Text = field(repr=False)


@dataclass(frozen=True, slots=True)
class RenameUser(Action):
    name: Text
    new_name: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class DropUser(Action):
    name: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class GrantRoles(Action):
    roles: tuple[Text, ...]
    users: tuple[Text, ...]


@dataclass(frozen=True, slots=True)
class RevokeRoles(Action):
    roles: tuple[Text, ...]
    users: tuple[Text, ...]


@dataclass(frozen=True, slots=True)
class CreateRole(Action):
    name: Text
    original: Text | None = None  # the role after AS COPY OF
    replaces: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True, slots=True)
class RenameRole(Action):
    name: Text
    new_name: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class DropRole(Action):
    name: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class WrittenCondition:
    """A ``PropertyCondition`` whose operand is still the text of a constant expression."""

    key: str
    operator: str
    operand: str
    negated: bool = False


@dataclass(frozen=True, slots=True)
class ChangePrivileges(Action):
    """GRANT, DENY or REVOKE of privileges.

    An empty ``databases``, ``names`` or ``keys`` stands for ``*``.
    """

    # One of GRANT, DENY, REVOKE, REVOKE GRANT, REVOKE DENY and GRANT ONLY. The last is Memgraph's
    # older form of GRANT, which replaces the existing permissions.
    verb: str
    action: PrivilegeAction
    databases: tuple[Text, ...] = ()
    home: bool = False  # HOME DATABASE or HOME GRAPH, in place of ``databases``
    elements: tuple[str, ...] = ()  # NODE, RELATIONSHIP or both, for a privilege on a graph
    names: tuple[Text, ...] = ()  # labels, types, users, or patterns for procedures or functions
    keys: tuple[str, ...] = ()
    grantees: tuple[Text, ...] = ()
    # Whether the grantees may be roles or users. Only Memgraph's forms allow users.
    to_roles: bool = True
    to_users: bool = False
    # Whether this is Memgraph's syntax. If so, ``keys`` holds its privileges or permissions.
    of_memgraph: bool = False
    is_label_set: bool = False  # whether ``names`` form a single Memgraph rule, not one rule each
    condition: WrittenCondition | None = None  # the property test of GRANT ... FOR (pattern)


@dataclass(frozen=True, slots=True)
class SetRoles(Action):
    """Memgraph's SET ROLE and CLEAR ROLE, which replace all roles of a user."""

    user: Text
    roles: tuple[Text, ...]


@dataclass(frozen=True, slots=True)
class ShowMembers(Action):
    """Memgraph's SHOW ROLE FOR a user, or SHOW USERS FOR a role."""

    name: Text
    of_role: bool


@dataclass(frozen=True, slots=True)
class ShowPrivilegesFor(Action):
    """Memgraph's SHOW PRIVILEGES FOR, and SHOW DATABASE PRIVILEGES FOR."""

    name: Text
    kind: str = ""  # USER or ROLE, if the text says which
    only_databases: bool = False


@dataclass(frozen=True, slots=True)
class ShowUsers(Action):
    with_auth: bool = False


@dataclass(frozen=True, slots=True)
class ShowUserCommands(Action):
    """SHOW USERS AS COMMANDS, whose rows hold the hashes of passwords."""

    with_auth: bool = False


@dataclass(frozen=True, slots=True)
class ShowRoles(Action):
    populated: bool = False  # only roles that some user has
    with_users: bool = False
    as_commands: bool = False


@dataclass(frozen=True, slots=True)
class ShowPrivileges(Action):
    """SHOW PRIVILEGES for the given users or roles, or for all roles if neither is given."""

    users: tuple[Text, ...] = ()
    roles: tuple[Text, ...] = ()
    commands: str = ""  # GRANT for AS COMMANDS, REVOKE for AS REVOKE COMMANDS


@dataclass(frozen=True, slots=True)
class ShowCurrentUser(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowOwnRoles(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowOwnPrivileges(Action):
    commands: str = ""  # as in ``ShowPrivileges``


# ----------------------------------------------------------------------------- transactions


@dataclass(frozen=True, slots=True)
class TransactionControl(Action):
    """BEGIN, COMMIT or ROLLBACK as a statement, as Memgraph's clients send them."""

    keyword: str


@dataclass(frozen=True, slots=True)
class ShowOutcome(Action):
    transaction_id: Text
    since: Text | None = None  # a bookmark


@dataclass(frozen=True, slots=True)
class TransactionStep:
    """One SHOW TRANSACTIONS or TERMINATE TRANSACTIONS of a statement that may have several.

    A ``Variable`` in ``ids`` refers to a column of an earlier step, or else is an unquoted
    transaction id. None stands for the literal null.
    """

    terminates: bool
    ids: tuple[Text | Variable | None, ...]
    selection: ShowCommand | None


@dataclass(frozen=True, slots=True)
class ShowTransactions(Action):
    steps: tuple[TransactionStep, ...]


@dataclass(frozen=True, slots=True)
class TerminateTransactions(Action):
    """A chain of transaction commands, of which at least one is TERMINATE."""

    steps: tuple[TransactionStep, ...]


# ----------------------------------------------------------------------------- databases


@dataclass(frozen=True, slots=True)
class UseDatabase(Action):
    name: Text


@dataclass(frozen=True, slots=True)
class ShowCurrentDatabase(Action):
    pass


@dataclass(frozen=True, slots=True)
class ShowDatabases(Action):
    names: tuple[Text, ...] = ()  # empty: all. An empty name stands for the home database.


# The name of an option and its value; None removes the option.
DatabaseOption: TypeAlias = tuple[str, Text | int | None]


@dataclass(frozen=True, slots=True)
class CreateDatabase(Action):
    name: Text
    replaces: bool = False
    if_not_exists: bool = False
    language: int = 5
    options: tuple[DatabaseOption, ...] | Parameter = ()


@dataclass(frozen=True, slots=True)
class AlterDatabase(Action):
    """The clauses of ALTER DATABASE. None stands for a clause that is left out."""

    name: Text
    if_exists: bool = False
    read_only: bool | None = None
    language: int | None = None
    options: tuple[DatabaseOption, ...] = ()


@dataclass(frozen=True, slots=True)
class StartDatabase(Action):
    name: Text


@dataclass(frozen=True, slots=True)
class StopDatabase(Action):
    name: Text


@dataclass(frozen=True, slots=True)
class DropDatabase(Action):
    name: Text
    if_exists: bool = False
    with_aliases: bool = False


@dataclass(frozen=True, slots=True)
class RenameDatabase(Action):
    name: Text
    new_name: Text


@dataclass(frozen=True, slots=True)
class CreateAlias(Action):
    name: Text
    target: Text
    replaces: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True, slots=True)
class AlterAlias(Action):
    name: Text
    target: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class DropAlias(Action):
    name: Text
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class ShowAliases(Action):
    name: Text | None = None


@dataclass(frozen=True, slots=True)
class BranchAction(Action):
    """The base class of commands about one branch. ``parent`` is None if the text names none."""

    name: Text
    parent: Text | None = None


@dataclass(frozen=True, slots=True)
class CreateBranch(BranchAction):
    replaces: bool = False
    if_not_exists: bool = False
    lifetime: Text | int | None = None  # the number after EXPIRES IN
    unit_seconds: int = 1
    as_of: Text | None = None  # a timestamp or a bookmark


@dataclass(frozen=True, slots=True)
class ResetBranch(BranchAction):
    pass


@dataclass(frozen=True, slots=True)
class DropBranch(BranchAction):
    if_exists: bool = False


@dataclass(frozen=True, slots=True)
class MergeBranch(BranchAction):
    keep: str = ""  # "parent" or "branch", if that side is to win conflicts


@dataclass(frozen=True, slots=True)
class ShowBranchConflicts(BranchAction):
    pass


@dataclass(frozen=True, slots=True)
class ShowBranches(Action):
    parent: Text | None = None


@dataclass(frozen=True, slots=True)
class ShowPast(Action):
    name: Text | None = None


@dataclass(frozen=True, slots=True)
class EraseDeletedData(Action):
    name: Text | None


@dataclass(frozen=True, slots=True)
class ErasePast(Action):
    name: Text


@dataclass(frozen=True, slots=True)
class ResetDatabase(Action):
    name: Text
    to: Text  # a timestamp or a bookmark


@dataclass(frozen=True, slots=True)
class BackupDatabase(Action):
    pass


@dataclass(frozen=True, slots=True)
class BackupLog(Action):
    pass


@dataclass(frozen=True, slots=True)
class RestoreDatabase(Action):
    step: str  # BEGIN, END, CANCEL or ACCESS


@dataclass(frozen=True, slots=True)
class RestorePart(Action):
    pass


@dataclass(frozen=True, slots=True)
class NoEffect(Action):
    """A Memgraph command that is accepted but does nothing, with the fixed result to return."""

    columns: tuple[str, ...] = ()
    rows: tuple[tuple[Any, ...], ...] = ()
    remark: str = ""  # why it has no effect, if the client may have expected one
