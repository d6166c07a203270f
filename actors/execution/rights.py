"""Authorization: the rights that requests and statements need, and the guard that checks them.

Every request of a gateway passes the ``Guard`` of the server that it reaches, before anything else
is done with it, and every query does again once it is parsed. The guard knows the users as of the
last log entry that was applied here, so what changes there counts from the next request on. A
request that is not in the table is refused. A procedure names its own right, and the engine asks
``Guard.authorize`` at each call, so a statement inside a string has no more rights than its user.

The refusals are those that drivers know. ``AuthorizationExpired`` makes a driver throw the
connection away and log on again; it is said of a login whose password was changed, or whose user
was removed or suspended since.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rayft.actors.auth.users import CLUSTER, NOBODY, User, Users
from rayft.actors.databases.directory import DEFAULT_DATABASE, DatabaseRecord
from rayft.actors.errors import NotLeader
from rayft.actors.rpc import requests
from rayft.actors.rpc.requests import Request
from rayft.actors.statements.rules import PROCEDURE_RULES, RULES, Need, OpenTo
from rayft.bolt import status as codes
from rayft.graph.cypher.procedures.load_csv import LOAD_CSV
from rayft.graph.cypher.syntax import Mode, commands
from rayft.graph.engine import Prepared
from rayft.graph.errors import GraphError
from rayft.graph.rights import Right

__all__ = ["OPERATIONS", "Guard", "rights_for"]


OPERATIONS: Mapping[type[Request], Need] = {
    requests.Run: Right.READ,  # and what ``rights_for`` says of the query
    requests.Pull: Right.READ,
    requests.Discard: Right.READ,
    requests.Begin: OpenTo.USER,  # drivers change passwords inside of transactions, too
    requests.Commit: OpenTo.USER,  # and what its queries needed, again
    requests.Rollback: OpenTo.GATEWAY,
    requests.Release: OpenTo.GATEWAY,
    requests.Outcome: OpenTo.GATEWAY,
    requests.Cancel: OpenTo.GATEWAY,
    requests.Vouch: OpenTo.GATEWAY,
    requests.Unknown: OpenTo.GATEWAY,  # nothing comes of it
    requests.Identify: OpenTo.GATEWAY,
    requests.ShowLanguage: OpenTo.USER,
    requests.FindDatabase: OpenTo.USER,
    requests.ShowDatabases: OpenTo.USER,
    requests.ChangeDatabases: Right.ADMINISTER,
    requests.ReadPart: Right.READ,  # as RUN
    # The requests of commands need what the table of commands says.
    requests.RaftInfo: RULES[commands.ShowRaftInfo].need,
    requests.StorageInfo: RULES[commands.ShowStorageInfo].need,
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
    requests.ShowUsers: RULES[commands.ShowUsers].need,
    requests.ShowMyself: RULES[commands.ShowCurrentUser].need,
    requests.ChangeUsers: RULES[commands.CreateUser].need,
    requests.ChangeOwnPassword: RULES[commands.ChangeOwnPassword].need,
    requests.ChangeLog: RULES[commands.SetChangeCapture].need,
    requests.SetLanguage: RULES[commands.SetDefaultLanguage].need,
    requests.Register: PROCEDURE_RULES["rayft.handle.register"].need,
}

# The activity that each right permits, for the error of a user who lacks it.
_TASKS = {
    Right.READ: "Reading the graph",
    Right.WRITE: "Writing to the graph",
    Right.LOAD: "LOAD CSV",
    Right.SCHEMA: "Changing indexes and constraints",
    Right.ADMINISTER: "This",
}
_ROLES = {
    Right.READ: "reader",
    Right.WRITE: "editor",
    Right.LOAD: "editor",
    Right.SCHEMA: "architect",
    Right.ADMINISTER: "admin",
}


def rights_for(prepared: Prepared) -> Mapping[Right, str]:
    """The rights that the text of a query shows it to need, each with the procedure that needs it.

    The name is empty for the right that reading or writing takes. A plan needs only reading.
    """
    if prepared.mode is Mode.EXPLAIN:
        return _KINDS["read"]
    shape = prepared.shape
    if not shape.analysed.calls:
        return _KINDS[prepared.kind]
    needed = {shape.procedures[name].right: name for name in shape.analysed.calls}
    needed.pop(Right.READ, None)
    return _KINDS["read" if prepared.only_catalog else prepared.kind] | needed


_KINDS = {
    "read": {Right.READ: ""},
    "show": {Right.READ: ""},
    "write": {Right.WRITE: ""},
    "schema": {Right.SCHEMA: ""},
}


class Guard:
    """Checks the rights of users. Any thread may call it, except for ``set_users``."""

    def __init__(self) -> None:
        self.users = Users()
        self._index = 0

    def set_users(self, users: Users, index: int) -> None:
        """Replace the users by those as of the log index ``index``."""
        self.users, self._index = users, index

    def check(self, request: Request) -> None:
        """Check that a request's user may send a request of this kind.

        Raises:
            GraphError: the user may not.
            NotLeader: this server has not heard of that login yet; another one will have.
        """
        need = OPERATIONS.get(type(request), OpenTo.CLUSTER)
        if isinstance(request, requests.Begin) and request.autocommit:
            need = Right.READ
        if request.login == CLUSTER or need is OpenTo.GATEWAY:
            return
        user = self._user(request.login)
        if need is OpenTo.CLUSTER:
            raise GraphError("Clients cannot ask for this.", code=codes.FORBIDDEN)
        if isinstance(need, Right):
            self._check_rights(user, (need,))

    def check_rights(self, request: Request, needed: Iterable[Right]) -> None:
        """Check that a request's user has all the ``needed`` rights. Raises as ``check`` does."""
        if request.login != CLUSTER:
            self._check_rights(self._user(request.login), needed)

    def authorize(self, login: int, right: Right, procedure: str = "") -> None:
        """Check one right, which ``procedure`` requires if it is named. Raises as ``check``."""
        if login != CLUSTER:
            self._check_rights(self._user(login), (right,), procedure)

    def home_database(self, request: Request) -> str:
        """The name of the database for a user's requests that name none."""
        return DEFAULT_DATABASE

    def check_access(self, request: Request, database: DatabaseRecord) -> None:
        """Check that a request's user may use a database. Raises as ``check`` does."""

    def may_see(self, request: Request, database: DatabaseRecord) -> bool:
        """Whether SHOW DATABASES lists a database for a request's user."""
        return True

    def administers(self, request: Request) -> bool:
        """Whether a request's user may see and terminate other users' transactions."""
        user = self.users.logged_in(request.login)
        return request.login == CLUSTER or (user is not None and user.is_administrator)

    def name(self, login: int) -> str:
        """The user name of a login; empty if it belongs to no user."""
        user = self.users.logged_in(login)
        return "" if user is None else user.name

    def is_over(self, login: int) -> bool:
        """Whether a login has become invalid, by a new password or a removed or suspended user."""
        if login in (CLUSTER, NOBODY) or login > self._index:
            return False
        user = self.users.logged_in(login)
        return user is None or user.suspended

    def _user(self, login: int) -> User:
        user = self.users.logged_in(login)
        if user is not None and not user.suspended:
            return user
        if login == NOBODY:
            raise GraphError(
                "No user is logged on over this connection. Nothing was done.",
                code=codes.UNAUTHORIZED,
            )
        if user is None and login > self._index:
            raise NotLeader("This server does not know this login yet.")
        raise GraphError(
            "This login is no longer valid: the user was suspended or removed, or has a new "
            "password. Nothing was done; log on again.",
            code=codes.AUTHORIZATION_EXPIRED,
        )

    def _check_rights(self, user: User, needed: Iterable[Right], procedure: str = "") -> None:
        for right in needed:  # none: the transaction in which the password is changed
            if user.change_required:
                raise GraphError(
                    f"The password of '{user.name}' must be changed before anything else can be "
                    "done: ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'. Nothing was done.",
                    code=codes.CREDENTIALS_EXPIRED,
                )
            if right not in user.rights:
                has = f"has {', '.join(user.roles)}" if user.roles else "has no role"
                task = _TASKS[right] if procedure in ("", LOAD_CSV) else f"Calling {procedure}"
                raise GraphError(
                    f"{task} needs the role {_ROLES[right]}, or a higher one; "
                    f"'{user.name}' {has}. Nothing was done.{self._missing_administrator()}",
                    code=codes.FORBIDDEN,
                )

    def _missing_administrator(self) -> str:
        if any(user.is_administrator for user in self.users.all()):
            return ""
        return (
            " No user of this cluster is an administrator, who could grant roles. To create one, "
            "restart a server with --auth_administrator_file."
        )
