"""The grammar of the commands about users.

::

    CREATE [OR REPLACE] USER ada [IF NOT EXISTS] SET PASSWORD 'x' [CHANGE [NOT] REQUIRED]
                                                 [SET STATUS ACTIVE | SUSPENDED]
    ... SET ENCRYPTED PASSWORD 'hash'              ... SET AUTH 'native' { SET PASSWORD ... }
    ... SET HOME DATABASE d                        ALTER USER ada REMOVE HOME DATABASE
    SET MAIN DATABASE d FOR ada                                                    Memgraph
    CREATE USER [IF NOT EXISTS] ada IDENTIFIED BY 'x'                              Memgraph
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
    ... PRIVILEGES AS [REVOKE] COMMANDS

Names and passwords may be parameters. All these forms are secret: no error quotes the text.
``roles.py`` has the forms about roles and privileges.

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions.
"""

import re
from dataclasses import replace
from typing import Final

from msgspec import structs

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form
from rayft.graph.cypher.parser.commands.roles import ROLE_FORMS
from rayft.graph.cypher.syntax import commands as c

_HASH_OF_MEMGRAPH: Final = re.compile(r"bcrypt:.{60}|sha256(-multiple)?:[0-9a-f]{64}")


def _create(reader: CommandReader) -> c.Action:
    name, if_not_exists = reader.new_name()
    if reader.accept("IDENTIFIED BY"):
        settings = c.UserSettings(_plain_password(reader), change_required=False)
    else:
        settings = _settings(reader)
    if settings.password is None:
        reader.fail("SET PASSWORD")
    return c.CreateUser(name, settings, "REPLACE" in reader.keywords, if_not_exists)


def _plain_password(reader: CommandReader) -> c.Text:
    """Parse a password in Memgraph's syntax. A password hash is refused."""
    password = reader.text()
    if isinstance(password, str) and _HASH_OF_MEMGRAPH.fullmatch(password):
        reader.error("Memgraph's hashes of passwords cannot be used, so give the password itself")
    return password


def _alter(reader: CommandReader) -> c.Action:
    name = reader.identifier()
    if_exists = reader.accept("IF EXISTS")
    if not reader.accept("REMOVE HOME DATABASE"):
        return c.AlterUser(name, _settings(reader), if_exists)
    settings = _settings(reader) if reader.next_is("SET") else c.UserSettings()
    return c.AlterUser(name, replace(settings, home=settings.home or ""), if_exists)


def _set_main_database(reader: CommandReader) -> c.Action:
    home = reader.dashed_name()
    reader.expect("FOR")
    return c.AlterUser(reader.identifier(), c.UserSettings(home=home))


def _settings(reader: CommandReader) -> c.UserSettings:
    """Parse one or more SET clauses."""
    settings = c.UserSettings()
    in_braces = False
    while reader.accept("SET"):
        if not in_braces and reader.accept("AUTH"):
            reader.accept("PROVIDER")
            if reader.string() != "native":
                reader.error(
                    "The only supported authentication provider is SET AUTH 'native' { ... }"
                )
            reader.expect("{")
            in_braces = True
            continue
        if reader.accept("STATUS"):
            suspended = reader.expect("ACTIVE", "SUSPENDED") == "SUSPENDED"
            settings = replace(settings, suspended=suspended)
        elif reader.accept("HOME DATABASE"):
            settings = replace(settings, home=reader.dashed_name())
        else:
            settings = _password(reader, settings)
        in_braces = in_braces and not reader.accept("}")
    if in_braces or settings == c.UserSettings():
        reader.fail("'}'" if in_braces else "SET")
    return settings


def _password(reader: CommandReader, settings: c.UserSettings) -> c.UserSettings:
    encrypted = not reader.accept("PLAINTEXT") and reader.accept("ENCRYPTED")
    reader.expect("PASSWORD")
    if not reader.next_is("CHANGE"):
        settings = replace(settings, password=reader.text(), encrypted=encrypted)
    if reader.accept("CHANGE"):
        required = reader.expect("REQUIRED", "NOT REQUIRED") == "REQUIRED"
        settings = replace(settings, change_required=required)
    return settings


def _alter_own_password(reader: CommandReader) -> c.Action:
    reader.expect("SET PASSWORD FROM")
    old = reader.text()
    reader.expect("TO")
    return c.ChangeOwnPassword(old, reader.text())


def _set_password(reader: CommandReader) -> c.Action:
    if reader.expect("FOR", "TO") == "FOR":
        name = reader.identifier()
        reader.expect("TO")
        return c.AlterUser(name, c.UserSettings(_plain_password(reader)))
    new = reader.text()
    reader.expect("REPLACE")
    return c.ChangeOwnPassword(reader.text(), new)


def _rename(reader: CommandReader) -> c.Action:
    name = reader.identifier()
    if_exists = reader.accept("IF EXISTS")
    reader.expect("TO")
    return c.RenameUser(name, reader.identifier(), if_exists)


def _drop(reader: CommandReader) -> c.Action:
    return c.DropUser(reader.identifier(), reader.accept("IF EXISTS"))


def _grant(reader: CommandReader) -> c.Action:
    roles = reader.list_of(reader.identifier)
    reader.expect("TO")
    return c.GrantRoles(roles, reader.list_of(reader.identifier))


def _revoke(reader: CommandReader) -> c.Action:
    roles = reader.list_of(reader.identifier)
    reader.expect("FROM")
    return c.RevokeRoles(roles, reader.list_of(reader.identifier))


def _show_users(reader: CommandReader) -> c.Action:
    with_auth = reader.accept("WITH AUTH")
    if _as_commands(reader):
        return c.ShowUserCommands(with_auth)
    if with_auth or reader.at_selection():
        return c.ShowUsers(with_auth)
    if reader.accept("PRIVILEGES") or reader.accept("PRIVILEGE"):
        return c.ShowOwnPrivileges(_command_form(reader))
    return c.ShowPrivileges(_names_before_privileges(reader), (), _command_form(reader))


def _show_roles(reader: CommandReader) -> c.Action:
    if not reader.at_selection() and not reader.next_is("WITH", "AS"):
        return c.ShowPrivileges((), _names_before_privileges(reader), _command_form(reader))
    with_users = reader.accept("WITH USERS") or reader.accept("WITH USER")
    return c.ShowRoles("POPULATED" in reader.keywords, with_users, _as_commands(reader))


def _names_before_privileges(reader: CommandReader) -> tuple[c.Text, ...]:
    names = reader.list_of(reader.identifier)
    reader.expect("PRIVILEGES", "PRIVILEGE")
    return names


def _as_commands(reader: CommandReader) -> bool:
    return reader.accept("AS COMMANDS") or reader.accept("AS COMMAND")


def _command_form(reader: CommandReader) -> str:
    """Parse an optional AS [REVOKE] COMMANDS. Return "GRANT", "REVOKE", or "" if absent."""
    if _as_commands(reader):
        return "GRANT"
    revokes = reader.accept("AS REVOKE COMMANDS") or reader.accept("AS REVOKE COMMAND")
    return "REVOKE" if revokes else ""


_CREATE: Final = (
    "CREATE [OR REPLACE] USER name [IF NOT EXISTS] SET PASSWORD 'password' [CHANGE [NOT] REQUIRED] "
    "[SET STATUS ACTIVE | SUSPENDED] [SET HOME DATABASE name]"
)
_ALTER: Final = (
    "ALTER USER name [IF EXISTS] SET PASSWORD 'password' [CHANGE [NOT] REQUIRED], or SET STATUS "
    "ACTIVE | SUSPENDED, or SET HOME DATABASE name, or REMOVE HOME DATABASE"
)
_GRANT: Final = "GRANT ROLE role, ... TO name, ..."
_FORMS: Final = (
    Form("CREATE USER", _create, _CREATE),
    Form("CREATE OR REPLACE USER", _create, _CREATE),
    Form("ALTER USER", _alter, _ALTER),
    Form(
        "ALTER CURRENT USER",
        _alter_own_password,
        "ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'",
    ),
    Form(
        "SET PASSWORD",
        _set_password,
        "SET PASSWORD FOR name TO 'password', or SET PASSWORD TO 'new' REPLACE 'old'",
    ),
    Form("RENAME USER", _rename, "RENAME USER name [IF EXISTS] TO new_name"),
    Form("DROP USER", _drop, "DROP USER name [IF EXISTS]"),
    Form("GRANT ROLE|ROLES", _grant, _GRANT),
    Form("REVOKE ROLE|ROLES", _revoke, "REVOKE ROLE role, ... FROM name, ..."),
    Form("SET MAIN DATABASE", _set_main_database, "SET MAIN DATABASE name FOR user"),
    Form("SHOW CURRENT USER", lambda _: c.ShowCurrentUser()),
    Form("SHOW CURRENT ROLE|ROLES", lambda _: c.ShowOwnRoles()),
    Form(
        "SHOW USER|USERS",
        _show_users,
        "SHOW USERS [WITH AUTH] [AS COMMANDS], or SHOW USER [name] PRIVILEGES",
    ),
    Form(
        "SHOW [ALL|POPULATED] ROLE|ROLES",
        _show_roles,
        "SHOW ROLES [WITH USERS] [AS COMMANDS], or SHOW ROLE name PRIVILEGES",
    ),
    Form(
        "SHOW [ALL] PRIVILEGE|PRIVILEGES",
        lambda reader: c.ShowPrivileges(commands=_command_form(reader)),
        "SHOW PRIVILEGES [AS [REVOKE] COMMANDS]",
    ),
)
USER_FORMS: Final = (*(structs.replace(form, secret=True) for form in _FORMS), *ROLE_FORMS)
