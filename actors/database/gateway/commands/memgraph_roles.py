"""Executes Memgraph's commands that show roles and privileges, with Memgraph's result columns."""

from typing import Any, Final

from rayft.actors.database.auth.memgraph_privileges import NO_DEFAULT_DATABASE, is_access
from rayft.actors.database.auth.roles import FIRST_ROLES, PUBLIC
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.role_tables import (
    HeldPrivilege,
    fetch,
    of_roles,
    of_users,
    privilege_text,
)
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.privileges import NODE, PrivilegeAction
from rayft.graph.errors import GraphError


def _wrong(what: str) -> GraphError:
    return GraphError(what, code=codes.STATEMENT_ARGUMENT_ERROR)


async def _members(context: CommandContext, action: c.ShowMembers) -> Table:
    name = context.string(action.name)
    request = requests.ShowUsers(read_only=context.step.read_only, wanted="members")
    listing = await fetch(context, request)
    roles = {user["name"]: user["roles"] for user in listing.users}
    if name not in (listing.roles if action.of_role else roles):
        raise _wrong(f"There is no {'role' if action.of_role else 'user'} '{name:.100}'.")
    if action.of_role:
        return ["users"], [
            [user] for user, user_roles in roles.items() if name in (PUBLIC, *user_roles)
        ]
    return ["role"], [[role] for role in roles[name]]


async def _held_by(context: CommandContext, name: str, kind: str) -> list[HeldPrivilege]:
    """The privileges of the user or role ``name``. ``kind`` is "USER", "ROLE", or "" for either."""
    matches: list[list[HeldPrivilege]] = []
    for tried_kind in (kind,) if kind else ("USER", "ROLE"):
        users, roles = ([name], []) if tried_kind == "USER" else ([], [name])
        request = requests.ShowUsers(
            read_only=context.step.read_only, wanted="privileges", users=users, roles=roles
        )
        listing = await fetch(context, request)
        if listing.users if users else listing.roles:
            matches.append(list(of_users(listing, users) if users else of_roles(listing, roles)))
    if not matches:
        raise _wrong(f"There is no {kind.lower() or 'user or role'} '{name:.100}'.")
    if len(matches) > 1:
        raise _wrong(f"'{name}' is a user and a role. Write USER or ROLE before the name.")
    return matches[0]


async def _privileges(context: CommandContext, action: c.ShowPrivilegesFor) -> Table:
    held = await _held_by(context, context.string(action.name), action.kind)
    if action.only_databases:
        access = [one for one in held if is_access(one.privilege)]
        # The databases that are granted, and then those that are denied.
        places = [
            {one.graph for one in access if one.privilege.denied is denied}
            for denied in (False, True)
        ]
        return ["grants", "denies"], [["*" if "*" in each else sorted(each) for each in places]]
    # Access to databases is left out, and so is what PUBLIC has by default.
    public_defaults = FIRST_ROLES[PUBLIC].privileges
    by_subject: dict[str, list[HeldPrivilege]] = {}
    for one in held:
        privilege = one.privilege
        is_database_access = (
            privilege == NO_DEFAULT_DATABASE or privilege.action is PrivilegeAction.ACCESS
        )
        if not is_database_access and privilege not in public_defaults:
            by_subject.setdefault(_subject(one), []).append(one)
    rows = [
        [subject, *_effective_privilege(on_subject)] for subject, on_subject in by_subject.items()
    ]
    return ["privilege", "effective", "description"], rows


def _subject(held: HeldPrivilege) -> str:
    """The column ``privilege`` of SHOW PRIVILEGES FOR. Neo4j's privileges use Neo4j's syntax."""
    privilege = held.privilege
    if privilege.action is not PrivilegeAction.MEMGRAPH:
        return privilege_text(held)
    if not privilege.element:
        return privilege.key
    kind = "LABEL" if privilege.element == NODE else "EDGE_TYPE"
    names = ", :".join(sorted(held.label_set)) or privilege.name
    return f"{kind} :{names}" if names else f"ALL {kind}S"


def _effective_privilege(found: list[HeldPrivilege]) -> tuple[str, str]:
    """The effective privilege on one subject, and a description of its sources."""
    sources = (
        f"{'DENIED' if one.privilege.denied else 'GRANTED'} TO {'ROLE' if one.role else 'USER'}"
        for one in sorted(found, key=lambda one: bool(one.role))
    )
    description = ", ".join(dict.fromkeys(sources))
    first = found[0].privilege
    denied = {one.privilege.key for one in found if one.privilege.denied}
    if first.action is not PrivilegeAction.MEMGRAPH or not first.element:
        return "DENY" if denied else "GRANT", description
    granted = dict.fromkeys(one.privilege.key for one in found if one.privilege.key not in denied)
    return ", ".join(granted) or "NOTHING", description


FUNCTIONS: Final[dict[type, Any]] = {c.ShowMembers: _members, c.ShowPrivilegesFor: _privileges}
