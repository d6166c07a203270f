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
    (user,), (old_name,) = change.users, change.dropped
    roles = []
    for role, held in _about(users, old_name, user.name):
        added = tuple(structs.replace(p, name=user.name) for p in held if p.name == old_name)
        removed = tuple(p for p in held if p.name == old_name or not p.denied)
        roles.append(RoleChange(role, added, removed))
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
        RoleChange(role, removed=tuple(each for each in held if not each.denied))
        for role, held in _about(users, name)
    )
    return replace(change, roles=roles, retired=(name,) if unique and not before.id else ())


def _about(users: Users, *names: str) -> Iterator[tuple[str, list[RolePrivilege]]]:
    """Yield the name of each role that has privileges about these users, with those privileges."""
    for name, role in users.roles.items():
        named = (each for each in role.privileges if each.name in names)
        if held := [p for p in named if DEFINITIONS[p.action].qualifier is Qualifier.USERS]:
            yield name, held


def moved_homes(users: Users, directory: DatabaseDirectory, change: DirectoryChange) -> Users:
    """Update users' home databases after a change of the database directory.

    Returns the same object if no home is affected. Each server computes this itself when it applies
    the change, so changing this logic requires a new format version.
    """
    pairs = ((directory.numbered(record.number), record) for record in change.stored)
    new_names = {old.name: new.name for old, new in pairs if old and old.name != new.name}
    numbers = *change.dropped, *(record.number for record in change.stored)
    earlier = filter(None, map(directory.numbered, numbers))
    freed = {name for record in earlier if not record.is_branch for name in record.names}
    freed.difference_update(*(record.names for record in change.stored))
    moved = []
    if new_names or freed:
        for user in users:
            database, separator, branch = user.home.partition(SEPARATOR)
            if database in new_names:
                moved.append(replace(user, home=new_names[database] + separator + branch))
            elif database in freed:
                moved.append(replace(user, home_dropped=True))
    return users.changed(UserChange(tuple(moved)), 0) if moved else users
