"""Converts the conditions of property-based privileges between Cypher and their stored form."""

from __future__ import annotations

from typing import Any, Final

from rayft.actors.base import formats
from rayft.actors.database.auth.roles import RolePrivilege
from rayft.actors.database.gateway.cluster.group_survey import serving_groups
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import run_engine
from rayft.graph.cypher.syntax.commands import ChangePrivileges
from rayft.graph.cypher.syntax.literals import cypher_name, literal
from rayft.graph.cypher.syntax.privileges import NODE
from rayft.graph.errors import CypherArgumentError
from rayft.graph.property_conditions import ROLES, USERNAME, PropertyCondition, operand_of

__all__ = ["pattern_text", "stored_condition"]

# The size limit of the value in a condition. It is needed because every server holds all privileges
# in memory, and in the head of each snapshot.
_OPERAND_BYTES_MAX: Final = 16_384
_TEXTS: Final = {
    "IS NULL": "{property} IS NULL",
    "HAS": "{value} IN {property}",
    "HAS ANY": "any(x IN {value} WHERE x IN {property})",
}
_NEGATED_TEXTS: Final = {"IS NULL": "{property} IS NOT NULL", "=": "{property} <> {value}"}


async def stored_condition(context: CommandContext, action: ChangePrivileges) -> str:
    """Evaluate and validate a privilege's property condition, and return its stored form.

    Returns "" if the privilege has no condition. Raises ``GraphError``.
    """
    if (written := action.condition) is None:
        return ""
    caller, view, what = context.caller, context.caller.view, "A privilege FOR a pattern"
    if view.serving_leader and not view.has_format(view.serving_leader, formats.PROPERTY_RULES):
        formats.require(formats.PROPERTY_RULES, 0, what)
    if caller.router.locator.has_groups and not action.verb.startswith("REVOKE"):
        # Each group has its own format version.
        for status in (await serving_groups(caller)).values():
            formats.require(formats.PROPERTY_RULES, status.format, what)
    operand = written.operand
    if operand in (USERNAME, ROLES):
        _check(written.operator, [] if operand == ROLES else "")
    else:
        text = f"RETURN {operand} AS value"
        _, ((value,),) = await run_engine(context, lambda engine: (engine, engine.prepare(text)))
        _check(written.operator, value)
        operand = operand_of(value)
    if len(operand) > 2 * _OPERAND_BYTES_MAX:  # the encoding uses two characters per byte
        raise CypherArgumentError(
            f"The value in a privilege can have {_OPERAND_BYTES_MAX:,} bytes at most. Divide the"
            " list among several privileges, or compare with roles()."
        )
    return PropertyCondition(written.key, written.operator, operand, written.negated).encode()


def _check(operator: str, value: Any) -> None:
    if operator == "IS NULL":
        return
    is_list = type(value) in (list, tuple)
    if is_list != (operator in ("IN", "HAS ANY")):
        raise CypherArgumentError(
            "In a privilege, `n.key IN` and `any` take a list, such as roles(). Other conditions"
            " take a single value, such as username()."
        )
    for item in value if is_list else (value,):
        if item is None or item != item or type(item) in (list, tuple, dict):
            raise CypherArgumentError(
                "A privilege cannot compare with null, NaN, a map or a nested list. For a missing"
                " property, write IS NULL."
            )


def pattern_text(privilege: RolePrivilege) -> str:
    """Format the ``FOR <pattern> WHERE <condition>`` part of a property-based privilege."""
    condition = PropertyCondition.decode(privilege.condition)
    name = f":{cypher_name(privilege.name)}" if privilege.name else ""
    pattern = f"(n{name})" if privilege.element == NODE else f"()-[n{name}]-()"
    text = _TEXTS.get(condition.operator, f"{{property}} {condition.operator} {{value}}")
    if condition.negated:
        text = _NEGATED_TEXTS.get(condition.operator, f"NOT {text}")
    is_personal = condition.operand in (USERNAME, ROLES)
    value = condition.operand if is_personal else literal(condition.value)
    test = text.format(property=f"n.{cypher_name(condition.key)}", value=value)
    return f"FOR {pattern} WHERE {test}"
