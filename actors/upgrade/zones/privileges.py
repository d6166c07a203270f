"""Adds UTC offsets to the date-times in the conditions of privileges.

Releases up to 0.9.0 stored date-times in named zones without their offsets. ``leader.py`` describes
the migration of which this is one step.
"""

from dataclasses import replace

from rayft.actors.database.auth.roles import RoleChange, RolePrivilege
from rayft.actors.database.auth.users import UserChange, Users
from rayft.actors.database.auth.zoned_conditions import with_constant, zoned_condition


def restated_privileges(users: Users) -> UserChange | None:
    """The change that gives offsets to the constants of releases up to 0.9.0, if any lack one."""
    roles = []
    for name, role in users.roles.items():
        if old := tuple(each for each in role.privileges if _restated(each) != each):
            roles.append(RoleChange(name, tuple(map(_restated, old)), old))
    changed_users = [
        replace(user, privileges=privileges)
        for user in users
        if (privileges := tuple(map(_restated, user.privileges))) != tuple(user.privileges)
    ]
    return UserChange(tuple(changed_users), roles=tuple(roles)) if roles or changed_users else None


def _restated(privilege: RolePrivilege) -> RolePrivilege:
    if (condition := zoned_condition(privilege)) is None:
        return privilege
    return with_constant(privilege, condition, condition.value)
