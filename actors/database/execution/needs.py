"""Lists the privileges that each kind of request, statement and procedure call requires.

This module only says what is required. ``rights.PrivilegeGuard`` checks whether a user has it.

A ``Right`` is a coarse class of operations, such as READ. A ``PrivilegeAction`` is what GRANT
names, such as CREATE INDEX. ``OpenTo`` marks a request that needs no privilege, only a certain kind
of sender. A name that begins with ``@`` is the internal procedure behind a clause or a SHOW
command.

For example, ``rights_for`` says that ``CREATE (:User)`` demands ``Right.WRITE``. ``actions_for``
translates that into the privileges ACCESS and WRITE.
"""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from rayft.actors.database.databases import changes
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.statements.rules import PROCEDURE_RULES, RULES, Need, OpenTo
from rayft.bolt.records import decode_parameters
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.parser.triggers import (
    ALTER_TRIGGER,
    CREATE_TRIGGER,
    DROP_TRIGGER,
    LIST_TRIGGERS,
)
from rayft.graph.cypher.syntax import Mode, commands
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.cypher.syntax.statements import GRAPH_TYPE
from rayft.graph.engine import Prepared

_Action: Final = PrivilegeAction
# A right or privilege, and the procedure or function that needs it; empty for the statement itself.
type Demand = tuple[Right | PrivilegeAction, str]

# These actions bypass the engine's filter, so they require a user from whom no data is hidden.
RAW_ACTIONS: Final = frozenset(
    {_Action.BACKUP, _Action.READ_CHANGES, _Action.TTL_MANAGEMENT, _Action.TRIGGER}
)

# The right that each type of request needs. While the request's database is not known yet, a right
# in a database is checked only loosely: the user must have at least one privilege.
OPERATIONS: Final[Mapping[type[Request], Need]] = {
    requests.Run: Right.READ,  # plus the query's ``rights_for``
    requests.Pull: Right.READ,
    requests.Discard: Right.READ,
    requests.Begin: OpenTo.USER,  # drivers change passwords inside of transactions, too
    requests.Commit: OpenTo.USER,  # the rights of its queries are also checked again
    requests.Rollback: OpenTo.GATEWAY,
    requests.Release: OpenTo.GATEWAY,
    requests.KeepAlive: OpenTo.GATEWAY,
    requests.Outcome: OpenTo.GATEWAY,
    requests.Cancel: OpenTo.GATEWAY,
    requests.ProxyHeartbeat: OpenTo.GATEWAY,
    requests.WatchReaders: OpenTo.GATEWAY,
    requests.Unknown: OpenTo.GATEWAY,  # the request is always refused
    requests.Identify: OpenTo.GATEWAY,
    requests.ShowLanguage: OpenTo.USER,
    requests.FindDatabase: OpenTo.USER,
    requests.ShowDatabases: OpenTo.USER,
    requests.ShowBranches: OpenTo.USER,
    requests.ShowPast: OpenTo.USER,
    requests.ReadPart: Right.READ,  # as RUN
    requests.ReadCopy: OpenTo.CLUSTER,
    requests.MoveStep: OpenTo.CLUSTER,
    requests.TakeCopy: OpenTo.CLUSTER,
    requests.KeepCatalog: OpenTo.CLUSTER,
    # For these two, the leader checks further privileges that depend on the requested change.
    requests.ChangeDatabases: Right.READ,
    requests.ChangeUsers: Right.READ,
    # A request that implements a command needs the same right as that command.
    requests.RaftInfo: RULES[commands.ShowRaftInfo].need,
    requests.StorageInfo: RULES[commands.ShowStorageInfo].need,
    requests.EraseDeletedData: RULES[commands.EraseDeletedData].need,
    requests.FreeMemory: RULES[commands.FreeMemory].need,
    requests.Administer: RULES[commands.AddServer].need,
    requests.Settle: RULES[commands.ShowOutcome].need,
    requests.Backup: RULES[commands.BackupDatabase].need,
    requests.Restore: RULES[commands.RestoreDatabase].need,
    requests.BackupLog: RULES[commands.BackupLog].need,
    requests.ShowTransactions: RULES[commands.ShowTransactions].need,
    requests.Terminate: RULES[commands.TerminateTransactions].need,
    requests.QueryStatistics: RULES[commands.ShowQueryStatistics].need,
    requests.Restart: RULES[commands.RestartServer].need,
    requests.ReadCatalog: RULES[commands.ShowGroups].need,
    requests.ChangeGroups: RULES[commands.CreateGroup].need,
    requests.ShowUsers: RULES[commands.ShowUsers].need,
    requests.ShowMyself: RULES[commands.ShowCurrentUser].need,
    requests.ChangeOwnPassword: RULES[commands.ChangeOwnPassword].need,
    requests.ChangeLog: PROCEDURE_RULES["rayft.follow.begin"].need,
    requests.AwaitChanges: PROCEDURE_RULES["rayft.changes.wait"].need,
    requests.ShowReplicas: PROCEDURE_RULES["rayft.cluster.replicas"].need,
    requests.SetLanguage: _Action.SET_DATABASE_LANGUAGE,
    requests.Register: PROCEDURE_RULES["rayft.handle.register"].need,
    requests.ShowJobs: PROCEDURE_RULES["rayft.cluster.jobs"].need,
    requests.ForgetJob: PROCEDURE_RULES["rayft.cluster.forgetjob"].need,
    requests.ReportJob: PROCEDURE_RULES["rayft.handle.report"].need,
}
_NEEDS_OF_SHOW_USERS: Final[Mapping[str, tuple[Need, ...]]] = {
    "users": (_Action.SHOW_USER,),
    "roles": (_Action.SHOW_ROLE,),
    "members": (_Action.SHOW_ROLE, _Action.SHOW_USER),
    "privileges": (_Action.SHOW_PRIVILEGE,),
}
_MODE_BYTES_MAX: Final = 100  # the size of a ``ChangeLog`` request that only sets the mode


def needs_of(request: Request) -> tuple[Need, ...]:
    """The rights that a request requires before its database is known."""
    if type(request) is requests.Begin:
        return (OpenTo.USER,) if request.statement is None else (Right.READ,)
    if requests.is_of_replica(request):
        return (Right.READ,)
    need = OPERATIONS.get(type(request), OpenTo.CLUSTER)
    if isinstance(need, OpenTo) or need is Right.READ:
        return (need,)
    match request:
        case requests.Administer(query="SHOW SERVERS"):
            return (RULES[commands.ShowServers].need,)
        case requests.Restore():  # a restore replaces a database
            return need, _Action.CREATE_DATABASE
        case requests.QueryStatistics(reset=True):
            return (RULES[commands.ResetQueryStatistics].need,)
        case requests.ShowUsers(wanted="names"):  # the answer checks the right to write
            return (Right.READ,)
        case requests.ShowUsers():
            of_users = (need,) if request.users or request.with_hashes else ()
            hashes = (Right.ADMINISTER,) if request.with_hashes else ()
            return *_NEEDS_OF_SHOW_USERS.get(request.wanted, (OpenTo.CLUSTER,)), *of_users, *hashes
        case requests.ChangeLog(change=change) if len(change) <= _MODE_BYTES_MAX:
            if decode_parameters(change, DIALECTS[0]).keys() <= {"mode", "branch"}:
                return (_Action.ALTER_DATABASE,)
    return (need,)


def database_need(request: Request) -> Need | None:
    """The right that a request requires in its database; None if its DBMS right suffices.

    ``OpenTo.USER`` means that the user must be allowed to know of the database.
    """
    if requests.is_of_replica(request):
        return Right.READ  # the guard also requires that nothing is hidden from the user
    match request:
        case requests.FindDatabase() | requests.ShowLanguage() | requests.Begin(statement=None):
            return OpenTo.USER
        case requests.Restore() | requests.ChangeLog() | requests.SetLanguage():
            return None
        case (
            requests.Backup()
            | requests.Settle()
            | requests.QueryStatistics()
            | requests.AwaitChanges()
        ):
            return OPERATIONS[type(request)]
    return Right.READ


def privileges_for_databases(change: changes.Change) -> list[PrivilegeAction]:
    """The privileges that a statement about databases or aliases needs."""
    match change:
        case changes.CreateDatabase():
            replaces = change.if_taken is changes.IfTaken.REPLACE
            needed = {_Action.CREATE_DATABASE: True, _Action.DROP_DATABASE: replaces}
        case changes.ResetDatabase():  # needs the same privileges as a restore
            needed = {_Action.CREATE_DATABASE: True, _Action.DROP_DATABASE: True}
        case changes.DropDatabase():
            needed = {_Action.DROP_DATABASE: True, _Action.DROP_ALIAS: change.with_aliases}
        case changes.AlterDatabase():
            needed = {
                _Action.START: change.online is True,
                _Action.STOP: change.online is False,
                _Action.SET_DATABASE_ACCESS: change.read_only is not None,
                _Action.SET_DATABASE_LANGUAGE: change.language is not None,
            }
            # ALTER DATABASE is needed if anything else is changed, or if nothing at all is.
            finer = dict.fromkeys(("online", "read_only", "language"))
            rest = replace(change, **finer)
            needed[_Action.ALTER_DATABASE] = rest != type(change)(change.name) or not any(
                needed.values()
            )
        case changes.CreateAlias():
            replaces = change.if_taken is changes.IfTaken.REPLACE
            needed = {_Action.CREATE_ALIAS: True, _Action.DROP_ALIAS: replaces}
        case changes.AlterAlias():
            needed = {_Action.ALTER_ALIAS: True}
        case changes.DropAlias():
            needed = {_Action.DROP_ALIAS: True}
        case _:
            needed = {_Action.ALTER_DATABASE: True}
    return [action for action, is_needed in needed.items() if is_needed]


# --------------------------------------------------------------------- statements

_KINDS: Final[Mapping[str, tuple[Demand, ...]]] = {
    "read": ((Right.READ, ""),),
    "show": ((Right.READ, ""),),
    "write": ((Right.WRITE, ""),),
}
_SCHEMA_ACTIONS: Final = {
    ("create", "index"): _Action.CREATE_INDEX,
    ("drop", "index"): _Action.DROP_INDEX,
    ("create", "constraint"): _Action.CREATE_CONSTRAINT,
    ("drop", "constraint"): _Action.DROP_CONSTRAINT,
}
_GRAPH_TYPE_ACTIONS: Final[Mapping[str, tuple[PrivilegeAction, ...]]] = {
    **dict.fromkeys(("set", "alter"), (_Action.CREATE_CONSTRAINT, _Action.DROP_CONSTRAINT)),
    **dict.fromkeys(("add", "close"), (_Action.CREATE_CONSTRAINT,)),
    **dict.fromkeys(("drop", "open"), (_Action.DROP_CONSTRAINT,)),
}
_ACTIONS_BY_RIGHT: Final[Mapping[Right, tuple[PrivilegeAction, ...]]] = {
    Right.READ: (),
    Right.WRITE: (_Action.WRITE,),
    Right.LOAD: (_Action.LOAD,),
    Right.SCHEMA: tuple(_SCHEMA_ACTIONS.values()),
    Right.ADMINISTER: (_Action.EXECUTE_ADMIN,),
}
# The privileges of the procedures for which the default from ``_ACTIONS_BY_RIGHT`` does not apply.
# SHOW commands are implemented as procedures, too.
_ACTIONS_BY_PROCEDURE: Final[Mapping[str, tuple[PrivilegeAction, ...]]] = {
    **dict.fromkeys(("db.cdc.query", "rayft.changes.records"), (_Action.READ_CHANGES,)),
    "@show ttl": (_Action.TTL_MANAGEMENT,),
    **dict.fromkeys(
        (ALTER_TRIGGER, CREATE_TRIGGER, DROP_TRIGGER, LIST_TRIGGERS), (_Action.TRIGGER,)
    ),
    **{
        f"apoc.trigger.{name}": (_Action.TRIGGER,)
        for name in ("install", "drop", "dropAll", "start", "stop", "show", "list")
    },
    **{
        f"apoc.trigger.{name}": (_Action.TRIGGER,)
        for name in ("add", "remove", "removeAll", "resume", "pause")
    },
    # All privileges of DROP GRAPH are checked up front, so that it is not refused halfway. DELETE
    # must cover every entity.
    "@drop schema": (_Action.DROP_INDEX, _Action.DROP_CONSTRAINT, _Action.DELETE),
    "db.createIndex": (_Action.CREATE_INDEX,),
    "db.createNodeKey": (_Action.CREATE_CONSTRAINT,),
    "db.createUniquePropertyConstraint": (_Action.CREATE_CONSTRAINT,),
    **dict.fromkeys(
        ("db.constraints", "db.schema.graphType", "@show current graph type"),
        (_Action.SHOW_CONSTRAINT,),
    ),
    **dict.fromkeys(
        (
            "db.indexes",
            "@show indexes",
            "@show index info",
            "@show vector index info",
            "vector_search.show_index_info",
        ),
        (_Action.SHOW_INDEX,),
    ),
    **dict.fromkeys(
        ("@show constraints", "@show constraints (cypher 25)", "@show constraint info"),
        (_Action.SHOW_CONSTRAINT,),
    ),
    **dict.fromkeys(
        ("@show schema info", "@show dump", "apoc.schema.nodes", "apoc.schema.relationships"),
        (_Action.SHOW_INDEX, _Action.SHOW_CONSTRAINT),
    ),
}


def rights_for(prepared: Prepared) -> tuple[Demand, ...]:
    """The rights that a query requires, judging by its text. EXPLAIN requires only reading."""
    if prepared.mode is Mode.EXPLAIN:
        return _KINDS["read"]
    if prepared.kind == "schema":
        command = prepared.schema_command
        if command.target == GRAPH_TYPE:
            return tuple((action, "") for action in _GRAPH_TYPE_ACTIONS[command.action])
        if command.target == "ttl":
            return ((_Action.TTL_MANAGEMENT, ""),)
        return ((_SCHEMA_ACTIONS.get((command.action, command.target), Right.SCHEMA), ""),)
    shape = prepared.shape
    if not (shape.analysed.calls or shape.analysed.functions):
        return _KINDS[prepared.kind]
    return (
        *_KINDS["read" if prepared.only_catalog else prepared.kind],
        *((shape.procedures[name].right, name) for name in sorted(shape.analysed.calls)),
        *((Right.READ, name + FUNCTION_SUFFIX) for name in shape.analysed.functions),
    )


def actions_for(need: Right | PrivilegeAction, name: str) -> list[tuple[PrivilegeAction, str]]:
    """Translate a right into (privilege, procedure or function name) pairs to check.

    The name is empty for a privilege that does not apply to one procedure or function.
    """
    own = (
        (need,)
        if isinstance(need, PrivilegeAction)
        else _ACTIONS_BY_PROCEDURE.get(name, _ACTIONS_BY_RIGHT[need])
    )
    actions = [(action, "") for action in (_Action.ACCESS, *own)]
    if name.endswith(FUNCTION_SUFFIX):
        actions.append((_Action.EXECUTE_FUNCTION, name.removesuffix(FUNCTION_SUFFIX)))
    elif name and " " not in name:  # other names stand for clauses, such as "@load csv"
        actions.append((_Action.EXECUTE_PROCEDURE, name.removeprefix("@")))
    return actions
