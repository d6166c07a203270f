"""Keeps DENY privileges in force when a database's name passes to another database.

Clients reach data by a name, and a grant ON GRAPH * opens whatever has it. So a database that gets
a name, or an alias, also gets the denials of the database that last had it. That covers a
replacement, the switch of an alias, and any sequence of drops and renames. While no database has
the name, its denials are held on the special database number ``FREE_NAME``, where they can be
listed and revoked.

A denial ON HOME is kept in the same way where a database, or one of its names, ceases to be a
user's home. It then holds for all members of its role.

Each server computes this itself when it applies the change of the directory, so changing this logic
requires a new format version.

For example, a role is denied reading ``hr``. DROP DATABASE hr copies that denial to the *free name*
``hr``, and a later CREATE DATABASE hr moves it from there to the new database. Each of these two
steps is a *succession*, and what receives the denials is the *heir*.

The entry point is ``kept_denials``. The *directory* lists the databases, each with a number that is
never reused. A ``DirectoryChange`` has the new records of created or changed databases (``stored``)
and the numbers of dropped ones (``dropped``). A user's *home* is the database that is used when the
client names none.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from rayft.actors.database.auth.identities import moved_homes
from rayft.actors.database.auth.role_changes import without_dropped_databases
from rayft.actors.database.auth.roles import (
    HOME_DATABASE,
    PUBLIC,
    RoleChange,
    RolePrivilege,
    UserRole,
)
from rayft.actors.database.auth.saved_access import denials_of, denials_on_names, placed
from rayft.actors.database.auth.user_changes import ROLES_BYTES_MAX
from rayft.actors.database.auth.users import UserChange, Users
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    DatabaseDirectory,
    DirectoryChange,
)

# Denials on a dropped database serve a restore of its backup. A role keeps only so many of them,
# since a database that is replaced for each test leaves some behind each time.
_ON_DROPPED_MAX: Final = 1_000


class _Succession(NamedTuple):
    """Says that the denials on the database ``former`` also apply to ``heir``.

    Each of the two is a database's number, or a name that no database has.
    """

    former: int | str
    heir: int | str
    # The roles whose denials ON HOME the heir gets, too.
    roles_leaving_home: frozenset[str] = frozenset()


def kept_denials(users: Users, before: DatabaseDirectory, change: DirectoryChange) -> UserChange:
    """The change of privileges that goes with a change of the directory. Homes are not moved."""
    after = before.changed(change)
    successions = list(_successions(users, before, after, change))
    if not successions:
        return UserChange()
    roles = (_change_of(name, role, successions, after) for name, role in users.roles.items())
    changed_users = []
    # A user's direct privileges are handled as those of a role without a name.
    for user in (one for one in users if one.privileges):
        as_role = UserRole(user.privileges)
        if (difference := _change_of("", as_role, successions, after)) is not None:
            privileges = tuple(as_role.changed(difference).privileges)
            changed_users.append(replace(user, privileges=privileges))
    return UserChange(tuple(changed_users), roles=tuple(filter(None, roles)))


def passes_denials(users: Users, before: DatabaseDirectory, change: DirectoryChange) -> bool:
    """Whether ``kept_denials`` changes anything. Raises ``GraphError`` if they have no room."""
    user_change = kept_denials(users, before, change)
    if user_change == UserChange():
        return False
    after = users.changed(user_change, 0)
    # If the roles become too large, count them without their privileges on dropped databases.
    if after.roles_bytes > ROLES_BYTES_MAX:
        after = after.changed(without_dropped_databases(after, before.changed(change)), 0)
    if after.roles_bytes > max(ROLES_BYTES_MAX, users.roles_bytes):
        raise refused(
            "With the denials that stay with this name, roles and their privileges would take "
            f"more than {ROLES_BYTES_MAX >> 20} MiB, which is the maximum. Revoke those denials, "
            "or drop roles that are not needed"
        )
    return True


def _successions(
    users: Users, before: DatabaseDirectory, after: DatabaseDirectory, change: DirectoryChange
) -> Iterator[_Succession]:
    """Yield each transfer of denials that a change of the directory causes."""
    stored = [record for record in change.stored if not record.is_branch]
    # First case: a database takes a free name, and gets the denials that wait on that name.
    for record in stored:
        taken_names = (name for name in record.names if name in users.free_names)
        yield from (
            _Succession(name, record.number) for name in taken_names if not before.named(name)
        )
    # Second case: a database loses names, because it is dropped or renamed, or loses an alias.
    numbers = (*change.dropped, *(record.number for record in stored))
    for former in filter(None, map(before.numbered, numbers)):
        survivor = after.numbered(former.number)
        lost_names = [
            name for name in former.names if survivor is None or name not in survivor.names
        ]
        if former.is_branch or not lost_names:
            continue
        users_after = moved_homes(users, before, change)
        # For each user whose home was this database: the home after the change, and the user's
        # roles. Users with a token may have any role, and their home is the default database.
        residents = [(DEFAULT_DATABASE, tuple(users.roles))] * (former.name == DEFAULT_DATABASE)
        for user in (one for one in users if one.home in former.names):
            residents.append(((users_after.named(user.name) or user).home, (PUBLIC, *user.roles)))
        # Each heir with its names. The heirs are the database itself, if it remains, and for each
        # lost name the database that has it now, or else the free name.
        heirs: dict[int | str, tuple[str, ...]] = (
            {survivor.number: survivor.names} if survivor else {}
        )
        for name in lost_names:
            holder = after.named(name)
            heirs |= {holder.number: holder.names} if holder else {name: (name,)}
        for heir, names in heirs.items():
            leaving_roles = (
                role for home, roles in residents if home not in names for role in roles
            )
            yield _Succession(former.number, heir, frozenset(leaving_roles))


def _change_of(
    name: str, role: UserRole, successions: Iterable[_Succession], after: DatabaseDirectory
) -> RoleChange | None:
    """The change of one role, or of a user's own privileges; None if there is none."""
    added: list[RolePrivilege] = []
    removed: list[RolePrivilege] = []
    for former, heir, roles_leaving_home in successions:
        # Denials on a free name are moved. Denials on a database are copied.
        if isinstance(former, str):
            denials = denials_on_names(role, [former])
            removed += denials
        else:
            # The denials ON HOME are included only if this role is among those leaving their home.
            denials = denials_of(role, [former, *[HOME_DATABASE] * (name in roles_leaving_home)])
        added += (placed(denial, heir) for denial in denials)
    missing = tuple(dict.fromkeys(one for one in added if one not in role.privileges))
    if not (missing or removed):
        return None
    # Keep only the last denials on dropped databases, in the order of the databases' numbers.
    # Negative numbers are special values, such as ``HOME_DATABASE``.
    dropped_numbers = [one for one in role.by_database if one >= 0 and after.numbered(one) is None]
    removed += denials_of(role, sorted(dropped_numbers))[:-_ON_DROPPED_MAX]
    return RoleChange(name, missing, tuple(removed))
