"""Makes a standby's users, roles and privileges equal to those of its source.

A *standby* is a cluster that keeps copies of the databases of another cluster, its *source*, and
can take over from it. ``restored_access.py`` calls ``mirroring`` to compute the change, and
``losing`` to report who would lose something by it.

A restore only adds (``restored_access.py``). A standby must also lose what its source has taken
away, or a dropped user would get in again after a take-over. Two things are kept:

* The user who sends the request keeps its password, so that ``rayft follow`` stays logged on. That
  command uses one password for both clusters.
* Denials stay on each database that is no copy of one at the source. It may be the old copy of a
  renamed or replaced database, which a grant on all databases would otherwise open.

One change sets at most one password. Further users whose password has changed are suspended until
the client repeats its request, so that an interruption loses none of them. The client creates
further new users as a restore does.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from rayft.actors.database.auth.roles import FIRST_ROLES, RoleChange, RolePrivilege, UserRole
from rayft.actors.database.auth.saved_access import renumbered
from rayft.actors.database.auth.users import User, UserChange, Users


def mirroring(
    source: Users, present: Users, numbers: Mapping[int, int], asker: User | None
) -> tuple[UserChange, list[str]]:
    """Return the change that makes ``present`` like ``source``, and the users left for later.

    ``present`` has the standby's users and roles, and ``asker`` is the user who sends the request.
    A user is left for a later request if its password does not fit into this change. ``numbers``
    maps the numbers of the source's databases to those of their copies.
    """
    copy_numbers = set(numbers.values())

    def privileges(
        theirs: Iterable[RolePrivilege], ours: Iterable[RolePrivilege]
    ) -> dict[RolePrivilege, None]:
        """The source's privileges, plus our denials on databases that are no copies."""
        # Negative numbers are special values, such as ``EVERY_DATABASE``.
        denials = (one for one in ours if one.denied and one.database >= 0)
        kept = (one for one in denials if one.database not in copy_numbers)
        return dict.fromkeys((*renumbered(theirs, numbers), *kept))

    # Step 1: for each role, the privileges to add, those to remove, and its new former names.
    roles = []
    for name, role in source.roles.items():
        local_role = present.roles.get(name, UserRole())
        wanted = privileges(role.privileges, local_role.privileges)
        change = RoleChange(
            name,
            tuple(one for one in wanted if one not in local_role.privileges),
            tuple(one for one in local_role.privileges if one not in wanted),
            tuple(one for one in role.former_names if one not in local_role.former_names),
        )
        if change != RoleChange(name) or name not in present.roles:
            roles.append(change)
    # Step 2: the users after the change, by name. ``renewed`` are the existing users who need a new
    # password, and ``created`` the new ones. ``login=0`` marks a password as newly set.
    users = {asker.name: asker} if asker else {}
    renewed: list[User] = []
    created: list[User] = []
    for user in source.all():
        local_user = present.named(user.name)
        granted = privileges(user.privileges, local_user.privileges if local_user else ())
        copy = replace(user, login=0, privileges=tuple(granted))
        # The user keeps the local password, or is suspended until the new one is set, or is new.
        if local_user and (local_user == asker or local_user.password == user.password):
            users[user.name] = replace(copy, password=local_user.password, login=local_user.login)
        elif local_user and local_user.identity == user.identity:
            users[user.name] = replace(
                copy, password=local_user.password, login=local_user.login, suspended=True
            )
            renewed.append(copy)
        else:
            created.append(copy)
    # Only the first of these users gets its password in this change.
    awaiting_password = renewed + created
    users |= {user.name: user for user in awaiting_password[:1]}
    roles_in_use = {role for user in users.values() for role in user.roles}
    # Step 3: the changed users, the dropped users, the changed roles, the dropped roles, and the
    # names that the source has retired (``identities.py``).
    whole_change = UserChange(
        tuple(user for user in users.values() if user != present.named(user.name)),
        tuple(user.name for user in present.all() if user.name not in users),
        tuple(roles),
        tuple(sorted(present.roles.keys() - source.roles.keys() - roles_in_use)),
        tuple(sorted(source.retired - present.retired)),
    )
    return whole_change, [user.name for user in awaiting_password[1:]]


def losing(change: UserChange, present: Users) -> Iterator[str]:
    """Yield the users and roles that a change drops, or from which it takes anything."""
    yield from (*change.dropped, *change.dropped_roles)
    for role in change.roles:
        if set(role.removed).difference(FIRST_ROLES.get(role.name, UserRole()).privileges):
            yield role.name
    for user in change.users:
        before = present.named(user.name)
        if before and (
            (before.password, before.suspended) != (user.password, user.suspended)
            or set(before.roles).difference(user.roles)
            or set(before.privileges).difference(user.privileges)
        ):
            yield user.name
