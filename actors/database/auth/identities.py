"""Keeps privileges, ownership and home databases right when a user's or database's name changes.

* A privilege about a user, such as IMPERSONATE (ann), stores that user's name. When ann is renamed
  to anna, the privilege is rewritten to name anna. When ann is dropped, the grants about her are
  removed, so that they do not apply to a future user called ann. The denials remain.
* What a user owns, such as a branch, is marked with ``User.identity``. That is ``user.id``, which
  survives a rename. A user who was created before ids existed has an empty id, and the name serves
  as the identity. When such a user is renamed or dropped, the name is *retired*: it is added to
  ``Users.retired``, the names that still identify their former users. A client who later logs on
  under that name with a token then gets another identity, and does not own the former user's data.
* A user's *home* is the database that is used when a client names none. It is stored as a name,
  since the database need not exist yet, and is rewritten when that database is renamed.

The leader calls ``renamed`` and ``replaced`` (from ``user_changes.py``) to complete a
``UserChange`` before it is written to the log. Each server calls ``moved_homes`` when it applies a
change of the *directory*, which lists the databases with their names and aliases.
"""

from collections.abc import Iterator
from dataclasses import replace

from msgspec import structs

from rayft.actors.database.auth.roles import RoleChange, RolePrivilege
from rayft.actors.database.auth.users import UserChange, Users, user_id
from rayft.actors.database.databases.directory import SEPARATOR, DatabaseDirectory, DirectoryChange
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, Qualifier


def renamed(change: UserChange, users: Users, *, has_ids: bool) -> UserChange:
    """Extend the renaming of a user so that privileges about the user follow the new name.

    ``has_ids`` is false while the cluster's log format is too old to store users' ids.
    """
    # A rename stores one user under the new name, and drops the old name.
    (user,), (old_name,) = change.users, change.dropped
    roles = []
    for role, privileges in _about(users, old_name, user.name):
        # Privileges about the old name move to the new one. Grants that already mention the new
        # name were meant for somebody else, and are removed. Such denials stay.
        added = tuple(structs.replace(p, name=user.name) for p in privileges if p.name == old_name)
        removed = tuple(p for p in privileges if p.name == old_name or not p.denied)
        roles.append(RoleChange(role, added, removed))
    # The identity of a user without an id is its name. To keep that identity, the old name becomes
    # the user's id, and is retired.
    if has_ids and not user.id:
        change = replace(change, users=(replace(user, id=old_name),), retired=(old_name,))
    return replace(change, roles=tuple(roles))


def replaced(change: UserChange, users: Users, unique: str) -> UserChange:
    """Extend a change that creates, replaces or drops one user.

    Grants about the former user of that name are removed. ``unique`` is a random string from which
    the new user's id is made. It is empty while the cluster's log format is too old to store ids,
    and then no id is given and no name is retired.
    """
    # The change either drops one name or stores one user.
    (name,) = (*change.dropped, *(user.name for user in change.users))
    # Give the new user, if there is one, an id.
    if unique:
        created = tuple(replace(user, id=user_id(name, unique)) for user in change.users)
        change = replace(change, users=created)
    if (former_user := users.named(name)) is None:
        return change
    roles = tuple(
        RoleChange(role, removed=tuple(each for each in privileges if not each.denied))
        for role, privileges in _about(users, name)
    )
    # If the former user had no id, its name was its identity, and is retired.
    return replace(change, roles=roles, retired=(name,) if unique and not former_user.id else ())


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
    # A database keeps its number when it is renamed. ``change.stored`` has the new records of the
    # created and changed databases, and ``change.dropped`` the numbers of the dropped ones.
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
                # Another database may take the name, and grants ON HOME must not open that one.
                changed_users.append(replace(user, home_dropped=True))
    # The 0 takes the place of a log index, which ``changed`` needs only for a new password.
    return users.changed(UserChange(tuple(changed_users)), 0) if changed_users else users
