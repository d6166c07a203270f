"""Statements about users: their grammar, and what they ask for as a value.

::

    CREATE [OR REPLACE] USER ada [IF NOT EXISTS] SET PASSWORD 'x' [CHANGE [NOT] REQUIRED]
                                                 [SET STATUS ACTIVE | SUSPENDED]
    ... SET ENCRYPTED PASSWORD 'hash'              ... SET AUTH 'native' { SET PASSWORD ... }
    CREATE USER ada IDENTIFIED BY 'x'                                              Memgraph
    ALTER USER ada [IF EXISTS] SET PASSWORD 'x' [...], SET PASSWORD CHANGE REQUIRED, SET STATUS ...
    SET PASSWORD FOR ada TO 'x'                                                    Memgraph
    ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'
    SET PASSWORD TO 'new' REPLACE 'old'                                            Memgraph
    RENAME USER ada [IF EXISTS] TO countess        DROP USER ada [IF EXISTS]
    GRANT ROLE[S] editor, ... TO ada, ...          REVOKE ROLE[S] editor, ... FROM ada, ...
    SHOW USERS [WITH AUTH] [AS COMMANDS]           SHOW CURRENT USER
    SHOW [ALL | POPULATED] ROLES [WITH USERS] [AS COMMANDS]
    SHOW CURRENT ROLE[S]                                                           Memgraph
    SHOW PRIVILEGES     SHOW ROLE[S] editor, ... PRIVILEGES     SHOW USER[S] [ada, ...] PRIVILEGES

Names and passwords may be parameters. What stands behind YIELD, WHERE or RETURN is the engine's.

Passwords are in these texts, so a text that so much as begins like one of them is read here, in the
gateway, and goes nowhere else: to no server, log or cache. No message quotes one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NoReturn

from rayft.actors.auth.user_changes import (
    AlterUser,
    Change,
    CreateUser,
    DropUser,
    GrantRoles,
    OwnPassword,
    RenameUser,
    RevokeRoles,
)
from rayft.bolt import status as codes
from rayft.graph.cypher.parser.lexer import ANY_NAMES, tokenize, unescape_string
from rayft.graph.errors import CypherError, GraphError

__all__ = ["Asked", "Shown", "asks_for_hashes", "is_about_users", "parse_about_users"]

_BEGINS = re.compile(
    rb"""(?>(?:\s|//[^\r\n]*+|/\*(?:[^*]|\*(?!/))*+\*/|(?:EXPLAIN|PROFILE|CYPHER\s+[\d.]+)\b)*)
    (?:
        (?:CREATE\s+(?:OR\s+REPLACE\s+)?|ALTER\s+(?:CURRENT\s+)?|RENAME\s+|DROP\s+)(?:USER|ROLE)
      | SET\s+PASSWORD | GRANT | REVOKE | DENY
      | SHOW\s+(?:CURRENT\s+(?:USER|ROLES?) | USERS?(?!\s+DEFINED\b)
          | (?:(?:ALL|POPULATED)\s+)?(?:ROLE|PRIVILEGE)S?)
      | CALL\s+dbms\.showCurrentUser
    )\b""",
    re.IGNORECASE | re.VERBOSE,
)
# A command that the engine knows, in place of one about users.
_AS = "SHOW DATABASE "


@dataclass(frozen=True, slots=True)
class Asked:
    """A change, for which passwords are yet to be hashed. ``old``: the present one, to be shown."""

    change: Change
    password: str | None = field(default=None, repr=False)
    old: str | None = field(default=None, repr=False)
    encrypted: bool = False  # ``password`` is given as a hash

    def hashed(self, password: str) -> Change:
        """The change with the hash in its place."""
        assert isinstance(self.change, CreateUser | AlterUser | OwnPassword)
        return replace(self.change, password=password)


@dataclass(frozen=True, slots=True)
class Shown:
    """A table that is asked for.

    ``what``: "users", "current user", "who" (the same in an older form), "current role", "roles",
    "privileges", "user commands" or "role commands".
    ``rest``: the statement as a SHOW DATABASE, if something behind the table's name is to be done
    with it; else empty.
    """

    what: str
    rest: str = ""
    users: tuple[str, ...] | None = None  # privileges: of these users; none: of whoever asks
    roles: tuple[str, ...] = ()  # privileges: of these roles; none: of all
    with_users: bool = False
    populated: bool = False  # roles that somebody has
    with_auth: bool = False

    @property
    def yields(self) -> bool:
        """Whether YIELD chooses the columns."""
        return self.rest.removeprefix(_AS).lstrip()[:5].upper() == "YIELD"


def is_about_users(query: bytes) -> bool:
    """Whether a query is one of these statements, rightly written or not, and no Cypher."""
    return _BEGINS.match(query) is not None


def asks_for_hashes(query: bytes) -> bool:
    """Whether it is SHOW USERS AS COMMANDS, however that is written."""
    try:
        asked = parse_about_users(query.decode("utf-8", "replace"), {})
    except GraphError:
        return False
    return isinstance(asked, Shown) and asked.what == "user commands"


def parse_about_users(text: str, parameters: Mapping[str, Any]) -> Asked | Shown:
    """Raises ``GraphError``, with a text that quotes nothing."""
    try:
        return _Parser(text, parameters).statement()
    except CypherError:
        raise GraphError(
            "This statement about users has a quote or a comment that is not closed, or an unknown "
            "character. Nothing was done.",
            code=codes.STATEMENT_SYNTAX_ERROR,
        ) from None


class _Parser:
    """Recursive descent over the tokens of Cypher; ``_usage`` is what the statement should be."""

    def __init__(self, text: str, parameters: Mapping[str, Any]) -> None:
        self._text = text
        self._tokens = tokenize(text)
        kinds, values = self._tokens.kinds, self._tokens.values
        # A parameter or a text is no word of the statement, whatever is in it.
        self._words = [
            "" if kind in ("PARAMETER", "STRING") else value.upper()
            for kind, value in zip(kinds, values, strict=True)
        ]
        self._parameters = parameters
        self._at = 0
        self._usage = "SHOW USERS"

    def statement(self) -> Asked | Shown:
        for form, (usage, read) in _FORMS.items():
            if self._take(*form.split()):
                self._usage = usage
                asked = read(self)
                self._take(";")
                if self._tokens.kinds[self._at] != "EOF":
                    self._fail()
                return asked
        self._usage = "one of the forms in docs/users.md (roles and their rights are built in)"
        if self._is("EXPLAIN") or self._is("PROFILE"):
            self._usage = "the statement alone: only SHOW commands about users have plans"
        return self._fail()

    # ----------------------------------------------------------------- changes

    def _create(self, replaces: bool = False) -> Asked:
        change = CreateUser(self._name(), "", replaces=replaces)
        if self._take("IF", "NOT", "EXISTS"):
            change = replace(change, if_absent=True)
        if self._take("IDENTIFIED", "BY"):
            return Asked(replace(change, change_required=False), self._password())
        settings = self._settings()
        if settings.password is None:
            self._fail()
        altered = settings.change
        assert isinstance(altered, AlterUser)
        required = altered.change_required is not False
        change = replace(change, change_required=required, suspended=bool(altered.suspended))
        return replace(settings, change=change)

    def _create_or_replace(self) -> Asked:
        return self._create(replaces=True)

    def _alter(self) -> Asked:
        name, if_there = self._name(), self._take("IF", "EXISTS")
        settings = self._settings()
        assert isinstance(settings.change, AlterUser)
        change = replace(settings.change, name=name, if_there=if_there)
        return replace(settings, change=change)

    def _settings(self) -> Asked:
        """One SET or several; as a change of nobody."""
        change, password, encrypted, in_braces = AlterUser(""), None, False, False
        while self._take("SET"):
            if not in_braces and self._take("AUTH"):
                self._native()
                in_braces = True
                continue
            if self._take("STATUS"):
                suspended = self._take("SUSPENDED")
                if not suspended:
                    self._expect("ACTIVE")
                change = replace(change, suspended=suspended)
                continue
            hashed = not self._take("PLAINTEXT") and self._take("ENCRYPTED")
            self._expect("PASSWORD")
            if not self._is("CHANGE"):
                password, encrypted = self._password(), hashed
            if self._take("CHANGE"):
                required = not self._take("NOT")
                self._expect("REQUIRED")
                change = replace(change, change_required=required)
            in_braces = in_braces and not self._take("}")
        if in_braces or (change == AlterUser("") and password is None):
            self._fail()
        return Asked(change, password, encrypted=encrypted)

    def _native(self) -> None:
        """``[PROVIDER] 'native' {``"""
        self._take("PROVIDER")
        if self._next()[1] not in ("'native'", '"native"'):
            self._usage = (
                "SET AUTH 'native' { SET PASSWORD 'password' }; there is no other provider"
            )
            self._fail()
        self._expect("{")

    def _set_password_for(self) -> Asked:
        change = AlterUser(self._name())
        self._expect("TO")
        return Asked(change, self._password())

    def _set_own(self) -> Asked:
        new = self._password()
        self._expect("REPLACE")
        return Asked(OwnPassword(""), new, old=self._password())

    def _alter_own(self) -> Asked:
        old = self._password()
        self._expect("TO")
        return Asked(OwnPassword(""), self._password(), old=old)

    def _rename(self) -> Asked:
        name, if_there = self._name(), self._take("IF", "EXISTS")
        self._expect("TO")
        return Asked(RenameUser(name, self._name(), if_there))

    def _drop(self) -> Asked:
        return Asked(DropUser(self._name(), self._take("IF", "EXISTS")))

    def _grant(self) -> Asked:
        roles = self._names()
        self._expect("TO")
        return Asked(GrantRoles(roles, self._names()))

    def _revoke(self) -> Asked:
        roles = self._names()
        self._expect("FROM")
        return Asked(RevokeRoles(roles, self._names()))

    # ----------------------------------------------------------------- tables

    def _show_users(self) -> Shown:
        with_auth = self._take("WITH", "AUTH")
        if self._as_commands():
            return Shown("user commands", self._rest(), with_auth=with_auth)
        if with_auth or self._ends():
            return Shown("users", self._rest(), with_auth=with_auth)
        names = () if self._is("PRIVILEGE") or self._is("PRIVILEGES") else self._names()
        self._privileges()
        return Shown("privileges", self._rest(), users=names)

    def _show_current_user(self) -> Shown:
        return Shown("current user", self._rest())

    def _show_current_role(self) -> Shown:
        return Shown("current role", self._rest())

    def _call(self) -> Shown:
        if self._take("("):
            self._expect(")")
        return Shown("who", self._rest())

    def _show_roles(self) -> Shown:
        if self._ends() or self._is("WITH") or self._is("AS"):
            with_users = self._take("WITH", "USERS") or self._take("WITH", "USER")
            what = "role commands" if self._as_commands() else "roles"
            return Shown(what, self._rest(), with_users=with_users)
        roles = self._names()
        self._privileges()
        return Shown("privileges", self._rest(), roles=roles)

    def _show_populated_roles(self) -> Shown:
        return replace(self._show_roles(), populated=True)

    def _show_privileges(self) -> Shown:
        return Shown("privileges", self._rest())

    def _privileges(self) -> None:
        if not self._take("PRIVILEGE"):
            self._expect("PRIVILEGES")

    def _as_commands(self) -> bool:
        return self._take("AS", "COMMANDS") or self._take("AS", "COMMAND")

    def _ends(self) -> bool:
        """Whether the name of the table is complete."""
        return self._tokens.kinds[self._at] in ("YIELD", "WHERE", "RETURN", ";", "EOF")

    def _rest(self) -> str:
        """What is left, as a statement that the engine knows: blanks keep the places in it."""
        if not self._ends():
            self._fail()
        kinds, start = self._tokens.kinds, self._tokens.starts[self._at]
        if kinds[self._at] in (";", "EOF"):
            return ""
        self._at = len(kinds) - 1
        return _AS.ljust(start) + self._text[start:]

    # ----------------------------------------------------------------- parts

    def _names(self) -> tuple[str, ...]:
        names = [self._name()]
        while self._take(","):
            names.append(self._name())
        return tuple(names)

    def _name(self) -> str:
        kind, value = self._next()
        if kind == "PARAMETER":
            return self._parameter(value)
        if kind not in ANY_NAMES:
            self._fail()
        return value

    def _password(self) -> str:
        kind, value = self._next()
        if kind == "PARAMETER":
            return self._parameter(value)
        if kind != "STRING":
            self._fail()
        try:
            return unescape_string(value)
        except ValueError:
            self._fail()

    def _parameter(self, name: str) -> str:
        if name not in self._parameters:
            raise GraphError(
                f"Expected parameter(s): {name}", code="Neo.ClientError.Statement.ParameterMissing"
            )
        value = self._parameters[name]
        if not isinstance(value, str):
            raise GraphError(
                f"The parameter ${name} must be a string. Nothing was done.",
                code=codes.STATEMENT_TYPE_ERROR,
            )
        return value

    def _is(self, word: str) -> bool:
        return self._words[self._at] == word

    def _take(self, *words: str) -> bool:
        """Go on behind these words, if all of them are here."""
        if self._words[self._at : self._at + len(words)] != list(words):
            return False
        self._at += len(words)
        return True

    def _expect(self, word: str) -> None:
        if not self._take(word):
            self._fail()

    def _next(self) -> tuple[str, str]:
        kind, value = self._tokens.kinds[self._at], self._tokens.values[self._at]
        if kind != "EOF":
            self._at += 1
        return kind, value

    def _fail(self) -> NoReturn:
        raise GraphError(
            f"Write it as: {self._usage}. Nothing was done.", code=codes.STATEMENT_SYNTAX_ERROR
        ) from None


_CREATE = (
    "CREATE USER name [IF NOT EXISTS] SET PASSWORD 'password' [CHANGE [NOT] REQUIRED] "
    "[SET STATUS ACTIVE | SUSPENDED]"
)
_ALTER = (
    "ALTER USER name [IF EXISTS] SET PASSWORD 'password' [CHANGE [NOT] REQUIRED], or SET STATUS "
    "ACTIVE | SUSPENDED"
)
_SHOW_ROLES = "SHOW ROLES [WITH USERS] [AS COMMANDS] or SHOW ROLE name PRIVILEGES"
_SHOW_USERS = "SHOW USERS [WITH AUTH] [AS COMMANDS] or SHOW USER [name] PRIVILEGES"

# The first form that fits counts.
_FORMS: dict[str, tuple[str, Callable[[_Parser], Asked | Shown]]] = {
    "CREATE OR REPLACE USER": (
        _CREATE.replace("USER name [IF NOT EXISTS]", "OR REPLACE USER name"),
        _Parser._create_or_replace,
    ),
    "CREATE USER": (_CREATE, _Parser._create),
    "ALTER CURRENT USER SET PASSWORD FROM": (
        "ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'",
        _Parser._alter_own,
    ),
    "ALTER USER": (_ALTER, _Parser._alter),
    "SET PASSWORD FOR": ("SET PASSWORD FOR name TO 'password'", _Parser._set_password_for),
    "SET PASSWORD TO": ("SET PASSWORD TO 'new' REPLACE 'old'", _Parser._set_own),
    "RENAME USER": ("RENAME USER name [IF EXISTS] TO new_name", _Parser._rename),
    "DROP USER": ("DROP USER name [IF EXISTS]", _Parser._drop),
    "GRANT ROLES": ("GRANT ROLES role, ... TO name, ...", _Parser._grant),
    "GRANT ROLE": ("GRANT ROLE role TO name", _Parser._grant),
    "REVOKE ROLES": ("REVOKE ROLES role, ... FROM name, ...", _Parser._revoke),
    "REVOKE ROLE": ("REVOKE ROLE role FROM name", _Parser._revoke),
    "SHOW CURRENT USER": ("SHOW CURRENT USER", _Parser._show_current_user),
    "SHOW CURRENT ROLE": ("SHOW CURRENT ROLE", _Parser._show_current_role),
    "SHOW CURRENT ROLES": ("SHOW CURRENT ROLES", _Parser._show_current_role),
    "SHOW USERS": (_SHOW_USERS, _Parser._show_users),
    "SHOW USER": (_SHOW_USERS, _Parser._show_users),
    "SHOW ALL ROLES": (_SHOW_ROLES, _Parser._show_roles),
    "SHOW POPULATED ROLES": (_SHOW_ROLES, _Parser._show_populated_roles),
    "SHOW ROLES": (_SHOW_ROLES, _Parser._show_roles),
    "SHOW ROLE": (_SHOW_ROLES, _Parser._show_roles),
    "SHOW ALL PRIVILEGES": ("SHOW PRIVILEGES", _Parser._show_privileges),
    "SHOW PRIVILEGES": ("SHOW PRIVILEGES", _Parser._show_privileges),
    "SHOW PRIVILEGE": ("SHOW PRIVILEGES", _Parser._show_privileges),
    "CALL DBMS . SHOWCURRENTUSER": ("CALL dbms.showCurrentUser()", _Parser._call),
}
