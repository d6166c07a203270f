"""Keeps privileges attached to the right user, role or database when names change.

===========================  =======================================================================
a branch or a projection     has the ``User.identity`` of its owner, which no other user ever gets
a privilege on a database    has the database's number (``roles.py``)
a denial on a database       also stays with the database's names (``kept_denials.py``)
a privilege about a user     stores a name, which may be a token user's. RENAME USER updates it
a home                       is a name, since its database need not exist yet. It follows a rename
a role in a token            is a name. A renamed role's denials still hold for its former names
===========================  =======================================================================

When a name may be reused for something else, its grants are removed, but its denials remain.
"""

from collections.abc import Iterator
from dataclasses import replace

from msgspec import structs

from rayft.actors.database.auth.roles import RoleChange, RolePrivilege
from rayft.actors.database.auth.users import UserChange, Users, user_id
from rayft.actors.database.databases.directory import SEPARATOR, DatabaseDirectory, DirectoryChange
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, Qualifier


def renamed(change: UserChange, users: Users, *, has_ids: bool) -> UserChange:
    """Extend the renaming of a user so that privileges about the user follow the new name."""
    # A rename stores one user under the new name, and drops the old name.
    (user,), (old_name,) = change.users, change.dropped
    roles = []
    for role, privileges in _about(users, old_name, user.name):
        # Privileges about the old name move to the new one. Grants that already mention the new
        # name were meant for somebody else, and are removed. Such denials stay.
        added = tuple(structs.replace(p, name=user.name) for p in privileges if p.name == old_name)
        removed = tuple(p for p in privileges if p.name == old_name or not p.denied)
        roles.append(RoleChange(role, added, removed))
    # A user without an id is identified by its name, so the old name becomes its id.
    if has_ids and not user.id:
        change = replace(change, users=(replace(user, id=old_name),), retired=(old_name,))
    return replace(change, roles=tuple(roles))


def replaced(change: UserChange, users: Users, unique: str) -> UserChange:
    """Extend a change that creates, replaces or drops one user.

    Grants about the former user of that name are removed. The new user's id is derived from
    ``unique``.
    """
    (name,) = (*change.dropped, *(user.name for user in change.users))
    if unique:
        created = tuple(replace(user, id=user_id(name, unique)) for user in change.users)
        change = replace(change, users=created)
    if (before := users.named(name)) is None:
        return change
    roles = tuple(
        RoleChange(role, removed=tuple(each for each in privileges if not each.denied))
        for role, privileges in _about(users, name)
    )
    return replace(change, roles=roles, retired=(name,) if unique and not before.id else ())


def _about(users: Users, *names: str) -> Iterator[tuple[str, list[RolePrivilege]]]:
    """Yield the name of each role that has privileges about these users, with those privileges."""
    for name, role in users.roles.items():
        with_name = (each for each in role.privileges if each.name in names)
        if about_users := [
            p for p in with_name if DEFINITIONS[p.action].qualifier is Qualifier.USERS
        ]:
            yield name, about_users


def moved_homes(users: Users, directory: DatabaseDirectory, change: DirectoryChange) -> Users:
    """Update users' home databases after a change of the database directory.

    Returns the same object if no home is affected. Each server computes this itself when it applies
    the change, so changing this logic requires a new format version.
    """
    before_and_after = ((directory.numbered(record.number), record) for record in change.stored)
    new_names = {
        old.name: new.name for old, new in before_and_after if old and old.name != new.name
    }
    numbers = *change.dropped, *(record.number for record in change.stored)
    records_before = filter(None, map(directory.numbered, numbers))
    # The names and aliases that the changed databases had, and that none of them has now.
    freed_names = {
        name for record in records_before if not record.is_branch for name in record.names
    }
    freed_names.difference_update(*(record.names for record in change.stored))
    changed_users = []
    if new_names or freed_names:
        for user in users:
            # A home may be a branch, such as ``shop@test``, which follows a rename of ``shop``.
            database, separator, branch = user.home.partition(SEPARATOR)
            if database in new_names:
                changed_users.append(replace(user, home=new_names[database] + separator + branch))
            elif database in freed_names:
                changed_users.append(replace(user, home_dropped=True))
    return users.changed(UserChange(tuple(changed_users)), 0) if changed_users else users
