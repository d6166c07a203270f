"""Serializes users, roles and privileges for backups. ``restored_access.py`` restores them.

Every backup holds the denials on its databases, because a grant ON GRAPH * would otherwise open a
restored database to those who were denied it. Only on request does it hold all users and roles.
Both are values of ``Users``, to which the archived log can be applied.

A *denial* is a DENY privilege. A privilege's *place* is a database's number, or a negative special
value: ``EVERY_DATABASE``, ``HOME_DATABASE`` or ``FREE_NAME``. A *free name* is a name that no
database has now, and whose denials wait for the next database to get it (``kept_denials.py``).
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from msgspec import structs

from rayft.actors.database.auth.memgraph_privileges import NO_DEFAULT_DATABASE
from rayft.actors.database.auth.passwords import blank_hashes
from rayft.actors.database.auth.roles import (
    EVERY_DATABASE,
    FREE_NAME,
    HOME_DATABASE,
    RolePrivilege,
    UserRole,
)
from rayft.actors.database.auth.users import User, Users
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, PrivilegeScope

_CONDITIONAL = "roles_with_conditions"


def encode_access(users: Users) -> str:
    """Encode users and roles as JSON."""
    held = (one for role in users.roles.values() for one in role.privileges)
    # Release 0.6.0 would ignore a grant's condition, and so allow too much. Roles with such grants
    # are stored under a different key, which makes that release refuse them.
    key = _CONDITIONAL if any(one.condition and not one.denied for one in held) else "roles"
    return json.dumps({"users": users.records(), key: users.role_records()})


def decode_access(text: str) -> Users:
    """Decode what ``encode_access`` wrote. Raises ``ValueError`` if it is damaged."""
    try:
        fields = json.loads(text)
        return Users.of(
            fields["users"], fields[_CONDITIONAL if _CONDITIONAL in fields else "roles"]
        )
    except (AttributeError, KeyError, TypeError) as error:
        raise ValueError(f"the users and roles are damaged: {error!r}") from error


def renumbered(
    privileges: Iterable[RolePrivilege], numbers: Mapping[int, int]
) -> Iterator[RolePrivilege]:
    """Yield privileges with the backup's database numbers translated to this cluster's.

    Privileges on databases that this cluster lacks are left out.
    """
    for one in privileges:
        if one.database < 0 or one.database in numbers:
            yield structs.replace(one, database=numbers.get(one.database, one.database))


def denials_of(role: UserRole, places: Iterable[int]) -> list[RolePrivilege]:
    """A role's denials on the databases with these numbers, without those on the DBMS."""
    denials = (one for place in places for one in role.by_database.get(place, ()) if one.denied)
    # ``NO_DEFAULT_DATABASE`` is stored as a denial, but is only a marker and denies nothing.
    denials = (one for one in denials if one != NO_DEFAULT_DATABASE)
    scopes = PrivilegeScope.DATABASE, PrivilegeScope.GRAPH
    return [one for one in denials if DEFINITIONS[one.action].scope in scopes]


def denials_on_names(role: UserRole, names: Collection[str]) -> list[RolePrivilege]:
    """A role's denials that wait for a database to get one of these names."""
    return [one for one in role.by_database.get(FREE_NAME, ()) if one.free_name in names]


def placed(denial: RolePrivilege, place: int | str) -> RolePrivilege:
    """The same denial on the database with a number, or on a name that no database has."""
    if isinstance(place, str):
        return structs.replace(denial, database=FREE_NAME, free_name=place)
    return structs.replace(denial, database=place, free_name="")


def denials_on(
    users: Users, databases: Collection[DatabaseRecord], *, with_free_names: bool = False
) -> Users:
    """Reduce ``users`` to the denials that apply to ``databases``, without grants or passwords.

    The result includes the users with such denials of their own, and those whose home is among the
    databases. It also includes renamed users, so that their triggers find a successor. A backup of
    all databases needs the denials on free names, which a database may get in the archived log.
    """
    places = {EVERY_DATABASE, HOME_DATABASE, *(record.number for record in databases)}
    places.update([FREE_NAME] * with_free_names)  # adds nothing if the flag is false
    names = {name for record in databases for name in record.names}

    def denials(role: UserRole) -> tuple[RolePrivilege, ...]:
        return tuple(denials_of(role, filter(places.__contains__, role.by_database)))

    roles = {
        name: UserRole(role_denials)
        for name, role in users.roles.items()
        if (role_denials := denials(role))
    }
    kept_users = []
    for user in users:
        user_denials = denials(UserRole(user.privileges)) if user.privileges else ()
        if user_denials or user.home in names:
            password = blank_hashes(user.password.encode()).decode()
            kept_users.append(replace(user, password=password, privileges=user_denials))
        elif user.other_identities:
            password = blank_hashes(user.password.encode()).decode()
            kept_users.append(User(user.name, password, id=user.id, succeeds=user.succeeds))
    return Users(kept_users, roles)
