"""Handles the privileges whose condition compares a property with a date-time in a named zone.

The rules of a time zone can change. So such a constant keeps the UTC offset that it had when the
privilege was given.

For example, a GRANT has a condition on noon of some future day in Europe/Berlin, and that zone's
offset is changed afterwards. The same text in a REVOKE then gives another constant, which does not
equal the stored one. ``held_as`` finds the stored privilege nevertheless.
"""

from collections.abc import Collection, Iterable

from msgspec import structs

from rayft.actors.database.auth.roles import RolePrivilege
from rayft.graph.authorization.property_conditions import (
    ROLES,
    USERNAME,
    PropertyCondition,
    operand_of,
)
from rayft.graph.values.driver_types import DateTime
from rayft.graph.values.temporal.values import epoch_nanos, local_nanos, zone_name


def held_as(named: Iterable[RolePrivilege], held: Collection[RolePrivilege]) -> list[RolePrivilege]:
    """The held privileges that differ from named ones only by a change of a zone's rules.

    ``named`` are the privileges that a statement names, and ``held`` those that are stored.

    A REVOKE with the words of the GRANT names the same local time, and one with the same parameter
    names the same instant.
    """
    wanted = {form for privilege in named for form in _forms(privilege)}
    return [privilege for privilege in held if wanted and not wanted.isdisjoint(_forms(privilege))]


def _forms(privilege: RolePrivilege) -> list[RolePrivilege]:
    """Two comparable forms of a privilege: with its zoned times as local times, and as instants.

    The result is empty if the privilege's condition has no date-time in a named zone.
    """
    if (condition := zoned_condition(privilege)) is None:
        return []
    constant = condition.value
    forms = []
    for nanos_of in (local_nanos, epoch_nanos):
        # Replace each zoned date-time by [kind of form, nanoseconds, zone], which has no offset.
        # The constant is one value or a list of values.
        members = [
            [nanos_of.__name__, str(nanos_of(member)), zone_name(member.tzinfo)]
            if isinstance(member, DateTime) and zone_name(member.tzinfo)
            else member
            for member in (constant if type(constant) is list else [constant])
        ]
        forms.append(with_constant(privilege, condition, members))
    return forms


def zoned_condition(privilege: RolePrivilege) -> PropertyCondition | None:
    """A privilege's condition, if its constant has a date-time in a named zone; else None."""
    if not privilege.condition:
        return None
    condition = PropertyCondition.decode(privilege.condition)
    if condition.operand in (USERNAME, ROLES):
        return None
    constant = condition.value
    members = constant if type(constant) is list else [constant]
    is_zoned = any(isinstance(one, DateTime) and zone_name(one.tzinfo) for one in members)
    return condition if is_zoned else None


def with_constant(
    privilege: RolePrivilege, condition: PropertyCondition, constant: object
) -> RolePrivilege:
    """A copy of a privilege whose condition compares with ``constant`` instead."""
    changed = condition._replace(operand=operand_of(constant))
    return structs.replace(privilege, condition=changed.encode())
