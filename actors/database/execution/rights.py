"""Authorization: the privileges that requests and statements need, and the guard that checks them.

Every request of a gateway passes the ``PrivilegeGuard`` of the server that it reaches, at up to
three points: ``check`` before anything else is done with it, ``check_access`` once its database is
known, and ``authorize`` when its statement is bound (``binding.py``). A request that is not in
``needs.OPERATIONS`` is refused. The engine asks ``authorize`` again at each call of a procedure, so
a statement inside a string has no more rights than its user. Privileges on labels, types and keys
go to the engine as ``restrictions``.

The guard knows the users and roles as of the last log entry that was applied here, so a change
counts from the next request on.

The refusals are those that drivers know. ``AuthorizationExpired`` makes a driver throw the
connection away and log on again; it is returned for a login whose password was changed, or whose
user was removed or suspended since.

A request with the login ``CLUSTER`` comes from the cluster itself, and passes all checks unless it
impersonates a user. An *agent* is a client of ``rayft mcp``, whose *confinement* narrows its user's
rights to one database.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, NamedTuple

from rayft.actors.base.errors import NotLeader
from rayft.actors.database.auth.confinement import confinement_of, impersonates, narrowed
from rayft.actors.database.auth.permissions import Allowed, Permissions
from rayft.actors.database.auth.roles import BUILT_IN
from rayft.actors.database.auth.users import CLUSTER, NOBODY, User, Users
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    SYSTEM,
    DatabaseDirectory,
    DatabaseRecord,
)
from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.execution.needs import (
    RAW_ACTIONS,
    Demand,
    actions_for,
    database_need,
    needs_of,
)
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.statements.rules import OpenTo
from rayft.bolt import status as codes
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, PrivilegeAction, PrivilegeScope
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.sources import SourceAccess

_Action = PrivilegeAction
# The privileges with which a user who has no ACCESS still finds a database in SHOW DATABASES.
_ACTIONS_THAT_SHOW_A_DATABASE = (
    _Action.ACCESS,
    _Action.START,
    _Action.STOP,
    _Action.BACKUP,
    _Action.CREATE_DATABASE,
    _Action.DROP_DATABASE,
    _Action.ALTER_DATABASE,
    _Action.SET_DATABASE_ACCESS,
    _Action.SET_DATABASE_LANGUAGE,
)
# The requests of queries, which any user with some privilege may send.
_QUERY_REQUESTS = frozenset({requests.Begin, requests.Run, requests.Pull, requests.Commit})
# The only requests that an agent may send (``auth/confinement.py``).
_AGENT_REQUESTS = _QUERY_REQUESTS | {
    requests.Discard,
    requests.FindDatabase,
    requests.Settle,
    requests.ShowMyself,
}
_PASSED_CHECKS_MAX = 50_000


class _Admitted(NamedTuple):
    """A cache of passed privilege checks, valid for one version of the users and databases."""

    users: Users
    directory: DatabaseDirectory | None  # as of the same log index
    # Maps a passed check (requester and need) to the database's record. Altering the database
    # replaces its record, which invalidates the entry.
    passed: dict[tuple[Any, ...], DatabaseRecord | None]

    def allowed_to(self, user: User, database: DatabaseRecord | None) -> Allowed:
        """A user's permissions in a database, under the database's names in this state.

        The record is looked up again, because a renamed database gets its new name shortly before
        the guard gets the users with their updated home databases.
        """
        if database is not None and self.directory is not None:
            database = self.directory.numbered(database.number) or database
        return _allowed(self.users.permissions(user), user, database)

    def add(self, key: tuple[Any, ...], database: DatabaseRecord | None = None) -> None:
        if len(self.passed) >= _PASSED_CHECKS_MAX:
            self.passed.clear()  # cachetools would need a lock between threads
        self.passed[key] = database


class PrivilegeGuard:
    """Checks the privileges of users. Any thread may call it, except for ``set_users``.

    The user of a request is the impersonated one, if there is one. The methods that check raise
    ``GraphError`` if that user lacks the privilege, and ``NotLeader`` if this server has not heard
    of the login yet; the gateway then tries another server.
    """

    def __init__(self) -> None:
        self.users = Users()
        self.version = 0  # rises with each change of the users, the directory or the functions
        self.user_code: frozenset[str] = frozenset()  # the registered names, in lower case
        self._index = 0
        self._admitted = _Admitted(self.users, None, {})

    def set_users(
        self, users: Users, index: int, directory: DatabaseDirectory | None = None
    ) -> None:
        """Replace the users and roles by those as of the log index ``index``."""
        if users is not self.users or directory is not self._admitted.directory:
            self.users, self._admitted = users, _Admitted(users, directory, {})
            self.version += 1
        self._index = index

    # ----------------------------------------------------------------- checks

    def check(self, request: Request) -> None:
        """Check that a request's user may send a request of this kind."""
        if request.login == CLUSTER and not request.impersonated:
            return
        admitted = self._admitted
        who = (request.login, request.token_user, request.impersonated)
        if who in admitted.passed and type(request) in _QUERY_REQUESTS:
            return
        users = admitted.users
        for need in needs_of(request):
            if need is OpenTo.GATEWAY:
                return
            user = self._user(request, users)
            if user.confinement is not None and type(request) not in _AGENT_REQUESTS:
                raise _not_for_agents("This command", user)
            if need is OpenTo.CLUSTER:
                raise GraphError(
                    "This request is internal to the cluster, and clients cannot send it.",
                    code=codes.FORBIDDEN,
                )
            if need is OpenTo.USER:
                continue
            _check_password(request, user)
            if users.permissions(user).is_empty:
                raise _forbidden("This request needs a role with privileges", user, users)
            admitted.add(who)
            if isinstance(need, PrivilegeAction) and DEFINITIONS[need].scope is PrivilegeScope.DBMS:
                self.require(request, need)
            elif need is Right.ADMINISTER:
                self.require(request, _Action.ALL_DBMS)
        if type(request) is requests.BackupLog:
            self.require_everywhere(request, _Action.BACKUP)
        elif type(request) is requests.QueryStatistics:
            # SHOW TRANSACTION on any one database suffices, because the answer omits the databases
            # that the user may not see.
            everywhere = users.permissions(user).everywhere()
            if not any(allowed.allows(_Action.SHOW_TRANSACTION, "") for allowed in everywhere):
                self.require_everywhere(request, _Action.SHOW_TRANSACTION)
        elif type(request) is requests.ShowMyself:
            general = users.permissions(user).general
            for name in request.calls:
                self._require(users, user, general, _Action.EXECUTE_PROCEDURE, name, None, name)
            for name in request.functions:
                self._require(users, user, general, _Action.EXECUTE_FUNCTION, name, None, name)

    def check_access(self, request: Request, database: DatabaseRecord) -> None:
        """Check that a request's user may send that request to a database."""
        if type(request) is requests.Begin and request.statement is not None:
            self.authorize(request, database, Right.READ)
            return
        if _is_cluster(request) or type(request) is requests.Outcome:
            return
        need = database_need(request)
        if need is OpenTo.USER:
            # Any user may look up the default database and their home database. Drivers do that
            # before they can change a password or send any command.
            at_home = database.name == DEFAULT_DATABASE or _is_home(self.user(request), database)
            if not (at_home or self.may_see(request, database)):
                self.require(request, _Action.ACCESS, database)
        elif isinstance(need, Right):
            self.authorize(request, database, need)
        elif isinstance(need, PrivilegeAction):
            self.require(request, need, database)
        if requests.is_of_replica(request) and not self._allowed(request, database).sees_all:
            needs = (
                f"An embedded replica holds all of '{database.name}', so it needs MATCH {{*}} on "
                "all of the graph, without denials"
            )
            raise _forbidden(needs, self._user(request, self.users), self.users)
        if type(request) is requests.StorageInfo and not self._allowed(request, database).sees_all:
            raise GraphError(
                "The storage statistics are hidden from this user, who may not read the whole "
                "graph.",
                code=codes.FORBIDDEN,
            )

    def authorize(
        self,
        request: Request,
        database: DatabaseRecord,
        need: Right | PrivilegeAction,
        name: str = "",
    ) -> None:
        """Check the rights for a statement in a database, or for its call of ``name``."""
        if request.login == CLUSTER and not request.impersonated:
            return
        if name and request.impersonated:
            self._check_user_code(request, name)
        admitted = self._admitted
        key = request.login, request.token_user, request.impersonated, database.number, need, name
        if admitted.passed.get(key) is database:
            return
        users = admitted.users
        user = self._user(request, users)
        _check_password(request, user)
        allowed = admitted.allowed_to(user, database)
        for action, about in actions_for(need, name):
            # The database "system" has no graph, and is open to all.
            if database is not SYSTEM or DEFINITIONS[action].scope is not PrivilegeScope.DATABASE:
                self._require(users, user, allowed, action, about, database, name)
        if database.is_of_past:
            self._require(users, user, allowed, _Action.READ_PAST, "", database)
        admitted.add(key, database)

    def _check_user_code(self, request: Request, name: str) -> None:
        """Raise ``GraphError`` if an agent calls a registered function without permission."""
        called = name.removesuffix(FUNCTION_SUFFIX)
        confinement = confinement_of(request.impersonated)
        if confinement and not confinement.functions and called.lower() in self.user_code:
            user = self._user(request, self.users)
            raise _not_for_agents(
                f"Calling the registered code {called}", user, "--allow_functions"
            )

    @staticmethod
    def check_same_user(request: Request, first: Request) -> None:
        """Check that a request has the user of ``first``, which has begun its transaction."""
        who = request.login, request.token_user, request.impersonated
        if who != (first.login, first.token_user, first.impersonated):
            raise GraphError(
                "Another user has begun this transaction, and only that user may continue it. "
                "The transaction was rolled back.",
                code=codes.FORBIDDEN,
            )

    def check_rights(
        self, request: Request, database: DatabaseRecord, needed: Iterable[Demand]
    ) -> None:
        """Check that the user still has all rights that the transaction has used so far."""
        for need, name in needed:
            self.authorize(request, database, need, name)

    def require(
        self, request: Request, action: PrivilegeAction, database: DatabaseRecord | None = None
    ) -> None:
        """Check one privilege: on a database, or else on the DBMS or on databases in general."""
        if not _is_cluster(request):
            users = self.users
            user = self._user(request, users)
            _check_password(request, user)
            allowed = _allowed(users.permissions(user), user, database)
            self._require(users, user, allowed, action, "", database)

    def require_everywhere(self, request: Request, action: PrivilegeAction) -> None:
        """Check a privilege on all databases, present and future."""
        if not _is_cluster(request):
            users = self.users
            user = self._user(request, users)
            for allowed in users.permissions(user).everywhere():
                self._require(users, user, allowed, action, "", None)

    @staticmethod
    def _require(
        users: Users,
        user: User,
        allowed: Allowed,
        action: PrivilegeAction,
        about: str,
        database: DatabaseRecord | None,
        called: str = "",
    ) -> None:
        """Raise ``GraphError`` unless ``allowed`` permits ``action``, and explain what is missing.

        ``about`` is the procedure or function to which the privilege applies, if any. ``called`` is
        the name of the call that needs it, for the message.
        """
        if database is not None and not _is_open_to(user, database):
            raise _not_for_agents(f"The database '{database.name}'", user)
        if action is _Action.READ_PAST:
            if allowed.reads_past:
                return
            needs = f"Reading the past needs {_describe_privilege(action, about, database)}"
            reason = "which is denied" if allowed.denies(action) else "since some data is hidden"
            raise _forbidden(f"{needs}, {reason}", user, users)
        if user.confinement is not None and not user.confinement.keeps(action):
            words = DEFINITIONS[action].words
            task = f"{_describe_attempt(action, called)} needs the privilege {words}"
            raise _not_for_agents(
                f"{task}, which", user, "--allow_files" * (action is _Action.LOAD)
            )
        if action is _Action.WRITE:
            if allowed.may_write:
                return
        elif action is _Action.DELETE:
            if allowed.deletes_all:
                return
            raise _forbidden("DROP GRAPH needs DELETE on all of the graph", user, users)
        elif allowed.allows(action, about):
            if action in RAW_ACTIONS and not (allowed.sees_all and allowed.allows(_Action.ACCESS)):
                words = DEFINITIONS[action].words
                needs = f"{words} also needs ACCESS and MATCH {{*}} on all of the graph"
                raise _forbidden(f"{needs}, without denials", user, users)
            return
        task = _describe_attempt(action, called)
        privilege = _describe_privilege(action, about, database)
        if allowed.denies(action, about):
            raise _forbidden(f"{task} needs {privilege}, which is denied", user, users)
        needs = f"{task} needs the role {_least_role(action)}, or another one with {privilege}"
        raise _forbidden(needs, user, users)

    # --- lookups that do not raise ---------------------------------------------

    def restrictions(self, request: Request, database: DatabaseRecord) -> Restrictions | None:
        """The restrictions of a request's user in a graph; None for unrestricted access."""
        if database is SYSTEM or _is_cluster(request):
            return None
        return self._allowed(request, database).restrictions

    def past_restrictions(self, request: Request, database: DatabaseRecord) -> Restrictions | None:
        """The user's restrictions if they hide data, and the user may not read the past."""
        if _is_cluster(request):
            return None
        allowed = self._allowed(request, database)
        return None if allowed.sees_all or allowed.reads_past else allowed.restrictions

    def acting_users(self, request: Request) -> list[User]:
        """The user who has logged on, and the impersonated one; none for the cluster itself."""
        found = _logged_in(request, self.users), self.user(request)
        return [user for user in found if user is not None]

    def may(
        self,
        request: Request,
        action: PrivilegeAction,
        database: DatabaseRecord | None = None,
        name: str = "",
    ) -> bool:
        """Whether a request's user has a privilege; ``name`` is the user it applies to, if any."""
        return _is_cluster(request) or self._allowed(request, database).allows(action, name)

    def may_see(self, request: Request, database: DatabaseRecord) -> bool:
        """Whether SHOW DATABASES or SHOW ALIASES lists a database for a request's user."""
        if _is_cluster(request):
            return True
        allowed = self._allowed(request, database)
        for_aliases = type(request) is requests.ShowDatabases and request.for_aliases
        if for_aliases and (
            allowed.allows(_Action.SHOW_ALIAS) or allowed.denies(_Action.SHOW_ALIAS)
        ):
            return allowed.allows(_Action.SHOW_ALIAS)
        return any(map(allowed.allows, _ACTIONS_THAT_SHOW_A_DATABASE))

    def sees_schema(self, request: Request, database: DatabaseRecord) -> bool:
        """Whether a request's user may list the indexes and constraints of a database."""
        return all(
            self.may(request, p, database) for p in (_Action.SHOW_INDEX, _Action.SHOW_CONSTRAINT)
        )

    def source_access(self, request: Request, database: DatabaseRecord) -> SourceAccess:
        """What a request's user may do with the records of a database's sources.

        The record of a table names keys and steers later loads, as a constraint does, so the
        privileges for constraints apply to it. A user who may read and change all data needs none
        of them, since a record can neither tell that user a secret nor lend that user a right.
        """
        restrictions = self.restrictions(request, database)
        if restrictions is None or restrictions.allows_all_data:
            return SourceAccess()
        loads_and_sees_all = restrictions.may_write and not restrictions.hides
        return SourceAccess(
            reads_shared=loads_and_sees_all or self.may(request, _Action.SHOW_CONSTRAINT, database),
            writes_shared=self.may(request, _Action.CREATE_CONSTRAINT, database),
            drops_tables=self.may(request, _Action.DROP_CONSTRAINT, database),
            manages_loads=False,
        )

    def administers(self, request: Request) -> bool:
        """Whether a request's user has ALL DBMS PRIVILEGES."""
        return self.may(request, _Action.ALL_DBMS)

    def home_database(self, request: Request) -> str:
        """The name of the database to use for this user's requests that do not specify one."""
        user = self.user(request)
        return DEFAULT_DATABASE if user is None else user.home or DEFAULT_DATABASE

    def name(self, request: Request) -> str:
        """The name of a request's user; empty if it has none."""
        user = self.user(request)
        return "" if user is None else user.name

    def identity(self, request: Request) -> str:
        """The id that marks a request's user as an object's owner; empty if there is no user."""
        user = self.user(request)
        return "" if user is None else user.identity

    def impersonator(self, request: Request) -> str | None:
        """The name of the user who has logged on, if a request impersonates another one."""
        if not impersonates(request.impersonated):
            return None
        user = _logged_in(request, self.users)
        return "" if user is None else user.name

    def user(self, request: Request) -> User | None:
        """The user of a request, without any check; None if it has none."""
        if impersonates(request.impersonated):
            return self.users.named(request.impersonated)
        return _logged_in(request, self.users)

    def revocation(
        self, request: Request, database: DatabaseRecord, before: Users
    ) -> Callable[[], GraphError] | None:
        """Check whether a change of users must abort the transaction that ``request`` began.

        ``before`` is the state before the change. Returns a function that makes the error, or None
        if the transaction may continue.
        """
        if _is_cluster(request):
            return None
        users = self.users
        try:
            user = self._user(request, users)
            earlier = self._user(request, before)
        except NotLeader:
            return None
        except GraphError:
            return terminated if self._allowed(request, None) is _NOTHING else None
        allowed_now = _allowed(users.permissions(user), user, database)
        allowed_before = _allowed(before.permissions(earlier), earlier, database)
        return _privilege_lost if allowed_now.is_narrower_than(allowed_before) else None

    # ----------------------------------------------------------------- users

    def _allowed(self, request: Request, database: DatabaseRecord | None) -> Allowed:
        """The permissions of a request's user; empty if the request has no valid user."""
        admitted = self._admitted
        try:
            user = self._user(request, admitted.users)
        except GraphError, NotLeader:
            return _NOTHING
        return admitted.allowed_to(user, database)

    def _user(self, request: Request, users: Users) -> User:
        """Return a request's user, or raise if it is invalid. Not for the cluster's requests."""
        user = _logged_in(request, users)
        if request.token_user is not None and user is not None and users.named(user.name):
            raise GraphError(
                ErrorText(
                    f"The token names '{user.name}', who is also a user with a password here. "
                    "Rename or drop that user, or log on with the password."
                ),
                code=codes.FORBIDDEN,
            )
        if request.login != CLUSTER and (user is None or user.suspended):
            raise self._invalid_login_error(request.login, user)
        if request.impersonated:
            if (confinement := confinement_of(request.impersonated)) is not None:
                return replace(user or User("", "", CLUSTER), confinement=confinement)
            return _impersonated(request.impersonated, user, users)
        assert user is not None, "callers let the cluster's own requests pass"
        return user

    def _invalid_login_error(self, login: int, user: User | None) -> Exception:
        """The error for a login without a valid user.

        A login is a log index. If it is newer than this server's state, another server may know it.
        """
        if login == NOBODY:
            return GraphError(
                ErrorText("No user is logged on over this connection."),
                code=codes.UNAUTHORIZED,
            )
        if user is None and login > self._index:
            return NotLeader("This server has not yet replicated this login.")
        return GraphError(
            ErrorText(
                "This login is no longer valid: the user was suspended or removed, or has a new "
                "password.",
                outcome="Nothing was done; log on again.",
            ),
            code=codes.AUTHORIZATION_EXPIRED,
        )


_NOTHING = Allowed(())


def _is_cluster(request: Request) -> bool:
    return request.login == CLUSTER and not request.impersonated


def _logged_in(request: Request, users: Users) -> User | None:
    """The user who has logged on, with a password or a token."""
    token = request.token_user
    if token is None:
        return users.logged_in(request.login)
    return users.of_token(token.name, token.roles)


def _impersonated(name: str, asker: User | None, users: Users) -> User:
    """Return the user whom ``asker`` impersonates. ``asker`` is None for the cluster itself."""
    if asker is not None:
        if asker.change_required:
            raise _password_expired(asker)
        if not users.permissions(asker).general.allows(_Action.IMPERSONATE, name):
            needs = f"Impersonating '{name:.100}' needs the privilege IMPERSONATE on the DBMS"
            raise _forbidden(needs, asker, users)
    user = users.named(name)
    if user is None or user.suspended:
        raise GraphError(
            ErrorText(
                f"Cannot impersonate '{name:.100}': there is no such user, or the user is "
                "suspended."
            ),
            code=codes.FORBIDDEN,
        )
    return user


def _is_home(user: User | None, database: DatabaseRecord) -> bool:
    home = DEFAULT_DATABASE if user is None else user.home or DEFAULT_DATABASE
    return home == database.name or home in database.aliases or home in database.parent_names


def _is_open_to(user: User, database: DatabaseRecord) -> bool:
    """Whether a database is within the confinement of a user, if there is one."""
    confinement = user.confinement
    return confinement is None or database is SYSTEM or database.name == confinement.database


def _allowed(permissions: Permissions, user: User, database: DatabaseRecord | None) -> Allowed:
    if user.confinement is None:
        return _granted(permissions, user, database)
    if database is not None and not _is_open_to(user, database):
        return _NOTHING
    return narrowed(_granted(permissions, user, database), user.confinement)


def _granted(permissions: Permissions, user: User, database: DatabaseRecord | None) -> Allowed:
    """A user's permissions in a database. Those in a branch derive from its parent's."""
    if database is None:
        return permissions.general
    is_home = permissions.has_home_privileges and _is_home(user, database)
    if database.parent is None:
        return permissions.in_database(database.number, is_home)
    allowed = permissions.in_database(database.parent, is_home)
    return allowed.in_own_branch if database.owner == user.identity else allowed.in_branch


def _check_password(request: Request, user: User) -> None:
    if user.change_required and not impersonates(request.impersonated):
        raise _password_expired(user)


# --------------------------------------------------------------------- errors


def _password_expired(user: User) -> GraphError:
    return GraphError(
        ErrorText(
            f"The password of '{user.name}' must be changed before anything else can be done: "
            "ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'."
        ),
        code=codes.CREDENTIALS_EXPIRED,
    )


def _privilege_lost() -> GraphError:
    return GraphError(
        ErrorText.of_it(
            "The user has lost a privilege while this transaction was open, so it was rolled back."
        ),
        code=codes.FORBIDDEN,
    )


def _not_for_agents(subject: str, user: User, flag: str = "") -> GraphError:
    assert user.confinement is not None, "the user is an agent"
    reason = (
        f"{subject} is not open to this agent, whose rights end at the data, indexes and "
        f"constraints of '{user.confinement.database}'."
    )
    remedy = f"A person can grant it with rayft mcp {flag}." if flag else "Ask a person."
    return GraphError(ErrorText(reason, remedy), code=codes.FORBIDDEN)


def _forbidden(needs: str, user: User, users: Users) -> GraphError:
    has = f"has {', '.join(user.roles)}" if user.roles else "has no role"
    advice = (
        ""
        if users.has_administrator or user.login == NOBODY
        else " No user of this cluster is an administrator, who could grant roles. To create one, "
        "restart a server with --auth_administrator_file."
    )
    if user.home_dropped and users.permissions(user).has_home_privileges:
        advice += (
            " The user's home database was dropped, so grants ON HOME have no effect until ALTER "
            "USER ... SET HOME DATABASE names one again."
        )
    return GraphError(
        ErrorText(f"{needs}; '{user.name}' {has}.", advice.lstrip()), code=codes.FORBIDDEN
    )


def _describe_attempt(action: PrivilegeAction, called: str) -> str:
    """Describe the attempted action, as the subject of a sentence."""
    if called and action is not _Action.ACCESS and not called.startswith("@"):
        return f"Calling {called.removesuffix(FUNCTION_SUFFIX)}"
    return {_Action.LOAD: "LOAD CSV", _Action.WRITE: "Writing to the graph"}.get(action, "This")


def _describe_privilege(
    action: PrivilegeAction, about: str, database: DatabaseRecord | None
) -> str:
    definition = DEFINITIONS[action]
    if definition.scope in (PrivilegeScope.DBMS, PrivilegeScope.DATA):
        place = definition.scope.value
    else:
        place = f"{definition.scope.value} {'*' if database is None else _granted_on(database)}"
    return " ".join(filter(None, ("the privilege", definition.words, about, "ON", place)))


def _granted_on(database: DatabaseRecord) -> str:
    """The name that privileges on a database are granted on. A branch has those of its parent."""
    return database.parent_names[0] if database.is_branch else database.name


def _least_role(action: PrivilegeAction) -> str:
    """The built-in role with the fewest privileges that allows an action."""
    names = ("reader", "editor", "architect")
    allowing = (name for name in names if Allowed(BUILT_IN[name].privileges).allows(action))
    return next(allowing, "admin")
