"""Executes the commands that show roles and privileges, such as SHOW ROLES and SHOW PRIVILEGES.

Privileges are shown as rows, or as the commands that would create them.
"""

import asyncio
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from rayft.actors.database.auth.memgraph_privileges import NO_DEFAULT_DATABASE
from rayft.actors.database.auth.roles import (
    BUILT_IN,
    EVERY_DATABASE,
    FIRST_ROLES,
    HOME_DATABASE,
    PUBLIC,
    RolePrivilege,
    decode_privileges,
)
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.current_database import resolved
from rayft.actors.database.gateway.commands.property_rules import pattern_text
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.gateway.commands.user_tables import Users
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.cypher.syntax.privileges import (
    DEFINITIONS,
    NODE,
    PrivilegeAction,
    PrivilegeScope,
    Qualifier,
)
from rayft.graph.errors import GraphError

_COLUMNS: Final = ["access", "action", "resource", "graph", "segment", "role", "immutable"]
_EXECUTED: Final = {
    PrivilegeAction.EXECUTE_PROCEDURE: "PROCEDURE",
    PrivilegeAction.EXECUTE_FUNCTION: "FUNCTION",
}


@dataclass(frozen=True, slots=True)
class _RoleListing:
    """A server's answer about roles (``user_registry.shown_users``)."""

    users: Users
    roles: Mapping[str, str]  # the encoded privileges, by role name
    databases: Mapping[str, str]  # database names, by database number


@dataclass(frozen=True, slots=True)
class HeldPrivilege:
    """A privilege, the name of its database, and the role or user that holds it."""

    privilege: RolePrivilege
    graph: str
    role: str | None  # None for a user's own privilege
    user: str | None = None
    label_set: Collection[str] = ()  # all labels of the privilege's rule, if it names several


async def fetch(context: CommandContext, request: requests.StateRequest) -> _RoleListing:
    """Ask a server about users, roles and privileges."""
    answer = await context.caller.read(request)
    return _RoleListing(answer["users"], answer["roles"], answer["databases"])


async def named_data(context: CommandContext) -> list[list[Any]]:
    """The rows of ``rayft.import.privileges`` (``auth/named_data.py``)."""
    name = await resolved(context, context.step.database)
    rows = await context.caller.read_about(name, requests.ShowUsers(wanted="names", database=name))
    if rows is None:
        raise GraphError(
            f"This procedure needs the privilege WRITE on the graph {name}. Nothing was done.",
            code=codes.FORBIDDEN,
        )
    return list(rows)


async def _roles(context: CommandContext, action: c.ShowRoles) -> Table:
    wanted = "members" if action.with_users or action.populated else "roles"
    request = requests.ShowUsers(read_only=context.step.read_only, wanted=wanted)
    listing = await fetch(context, request)
    members: dict[str, list[str]] = {role: [] for role in sorted(listing.roles)}
    for user in listing.users:
        for role in (PUBLIC, *user["roles"]):
            members.setdefault(role, []).append(user["name"])
    if action.populated:
        members = {role: names for role, names in members.items() if names}
    if action.as_commands:
        return ["command"], [[text] for text in _role_commands(members, action.with_users)]
    if action.with_users:
        fields = ["role", "member"]
        rows: list[list[Any]] = [
            [role, name] for role, names in members.items() for name in (*names,) or (None,)
        ]
    else:
        fields = ["role"]
        rows = [[role] for role in members]
    if context.has_yield:
        return [*fields, "immutable"], [[*row, row[0] in BUILT_IN] for row in rows]
    return fields, rows


def _role_commands(members: Mapping[str, list[str]], with_users: bool) -> Iterator[str]:
    for role, names in members.items():
        if role not in FIRST_ROLES:
            yield f"CREATE ROLE {quoted_name(role)}"
        shown = role if role in BUILT_IN else quoted_name(role)
        if with_users and role != PUBLIC:
            for name in names:
                yield f"GRANT ROLE {shown} TO {quoted_name(name)}"


async def _privileges(context: CommandContext, action: c.ShowPrivileges) -> Table:
    users = list(map(context.string, action.users))
    roles = list(map(context.string, action.roles))
    client = context.caller.client
    if set(users) == {client.impersonated or client.login.name}:
        return await _own_privileges(context, c.ShowOwnPrivileges(action.commands))
    request = requests.ShowUsers(
        read_only=context.step.read_only, wanted="privileges", users=users, roles=roles
    )
    listing = await fetch(context, request)
    held = of_users(listing, users) if users else of_roles(listing, roles)
    return await _table(context, held, action.commands, for_users=bool(users))


async def _own_privileges(context: CommandContext, action: c.ShowOwnPrivileges) -> Table:
    listing = await fetch(context, requests.ShowMyself(read_only=True, with_privileges=True))
    return await _table(context, of_users(listing, []), action.commands, for_users=True)


def of_roles(listing: _RoleListing, names: list[str]) -> Iterator[HeldPrivilege]:
    """Yield the privileges of the named roles.

    If ``names`` is empty, yield the privileges of all roles, and those granted directly to users.
    """
    for role in sorted(set(names) & listing.roles.keys() if names else listing.roles):
        yield from _decoded(listing, listing.roles[role], role, None)
    if not names:
        for user in listing.users:
            yield from _decoded(listing, user.get("privileges", "[]"), None, user["name"])


def of_users(listing: _RoleListing, names: list[str]) -> Iterator[HeldPrivilege]:
    """Yield the privileges of the named users, including those of their roles.

    Empty ``names`` stands for all users in the listing.
    """
    for user in listing.users:
        if not names or user["name"] in names:
            for role in (PUBLIC, *user["roles"]):
                yield from _decoded(listing, listing.roles.get(role, "[]"), role, user["name"])
            yield from _decoded(listing, user.get("privileges", "[]"), None, user["name"])


def _decoded(
    listing: _RoleListing, text: str, role: str | None, user: str | None
) -> Iterator[HeldPrivilege]:
    """Decode and yield the privileges in ``text``, without the grants on dropped databases."""
    places = {EVERY_DATABASE: "*", HOME_DATABASE: "HOME"}
    privileges = decode_privileges(text)
    label_sets = dict[str, set[str]]()
    for privilege in privileges:
        if privilege.label_set:
            label_sets.setdefault(privilege.label_set, set()).add(privilege.name)
    for privilege in privileges:
        graph = places.get(privilege.database) or listing.databases.get(str(privilege.database))
        if graph := graph or privilege.free_name:
            yield HeldPrivilege(
                privilege, graph, role, user, label_sets.get(privilege.label_set, ())
            )


async def _table(
    context: CommandContext, held: Iterator[HeldPrivilege], form: str, *, for_users: bool
) -> Table:
    """Build the table of SHOW PRIVILEGES, in a thread because it may have 100,000 rows.

    ``form`` is "" for rows, "REVOKE" for the commands that revoke the privileges, and otherwise
    stands for the commands that create them.
    """
    # NO_DEFAULT_DATABASE is a marker and not a privilege. It is listed only among the commands that
    # recreate a role.
    if form in ("", "REVOKE"):
        held = (one for one in held if one.privilege != NO_DEFAULT_DATABASE)
    else:  # no statement can deny anything on a name that no database has
        held = (one for one in held if not one.privilege.free_name)
    if not form:
        fields = [*_COLUMNS, "user"] if for_users else _COLUMNS
        return fields, await asyncio.to_thread(lambda: [_row(one)[: len(fields)] for one in held])
    fields = ["command", "immutable"] if context.has_yield else ["command"]

    def rows() -> list[list[Any]]:
        is_built_in_by_command = {
            _command(one, form == "REVOKE", for_users): one.role in BUILT_IN for one in held
        }
        return [[*row][: len(fields)] for row in sorted(is_built_in_by_command.items())]

    return fields, await asyncio.to_thread(rows)


def _row(held: HeldPrivilege) -> list[Any]:
    """One privilege's values for ``_COLUMNS``, followed by its user."""
    privilege = held.privilege
    definition = DEFINITIONS[privilege.action]
    name = privilege.name or "*"
    resource = {PrivilegeScope.GRAPH: "graph", PrivilegeScope.DATA: "all_data"}.get(
        definition.scope, "database"
    )
    segment = f"{privilege.element}({name})" if privilege.element else "database"
    match definition.qualifier:
        case Qualifier.KEYS:
            resource = f"property({privilege.key})" if privilege.key else "all_properties"
        case Qualifier.LABELS:
            resource = f"label({name})" if privilege.name else "all_labels"
            segment = "NODE(*)"
        case Qualifier.USERS:
            segment = f"USER({name})"
        case Qualifier.PATTERNS:
            segment = f"{_EXECUTED[privilege.action]}({name})"
    if privilege.action is PrivilegeAction.MEMGRAPH:
        resource = privilege.key
    if privilege.condition:
        segment = pattern_text(privilege)
    return [
        "DENIED" if privilege.denied else "GRANTED",
        "execute" if privilege.action in _EXECUTED else privilege.action.value,
        resource,
        held.graph,
        segment,
        held.role,
        held.role in BUILT_IN,
        held.user,
    ]


def _command(held: HeldPrivilege, revokes: bool, for_users: bool) -> str:
    """The command that grants or revokes a privilege. For users, the role is ``$role``."""
    privilege = held.privilege
    verb = "DENY" if privilege.denied else "GRANT"
    begin, preposition = (f"REVOKE {verb}", "FROM") if revokes else (verb, "TO")
    role = "$role" if for_users else quoted_name(held.role or "")
    grantee = f"ROLE {role}" if held.role else f"USER {quoted_name(held.user or '')}"
    if privilege == NO_DEFAULT_DATABASE:
        return f"REVOKE DATABASE {DEFAULT_DATABASE} FROM {grantee}"
    if privilege.action is PrivilegeAction.MEMGRAPH:
        return f"{'REVOKE' if revokes else verb} {privilege_text(held)} {preposition} {grantee}"
    if held.role is None:
        return f"{begin} DATABASE {_database(held)} {preposition} {grantee}"
    return f"{begin} {privilege_text(held)} {preposition} {role}"


def _database(held: HeldPrivilege) -> str:
    return "*" if held.privilege.database == EVERY_DATABASE else quoted_name(held.graph)


def privilege_text(held: HeldPrivilege) -> str:
    """Format a privilege as the text between GRANT and TO."""
    privilege, definition = held.privilege, DEFINITIONS[held.privilege.action]
    name, key = (quoted_name(each) if each else "*" for each in (privilege.name, privilege.key))
    if privilege.action is PrivilegeAction.MEMGRAPH:
        place = "NODES CONTAINING LABELS" if privilege.element == NODE else "EDGES OF TYPE"
        name = ", :".join(map(quoted_name, sorted(held.label_set))) or name
        names = f":{name}" if privilege.name else name
        return f"{privilege.key} ON {place} {names}" if privilege.element else privilege.key
    words = definition.words
    place = definition.scope.value
    if definition.scope in (PrivilegeScope.DATABASE, PrivilegeScope.GRAPH):
        is_home = privilege.database == HOME_DATABASE
        place = f"HOME {place}" if is_home else f"{place} {_database(held)}"
    if privilege.condition:
        place += f" {pattern_text(privilege)}"
    elif definition.qualifier in (Qualifier.KEYS, Qualifier.ELEMENTS):
        place += f" {privilege.element} {name}"
    words += {
        Qualifier.KEYS: f" {{{key}}}",
        Qualifier.LABELS: f" {name}",
        Qualifier.USERS: f" ({name})",
        Qualifier.PATTERNS: f" {name}",
    }.get(definition.qualifier, "")
    return f"{words} ON {place}"


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowRoles: _roles,
    c.ShowPrivileges: _privileges,
    c.ShowOwnPrivileges: _own_privileges,
}
